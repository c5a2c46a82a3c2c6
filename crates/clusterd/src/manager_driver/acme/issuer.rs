//! The account at an issuer: registering it, using it, and asking for renewal information (RFC 9773).

use crate::clock;
use crate::manager_driver::acme::error::IssuerError;
use crate::manager_driver::acme::transport::Transport;
use crate::manager_driver::sealed::secret_purpose;
use hyper::Request;
use hyper::header::USER_AGENT;
use identity::{LeafCertificate, Sealer};
use instant_acme::{
    Account, BodyWrapper, CertificateIdentifier, Error, ExternalAccountKey, NewAccount,
};
use model::{
    AcmeAccount, Bytes, Content, IssuedCertificate, OrderFailureKind, RenewalInfo,
    VersionedContent, WallTime,
};
use serde_json::Value;

/// The user's settings for an account.
pub(crate) struct Registration {
    pub(crate) directory: String,
    pub(crate) trusted_roots: Option<String>,
    pub(crate) email: String,
    pub(crate) profile: Option<String>,
    /// External Account Binding (RFC 8555 §7.3.4).
    pub(crate) binding: Option<ExternalAccountKey>,
}

/// A connection to the issuer, with the cluster's account.
pub(super) struct Issuer<'a> {
    pub(super) client: Account,
    pub(super) transport: Transport,
    pub(super) account: &'a AcmeAccount,
    pub(super) sealer: &'a Sealer,
}

/// Registers an account. If the issuer still knows `current`, that account stays and gets the new address, because
/// issuers limit the number of accounts, and a CAA record may name it.
pub(crate) async fn register(
    transport: Transport,
    registration: Registration,
    current: Option<&AcmeAccount>,
    sealer: &Sealer,
) -> Result<AcmeAccount, IssuerError> {
    let Registration { directory, trusted_roots, email, profile, binding } = registration;
    let mailto = format!("mailto:{email}");
    let contact = [mailto.as_str()];
    let mut kept = None;
    if let Some(current) = current.filter(|c| c.directory == directory && binding.is_none()) {
        let client = Issuer::connect(transport.clone(), current, sealer).await?.client;
        match client.update_contacts(&contact).await.map_err(|e| transport.explain(&e)) {
            Ok(()) => kept = Some((client, current.key.clone())),
            Err(error) if error.kind == OrderFailureKind::Refused => {}
            Err(error) => return Err(error),
        }
    }
    let (client, key) = if let Some(kept) = kept {
        kept
    } else {
        let new = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let created = builder.create(&new, directory.clone(), binding.as_ref()).await;
        let (client, credentials) = created.map_err(|error| transport.explain(&error))?;
        (client, seal_key(sealer, credentials.private_key().secret_pkcs8_der()))
    };
    let mut offered: Vec<&str> = client.profiles().map(|profile| profile.name).collect();
    if let Some(profile) = profile.as_deref().filter(|profile| !offered.contains(profile)) {
        offered.sort_unstable();
        let offered = if offered.is_empty() { "none".to_owned() } else { offered.join(", ") };
        let reason = format!("the issuer has no profile `{profile}`; it offers: {offered}");
        return Err(IssuerError::refused(&reason));
    }
    let url = client.id().to_owned();
    Ok(AcmeAccount { directory, trusted_roots, email, profile, url, key })
}

impl<'a> Issuer<'a> {
    /// Fetches the issuer's directory.
    pub(super) async fn connect(
        transport: Transport,
        account: &'a AcmeAccount,
        sealer: &'a Sealer,
    ) -> Result<Self, IssuerError> {
        let key = open_key(sealer, &account.key)?;
        let (url, directory) = (account.url.clone(), account.directory.clone());
        let builder = Account::builder_with_http(Box::new(transport.clone()));
        let client = builder.from_parts(url, key.as_ref().into(), directory).await;
        let client = client.map_err(|error| transport.explain(&error))?;
        Ok(Self { client, transport, account, sealer })
    }

    /// Asks when the certificate should be renewed.
    pub(super) async fn renewal_info(
        &self,
        issued: &IssuedCertificate,
    ) -> Result<RenewalInfo, IssuerError> {
        let checked_at = clock::wall_time();
        let directory = self.get_json(&self.account.directory).await?;
        let Some((url, id)) = directory["renewalInfo"].as_str().zip(certificate_id(issued)) else {
            return Ok(RenewalInfo { window: None, checked_at, retry_after: None });
        };
        let info = self.get_json(&format!("{}/{id}", url.trim_end_matches('/'))).await?;
        let time = |name: &str| {
            let time: jiff::Timestamp = info["suggestedWindow"][name].as_str()?.parse().ok()?;
            Some(WallTime(time.as_millisecond()))
        };
        let window = time("start").zip(time("end")).filter(|(start, end)| start < end);
        let window = window.ok_or_else(|| IssuerError::refused("invalid renewal window"))?;
        let retry_after = self.transport.retry_after();
        Ok(RenewalInfo { window: Some(window), checked_at, retry_after })
    }

    async fn get_json(&self, url: &str) -> Result<Value, IssuerError> {
        let get = async {
            let agent = concat!("clusterd/", env!("CARGO_PKG_VERSION"));
            let request = Request::get(url).header(USER_AGENT, agent);
            let response = self.transport.send(request.body(BodyWrapper::default())?).await?;
            if !response.status().is_success() {
                return Err(Error::Api(serde_json::from_slice(response.body())?));
            }
            Ok(serde_json::from_slice(response.body())?)
        };
        get.await.map_err(|error| self.transport.explain(&error))
    }
}

/// Returns the name by which the issuer knows a certificate (RFC 9773 §4.1).
pub(super) fn certificate_id(issued: &IssuedCertificate) -> Option<CertificateIdentifier<'static>> {
    let chain = std::str::from_utf8(&issued.chain.content.bytes.0).ok()?;
    let leaf = LeafCertificate::from_pem(chain).ok()?;
    Some(CertificateIdentifier::new(leaf.authority_key_id?.into(), leaf.serial.into()))
}

/// Encrypts a private key like a secret, so that nodes can fetch it like one.
pub(super) fn seal_key(sealer: &Sealer, key: &[u8]) -> VersionedContent {
    let version = sealer.digest(key, b"private key");
    let bytes = Bytes(sealer.seal(key, &secret_purpose(&version)).into());
    VersionedContent { version, content: Content { bytes, size: key.len() as u64 } }
}

/// Decrypts a private key.
pub(super) fn open_key(
    sealer: &Sealer,
    key: &VersionedContent,
) -> Result<impl AsRef<[u8]> + use<>, IssuerError> {
    sealer.open(&key.content.bytes.0, &secret_purpose(&key.version)).map_err(|_| {
        IssuerError::refused("failed to decrypt a private key with this manager's cluster key")
    })
}
