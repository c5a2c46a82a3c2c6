//! Certificates for HTTPS clients, from two sources: files that this host's configuration names, which are
//! reloaded when they change, and certificates of services, which the daemon sends.

use crate::config::CertificateFiles;
use anyhow::Context;
use identity::ServerCertificates;
use network::CertificatePair;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};
use tracing::{info, warn};

/// Interval between checks of the certificate files.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The certificates in use.
#[derive(Debug, Default)]
pub(crate) struct CertificateStore {
    /// The configuration names certificate files. They may not exist yet: an ACME client, for example, must
    /// be reachable over HTTP before it can write them.
    configured: bool,
    service_certificates: RwLock<Arc<ServerCertificates>>,
    host_certificates: RwLock<Arc<ServerCertificates>>,
}

impl CertificateStore {
    fn sets(&self) -> [Arc<ServerCertificates>; 2] {
        [&self.service_certificates, &self.host_certificates]
            .map(|set| Arc::clone(&set.read().unwrap_or_else(PoisonError::into_inner)))
    }

    /// Returns whether a service has a certificate for exactly this host that has not expired.
    pub(crate) fn has_valid_certificate(&self, host: &str) -> bool {
        let set = self.service_certificates.read().unwrap_or_else(PoisonError::into_inner);
        set.is_valid_for(host, crate::clock::wall_time())
    }

    /// Replaces the certificates of services. Logs and skips invalid ones. Returns whether HTTPS should be
    /// served because there is a certificate or the configuration names one.
    pub(crate) fn set_service_certificates(&self, pairs: &[CertificatePair]) -> bool {
        let texts = || pairs.iter().map(|pair| (pair.chain.as_str(), pair.key.as_str()));
        let last_valid = texts().filter(|pair| match ServerCertificates::new([*pair]) {
            Ok(_) => true,
            Err(error) => {
                let error = format!("{:#}", anyhow::Error::from(error));
                warn!(error, "invalid certificate of a service skipped");
                false
            }
        });
        let last_valid: Vec<_> = last_valid.collect();
        if let Ok(loaded) = ServerCertificates::new(last_valid) {
            replace(&self.service_certificates, loaded, "certificates of services loaded");
        }
        self.configured || self.sets().iter().any(|set| !set.is_empty())
    }
}

impl ResolvesServerCert for CertificateStore {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.sets().iter().find_map(|set| set.choose(hello.server_name()))
    }
}

fn replace(
    place: &RwLock<Arc<ServerCertificates>>,
    loaded: ServerCertificates,
    words: &'static str,
) {
    let names: Vec<&str> = loaded.names().collect();
    info!(names = names.join(" "), "{words}");
    *place.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
}

/// Loads the files and reloads them when they change. Invalid files are logged and checked again, because the
/// edge can serve everything else without them.
pub(crate) fn watch(files: Vec<CertificateFiles>) -> Arc<CertificateStore> {
    let current =
        Arc::new(CertificateStore { configured: !files.is_empty(), ..CertificateStore::default() });
    if files.is_empty() {
        return current;
    }
    let mut cache = FileCache::default();
    reload_changed(&files, &current, &mut cache);
    let watched = Arc::clone(&current);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            reload_changed(&files, &watched, &mut cache);
        }
    });
    current
}

/// The certificate files as of the last check.
#[derive(Default)]
struct FileCache {
    modified: Vec<Option<SystemTime>>,
    /// Last valid chain and key of each entry, used while a file is only half written.
    last_valid: Vec<Option<(String, String)>>,
}

fn reload_changed(files: &[CertificateFiles], current: &CertificateStore, cache: &mut FileCache) {
    let stamp = |path: &Path| std::fs::metadata(path).and_then(|file| file.modified()).ok();
    let modified: Vec<Option<SystemTime>> =
        files.iter().flat_map(|f| [stamp(&f.certificate), stamp(&f.key)]).collect();
    if cache.modified == modified {
        return;
    }
    cache.modified = modified;
    cache.last_valid.resize(files.len(), None);
    for (files, last_valid) in files.iter().zip(&mut cache.last_valid) {
        match read_pair(files) {
            Ok(pair) => *last_valid = Some(pair),
            Err(error) => warn!(error = format!("{error:#}"), "invalid certificate skipped"),
        }
    }
    let last_valid = cache.last_valid.iter().flatten();
    let texts = last_valid.map(|(chain, key)| (chain.as_str(), key.as_str()));
    if let Ok(loaded) = ServerCertificates::new(texts) {
        replace(&current.host_certificates, loaded, "certificates loaded");
    }
}

/// Reads a certificate chain and its key, and checks that they match.
fn read_pair(files: &CertificateFiles) -> anyhow::Result<(String, String)> {
    let CertificateFiles { certificate, key } = files;
    let text = |path: &Path| {
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let pair = (text(certificate)?, text(key)?);
    ServerCertificates::new([(pair.0.as_str(), pair.1.as_str())])
        .with_context(|| format!("in {} and {}", certificate.display(), key.display()))?;
    Ok(pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made(name: &str) -> CertificatePair {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        CertificatePair { chain: made.cert.pem(), key: made.signing_key.serialize_pem() }
    }

    fn known(current: &CertificateStore) -> Vec<String> {
        current
            .sets()
            .iter()
            .flat_map(|set| set.names().map(str::to_owned).collect::<Vec<_>>())
            .collect()
    }

    #[test]
    fn loads_valid_certificates_while_another_file_is_missing() {
        let dir =
            std::env::temp_dir().join(format!("clusterd-certificates-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let files = ["one", "two"].map(|name| CertificateFiles {
            certificate: dir.join(format!("{name}.pem")),
            key: dir.join(format!("{name}.key")),
        });
        let write = |files: &CertificateFiles, name: &str| {
            let made = made(name);
            std::fs::write(&files.certificate, made.chain).unwrap();
            std::fs::write(&files.key, made.key).unwrap();
        };
        let (current, mut cache) = (CertificateStore::default(), FileCache::default());
        write(&files[0], "one.example");
        reload_changed(&files, &current, &mut cache);
        assert_eq!(known(&current), ["one.example"]);
        write(&files[1], "two.example");
        reload_changed(&files, &current, &mut cache);
        assert_eq!(known(&current), ["one.example", "two.example"]);
        std::fs::write(&files[0].key, "half").unwrap();
        reload_changed(&files, &current, &mut cache);
        assert_eq!(known(&current).len(), 2, "the last valid certificate stays in use");
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn replaces_service_certificates() {
        let current = CertificateStore::default();
        assert!(!current.set_service_certificates(&[]));
        let (one, two) = (made("one.example"), made("two.example"));
        assert!(current.set_service_certificates(&[one.clone(), two.clone()]));
        assert_eq!(known(&current), ["one.example", "two.example"]);
        let mixed = CertificatePair { key: one.key.clone(), ..two.clone() };
        assert!(current.set_service_certificates(&[mixed, one]), "skips the invalid certificate");
        assert_eq!(known(&current), ["one.example"]);
        assert!(!current.set_service_certificates(&[]));
        *current.host_certificates.write().unwrap() =
            Arc::new(ServerCertificates::new([(two.chain.as_str(), two.key.as_str())]).unwrap());
        assert!(current.set_service_certificates(&[]), "keeps the host's certificates");
        assert_eq!(known(&current), ["two.example"]);
    }
}
