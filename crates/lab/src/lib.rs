//! Runs several hosts on one Linux machine, for demos, end-to-end tests and benches.
//!
//! Each host is a network namespace with its own process tree and a real Docker Engine. All hosts hang on one
//! bridge, and their links can be cut.
//!
//! The crate owns namespaces, engines, faults, test images, request load and a test harness. It never links
//! the product: `clusterd` and `clusterctl` run as child processes, and [`daemon`] holds everything the lab
//! knows of their interface.
//!
//! Start with [`Lab`]: `lab.rs` creates and removes hosts, `cluster.rs` runs `clusterctl`, `faults.rs` breaks
//! things.

mod binaries;
pub mod chaos;
mod cleanup;
mod cli_output;
mod clock;
mod cluster;
pub mod daemon;
mod disk;
mod dockerfile;
mod engine;
mod engine_programs;
mod error;
mod faults;
pub mod harness;
mod host;
mod http;
mod image;
mod lab;
mod load;
mod options;
mod packages;
mod process;
mod run;
mod wall_clock;

pub use binaries::{Binaries, Profile};
pub use cli_output::{ClusterInfo, NodeInfo, ReplicaInfo};
pub use clock::{now, sleep, wait_until};
pub use dockerfile::{Dockerfile, DockerfileError};
pub use engine_programs::engine_programs;
pub use error::LabError;
pub use faults::Part;
pub use host::Host;
pub use http::{HttpError, Response, http_get};
pub use image::{ImageBuilder, ImageFile, test_image};
pub use lab::{HostStatus, Lab, LabGuard};
pub use load::{Load, LoadPlan, LoadReport, Sample};
pub use options::{MAX_HOSTS, Options, shell_word};
pub use packages::{MissingPackages, find_missing_packages, install_packages};
pub use run::CommandOutput;
