//! Information about the engine and its host.

use crate::engine::REQUEST_TIMEOUT;
use crate::error::with_timeout;
use crate::image_store::{CONTAINERD_CONFIG, data_directories};
use crate::{Engine, EngineError};
use std::path::{Path, PathBuf};

/// Available memory is reported in steps of this size, in bytes.
const MEMORY_STEP: u64 = 64 << 20;
/// Minimum free disk space in bytes and in percent. Less of either is disk pressure.
const MIN_FREE_BYTES: u64 = 1 << 30;
const MIN_FREE_PERCENT: u64 = 10;
/// Free disk space in bytes at which there is no pressure, whatever the percentage.
const AMPLE_FREE_BYTES: u64 = 10 << 30;

/// Information about the engine and its host. Keeps the last known values while the engine does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineInfo {
    /// The engine answers.
    pub ready: bool,
    /// CPU capacity in thousandths of a core.
    pub milli_cpus: u64,
    /// Total memory in bytes.
    pub memory: u64,
    /// Operating system, such as `linux`.
    pub os: String,
    /// Architecture in Go's notation, such as `amd64` or `arm64`.
    pub arch: String,
    /// Version of the engine.
    pub version: String,
    /// Available memory of the host in bytes, in steps of 64 MiB.
    pub memory_free: u64,
    /// A disk with the engine's containers or images has less than 1 GiB free, or less than 10 % and 10 GiB.
    pub disk_pressure: bool,
    /// The directories with the engine's containers and images.
    pub data_directories: Vec<PathBuf>,
}

impl Engine {
    /// Returns the current information.
    pub async fn info(&self) -> EngineInfo {
        let answered = self.ping().await.is_ok();
        let mut info = self.lock_info().await;
        // Query the engine again after each interruption: it may have restarted with another version.
        if answered && (!info.ready || info.version.is_empty()) {
            match self.query_engine().await {
                Ok(fresh) => *info = fresh,
                Err(_) => info.ready = false,
            }
        }
        info.ready &= answered;
        info.memory_free = available_memory() / MEMORY_STEP * MEMORY_STEP;
        info.disk_pressure = info.data_directories.iter().any(|dir| disk_pressure(dir));
        info.clone()
    }

    async fn query_engine(&self) -> Result<EngineInfo, EngineError> {
        let client = self.client().await?;
        let info = with_timeout(REQUEST_TIMEOUT, client.info()).await?;
        let version = with_timeout(REQUEST_TIMEOUT, client.version()).await?;
        let containerd_config = tokio::fs::read_to_string(CONTAINERD_CONFIG).await;
        let positive = |n: Option<i64>| n.and_then(|n| u64::try_from(n).ok()).unwrap_or(0);
        Ok(EngineInfo {
            ready: true,
            milli_cpus: positive(info.ncpu) * 1000,
            memory: positive(info.mem_total),
            os: version.os.unwrap_or_default(),
            arch: version.arch.unwrap_or_default(),
            version: version.version.unwrap_or_default(),
            data_directories: data_directories(&info, &containerd_config.unwrap_or_default()),
            ..EngineInfo::default()
        })
    }
}

/// Returns `MemAvailable` from `/proc/meminfo` (proc(5)) in bytes, or zero if it is missing.
fn available_memory() -> u64 {
    std::fs::read_to_string("/proc/meminfo")
        .ok()
        .and_then(|text| parse_available_memory(&text))
        .unwrap_or(0)
}

fn parse_available_memory(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|l| l.strip_prefix("MemAvailable:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Returns whether the disk of a directory is nearly full. A directory that this host cannot access has no
/// pressure.
fn disk_pressure(root: &Path) -> bool {
    let Ok(disk) = rustix::fs::statvfs(root) else { return false };
    is_under_pressure(disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize)
}

fn is_under_pressure(left: u64, size: u64) -> bool {
    left < MIN_FREE_BYTES || left < AMPLE_FREE_BYTES && left / MIN_FREE_PERCENT < size / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_available_memory() {
        let text = "MemTotal:  100 kB\nMemAvailable:     2048 kB\n";
        assert_eq!(parse_available_memory(text), Some(2 << 20));
        assert_eq!(parse_available_memory("MemTotal: 1 kB"), None);
    }

    #[test]
    fn fault_22_detects_low_disk_space() {
        assert!(!is_under_pressure(20 << 30, 100 << 30));
        assert!(is_under_pressure(9 << 30, 100 << 30));
        assert!(is_under_pressure(MIN_FREE_BYTES - 1, 4 << 30));
        assert!(
            !is_under_pressure(16 << 30, 1 << 40),
            "a large disk has room long before a tenth is left"
        );
        assert!(is_under_pressure(9 << 30, 1 << 40));
    }
}
