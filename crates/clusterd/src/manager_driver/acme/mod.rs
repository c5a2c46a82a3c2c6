//! Obtains certificates from an ACME issuer (RFC 8555) while this node leads.
//!
//! `planner::plan_certificates` decides which host needs which step. Each step runs as a task of its own and ends with
//! one entry in the log, so another leader continues from the state alone.
//!
//! - `transport`: HTTPS to the issuer
//! - `error`: failures, as sentences for users
//! - `issuer`: the account, and renewal information
//! - `order`: placing and completing an order

mod error;
pub(crate) mod issuer;
mod order;
#[cfg(test)]
mod tests;
pub(crate) mod transport;

use crate::clock;
use crate::manager_driver::ManagerDriver;
use error::IssuerError;
use issuer::Issuer;
use model::{
    CertificateCommand, CertificateStep, Command, HostCertificate, OrderFailureKind, RenewalInfo,
    State,
};
use planner::CertificateAction;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tracing::{debug, info, warn};
use transport::Transport;

/// Interval between plans while the state does not change.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between plans.
const MIN_PLAN_INTERVAL: Duration = Duration::from_millis(100);
/// Hosts that the leader works on at once.
const MAX_CONCURRENT_STEPS: usize = 8;
/// Time for all nodes to apply a challenge. The issuer may not need a node that takes longer.
const CHALLENGE_APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a step could not be recorded, because the step is then repeated.
const UNRECORDED_STEP_DELAY: Duration = Duration::from_secs(5);

/// Executes the planner's steps whenever this manager leads. A change of leadership cancels them.
pub(super) async fn run(manager: Arc<ManagerDriver>) {
    let mut lease = manager.log.leader_lease();
    loop {
        let leads = lease.borrow_and_update().is_some();
        tokio::select! {
            () = lead(&manager), if leads => return,
            changed = lease.changed() => if changed.is_err() { return },
        }
    }
}

/// Starts steps until the log is closed.
async fn lead(manager: &Arc<ManagerDriver>) {
    let mut states = manager.log.watch_state();
    let mut steps = JoinSet::new();
    let mut running: BTreeMap<String, AbortHandle> = BTreeMap::new();
    let mut account_index = 0;
    loop {
        // The state is read after this, so it includes the result of every step that has ended.
        running.retain(|_, step| !step.is_finished());
        let state = states.borrow_and_update().clone();
        if account_index != state.certificates.account_changed_index {
            account_index = state.certificates.account_changed_index;
            steps.abort_all();
        }
        for (host, action) in planner::plan_certificates(&state, clock::wall_time()) {
            if running.len() < MAX_CONCURRENT_STEPS && !running.contains_key(&host) {
                let step = execute(Arc::clone(manager), Arc::clone(&state), host.clone(), action);
                running.insert(host, steps.spawn(step));
            }
        }
        tokio::time::sleep(MIN_PLAN_INTERVAL).await;
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            Some(_) = steps.join_next() => {}
            () = tokio::time::sleep(PLAN_INTERVAL) => {}
        }
    }
}

/// Executes one step and records its result.
async fn execute(
    manager: Arc<ManagerDriver>,
    state: Arc<State>,
    host: String,
    action: CertificateAction,
) {
    let step = match take_step(&manager, &state, &host, action).await {
        Ok(step) => step,
        // Renewal information is optional, so the certificate keeps its schedule.
        Err(error) if action == CertificateAction::CheckRenewalInfo => {
            debug!(host, %error, "failed to fetch renewal information");
            let issued = state.certificates.hosts.get(&host).and_then(|h| h.issued.as_ref());
            let window = issued.and_then(|issued| issued.renewal_info?.window);
            let (checked_at, retry_after) = (clock::wall_time(), error.retry_after);
            CertificateStep::RenewalInfoChecked(RenewalInfo { window, checked_at, retry_after })
        }
        Err(error) => {
            warn!(host, %error, "failed to obtain a certificate");
            CertificateStep::Failed(error.into_failure(clock::wall_time()))
        }
    };
    if let CertificateStep::Issued(issued) = &step {
        info!(host, serial = issued.serial, "certificate issued");
    }
    let record = CertificateCommand::Record { host, seen_index: state.index, step: Box::new(step) };
    match manager.log.propose_as_leader(Command::Certificate(record)).await {
        Ok((index, _)) => {
            let _ = manager.log.watch_state().wait_for(|state| state.index >= index).await;
        }
        Err(error) => {
            debug!(%error, "failed to record the step of a certificate");
            tokio::time::sleep(UNRECORDED_STEP_DELAY).await;
        }
    }
}

async fn take_step(
    manager: &ManagerDriver,
    state: &State,
    host: &str,
    action: CertificateAction,
) -> Result<CertificateStep, IssuerError> {
    let no_record = HostCertificate::default();
    let record = state.certificates.hosts.get(host).unwrap_or(&no_record);
    let issued = record.issued.as_ref();
    let connect = async || {
        let account = state.certificates.account.as_ref().expect("the planner requires an account");
        let transport = Transport::https(account.trusted_roots.as_deref())?;
        Issuer::connect(transport, account, &manager.sealer).await
    };
    match action {
        CertificateAction::Delete => Ok(CertificateStep::Deleted),
        CertificateAction::CheckRenewalInfo => {
            let issued = issued.expect("the planner requires a certificate");
            connect().await?.renewal_info(issued).await.map(CertificateStep::RenewalInfoChecked)
        }
        CertificateAction::Order(kind) => {
            order::place(&connect().await?, host, kind, issued).await.map(CertificateStep::Ordered)
        }
        CertificateAction::Complete => {
            let order = record.order.as_ref().expect("the planner requires an order");
            let mut applied = manager.cluster_applied_index.subscribe();
            let everywhere = async {
                let everywhere = applied.wait_for(|index| *index >= record.changed_index);
                let _ = tokio::time::timeout(CHALLENGE_APPLY_TIMEOUT, everywhere).await;
            };
            let issuer = connect().await?;
            match order::complete(&issuer, host, order, everywhere).await {
                Err(error) if error.kind == OrderFailureKind::ValidationFailed => {
                    let fallback = order::fall_back(&issuer, host, order, issued, error).await;
                    fallback.map(CertificateStep::Ordered)
                }
                result => result.map(CertificateStep::Issued),
            }
        }
    }
}
