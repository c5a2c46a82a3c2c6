//! Tests of `State::apply` and of the queries on a state, one module per family of commands.
//!
//! [`common::Log`] drives a state with commands, as the replicated log does.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends")]

mod apply;
mod auto_tls;
mod calendar;
mod common;
mod contents;
mod feature_levels;
mod http_rules;
mod mesh;
mod networks;
mod node_removal;
mod one_offs;
mod orphans;
mod ports;
mod privileges;
mod recovery;
mod rollouts;
mod spec;
mod view;
mod volumes;
