//! Identities and secrets: the cluster's certificate authority, the certificates of nodes and administrators,
//! join tokens, encryption of stored secrets, and the rustls configurations.
//!
//! This crate opens no socket, touches no file and logs nothing. It turns a client certificate into a
//! [`Peer`]; the caller decides what the peer may do. The current time is an argument, except during a TLS
//! handshake, where rustls reads the clock. No other crate generates random bytes for secrets.
//!
//! Start with [`Authority`], which signs certificates, then [`Peer`] and [`Tls`].

mod certificates;
mod encoding;
mod error;
pub mod random;
mod secrets;
mod tls;

pub use certificates::acme::{LeafCertificate, challenge_certificate, host_signing_request};
pub use certificates::authority::{AUTHORITY_LIFETIME, Authority, BACKDATE, LEAF_LIFETIME};
pub use certificates::fingerprint::CaFingerprint;
pub use certificates::key_request::KeyRequest;
pub use certificates::peer::{Peer, server_name};
pub use certificates::signing_request::{CSR_BYTES, key_digest};
pub use certificates::validity::Validity;
pub use error::Error;
pub use secrets::join_token::Token;
pub use secrets::passphrase::Passphrase;
pub use secrets::sealer::{ClusterKey, Sealer};
pub use tls::explain::explain_tls_error;
pub use tls::server_certificates::ServerCertificates;
pub use tls::{ALPN_CONTROL, ALPN_EDGE, Tls, join_client_config};
