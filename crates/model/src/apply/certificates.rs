//! Commands about the ACME account and the certificates obtained with it.

use super::Now;
use crate::limits::MAX_AUTO_TLS_HOSTS;
use crate::{
    AcmeAccount, CertificateCommand, CertificateEvent, CertificateRefusal, CertificateStep, Event,
    HostCertificate, OrderFailureKind, Outcome, ProjectSpec, Refusal, State,
};
use std::collections::BTreeSet;

impl State {
    pub(super) fn change_certificates(
        &mut self,
        now: Now,
        command: &CertificateCommand,
    ) -> Result<Outcome, Refusal> {
        match command {
            CertificateCommand::SetAccount(account) => self.set_account(now, account.as_deref()),
            CertificateCommand::Renew(host) => self.request_renewal(now, host),
            CertificateCommand::Record { host, seen_index, step } => {
                let changed = self.certificates.hosts.get(host).map_or(0, |h| h.changed_index);
                if changed.max(self.certificates.account_changed_index) > *seen_index {
                    return Ok(Outcome::Planned { applied: 0, dropped: 1 });
                }
                self.record_step(now, host, step);
                Ok(())
            }
        }
        .map(|()| Outcome::Done)
        .map_err(Refusal::Certificate)
    }

    /// Refuses a deploy after which too many hosts would need a certificate.
    pub(super) fn check_auto_tls_hosts(&self, project: &ProjectSpec) -> Result<(), Refusal> {
        let others = self.services.values().filter(|s| !s.removing && s.project != project.name);
        let specs = others.map(crate::Service::spec).chain(project.services.values());
        let hosts: BTreeSet<&str> = specs.flat_map(|spec| spec.auto_tls_hosts()).collect();
        if hosts.len() > MAX_AUTO_TLS_HOSTS {
            let what = "hosts with `tls: auto`".to_owned();
            return Err(Refusal::LimitExceeded { what, limit: MAX_AUTO_TLS_HOSTS as u64 });
        }
        Ok(())
    }

    /// Orders and failures belong to the previous account, so they are dropped. Certificates stay in use.
    fn set_account(
        &mut self,
        now: Now,
        account: Option<&AcmeAccount>,
    ) -> Result<(), CertificateRefusal> {
        let event = match account {
            Some(account) => CertificateEvent::AccountSet { directory: account.directory.clone() },
            None if self.certificates.account.is_some() => CertificateEvent::AccountRemoved,
            None => return Err(CertificateRefusal::NoAccount),
        };
        let reset = |(host, record): (&String, &HostCertificate)| {
            let (order, failure) = (None, None);
            let record = record.clone();
            (host.clone(), HostCertificate { order, failure, consecutive_failures: 0, ..record })
        };
        self.certificates.hosts = self.certificates.hosts.iter().map(reset).collect();
        self.certificates.account = account.cloned();
        self.certificates.account_changed_index = now.index;
        self.record_event(now, Event::Certificate(event));
        Ok(())
    }

    /// Ends the cluster's own delay after a failure, but not one that the issuer asked for.
    fn request_renewal(&mut self, now: Now, host: &str) -> Result<(), CertificateRefusal> {
        if !self.auto_tls_hosts().contains_key(host) {
            return Err(CertificateRefusal::HostNotFound(host.to_owned()));
        }
        if self.certificates.account.is_none() {
            return Err(CertificateRefusal::NoAccount);
        }
        let mut record = self.certificates.hosts.get(host).cloned().unwrap_or_default();
        if let Some(failure) = record.failure.take() {
            let left = (failure.at + failure.retry_after.unwrap_or_default()).since(now.wall);
            if failure.retry_after.is_some() && !left.is_zero() {
                let (host, reason) = (host.to_owned(), failure.reason);
                let seconds = left.as_millis().div_ceil(1000) as u64;
                return Err(CertificateRefusal::RetryLater { host, seconds, reason });
            }
            // The order may be the cause of the failure, so the next attempt starts a new one.
            record.order = None;
            record.changed_index = now.index;
        }
        record.renewal_requested = true;
        self.certificates.hosts.insert(host.to_owned(), record);
        Ok(())
    }

    fn record_step(&mut self, now: Now, host: &str, step: &CertificateStep) {
        let mut record = self.certificates.hosts.remove(host).unwrap_or_default();
        let (host, renewal) = (host.to_owned(), record.issued.is_some());
        match step {
            CertificateStep::Deleted => return,
            CertificateStep::Ordered(order) => record.order = Some(order.clone()),
            CertificateStep::Issued(issued) => {
                record = HostCertificate { issued: Some(issued.clone()), ..Default::default() };
                let (host, issuer) = (host.clone(), issued.issuer.clone());
                let event = CertificateEvent::Issued { host, issuer, renewal };
                self.record_event(now, Event::Certificate(event));
            }
            CertificateStep::Failed(failure) => {
                if record.failure.as_ref().is_none_or(|last| last.kind != failure.kind) {
                    let (host, reason) = (host.clone(), failure.reason.clone());
                    let event = CertificateEvent::Failed { host, reason, renewal };
                    self.record_event(now, Event::Certificate(event));
                }
                if let OrderFailureKind::Refused | OrderFailureKind::ValidationFailed = failure.kind
                {
                    record.order = None;
                }
                record.failure = Some(failure.clone());
                record.consecutive_failures = record.consecutive_failures.saturating_add(1);
            }
            CertificateStep::RenewalInfoChecked(info) => {
                if let Some(issued) = &mut record.issued {
                    issued.renewal_info = Some(*info);
                }
            }
        }
        record.changed_index = now.index;
        self.certificates.hosts.insert(host, record);
    }
}
