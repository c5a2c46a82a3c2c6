//! Registry logins as the engine receives them, tested with a socket that records requests.

use crate::mock_engine::{MockEngine, error};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE;
use docker::ResolvedImage;
use model::{PullPolicy, RegistryLogin};

/// An answer to `GET /distribution/NAME/json`, in the engine's format.
const DISTRIBUTION: &str = r#"{"Descriptor":{"mediaType":"application/vnd.oci.image.index.v1+json","digest":"sha256:ab","size":1},"Platforms":[]}"#;

/// The engine decodes base64url (RFC 4648, section 5) and ignores a login that it cannot decode.
#[tokio::test]
async fn every_password_reaches_the_engine() {
    let mock = MockEngine::start(|request| match request {
        line if line.starts_with("GET /distribution/") => (200, DISTRIBUTION.to_owned()),
        _ => error(404, "No such image"),
    });
    let engine = &mock.engine;
    // Three positions of characters whose encoding contains `+` or `/`.
    for password in ["???~~~>>>", "a???~~~>>>", "ab???~~~>>>", "pässwörd"] {
        let login = serde_json::json!({ "username": "ann", "password": password });
        let login = RegistryLogin(login.to_string().into_bytes());
        let found =
            engine.resolve("r.example/app:1", PullPolicy::Always, Some(&login)).await.unwrap();
        assert_eq!(found, ResolvedImage::Digest("r.example/app@sha256:ab".into()));
        let request = mock.last_request("GET /distribution/");
        let sent = BASE64_URL_SAFE.decode(&request.headers["x-registry-auth"]).expect(password);
        let sent: serde_json::Value = serde_json::from_slice(&sent).unwrap();
        assert_eq!((&sent["username"], &sent["password"]), (&"ann".into(), &password.into()));
    }
}
