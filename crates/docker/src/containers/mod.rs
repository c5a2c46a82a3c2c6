//! Calls about one container: how it is created, what runs inside it, and what the engine reports about it.

pub(crate) mod attach;
pub(crate) mod create_request;
mod drain;
pub(crate) mod exec;
mod health_check;
pub(crate) mod hooks;
mod host_config;
pub(crate) mod inspect;
mod log_driver;
pub(crate) mod logs;
pub(crate) mod name_resolution;
pub(crate) mod stats;
