//! The value by which a manager recognizes that a client runs on one of the nodes.

use std::fs;

/// Returns the kernel's boot ID, or an empty text if it is unknown.
pub fn machine_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}
