//! Tests against a real container engine, named by `DOCKER_SOCKET`. `support::AgentHarness` connects a real agent to it.
//! Tests that use `mock_engine` need no engine.
#![allow(clippy::print_stderr, reason = "a skipped test says why")]
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod engine;
mod engine_answers;
mod image_archive;
mod mock_engine;
mod registry_login;
mod socket_proxy;
mod support;
