//! Commands, events and refusals about certificates from an ACME issuer.

use crate::{AcmeAccount, CertificateOrder, IssuedCertificate, OrderFailure, RenewalInfo};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A change of [`crate::Certificates`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateCommand {
    /// A user sets the account, or removes it with `None`.
    SetAccount(Option<Box<AcmeAccount>>),
    /// A user wants a new certificate for this host now.
    Renew(String),
    /// The leader records a step. It is dropped if the account or the host's record changed after `seen_index`.
    Record {
        /// The host.
        host: String,
        /// Index of the state that the leader acted on.
        seen_index: u64,
        /// The step.
        step: Box<CertificateStep>,
    },
}

/// The result of the leader's work on a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateStep {
    /// The issuer accepted an order.
    Ordered(CertificateOrder),
    /// The order is complete.
    Issued(IssuedCertificate),
    /// The attempt failed.
    Failed(OrderFailure),
    /// The leader asked the issuer when to renew.
    RenewalInfoChecked(RenewalInfo),
    /// The record is no longer needed.
    Deleted,
}

/// An event about certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateEvent {
    /// A user set the account.
    AccountSet {
        /// URL of the issuer's directory.
        directory: String,
    },
    /// A user removed the account.
    AccountRemoved,
    /// A certificate was issued.
    Issued {
        /// The host.
        host: String,
        /// Name of the signing authority.
        issuer: String,
        /// The host had a certificate before.
        renewal: bool,
    },
    /// An attempt failed. Further failures of the same kind cause no event.
    Failed {
        /// The host.
        host: String,
        /// The cause, for display.
        reason: String,
        /// The host has a certificate.
        renewal: bool,
    },
}

impl fmt::Display for CertificateEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AccountSet { directory } => write!(f, "certificate issuer set to {directory}"),
            Self::AccountRemoved => f.write_str("certificate issuer removed"),
            Self::Issued { host, issuer, renewal } => {
                let verb = if *renewal { "renewed" } else { "issued" };
                write!(f, "certificate for {host} {verb} by {issuer}")
            }
            Self::Failed { host, reason, renewal } => {
                let verb = if *renewal { "renew the" } else { "obtain a" };
                write!(f, "failed to {verb} certificate for {host}: {reason}")
            }
        }
    }
}

/// Why a command about certificates was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CertificateRefusal {
    /// No account is set.
    #[error("no certificate issuer is configured; run `clusterctl certs account --email ADDRESS`")]
    NoAccount,
    /// No service wants a certificate for the host.
    #[error("no service has `tls: auto` for {0}; `clusterctl certs ls` lists the hosts")]
    HostNotFound(String),
    /// The issuer's `Retry-After` has not passed.
    #[error("the issuer accepts no order for {host} in the next {seconds} s: {reason}")]
    RetryLater {
        /// The host.
        host: String,
        /// The remaining time.
        seconds: u64,
        /// The last failure.
        reason: String,
    },
}
