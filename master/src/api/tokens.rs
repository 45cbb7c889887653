//! The routes of tokens that expire; [`regency_api::tokens`] has their bodies.

use axum::body::Bytes;
use axum::extract::Path;
use axum::routing::{delete, get};
use axum::{Json, Router};
use regency_api::routes::{IDENTITY, TOKENS};
use regency_api::tokens::{CallerIdentity, CreatedToken, TokenList, TokenStatus};
use regency_auth::{Action, ISSUED_TOKEN_PREFIX, SecretDigest, operation};
use regency_state::{Command, WriteDocuments};
use regency_workload::Error;

use super::workload::{RequestContext, WorkloadError, typed_body};
use crate::context::MasterContext;
use crate::tokens::{self, StoredToken};

pub(super) fn routes() -> Router<MasterContext> {
    Router::new()
        .route(IDENTITY, get(identity))
        .route(TOKENS, get(list).post(create))
        .route(&format!("{TOKENS}/{{id}}"), delete(revoke))
}

/// The caller's principal. It needs one even where writes are open, because a token opens the routes that are not.
fn administrator(request: &RequestContext) -> Result<&str, WorkloadError> {
    let caller = &request.rights.0;
    let principal = caller.principal().ok_or_else(|| Error::Forbidden("only an authenticated principal manages tokens; use a client certificate, or an entry of the masters' --credentials or --tokens".to_owned()))?;
    caller.authorize_strictly(Action::AdministerCluster, Some(operation::TOKENS))?;
    Ok(principal)
}

async fn identity(request: RequestContext) -> Json<CallerIdentity> {
    let (caller, applied) = (&request.rights.0, request.cx.consensus.state().get());
    let token = caller
        .issued_token()
        .and_then(|it| tokens::verify(&applied.state, it, request.cx.clock.wall()));
    Json(CallerIdentity {
        principal: caller.principal().map(str::to_owned),
        token: token.map(StoredToken::status),
    })
}

async fn list(request: RequestContext) -> Result<Json<TokenList>, WorkloadError> {
    administrator(&request)?;
    request.read_barrier().await?;
    let applied = request.cx.consensus.state().get();
    Ok(Json(TokenList {
        tokens: tokens::valid(&applied.state, request.cx.clock.wall())
            .map(StoredToken::status)
            .collect(),
    }))
}

async fn create(request: RequestContext, body: Bytes) -> Result<Json<CreatedToken>, WorkloadError> {
    let (author, cx) = (administrator(&request)?, &request.cx);
    request.leader().await?;
    // rand's default generator is a cryptographic one, seeded by the kernel (documentation of `rand::rngs::ThreadRng`).
    let token = format!(
        "{ISSUED_TOKEN_PREFIX}{:032x}{:032x}",
        rand::random::<u128>(),
        rand::random::<u128>()
    );
    let stored = StoredToken::new(
        typed_body(&body)?,
        &SecretDigest::new(token.as_bytes()),
        author,
        cx.credentials.token_ttl_max,
        cx.clock.wall(),
    )?;
    if stored.join && cx.credentials.agent_ca_dir.is_none() {
        return Err(Error::Conflict(
            "agents cannot join by a token, because the leader has no --agent-ca-dir".to_owned(),
        )
        .into());
    }
    let object = format!(
        "{} {}",
        stored.id(),
        stored.principal.as_deref().unwrap_or("(any agent)")
    );
    let action = if stored.join {
        "create_join_token"
    } else {
        "create_token"
    };
    request
        .commit(action, &object, |state| {
            Ok(Command::WriteDocuments(WriteDocuments {
                writes: stored.insert(state, cx.clock.wall(), cx.credentials.tokens_max)?,
            }))
        })
        .await?;
    Ok(Json(CreatedToken {
        token,
        status: stored.status(),
    }))
}

async fn revoke(
    request: RequestContext,
    Path(id): Path<String>,
) -> Result<Json<TokenStatus>, WorkloadError> {
    administrator(&request)?;
    let token = tokens::find(&request.leader().await?.state().state, &id)?;
    request
        .commit("revoke_token", token.id(), |state| {
            Ok(Command::WriteDocuments(WriteDocuments {
                writes: vec![token.removal(state)],
            }))
        })
        .await?;
    Ok(Json(token.status()))
}
