//! Failures in the exchange with an issuer, as sentences for users.

use instant_acme::Problem;
use model::limits::MAX_REASON_BYTES;
use model::{OrderFailure, OrderFailureKind, WallTime};
use std::fmt;
use std::time::Duration;

/// Why a request to the issuer failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IssuerError {
    pub(super) kind: OrderFailureKind,
    pub(super) reason: String,
    pub(super) retry_after: Option<Duration>,
}

impl IssuerError {
    /// The reason may quote the issuer, so it is shortened and loses its control characters.
    pub(super) fn new(kind: OrderFailureKind, reason: &str) -> Self {
        let printable = reason.chars().map(|c| if c.is_control() { ' ' } else { c });
        let within_limit = printable.scan(0, |bytes, c| {
            *bytes += c.len_utf8();
            (*bytes <= MAX_REASON_BYTES).then_some(c)
        });
        Self { kind, reason: within_limit.collect(), retry_after: None }
    }

    pub(super) fn unavailable(reason: &str) -> Self {
        Self::new(OrderFailureKind::Unavailable, reason)
    }

    pub(super) fn refused(reason: &str) -> Self {
        Self::new(OrderFailureKind::Refused, reason)
    }

    pub(super) fn into_failure(self, at: WallTime) -> OrderFailure {
        OrderFailure { kind: self.kind, reason: self.reason, at, retry_after: self.retry_after }
    }
}

impl fmt::Display for IssuerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// Returns the last part of a problem's type, such as `rateLimited` (RFC 8555 §6.7).
pub(super) fn problem_type(problem: &Problem) -> &str {
    problem.r#type.as_deref().and_then(|urn| urn.rsplit(':').next()).unwrap_or("unknown")
}

/// Returns the issuer's explanation and the type of a problem.
pub(super) fn describe(problem: &Problem) -> String {
    let parts = problem.subproblems.iter().map(|part| &part.detail);
    let details: Vec<&str> =
        [&problem.detail].into_iter().chain(parts).filter_map(Option::as_deref).collect();
    format!("{} ({})", details.join("; "), problem_type(problem)).trim_start().to_owned()
}
