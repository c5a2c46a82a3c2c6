//! Tests of the crate's public functions, in one binary. Start with `golden`: its cases in `tests/cases` show what a
//! user gets for a Compose file.

mod builds;
mod damaged;
mod docs_page;
mod examples;
mod exercise;
mod golden;
mod hostile;
mod loading;
mod properties;
mod specification;
