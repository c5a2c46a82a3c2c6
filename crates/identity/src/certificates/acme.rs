//! Keys and certificates in the exchange with an ACME issuer (RFC 8555).

use crate::certificates::validity::Validity;
use crate::encoding::hex;
use crate::error::{Error, escape_for_display};
use crate::tls::certificate_resolver::parse_certificates;
use rcgen::{CertificateParams, CustomExtension, DistinguishedName, KeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroize;

/// The fields of a server certificate that its renewal needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeafCertificate {
    /// Common name of the signing authority, escaped for display.
    pub issuer: String,
    /// Serial number, as encoded in the certificate.
    pub serial: Vec<u8>,
    /// Identifier of the authority's key, if the certificate has one.
    pub authority_key_id: Option<Vec<u8>>,
    /// The validity period.
    pub validity: Validity,
}

impl LeafCertificate {
    /// Reads the first certificate of a chain in PEM.
    pub fn from_pem(chain: &str) -> Result<Self, Error> {
        let what = "the certificate chain";
        let chain = parse_certificates(chain, what)?;
        let (_, leaf) = X509Certificate::from_der(&chain[0]).map_err(|_| Error::Pem { what })?;
        let name = leaf.issuer().iter_common_name().find_map(|name| name.as_str().ok());
        let authority_key_id =
            leaf.iter_extensions().find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::AuthorityKeyIdentifier(id) => {
                    id.key_identifier.as_ref().map(|id| id.0.to_vec())
                }
                _ => None,
            });
        Ok(Self {
            issuer: escape_for_display(name.unwrap_or(&leaf.issuer().to_string())),
            serial: leaf.raw_serial().to_vec(),
            authority_key_id,
            validity: Validity::of(&leaf),
        })
    }

    /// Returns the serial number in hexadecimal.
    pub fn serial_hex(&self) -> String {
        hex(&self.serial)
    }
}

/// Returns a signing request for a host name, as PKCS #10 DER.
pub fn host_signing_request(host: &str, key_pem: &str) -> Result<Vec<u8>, Error> {
    let mut key = KeyPair::from_pem(key_pem).map_err(|_| Error::Pem { what: "the private key" })?;
    let request = CertificateParams::new([host.to_owned()]).and_then(|mut params| {
        params.distinguished_name = DistinguishedName::new();
        params.serialize_request(&key)
    });
    key.zeroize();
    let request =
        request.map_err(|source| Error::Generate { what: "a signing request", source })?;
    Ok(request.der().to_vec())
}

/// Returns the self-signed certificate that answers a TLS-ALPN-01 challenge (RFC 8737 §3).
pub fn challenge_certificate(host: &str, key_authorization: &str) -> Result<CertifiedKey, Error> {
    let what = "a challenge certificate";
    let failed = |source| Error::Generate { what, source };
    let key = KeyPair::generate().map_err(failed)?;
    let mut params = CertificateParams::new([host.to_owned()]).map_err(failed)?;
    let digest = Sha256::digest(key_authorization);
    params.custom_extensions.push(CustomExtension::new_acme_identifier(&digest));
    let certificate = params.self_signed(&key).map_err(failed)?;
    // `CertifiedKey::from_der` would reject the certificate because of its critical extension.
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let key = rustls::crypto::ring::sign::any_supported_type(&key)
        .map_err(|source| Error::Tls { what, source })?;
    Ok(CertifiedKey::new(vec![certificate.der().clone()], key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_certificate_has_the_digest_in_a_critical_extension() {
        let certified = challenge_certificate("shop.example", "token.thumbprint").unwrap();
        let (_, leaf) = X509Certificate::from_der(&certified.cert[0]).unwrap();
        let mut extensions = leaf.iter_extensions();
        let found = extensions.find(|e| e.oid.to_id_string() == "1.3.6.1.5.5.7.1.31").unwrap();
        assert!(found.critical);
        assert_eq!(found.value, [&[4, 32], &Sha256::digest("token.thumbprint")[..]].concat());
    }
}
