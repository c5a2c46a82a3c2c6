//! X.509 certificates: `authority` is the cluster's CA, which signs them, and `peer` reads the holder's
//! identity. `acme` is about certificates of a public issuer.

pub(crate) mod acme;
pub(crate) mod authority;
pub(crate) mod fingerprint;
pub(crate) mod key_request;
pub(crate) mod peer;
pub(crate) mod signing_request;
pub(crate) mod validity;
