//! The routes of logins: the exchange of a provider's JWT for a token of the cluster, and the end of such a token.
//!
//! Only the leader verifies, and it does so before it proposes. From then on the token is like any other, and needs no
//! provider.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use regency_api::login::{DeviceLogin, LoginOptions, LoginRequest, TOKEN_PREFIX};
use regency_api::tokens::{CreatedToken, TokenRequest, TokenStatus};
use regency_auth::SecretDigest;
use regency_auth::sign_on::{LoginRule, Provider, RuleMismatch, SignOn};
use regency_oidc::{TokenFault, UnverifiedToken, VerificationError};
use regency_workload::Error;
use regency_workload::store::Store;
use serde_json::{Value, json};

use super::tokens::principal_warning;
use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::tokens::{self, StoredToken};
use crate::workload::WorkloadRights;

fn sign_on(request: &RequestContext) -> Result<std::sync::Arc<SignOn>, Error> {
    let missing =
        || Error::Forbidden("this master has no --sign-on, so nobody can log in".to_owned());
    request.cx.access.sign_on().ok_or_else(missing)
}

pub(super) async fn options(request: RequestContext) -> Json<LoginOptions> {
    let sign_on = request.cx.access.sign_on().unwrap_or_default();
    let providers = sign_on.providers.iter().filter_map(|provider| {
        Some(DeviceLogin {
            name: provider.name.clone(),
            issuer: provider.issuer.clone(),
            client_id: provider.device_client_id()?.to_owned(),
            scopes: provider.scopes(),
        })
    });
    Json(LoginOptions {
        providers: providers.collect(),
    })
}

pub(super) async fn log_in(request: RequestContext) -> Result<Response, WorkloadError> {
    let sign_on = sign_on(&request)?;
    // The error of the parser may quote the token.
    let LoginRequest { jwt, principal } = request
        .typed_body()
        .map_err(|_| Error::malformed("/", r#"expected {"jwt": TEXT}, and perhaps "principal""#))?;
    request.require_leader().await?;
    let refusal = |reason: &dyn std::fmt::Display| {
        request.cx.access.record_refused_login(&request.head);
        Error::Forbidden(format!("the login is refused: {reason}")).into()
    };
    let (provider, claims) = match verify(&request, &sign_on, jwt.trim()).await {
        Ok(verified) => verified,
        Err(error @ VerificationError::Token(_)) => return Err(refusal(&error)),
        Err(error) => {
            return Err(WorkloadError::Status(
                StatusCode::BAD_GATEWAY,
                error.to_string(),
            ));
        }
    };
    match sign_on.rule_for(provider, &claims, principal.as_deref()) {
        Ok(rule) => {
            let subject = claims["sub"].as_str().unwrap_or_default();
            Ok(Json(issue(request, provider, rule, subject).await?).into_response())
        }
        Err(ref mismatch @ RuleMismatch::Ambiguous(ref principals)) => {
            let body = json!({"message": mismatch.to_string(), "principals": principals});
            Ok((StatusCode::CONFLICT, Json(body)).into_response())
        }
        Err(mismatch) => Err(refusal(&mismatch)),
    }
}

async fn verify<'a>(
    request: &RequestContext,
    sign_on: &'a SignOn,
    jwt: &str,
) -> Result<(&'a Provider, Value), VerificationError> {
    let token = UnverifiedToken::parse(jwt)?;
    // So keys are fetched only from the issuers in the file.
    let provider = sign_on
        .providers
        .iter()
        .find(|it| *token.claim("iss") == it.issuer);
    let provider = provider.ok_or_else(|| TokenFault::Issuer(token.claim("iss").to_string()))?;
    let audiences = sign_on.audiences(provider);
    let claims = request
        .cx
        .providers
        .verify(&token, &provider.issuer, &audiences)
        .await?;
    Ok((provider, claims.into()))
}

async fn issue(
    mut request: RequestContext,
    provider: &Provider,
    rule: &LoginRule,
    subject: &str,
) -> Result<CreatedToken, WorkloadError> {
    // The audit record names the principal that has logged in.
    request.rights = WorkloadRights(request.cx.access.caller(Some(&rule.principal)));
    let ttl_max = request.cx.credentials.token_ttl_max;
    let token = tokens::generate(TOKEN_PREFIX);
    let digest = SecretDigest::new(token.as_bytes());
    let settings = TokenRequest {
        principal: Some(rule.principal.clone()),
        join: false,
        ttl_seconds: u64::from(rule.ttl_seconds).min(ttl_max.as_secs()) as u32,
        description: format!("login at {:.100}", provider.name),
    };
    let stored = StoredToken::new(settings, &digest, subject, ttl_max, request.cx.clock.wall())?;
    let stored = stored.with_login(&provider.issuer, subject);
    let status = stored.clone().status();
    let identity = status.login.clone().unwrap_or_default();
    let object = format!("{} {} {}", status.id, identity.issuer, identity.subject);
    let share = rule.tokens_max;
    let write = request.write(Store::Tokens, move |RequestContext { cx, .. }, base| {
        let now = cx.clock.wall();
        let mut writes = Vec::new();
        // An attempt whose outcome was unknown may have stored it.
        if tokens::verify(&base.state, &digest, now).is_none() {
            stored.check_login_share(&base.state, now, share, cx.credentials.tokens_max)?;
            writes = stored.creation_writes(&base.state, now, cx.credentials.tokens_max)?;
        }
        Ok(WritePlan {
            // The text of a token is not stored, so a request that the next leader gets again makes another.
            stores_result_for_retry: false,
            ..WritePlan::new("log_in", &object, writes, ())
        })
    });
    write.await?;
    Ok(CreatedToken {
        token,
        warning: principal_warning(request.caller(), &status),
        status,
    })
}

pub(super) async fn log_out(request: RequestContext) -> Result<Json<TokenStatus>, WorkloadError> {
    if request.caller().principal().is_none() {
        let reason = "the token is missing, or has ended already".to_owned();
        return Err(WorkloadError::Status(StatusCode::UNAUTHORIZED, reason));
    }
    let write = request.write(Store::Tokens, |request, base| {
        let digest = request.caller().issued_token();
        let token = digest.and_then(|it| tokens::verify(&base.state, it, request.cx.clock.wall()));
        let token = token.filter(|it| it.login.is_some()).ok_or_else(|| {
            Error::Forbidden("the request has no valid token from a login".to_owned())
        })?;
        let writes = vec![token.removal(&base.state)];
        Ok(WritePlan::new(
            "log_out",
            token.id(),
            writes,
            token.clone().status(),
        ))
    });
    Ok(Json(write.await?.result))
}
