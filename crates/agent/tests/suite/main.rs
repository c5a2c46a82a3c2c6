//! Tests of the agent's public API, one module per subject. `support` holds the fixtures and the `Rig` that drives an
//! agent by hand; `properties` is the property test.
#![allow(clippy::unwrap_used, reason = "a test ends where its assumption does")]

mod completion;
mod create;
mod hooks;
mod isolation;
mod lifecycle;
mod pre_start;
mod properties;
mod reporting;
mod support;
