//! Waiting without a display of progress.

use super::POLL_INTERVAL;
use crate::clock;
use crate::connection::session::Session;
use crate::failure::{Exit, Failure};
use crate::output::text;
use api::v1::error_info::Kind;

/// Calls `probe` until it returns a value, for at most `--timeout`. A manager that stops answering does not end
/// the wait before [`super::DEFAULT_TIMEOUT`], because the cluster continues without it.
pub(crate) async fn poll<T>(
    session: &Session,
    timeout_hint: &str,
    mut probe: impl AsyncFnMut() -> Result<Option<T>, Failure>,
) -> Result<T, Failure> {
    let started = clock::now();
    let mut last_answer = started;
    loop {
        match probe().await {
            Ok(Some(value)) => return Ok(value),
            Ok(None) => last_answer = clock::now(),
            Err(failure) => {
                let may_pass =
                    failure.exit == Exit::Unreachable || failure.kind == Kind::NotAManager;
                if !may_pass || last_answer.elapsed() >= super::DEFAULT_TIMEOUT {
                    return Err(failure);
                }
            }
        }
        if let Some(timeout) = session.global.timeout.filter(|t| started.elapsed() >= *t) {
            let message = format!("timed out after {}", text::duration(timeout));
            return Err(Failure::error(message).hint(timeout_hint));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
