//! Compares this node's working copies with their bundles, and reports to the leader what containers have changed.

use crate::agent_driver::AgentDriver;
use crate::agent_driver::session::{REPORT_TIMEOUT, Session};
use crate::clock;
use api::v1::{self, copy_status::State};
use model::{CopyState, Time, VolumeKey, WatchedCopy};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// Shortest interval between two comparisons.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval is at least this many times as long as the last comparison took, which bounds the cost of large copies.
const IDLE_FACTOR: u32 = 20;
/// How long a container must have been ready before its copy is reported as unchanged. Without a health check, a
/// container counts as ready before it has opened its files.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(2);

/// Watches the copies that the view lists. A report is repeated until a view reflects it.
pub(crate) async fn report_changes(driver: Arc<AgentDriver>, session: Arc<Session>) {
    let mut views = driver.views();
    let mut ready_since: BTreeMap<VolumeKey, Time> = BTreeMap::new();
    loop {
        let view = views.borrow_and_update().clone();
        let watched = view.map(|view| view.watched_copies.clone()).unwrap_or_default();
        ready_since
            .retain(|key, _| watched.iter().any(|c| c.volume == *key && c.awaits_confirmation));
        if watched.is_empty() {
            if views.changed().await.is_err() {
                return;
            }
            continue;
        }
        let started = clock::now();
        let mut copies = Vec::new();
        for copy in &watched {
            let is_due = copy.awaits_confirmation
                && started
                    >= *ready_since.entry(copy.volume.clone()).or_insert(started)
                        + OBSERVATION_PERIOD;
            copies.extend(status(&driver, copy, is_due).await);
        }
        let pause = POLL_INTERVAL.max(clock::now().since(started) * IDLE_FACTOR);
        if !copies.is_empty()
            && let Some(mut client) = session.client()
        {
            let call = client.report_copies(v1::ReportCopiesRequest { copies });
            let sent = tokio::time::timeout(REPORT_TIMEOUT, call).await;
            debug!(accepted = matches!(sent, Ok(Ok(_))), "report of working copies");
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns the status of a copy if it is news, or if its confirmation is due.
async fn status(driver: &AgentDriver, copy: &WatchedCopy, is_due: bool) -> Option<v1::CopyStatus> {
    let found = driver.files.compare_working_copy(copy).await?;
    let state = match found {
        CopyState::Unchanged => State::Unchanged,
        CopyState::Extended => State::Extended,
        CopyState::Modified => State::Modified,
    };
    let was_deleted = copy.is_diverged && found == CopyState::Unchanged;
    (is_due || was_deleted || found > copy.state)
        .then(|| v1::CopyStatus { volume: Some((&copy.volume).into()), state: state.into() })
}
