//! Places an order for one host, and follows it through its states (RFC 8555 §7.1.6).

use crate::clock;
use crate::manager_driver::acme::error::{IssuerError, describe};
use crate::manager_driver::acme::issuer::{Issuer, certificate_id, open_key, seal_key};
use identity::{KeyRequest, LeafCertificate, ServerCertificates};
use instant_acme::{
    AuthorizationStatus, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder, Order,
    OrderStatus,
};
use model::{
    AcmeChallenge, Bytes, CertificateOrder, ChallengeKind, Content, IssuedCertificate,
    OrderFailureKind, VersionedContent, WallTime,
};
use std::time::{Duration, SystemTime};

/// First and longest delay between queries of an order, unless the issuer asks for a longer one.
const FIRST_POLL_DELAY: Duration = Duration::from_millis(250);
const MAX_POLL_DELAY: Duration = Duration::from_secs(5);
/// Total of these delays, after which the planner decides when to continue.
const POLL_TIMEOUT: Duration = Duration::from_secs(120);
/// Length of a challenge's token, which every view carries.
const MAX_TOKEN_BYTES: usize = 256;

/// Places an order and creates its private key. Uses the challenge `kind` if the issuer offers it, else the other one.
pub(super) async fn place(
    issuer: &Issuer<'_>,
    host: &str,
    kind: ChallengeKind,
    current: Option<&IssuedCertificate>,
) -> Result<CertificateOrder, IssuerError> {
    let explain = |error: Error| issuer.transport.explain(&error);
    let identifiers = [Identifier::Dns(host.to_owned())];
    let request = || match &issuer.account.profile {
        Some(profile) => NewOrder::new(&identifiers).profile(profile),
        None => NewOrder::new(&identifiers),
    };
    // Issuers exempt an order from rate limits if it replaces a certificate in its suggested window.
    let replaced = current.filter(|current| {
        current.directory == issuer.account.directory
            && current.renewal_info.is_some_and(|info| info.window.is_some())
    });
    let mut placed = None;
    if let Some(id) = replaced.and_then(certificate_id) {
        match issuer.client.new_order(&request().replaces(id)).await.map_err(explain) {
            // An earlier order may have replaced the certificate already.
            Err(error) if error.kind == OrderFailureKind::Refused => {}
            result => placed = Some(result?),
        }
    }
    let mut order = match placed {
        Some(order) => order,
        None => issuer.client.new_order(&request()).await.map_err(explain)?,
    };
    let challenge = choose_challenge(issuer, &mut order, host, kind).await?;
    let key = KeyRequest::generate().map_err(|error| IssuerError::refused(&error.to_string()))?;
    Ok(CertificateOrder {
        url: order.url().to_owned(),
        key: seal_key(issuer.sealer, key.key_pem.as_bytes()),
        kind: challenge.as_ref().map_or(kind, |challenge| challenge.kind),
        challenge,
        first_error: None,
    })
}

/// Places an order with the other kind of challenge after the validation of `failed` ended with `error`. Returns both
/// errors if `failed` was that order.
pub(super) async fn fall_back(
    issuer: &Issuer<'_>,
    host: &str,
    failed: &CertificateOrder,
    current: Option<&IssuedCertificate>,
    error: IssuerError,
) -> Result<CertificateOrder, IssuerError> {
    let Some(kind) = planner::fallback_challenge(failed) else {
        let first = failed.first_error.as_deref().unwrap_or_default();
        return Err(IssuerError { reason: format!("{first}; {error}"), ..error });
    };
    match place(issuer, host, kind, current).await {
        Ok(order) if order.kind == failed.kind => Err(error),
        Ok(order) => Ok(CertificateOrder { first_error: Some(error.reason), ..order }),
        Err(second) => {
            let reason = format!("{error}; {second}");
            Err(IssuerError { reason, retry_after: second.retry_after, ..error })
        }
    }
}

/// Completes an order from whichever state the issuer reports. `challenge_applied` ends when the edges answer the
/// challenge.
pub(super) async fn complete(
    issuer: &Issuer<'_>,
    host: &str,
    record: &CertificateOrder,
    challenge_applied: impl Future<Output = ()>,
) -> Result<IssuedCertificate, IssuerError> {
    let explain = |error: Error| issuer.transport.explain(&error);
    let key = open_key(issuer.sealer, &record.key)?;
    let key = std::str::from_utf8(key.as_ref()).unwrap_or_default();
    let mut order = issuer.client.order(record.url.clone()).await.map_err(explain)?;
    if order.state().status == OrderStatus::Pending {
        challenge_applied.await;
        if let Err(error) = start_validation(&mut order, record.kind).await.map_err(explain) {
            // The issuer may have begun at the request of the previous leader, or has failed at once.
            let is_refused = error.kind == OrderFailureKind::Refused;
            if !is_refused || order.refresh().await.map_err(explain)?.status == OrderStatus::Pending
            {
                return Err(error);
            }
        }
    }
    let (mut delay, mut waited) = (FIRST_POLL_DELAY, Duration::ZERO);
    let mut finalized = false;
    loop {
        match order.state().status {
            OrderStatus::Ready if !finalized => {
                let request = identity::host_signing_request(host, key)
                    .map_err(|error| IssuerError::refused(&error.to_string()))?;
                order.finalize_csr(&request).await.map_err(explain)?;
                (finalized, delay) = (true, FIRST_POLL_DELAY);
            }
            OrderStatus::Valid => {
                let chain = order.certificate().await.map_err(explain)?.unwrap_or_default();
                return check_certificate(issuer, host, record, &chain, key);
            }
            OrderStatus::Invalid => return Err(why_invalid(&mut order, record.kind).await),
            OrderStatus::Pending | OrderStatus::Ready | OrderStatus::Processing => {
                let retry_after = issuer.transport.retry_after();
                let pause = delay.max(retry_after.unwrap_or_default());
                waited += pause;
                if waited > POLL_TIMEOUT {
                    let error =
                        IssuerError::unavailable("the issuer is still processing the order");
                    return Err(IssuerError { retry_after, ..error });
                }
                tokio::time::sleep(pause).await;
                delay = (delay * 2).min(MAX_POLL_DELAY);
                order.refresh().await.map_err(explain)?;
            }
        }
    }
}

fn challenge_type(kind: ChallengeKind) -> ChallengeType {
    match kind {
        ChallengeKind::Http01 => ChallengeType::Http01,
        ChallengeKind::TlsAlpn01 => ChallengeType::TlsAlpn01,
    }
}

/// Returns the challenge to answer; `None` if the order needs no validation.
async fn choose_challenge(
    issuer: &Issuer<'_>,
    order: &mut Order,
    host: &str,
    preferred: ChallengeKind,
) -> Result<Option<AcmeChallenge>, IssuerError> {
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await.transpose();
    let authorization = authorization.map_err(|error| issuer.transport.explain(&error))?;
    let Some(authorization) = authorization.filter(|a| a.status == AuthorizationStatus::Pending)
    else {
        return Ok(None);
    };
    let offered = |kind: ChallengeKind| {
        let mut all = authorization.challenges.iter();
        let token = all.find(|c| c.r#type == challenge_type(kind))?.token.clone();
        let key_authorization = format!("{token}.{}", issuer.client.key_thumbprint());
        (token.len() <= MAX_TOKEN_BYTES).then(|| AcmeChallenge {
            host: host.to_owned(),
            kind,
            token,
            key_authorization,
        })
    };
    let kinds = [preferred, ChallengeKind::Http01, ChallengeKind::TlsAlpn01];
    let unsupported = || IssuerError::refused("the issuer offers neither HTTP-01 nor TLS-ALPN-01");
    kinds.into_iter().find_map(offered).map(Some).ok_or_else(unsupported)
}

/// Asks the issuer to validate the challenge, unless it has begun.
async fn start_validation(order: &mut Order, kind: ChallengeKind) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    match authorization.challenge(challenge_type(kind)) {
        Some(mut challenge) if challenge.status == ChallengeStatus::Pending => {
            challenge.set_ready().await
        }
        _ => Ok(()),
    }
}

/// Returns the error of the order's challenge, or else that of the order.
async fn why_invalid(order: &mut Order, kind: ChallengeKind) -> IssuerError {
    let order_error = order.state().error.as_ref().map(describe);
    let mut authorizations = order.authorizations();
    if let Some(Ok(mut authorization)) = authorizations.next().await
        && let Ok(state) = authorization.refresh().await
        && let Some(problem) = state.challenges.iter().find_map(|c| c.error.as_ref())
    {
        let reason = format!("{kind} validation failed: {}", describe(problem));
        return IssuerError::new(OrderFailureKind::ValidationFailed, &reason);
    }
    let cause = order_error.unwrap_or_else(|| "it may have expired".to_owned());
    IssuerError::refused(&format!("the issuer marked the order as invalid: {cause}"))
}

/// Checks that edges can serve the chain for `host` with the order's key.
fn check_certificate(
    issuer: &Issuer<'_>,
    host: &str,
    order: &CertificateOrder,
    chain: &str,
    key: &str,
) -> Result<IssuedCertificate, IssuerError> {
    let unusable =
        |why: String| IssuerError::refused(&format!("the issuer's certificate is unusable: {why}"));
    let received_at = clock::wall_time();
    let leaf = LeafCertificate::from_pem(chain).map_err(|error| unusable(error.to_string()))?;
    let loaded = ServerCertificates::new([(chain, key)])
        .map_err(|error| unusable(anyhow::Error::from(error).root_cause().to_string()))?;
    if !loaded.is_valid_for(host, received_at) {
        return Err(unusable(format!("it is not for {host}, or expired by this manager's clock")));
    }
    let content = Content { bytes: Bytes(chain.as_bytes().into()), size: chain.len() as u64 };
    let version = issuer.sealer.digest(chain.as_bytes(), b"certificate chain");
    let wall = |time: SystemTime| {
        WallTime(0) + time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    };
    Ok(IssuedCertificate {
        chain: VersionedContent { version, content },
        key: order.key.clone(),
        directory: issuer.account.directory.clone(),
        serial: leaf.serial_hex(),
        not_before: wall(leaf.validity.not_before),
        not_after: wall(leaf.validity.not_after),
        issuer: leaf.issuer,
        received_at,
        challenge: order.kind,
        renewal_info: None,
    })
}
