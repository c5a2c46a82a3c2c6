//! Shared parts of the benches: clock, statistics, result table, child processes, `wrk`, a simple backend,
//! disk sync latency, and a large cluster in memory.
//!
//! Each bench is a separate program: `cargo bench -p benches --bench planner`. Start with `README.md`.

#[path = "shared/backend.rs"]
mod backend;
#[path = "shared/child.rs"]
mod child;
#[path = "shared/clock.rs"]
mod clock;
#[path = "shared/disk.rs"]
mod disk;
#[path = "shared/large.rs"]
pub mod large;
#[path = "shared/process.rs"]
mod process;
#[path = "shared/stats.rs"]
mod stats;
#[path = "shared/table.rs"]
mod table;
#[path = "shared/wrk.rs"]
mod wrk;

pub use backend::backend;
pub use child::{Child, find_program, self_command, spawn, wait_for_port};
pub use clock::{now, seconds, sleep, timed, unix_time};
pub use disk::{SyncLatency, measure_syncs};
pub use process::{Usage, process_tree_cpu_seconds, thread_cpu_seconds, usage};
pub use stats::{median, percentile};
pub use table::{Table, Target, exit_code, print_heading, print_line};
pub use wrk::{Requests, wrk};
