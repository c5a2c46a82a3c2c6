//! `certs account` and `certs renew`.

use crate::fake::{FakeDaemon, Sandbox};
use api::v1::*;

const DIRECTORY: &str = "https://issuer.test/dir";

fn daemon(certificate: CertificateSummary) -> FakeDaemon {
    let fake = FakeDaemon::new();
    let (directory, profile) = (DIRECTORY.into(), "shortlived".into());
    fake.script(|s| {
        s.certificates = CertificatesReply {
            read: Some(ReadInfo { index: u64::MAX, ..ReadInfo::default() }),
            account: Some(AcmeAccount { directory, profile, ..AcmeAccount::default() }),
            certificates: vec![CertificateSummary { host: "shop.test".into(), ..certificate }],
        };
    });
    fake
}

#[test]
fn a_profile_stays_with_its_issuer() {
    let fake = daemon(CertificateSummary::default());
    let sandbox = Sandbox::with(&fake);
    for (directory, profile) in [(DIRECTORY, "shortlived"), ("https://other.test/dir", "")] {
        let ran =
            sandbox.run(&format!("certs account --email a@shop.test --directory {directory}"));
        assert_eq!(ran.code, 0, "{ran:?}");
        let sent = fake.script(|s| s.accounts_set.pop()).and_then(|r| r.account).unwrap();
        assert_eq!((sent.directory.as_str(), sent.profile.as_str()), (directory, profile));
    }
    assert_eq!(sandbox.run(&format!("certs account --directory {DIRECTORY}")).code, 2);
}

#[test]
fn renew_succeeds_only_with_a_new_certificate() {
    for (renewal_requested, retry_ms, code, text) in [
        (false, None, 0, "certificate for shop.test issued"),
        (true, Some(0), 1, "failed to obtain a certificate for shop.test: cause"),
        (true, None, 1, "timed out"),
    ] {
        let error = "cause".into();
        let fake =
            daemon(CertificateSummary { renewal_requested, error, retry_ms, ..Default::default() });
        let ran = Sandbox::with(&fake).run("certs renew Shop.Test. --timeout 1s");
        assert!(
            ran.code == code && format!("{}{}", ran.stdout, ran.stderr).contains(text),
            "{ran:?}"
        );
    }
}
