//! Server certificates for the public names of services. The certificate is selected by the client's SNI (RFC
//! 6066 §3), with wildcards as in RFC 6125 §6.4.3.

use crate::error::Error;
use crate::tls::certificate_resolver::load_certified_key;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Certificates with their private keys, by DNS name.
#[derive(Debug, Default)]
pub struct ServerCertificates {
    /// Lower-case DNS names, including wildcards such as `*.example.com`.
    by_name: BTreeMap<String, Arc<CertifiedKey>>,
    /// Expiry of the certificate of each name, in seconds since the epoch.
    expiries: BTreeMap<String, i64>,
    /// The certificate for clients that send no SNI.
    default: Option<Arc<CertifiedKey>>,
}

impl ServerCertificates {
    /// Loads pairs of a certificate chain (leaf first) and the leaf's private key, as PEM. If several
    /// certificates have the same name, the last to expire is used, so a renewed certificate replaces
    /// the old one. Errors name the invalid text without quoting it.
    pub fn new<'p>(pairs: impl IntoIterator<Item = (&'p str, &'p str)>) -> Result<Self, Error> {
        let mut all = Self::default();
        for (chain, key) in pairs {
            let certified = Arc::new(load_certified_key(chain, key)?);
            let (names, end) = dns_names_and_expiry(&certified)?;
            for name in names {
                if all.expiries.get(&name).is_none_or(|known| *known < end) {
                    all.expiries.insert(name.clone(), end);
                    all.by_name.insert(name, Arc::clone(&certified));
                }
            }
            all.default.get_or_insert(certified);
        }
        Ok(all)
    }

    /// Returns the DNS names of all certificates.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }

    /// Returns whether a certificate has exactly this lower-case name and has not expired.
    pub fn is_valid_for(&self, name: &str, now: model::WallTime) -> bool {
        self.expiries.get(name).is_some_and(|expiry| now.0 / 1000 <= *expiry)
    }

    /// Returns whether there is no certificate.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the certificate for a client's SNI, or the first certificate for a client without SNI.
    pub fn choose(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        match name {
            Some(name) => self.lookup(name).cloned(),
            None => self.default.clone(),
        }
    }

    fn lookup(&self, name: &str) -> Option<&Arc<CertifiedKey>> {
        let name = name.to_ascii_lowercase();
        let wildcard = || {
            let (_, under) = name.split_once('.')?;
            self.by_name.get(&format!("*.{under}"))
        };
        self.by_name.get(&name).or_else(wildcard)
    }
}

impl ResolvesServerCert for ServerCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(hello.server_name())
    }
}

/// Returns the DNS names in a certificate and its expiry in seconds since the epoch.
fn dns_names_and_expiry(certified: &CertifiedKey) -> Result<(Vec<String>, i64), Error> {
    let wrong = |reason: &str| Error::Certificate { reason: reason.into() };
    let leaf = certified.cert.first().ok_or_else(|| wrong("no certificate"))?;
    let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| wrong("malformed certificate"))?;
    let names = leaf
        .subject_alternative_name()
        .map_err(|_| wrong("malformed subject alternative names"))?;
    let names = names.into_iter().flat_map(|extension| &extension.value.general_names);
    let names: Vec<String> = names
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        })
        .collect();
    let end = leaf.validity().not_after.timestamp();
    if names.is_empty() { Err(wrong("no DNS name")) } else { Ok((names, end)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(names: &[&str]) -> (String, String) {
        let names: Vec<String> = names.iter().map(|n| (*n).to_owned()).collect();
        let made = rcgen::generate_simple_self_signed(names).expect("a certificate");
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn selects_the_certificate_by_dns_name() {
        let pairs = [made(&["Shop.example"]), made(&["*.shop.example", "shop.example"])];
        let all = ServerCertificates::new(pairs.iter().map(|(c, k)| (c.as_str(), k.as_str())));
        let all = all.expect("they are well-formed");
        let which = |name: &str| {
            let leaf = all.lookup(name).map(|found| found.cert[0].clone());
            pairs.iter().position(|(chain, _)| {
                let own =
                    crate::tls::certificate_resolver::parse_certificates(chain, "it").expect("PEM");
                leaf.as_ref() == own.first()
            })
        };
        for (name, found) in [
            ("shop.example", Some(0)),
            ("SHOP.example", Some(0)),
            ("a.shop.example", Some(1)),
            ("b.a.shop.example", None),
            ("other.example", None),
        ] {
            assert_eq!(which(name), found, "{name}");
        }
        assert_eq!(all.names().collect::<Vec<_>>(), ["*.shop.example", "shop.example"]);
    }

    #[test]
    fn the_renewed_certificate_wins_in_any_order() {
        let until = |year| {
            let names = vec!["shop.example".to_owned()];
            let mut params = rcgen::CertificateParams::new(names).expect("a name");
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let key = rcgen::KeyPair::generate().expect("a key");
            (params.self_signed(&key).expect("a certificate").pem(), key.serialize_pem())
        };
        let (old, new) = (until(2030), until(2031));
        let renewed =
            crate::tls::certificate_resolver::parse_certificates(&new.0, "it").expect("PEM");
        for pairs in [[&old, &new], [&new, &old]] {
            let all =
                ServerCertificates::new(pairs.map(|(chain, key)| (chain.as_str(), key.as_str())));
            let all = all.expect("they are well-formed");
            let found = all.lookup("shop.example").expect("there is one");
            assert_eq!(found.cert.first(), renewed.first());
            let june = |year: i64| model::WallTime(((year - 1970) * 365 + 180) * 86_400_000);
            assert!(all.is_valid_for("shop.example", june(2030)));
            assert!(!all.is_valid_for("shop.example", june(2031)), "expired");
            assert!(!all.is_valid_for("other.example", june(2030)));
        }
    }

    #[test]
    fn rejects_a_mismatched_key_and_a_certificate_without_names() {
        let (chain, _) = made(&["a.example"]);
        let (_, key) = made(&["b.example"]);
        assert!(ServerCertificates::new([(chain.as_str(), key.as_str())]).is_err());
        let (chain, key) = made(&[]);
        let error =
            ServerCertificates::new([(chain.as_str(), key.as_str())]).expect_err("no names");
        assert!(error.to_string().contains("no DNS name"), "{error}");
    }
}
