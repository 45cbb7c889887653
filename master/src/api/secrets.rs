//! The routes of secrets; [`regency_api::secrets`] has their bodies.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Bytes;
use axum::extract::Path;
use axum::routing::{get, post, put};
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use regency_api::routes::{REENCRYPT_SECRETS, SECRETS};
use regency_api::secrets::{SecretList, SecretStatus, SecretValue};
use regency_auth::Action;
use regency_state::{Command, State, WriteDocuments};
use regency_workload::document::StoreSize;
use regency_workload::template::secret_name;
use regency_workload::{Error, Rights, Unrestricted};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, typed_body};
use crate::context::MasterContext;
use crate::secrets::Keyring;
use crate::secrets::store::{self, StoredSecret};

type Reply = Result<Json<SecretList>, WorkloadError>;

pub(super) fn routes() -> Router<MasterContext> {
    Router::new()
        .route(SECRETS, get(|request| list(request, None)))
        .route(&format!("{SECRETS}/{{*name}}"), put(set).delete(remove))
        .route(REENCRYPT_SECRETS, post(reencrypt))
}

/// The ids of the apps and jobs that use each secret.
fn users(cx: &MasterContext, rights: &dyn Rights) -> BTreeMap<String, BTreeSet<String>> {
    let (apps, jobs, mut all) = (
        cx.services.catalog(&cx.consensus),
        cx.jobs.catalog(),
        BTreeMap::<_, BTreeSet<_>>::new(),
    );
    let apps = apps
        .apps(rights)
        .map(|(_, it)| (it.app.id.as_str(), it.app.run_as()));
    for (id, run_as) in apps.chain(
        jobs.visible_jobs(rights)
            .map(|it| (it.job.id.as_str(), it.run_as())),
    ) {
        for name in run_as.secrets {
            all.entry(name).or_default().insert(id.to_owned());
        }
    }
    all
}

async fn list(request: RequestContext, only: Option<String>) -> Reply {
    request.read_barrier().await?;
    spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let (applied, keyring, mut users) = (
            cx.consensus.state().get(),
            cx.secret_keys.keyring(),
            users(cx, rights),
        );
        let names =
            store::names(&applied.state).filter(|name| only.as_ref().is_none_or(|it| it == name));
        let visible = names.filter(|name| {
            [Action::UseSecrets, Action::ManageSecrets]
                .iter()
                .any(|it| rights.0.may(*it, Some(name)))
        });
        let secrets = visible.map(|name| {
            let StoredSecret {
                value,
                updated_ms,
                author,
            } = store::find(&applied.state, name).map_err(Error::Conflict)?;
            let used_by = users.remove(name).into_iter().flatten().collect();
            Ok(SecretStatus {
                name: name.to_owned(),
                updated_ms,
                author,
                readable: keyring.check(name, &value).is_ok(),
                key: value.key,
                used_by,
            })
        });
        Ok(Json(SecretList {
            secrets: secrets.collect::<Result<_, Error>>()?,
        }))
    })
    .await?
}

fn managed_name<'a>(request: &RequestContext, given: &'a str) -> Result<&'a str, WorkloadError> {
    let name = secret_name(given).map_err(|why| Error::invalid("/name", why))?;
    request
        .rights
        .0
        .authorize(Action::ManageSecrets, Some(name))?;
    Ok(name)
}

fn encrypted_write(
    cx: &MasterContext,
    keyring: &Keyring,
    state: &State,
    name: &str,
    plain: &[u8],
    updated_ms: u64,
    author: Option<String>,
) -> Result<Command, Error> {
    let value = keyring
        .encrypt(name, plain, rand::random())
        .map_err(Error::Conflict)?;
    let limit = StoreSize {
        documents: cx.credentials.secrets_max,
        bytes: cx.credentials.secret_store_bytes_max,
    };
    Ok(Command::WriteDocuments(WriteDocuments {
        writes: vec![store::put(
            state,
            name,
            &StoredSecret {
                value,
                updated_ms,
                author,
            },
            limit,
        )?],
    }))
}

async fn set(request: RequestContext, Path(name): Path<String>, body: Bytes) -> Reply {
    let (name, cx) = (managed_name(&request, &name)?, &request.cx);
    // The errors of both parsers would quote the value.
    let value = typed_body(&body)
        .ok()
        .and_then(|SecretValue { data }| BASE64_STANDARD.decode(data).ok());
    let value = value.ok_or_else(|| {
        Error::malformed(
            "/data",
            "must be the only field, and have the value in base64",
        )
    })?;
    if value.len() > cx.credentials.secret_bytes_max {
        return Err(Error::Forbidden(format!(
            "the value has {} bytes, and the masters' --secret-bytes-max is {}",
            value.len(),
            cx.credentials.secret_bytes_max
        ))
        .into());
    }
    cx.secret_keys.reload().await;
    request
        .commit("set_secret", name, |state| {
            encrypted_write(
                cx,
                &cx.secret_keys.keyring(),
                state,
                name,
                &value,
                cx.clock.wall().0,
                request.rights.principal().map(str::to_owned),
            )
        })
        .await?;
    list(request, Some(name.to_owned())).await
}

async fn remove(request: RequestContext, Path(name): Path<String>) -> Reply {
    let (name, force) = (
        managed_name(&request, &name)?,
        request.parameters.flag("force", false)?,
    );
    let plan = |state: &State| {
        let writes = vec![store::remove(state, name)?];
        match users(&request.cx, &Unrestricted)
            .get(name)
            .filter(|_| !force)
        {
            Some(users) => Err(Error::Conflict(format!(
                "{} app(s) or job(s) use secret '{name}' and could start no more tasks; see 'regency secret list', or add --force",
                users.len()
            ))),
            None => Ok(Command::WriteDocuments(WriteDocuments { writes })),
        }
    };
    request.commit("remove_secret", name, plan).await?;
    list(request, None).await
}

/// Each secret has an entry of its own, so a repeated request goes on where the first ended.
async fn reencrypt(request: RequestContext) -> Reply {
    request.rights.0.authorize_all(Action::ManageSecrets)?;
    let (leader, cx) = (request.leader().await?, &request.cx);
    // The operator removes the old key after a success, so it must refer to the file as it is now.
    cx.secret_keys.reload().await;
    if let Some(why) = cx.secret_keys.error() {
        return Err(Error::Conflict(why).into());
    }
    let (applied, keyring) = (leader.state(), cx.secret_keys.keyring());
    let outdated: Vec<_> = store::names(&applied.state)
        .filter(|name| {
            !store::find(&applied.state, name).is_ok_and(|it| keyring.is_first(&it.value.key))
        })
        .collect();
    for name in outdated {
        let plan = |state: &State| {
            let old = store::find(state, name).map_err(Error::Conflict)?;
            encrypted_write(
                cx,
                &keyring,
                state,
                name,
                &keyring.decrypt(name, &old.value).map_err(Error::Conflict)?,
                old.updated_ms,
                old.author,
            )
        };
        request.commit("reencrypt_secret", name, plan).await?;
    }
    list(request, None).await
}
