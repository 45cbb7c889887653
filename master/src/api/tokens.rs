//! The routes of tokens that expire; [`regency_api::tokens`] has their bodies.
//!
//! The cluster stores only the digest of a token, so its text is returned once. A *join token* lets a new agent get its
//! certificate.

use axum::Json;
use regency_api::tokens::{CallerIdentity, CreatedToken, TokenList, TokenStatus};
use regency_auth::{Action, Caller, ISSUED_TOKEN_PREFIX, SecretDigest, operation};
use regency_workload::Error;
use regency_workload::store::Store;

use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::tokens::{self, StoredToken};

/// Checks that the caller may manage tokens, and returns its principal. An anonymous caller is refused even if writes
/// need no authentication, because a token gives access to the routes that do.
fn authorize_administrator(request: &RequestContext) -> Result<&str, WorkloadError> {
    let caller = request.caller();
    let principal = caller.principal().ok_or_else(|| Error::Forbidden("only an authenticated principal manages tokens; use a client certificate, or an entry of the masters' --credentials or --tokens".to_owned()))?;
    caller.authorize_strictly(Action::AdministerCluster, Some(operation::TOKENS))?;
    Ok(principal)
}

pub(super) async fn identity(request: RequestContext) -> Json<CallerIdentity> {
    let caller = request.caller();
    let applied = request.cx.consensus.state().get();
    let token = caller
        .issued_token()
        .and_then(|digest| tokens::verify(&applied.state, digest, request.cx.clock.wall()));
    Json(CallerIdentity {
        principal: caller.principal().map(str::to_owned),
        token: token.map(StoredToken::status),
    })
}

pub(super) async fn list(request: RequestContext) -> Result<Json<TokenList>, WorkloadError> {
    authorize_administrator(&request)?;
    request.read_barrier().await?;
    let applied = request.cx.consensus.state().get();
    Ok(Json(TokenList {
        tokens: tokens::valid(&applied.state, request.cx.clock.wall())
            .map(StoredToken::status)
            .collect(),
    }))
}

pub(super) async fn create(request: RequestContext) -> Result<Json<CreatedToken>, WorkloadError> {
    let author = authorize_administrator(&request)?;
    let cx = &request.cx;
    request.require_leader().await?;
    let token = tokens::generate(ISSUED_TOKEN_PREFIX);
    let stored_token = StoredToken::new(
        request.typed_body()?,
        &SecretDigest::new(token.as_bytes()),
        author,
        cx.credentials.token_ttl_max,
        cx.clock.wall(),
    )?;
    if stored_token.join && cx.credentials.agent_ca_dir.is_none() {
        return Err(Error::Conflict(
            "agents cannot join by a token, because the leader has no --agent-ca-dir".to_owned(),
        )
        .into());
    }
    let object = format!(
        "{} {}",
        stored_token.id(),
        stored_token.principal.as_deref().unwrap_or("(any agent)")
    );
    let action = if stored_token.join {
        "create_join_token"
    } else {
        "create_token"
    };
    let status = stored_token.clone().status();
    let write = request.write(Store::Tokens, move |RequestContext { cx, .. }, base| {
        let writes = stored_token.creation_writes(
            &base.state,
            cx.clock.wall(),
            cx.credentials.tokens_max,
        )?;
        Ok(WritePlan::new(
            action,
            &object,
            writes,
            stored_token.id().to_owned(),
        ))
    });
    let id = write.await?.result;
    // If a client repeats a request that was already committed, nothing is written and the result is the id of the
    // first token. The text generated above then belongs to no stored token.
    if id != status.id {
        return Err(Error::Conflict(format!(
            "this request has already created the token {id}, whose text is not stored; if you lack it, revoke it and create another"
        )).into());
    }
    let warning = principal_warning(request.caller(), &status);
    Ok(Json(CreatedToken {
        token,
        warning,
        status,
    }))
}

/// A token for an unknown principal is not refused, because it may be made before its ACLs.
pub(super) fn principal_warning(caller: &Caller, token: &TokenStatus) -> Option<String> {
    let principal = token.principal.as_deref()?;
    if token.join || caller.acls()?.names_principal(principal) {
        return None;
    }
    Some(format!(
        "no ACL names the principal '{principal}', so it may do only what everybody may"
    ))
}

pub(super) async fn revoke(request: RequestContext) -> Result<Json<TokenStatus>, WorkloadError> {
    authorize_administrator(&request)?;
    let write = request.write(Store::Tokens, |request, base| {
        let token = tokens::find(&base.state, request.path_value("id"))?;
        let writes = vec![token.removal(&base.state)];
        Ok(WritePlan::new(
            "revoke_token",
            token.id(),
            writes,
            token.clone().status(),
        ))
    });
    Ok(Json(write.await?.result))
}
