//! The routes that end the holds of a restore and remove orphans; [`regency_api::restore`] has their bodies.
//!
//! A backup is older than what runs on the agents. So a restored cluster *holds* its drains, its maintenance and the
//! apps that the agents contradict: it does not act on them until an operator *releases* them. *Orphans* are tasks and
//! machines of which the backup has no record.
//!
//! A change may be too large for one log entry. The response then says how much remains, and the client repeats its
//! request.

use axum::Json;
use regency_api::restore::{ReleaseRequest, RestoreChanges};
use regency_auth::{Action, operation};
use regency_jobs::RunKey;
use regency_services::PathId;
use regency_services::restore::{release_writes, released_apps};
use regency_state::{AtomicBatch, Command};
use regency_workload::Error;
use regency_workload::restore::{self, DrainRelease, HoldRelease};
use regency_workload::store::Store;

use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::access::audit;
use crate::write_queue::{Change, PlanBase};

type Reply = Result<Json<RestoreChanges>, WorkloadError>;

/// Ends holds. The body of the request selects which:
///
/// | `apps` | `discard_drains` | released apps | held drains |
/// |---|---|---|---|
/// | empty | false | all | are resumed |
/// | empty | true | none | are discarded |
/// | given | false | those given | stay held |
/// | given | true | those given | are discarded |
pub(super) async fn release(request: RequestContext) -> Reply {
    request.authorize_cluster_administrator()?;
    let body: ReleaseRequest = request.typed_body()?;
    let apps: Vec<PathId> = body
        .apps
        .iter()
        .map(|app| PathId::new(app).map_err(|_| Error::unknown("App", app)))
        .collect::<Result<_, _>>()?;
    // A request that names apps leaves the drains held, unless it discards them.
    let drains = if body.discard_drains {
        Some(DrainRelease::Discard)
    } else if apps.is_empty() {
        Some(DrainRelease::Resume)
    } else {
        None
    };
    let bytes_max = request.cx.consensus.proposal_bytes_max();
    let write = request.write(Store::Services, move |_, base| {
        plan_release(base, &apps, drains, bytes_max)
    });
    Ok(Json(write.await?.result))
}

/// Plans one log entry of a release, following the table at [`release`]. If `drains` is `None`, the drains stay held.
fn plan_release(
    base: &mut PlanBase,
    apps: &[PathId],
    drains: Option<DrainRelease>,
    bytes_max: usize,
) -> Result<WritePlan<RestoreChanges>, Error> {
    let mut release = drains.map_or_else(HoldRelease::default, |mode| {
        restore::release(&base.state, mode, base.now)
    });
    let releases_everything = drains == Some(DrainRelease::Resume);
    let releases_apps = releases_everything || !apps.is_empty();
    if releases_apps {
        add_app_releases(&mut release, base, apps, bytes_max)?;
    }
    let object = audited_object(apps, drains);
    let mut change = Change::from(release.writes);
    if !release.commands.is_empty() {
        change.command = Some(Command::AtomicBatch(AtomicBatch {
            commands: release.commands,
        }));
    }
    Ok(partial_plan(
        "release_restore",
        &object,
        change,
        release.changes,
        release.n_remaining,
    ))
}

/// What the audit log names as released.
fn audited_object(apps: &[PathId], drains: Option<DrainRelease>) -> String {
    let scope = drains.map(|mode| match mode {
        // Only a request without apps resumes the drains, and it releases all apps too.
        DrainRelease::Resume => "everything".to_owned(),
        DrainRelease::Discard => "drains (discarded)".to_owned(),
    });
    audit::abbreviated_list(
        scope
            .into_iter()
            .chain(apps.iter().map(ToString::to_string)),
    )
}

/// Adds the releases of as many apps as fit into `bytes_max`, and counts the others as remaining. An empty `apps` means
/// all apps.
fn add_app_releases(
    release: &mut HoldRelease,
    base: &mut PlanBase,
    apps: &[PathId],
    bytes_max: usize,
) -> Result<(), Error> {
    let catalog = base.services();
    let mut batches =
        restore::write_batches(release_writes(&catalog, apps)?, bytes_max).into_iter();
    let writes = batches.next().unwrap_or_default();
    release
        .changes
        .extend(released_apps(&catalog, &writes).into_iter().map(|id| {
            let release = format!("app {id} is released, and follows its definition in the backup");
            [vec![release], catalog.losses_by_release(&id)]
                .concat()
                .join("; ")
        }));
    // After a restore, each app is compared with the agents' reports, and is held if they contradict it. Each write
    // ends that comparison for one app, held or not, so this count may include more apps than those listed above.
    if !writes.is_empty() {
        release.changes.push(format!(
            "{} app(s) can no longer be held by this restore",
            writes.len()
        ));
    }
    release.writes.extend(writes);
    release.n_remaining += batches.flatten().count();
    Ok(())
}

/// The plan for one part of a change. `change` is written to the log, and `descriptions` explain it to the operator in
/// the response.
///
/// Only the last part stores its result for retries, because commands of 0.4.0 send the same idempotency key again for the
/// remaining parts, and would otherwise get the first result back.
fn partial_plan(
    action: &'static str,
    object: &str,
    change: Change,
    descriptions: Vec<String>,
    remaining: usize,
) -> WritePlan<RestoreChanges> {
    WritePlan {
        stores_result_for_retry: remaining == 0,
        ..WritePlan::new(
            action,
            object,
            change,
            RestoreChanges {
                changes: descriptions,
                remaining,
            },
        )
    }
}

pub(super) async fn stop_orphan_run(request: RequestContext) -> Reply {
    request
        .caller()
        .authorize(Action::AdministerCluster, Some(operation::KILL_TASKS))?;
    let key = RunKey {
        job: request.job_id()?,
        id: request.run_id(),
    };
    let write = request.write(Store::Jobs, move |_, base| {
        let (transaction, remaining) = base.jobs().stop_orphans(&key)?;
        let object = format!("{} {}", key.job, key.id);
        let (change, text) = match transaction.kills.len() {
            0 => (
                Change::default(),
                format!("the orphan tasks of {object} are already being killed"),
            ),
            n => (
                Command::Transaction(transaction).into(),
                format!("killing {n} orphan task(s) of {object}"),
            ),
        };
        Ok(partial_plan(
            "stop_orphan_run",
            &object,
            change,
            vec![text],
            remaining,
        ))
    });
    Ok(Json(write.await?.result))
}

pub(super) async fn destroy_orphan_machine(request: RequestContext) -> Reply {
    request
        .caller()
        .authorize(Action::AdministerCluster, Some(operation::AGENT_GROUPS))?;
    let write = request.write(Store::Scaling, |request, base| {
        let name = request.path_value("name");
        let report = request.cx.scaling.group_report();
        let order = regency_scaling::request::destroy_orphan(&base.state, &report.status, name)?;
        let descriptions = vec![format!("destroying machine {name}")];
        let remaining = 0;
        Ok(partial_plan(
            "destroy_orphan_machine",
            name,
            vec![order].into(),
            descriptions,
            remaining,
        ))
    });
    let result = write.await?.result;
    request.cx.scaling.groups_changed.notify_one();
    Ok(Json(result))
}
