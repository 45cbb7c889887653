//! The routes of secrets; [`regency_api::secrets`] has their bodies.
//!
//! Values are stored encrypted. The *keyring* has the keys of the master's key file: the first key encrypts new
//! values, and the others only decrypt older values.
//!
//! A *receipt* is the stored result of a write, with which a retry of the same request is answered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use regency_api::secrets::{SecretList, SecretStatus, SecretValue};
use regency_auth::Action;
use regency_state::State;
use regency_types::secret_name;
use regency_workload::store::Store;
use regency_workload::{Error, Rights, Unrestricted};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::secrets::Keyring;
use crate::secrets::store::{self, StoredSecret};

type Reply = Result<Json<SecretList>, WorkloadError>;

pub(super) async fn list(request: RequestContext) -> Reply {
    list_statuses(request, None).await
}

/// Lists the secrets that the caller may use or manage: all of them, or the one with `selected_name`.
async fn list_statuses(request: RequestContext, selected_name: Option<String>) -> Reply {
    request.read_barrier().await?;
    spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let applied = cx.consensus.state().get();
        let keyring = cx.secret_keys.keyring();
        let mut users = workloads_by_secret(
            &cx.services.catalog(&cx.consensus),
            &cx.jobs.catalog(),
            rights,
        );
        let names = store::names(&applied.state).filter(|name| {
            selected_name
                .as_ref()
                .is_none_or(|selected| selected == name)
        });
        let visible = names.filter(|name| {
            [Action::UseSecrets, Action::ManageSecrets]
                .iter()
                .any(|action| rights.0.may(*action, Some(name)))
        });
        let secrets = visible.map(|name| SecretStatus {
            used_by: users.remove(name).into_iter().flatten().collect(),
            ..stored_status(&applied.state, &keyring, name)
        });
        Ok(Json(SecretList {
            secrets: secrets.collect(),
        }))
    })
    .await?
}

fn stored_status(state: &State, keyring: &Keyring, name: &str) -> SecretStatus {
    let mut status = SecretStatus {
        name: name.to_owned(),
        ..SecretStatus::default()
    };
    // An unreadable document is reported in the list of problems.
    if let Ok(secret) = store::find(state, name) {
        status.readable = keyring.check(name, &secret.value).is_ok();
        status.key = secret.value.key;
        status.updated_ms = secret.updated_ms;
        status.author = secret.author;
    }
    status
}

/// The ids of the apps and jobs that use each secret.
fn workloads_by_secret(
    apps: &regency_services::Catalog,
    jobs: &regency_jobs::Catalog,
    rights: &dyn Rights,
) -> BTreeMap<String, BTreeSet<String>> {
    let mut ids_by_secret = BTreeMap::<_, BTreeSet<_>>::new();
    let apps = apps.apps(rights).flat_map(|(service, newest)| {
        // The fallback is an older version from which instances are still started, so it needs its secrets too.
        let fallback = service
            .fallback()
            .map(|definition| definition.app.run_as())
            .filter(|run_as| rights.may_view(Some(run_as)));
        fallback
            .into_iter()
            .chain([newest.app.run_as()])
            .map(|run_as| (service.id.as_str(), run_as))
    });
    let jobs = jobs
        .visible_jobs(rights)
        .map(|definition| (definition.job.id.as_str(), definition.run_as()));
    for (id, run_as) in apps.chain(jobs) {
        for name in run_as.secrets {
            ids_by_secret.entry(name).or_default().insert(id.to_owned());
        }
    }
    ids_by_secret
}

/// The name in the path, if it is valid and the caller may manage that secret.
fn authorized_secret_name(request: &RequestContext) -> Result<String, WorkloadError> {
    let name = secret_name(request.path_value("name"))
        .map_err(|reason| Error::invalid("/name", reason))?;
    request
        .caller()
        .authorize(Action::ManageSecrets, Some(name))?;
    Ok(name.to_owned())
}

/// Replaces the body by a keyed fingerprint of `content`. A receipt stores the body's digest, and from the digest of
/// the real body a password could be guessed.
fn with_fingerprint(request: &RequestContext, content: &[u8]) -> RequestContext {
    RequestContext {
        body: request.cx.secret_keys.keyring().fingerprint(content),
        ..request.clone()
    }
}

pub(super) async fn set(request: RequestContext) -> Reply {
    let name = authorized_secret_name(&request)?;
    let cx = &request.cx;
    // The errors of both parsers would quote the value.
    let value = request
        .typed_body()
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
    let request = with_fingerprint(&request, &value);
    let write = request.write(
        Store::Secrets,
        move |RequestContext { cx, rights, .. }, base| {
            let secret = StoredSecret {
                value: cx
                    .secret_keys
                    .keyring()
                    .encrypt(&name, &value, rand::random())?,
                updated_ms: cx.clock.wall().0,
                author: rights.principal().map(str::to_owned),
            };
            let capacity = cx.store_capacity(Store::Secrets, &base.state);
            let writes = vec![store::put(&base.state, &name, &secret, capacity)?];
            Ok(WritePlan::new("set_secret", &name, writes, name.clone()))
        },
    );
    let name = write.await?.result;
    list_statuses(request, Some(name)).await
}

pub(super) async fn remove(request: RequestContext) -> Reply {
    let name = authorized_secret_name(&request)?;
    let force = request.parameters.bool_or("force", false)?;
    let write = request.write(Store::Secrets, move |_, base| {
        let writes = vec![store::remove(&base.state, &name)?];
        let workloads = workloads_by_secret(&base.services(), &base.jobs(), &Unrestricted);
        if !force && let Some(users) = workloads.get(&name) {
            return Err(Error::Conflict(format!(
                "{} app(s) or job(s) use secret '{name}' and could start no more tasks; see 'regency secret list', or add --force",
                users.len()
            )));
        }
        Ok(WritePlan::new("remove_secret", &name, writes, ()))
    });
    write.await?;
    list(request).await
}

/// Encrypts all secrets with the first key. Each has its own log entry, so a repeated request continues where the
/// first ended.
pub(super) async fn reencrypt(request: RequestContext) -> Reply {
    request.caller().authorize_all(Action::ManageSecrets)?;
    let leader = request.require_leader().await?;
    let cx = &request.cx;
    // After a success the operator removes the old key, so the keys must be those that the file has now.
    cx.secret_keys.reload().await;
    if let Some(reason) = cx.secret_keys.error() {
        return Err(Error::Conflict(reason).into());
    }
    let applied = leader.state();
    let keyring = cx.secret_keys.keyring();
    // Undecodable documents are skipped: no key can read them.
    let outdated: Vec<_> = store::names(&applied.state)
        .filter_map(|name| Some((name.to_owned(), store::find(&applied.state, name).ok()?)))
        .filter(|(_, secret)| !keyring.is_encryption_key(&secret.value.key))
        .collect();
    let mut unreadable = Vec::new();
    for (name, secret) in outdated {
        if let Err(error) = keyring.decrypt(&name, &secret.value) {
            unreadable.push(error.to_string());
            continue;
        }
        reencrypt_secret(&request, Arc::clone(&keyring), name).await?;
    }
    if let Some(first) = unreadable.first() {
        return Err(Error::Conflict(format!(
            "{} secret(s) cannot be read, and all others have the first key now: {first}",
            unreadable.len()
        ))
        .into());
    }
    list(request).await
}

async fn reencrypt_secret(
    request: &RequestContext,
    keyring: Arc<Keyring>,
    name: String,
) -> Result<(), WorkloadError> {
    let write = request.write(Store::Secrets, move |request, base| {
        let mut secret = store::find(&base.state, &name)?;
        let plaintext = keyring.decrypt(&name, &secret.value)?;
        secret.value = keyring.encrypt(&name, &plaintext, rand::random())?;
        let capacity = request.cx.store_capacity(Store::Secrets, &base.state);
        let writes = vec![store::put(&base.state, &name, &secret, capacity)?];
        Ok(WritePlan {
            stores_result_for_retry: false,
            ..WritePlan::new("reencrypt_secret", &name, writes, ())
        })
    });
    write.await?;
    Ok(())
}
