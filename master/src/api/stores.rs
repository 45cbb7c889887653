//! The handlers that show and set the capacities of stores, and remove unreadable documents. The types of their bodies
//! are in [`regency_api::stores`].
//!
//! A *document* is a keyed value in the replicated state, such as an app or a secret. Each belongs to one *store*,
//! which limits their number and bytes. Beyond that size, a store has a *reserve* for all but its largest user.

use axum::Json;
use axum::http::StatusCode;
use regency_api::stores::{StoreAmount, StoreList, StoreSettings, StoreStatus, StoreUser};
use regency_workload::store::{Store, StoreSize, StoreUsage};
use regency_workload::{Error, document};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::context::MasterContext;
use crate::documents::kind_of;

type Reply = Result<Json<StoreList>, WorkloadError>;

/// Lists the stores. The leader answers, because its flags determine the capacities.
pub(super) async fn list(request: RequestContext) -> Reply {
    request.require_leader().await?;
    request.read_barrier().await?;
    Ok(spawn_on_read_pool(move || Json(store_list(&request.cx))).await?)
}

fn store_list(cx: &MasterContext) -> StoreList {
    let state = &cx.consensus.state().get().state;
    let amount = |StoreSize { documents, bytes }| StoreAmount { documents, bytes };
    let status = |store: Store, usage: &StoreUsage| {
        let capacity = cx.store_capacity(store, state);
        let users = usage
            .largest_users(capacity)
            .into_iter()
            .map(|(owner, used)| StoreUser {
                principal: owner.principal().map(str::to_owned),
                used: amount(used),
            });
        StoreStatus {
            name: store.name().to_owned(),
            used: amount(usage.total()),
            used_ratio: usage.total().ratio(capacity.size),
            capacity: amount(capacity.size),
            reserve: amount(capacity.reserve),
            is_set: store.setting(state).is_some(),
            users: users.collect(),
        }
    };
    let stores = vec![
        status(
            Store::Services,
            cx.services.catalog(&cx.consensus).store_usage(),
        ),
        status(Store::Jobs, cx.jobs.catalog().store_usage()),
        status(Store::Secrets, &crate::secrets::store::usage(state)),
    ];
    StoreList { stores }
}

pub(super) async fn set(request: RequestContext) -> Reply {
    let settings = request.typed_body()?;
    resize(request, Some(settings)).await
}

pub(super) async fn reset(request: RequestContext) -> Reply {
    resize(request, None).await
}

/// Sets the capacity of the store in the path. Without `settings`, the leader's flags apply again.
async fn resize(request: RequestContext, settings: Option<StoreSettings>) -> Reply {
    request.authorize_cluster_administrator()?;
    let name = request.path_value("store");
    let unknown = || {
        Error::NotFound(format!(
            "there is no store '{name}'; expected services, jobs or secrets"
        ))
    };
    let store = [Store::Services, Store::Jobs, Store::Secrets]
        .into_iter()
        .find(|store| store.name() == name)
        .ok_or_else(unknown)?;
    let write = request.write(Store::Settings, move |request, base| {
        let current_size = request.cx.store_capacity(store, &base.state).size;
        let size = settings.map(|settings| {
            StoreSize::new(
                settings.documents.unwrap_or(current_size.documents),
                settings.bytes.unwrap_or(current_size.bytes),
            )
        });
        let writes = vec![store.resize(&base.state, size)?];
        Ok(match size {
            Some(size) => WritePlan::new(
                "set_capacity",
                &format!("{}: {size}", store.name()),
                writes,
                (),
            ),
            None => WritePlan::new("reset_capacity", store.name(), writes, ()),
        })
    });
    write.await?;
    list(request).await
}

pub(super) async fn remove_document(request: RequestContext) -> Result<StatusCode, WorkloadError> {
    request.authorize_cluster_administrator()?;
    let key = request.path_value("key").to_owned();
    let kind = kind_of(&key).ok_or_else(|| Error::unknown("Document", &key))?;
    let write = request.write(kind.store, move |_, base| {
        let stored = base
            .state
            .document(&key)
            .ok_or_else(|| Error::unknown("Document", &key))?;
        let is_readable = (kind.check)(stored).is_ok();
        if is_readable {
            return Err(Error::Conflict(format!(
                "{key} can be read; only an unreadable document is removed by its key"
            )));
        }
        let writes = vec![document::remove(&base.state, key.clone())];
        Ok(WritePlan::new("remove_document", &key, writes, ()))
    });
    write.await.map(|_| StatusCode::NO_CONTENT)
}
