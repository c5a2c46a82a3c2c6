//! Commands and flags of `certs`.

use clap::{Args as ClapArgs, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum Certs {
    /// Show or set the account at Let's Encrypt or another ACME issuer
    Account(AcmeAccount),
    /// List the hosts with `tls: auto` and their certificates
    Ls,
    /// Order a new certificate now, and wait for it
    Renew {
        /// Host name
        host: String,
        /// Do not wait for the certificate
        #[arg(short, long)]
        detach: bool,
    },
}

#[derive(Debug, ClapArgs)]
pub(crate) struct AcmeAccount {
    /// Register with this contact address, and agree to the issuer's terms of service
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) email: Option<String>,
    /// ACME directory URL [default: the configured URL, or Let's Encrypt]
    #[arg(long, value_name = "URL", requires = "email")]
    pub(crate) directory: Option<String>,
    /// Root certificates of a private issuer's own HTTPS server, in PEM [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "email")]
    pub(crate) ca_file: Option<PathBuf>,
    /// ACME certificate profile, such as shortlived; '' for the issuer's default
    #[arg(long, value_name = "NAME", requires = "email")]
    pub(crate) acme_profile: Option<String>,
    /// Key ID for External Account Binding
    #[arg(long, value_name = "ID", requires_all = ["email", "eab_key_file"])]
    pub(crate) eab_key_id: Option<String>,
    /// File with the HMAC key for External Account Binding; `-` for standard input
    #[arg(long, value_name = "FILE", requires = "eab_key_id")]
    pub(crate) eab_key_file: Option<PathBuf>,
    /// Remove the account; certificates stay in use, but are not renewed
    #[arg(long, conflicts_with = "email")]
    pub(crate) remove: bool,
}
