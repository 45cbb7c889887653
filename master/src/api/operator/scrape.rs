//! The body of `/metrics`: the recorder's series, and the gauges that are computed at each scrape.
//!
//! Only the leader has some of the gauges. `cx.leader_for_reads()` is set on it even while no majority has recently
//! confirmed its leadership; `cx.serving_leader()` is then `None`.

use std::time::Instant;

use ::metrics::{gauge, histogram};
use regency_auth::{Action, Caller, Realm};
use regency_workload::store::Store;

use crate::context::MasterContext;
use crate::metrics::services::ServicesSample;
use crate::metrics::{self, SCRAPE_SECONDS, STREAM_BYTES_MAX};
use crate::problems;
use crate::workload::WorkloadRights;

/// The metrics of this master that the caller may see, in Prometheus' text format.
pub(super) fn render(cx: &MasterContext, caller: &Caller) -> String {
    let rights = &scrape_rights(cx, caller);
    let start = Instant::now();
    let consensus = &cx.consensus;
    consensus.refresh_metrics();
    let leader = cx.serving_leader();
    let unread = leader.map_or(0, |leader| leader.streams.unread_bytes_max());
    gauge!(STREAM_BYTES_MAX).set(unread as f64);
    let text = cx.recorder.render()
        + &metrics::leadership::text(&consensus.state().get().state)
        + &service_gauges(cx)
        + &job_gauges(cx)
        + &metrics::pools::text(cx.jobs.visible_pools(rights))
        + &scaling_gauges(cx, rights)
        + &credential_gauges(cx)
        + &backup_gauges(cx)
        + &write_gauges(cx)
        + &peer_gauges(cx)
        + &problem_gauges(cx, rights)
        + &cluster_gauges(cx, rights);
    histogram!(SCRAPE_SECONDS).record(start.elapsed());
    text
}

/// The rights by which the gauges are filtered. A caller sees all of them if `/metrics` needs no authentication, or if
/// the ACLs let it read Mesos' `/metrics/snapshot`.
fn scrape_rights(cx: &MasterContext, caller: &Caller) -> WorkloadRights {
    let sees_all = !cx.access.requires_authentication(Realm::Metrics)
        || caller.may(Action::GetEndpoints, Some("/metrics/snapshot"));
    WorkloadRights(if sees_all {
        // No ACLs apply to the default caller.
        Caller::default()
    } else {
        caller.clone()
    })
}

/// The gauges of the cluster, without those of roles unless the caller may see all roles.
fn cluster_gauges(cx: &MasterContext, rights: &WorkloadRights) -> String {
    let text = cx.stats.text(cx.consensus.newest_entry_age());
    if rights.0.is_allowed_for_all_objects(Action::ViewRoles) {
        return text;
    }
    text.split_inclusive('\n')
        .filter(|line| !line.starts_with("regency_role_"))
        .collect()
}

fn service_gauges(cx: &MasterContext) -> String {
    let services = &cx.services;
    let applied = cx.consensus.state().get();
    let report = services.last_round.borrow().clone().unwrap_or_default();
    metrics::services::text(&ServicesSample {
        catalog: &services.catalog(&cx.consensus),
        state: &applied.state,
        is_leader: cx.serving_leader().is_some(),
        waiting: &report.waiting,
        n_set_aside: report.set_aside.len(),
        n_streams: services.streams.n_taken(),
        events_kept_bytes: services.feed.kept_bytes(),
        n_endpoint_streams: cx.endpoints.n_followers(),
        endpoint_changes_bytes: cx.endpoints.kept_bytes(),
    })
}

fn job_gauges(cx: &MasterContext) -> String {
    let n_queued = cx
        .jobs
        .last_round
        .borrow()
        .as_ref()
        .map_or(0, |report| report.n_queued);
    // Only the leader reports its queue.
    let n_queued = cx.serving_leader().map(|_| n_queued);
    metrics::jobs::text(
        &cx.jobs.catalog(),
        cx.store_capacity(Store::Jobs, &cx.consensus.state().get().state)
            .size,
        n_queued,
        cx.consensus.state().get().state.wall(),
    )
}

fn credential_gauges(cx: &MasterContext) -> String {
    let state = &cx.consensus.state().get().state;
    metrics::credentials::text(
        crate::secrets::store::size(state),
        crate::tokens::valid(state, cx.clock.wall()).count(),
        cx.agent_files.sessions.n_free(),
    )
}

fn backup_gauges(cx: &MasterContext) -> String {
    let state = &cx.consensus.state().get().state;
    metrics::backups::text(crate::backups::age(state, cx.clock.wall()))
}

fn peer_gauges(cx: &MasterContext) -> String {
    let links = cx.clusters.links();
    let stats = links.iter().map(|link| metrics::clusters::LinkStats {
        name: link.name(),
        silent_seconds: link
            .poll_failure()
            .map_or(0.0, |(time, _)| time.as_secs_f64()),
        n_requests: link.slots.n_taken(),
    });
    metrics::clusters::text(&stats.collect::<Vec<_>>(), &cx.jobs.catalog())
}

fn write_gauges(cx: &MasterContext) -> String {
    let state = &cx.consensus.state().get().state;
    let receipts = state.documents(crate::documents::receipts::KIND.prefix);
    metrics::writes::text(cx.writes.n_waiting(), receipts.count())
}

fn scaling_gauges(cx: &MasterContext, rights: &WorkloadRights) -> String {
    if cx.leader_for_reads().is_none() {
        return String::new();
    }
    let catalog = cx.services.catalog(&cx.consensus);
    let autoscaler = cx.scaling.autoscaler();
    let apps = catalog
        .apps(rights)
        .filter_map(|(service, _)| Some((service.id.as_str(), autoscaler.status(service)?)));
    metrics::scaling::text(
        &apps.take(metrics::scaling::APPS_MAX).collect::<Vec<_>>(),
        &cx.scaling.group_report().status,
    )
}

fn problem_gauges(cx: &MasterContext, rights: &WorkloadRights) -> String {
    let problems = cx
        .leader_for_reads()
        .map(|leader| problems::current(cx, &leader, rights, rights.sees_frameworks_and_roles()));
    metrics::problems::text(
        &problems.unwrap_or_default(),
        &cx.services.catalog(&cx.consensus),
        &cx.jobs.catalog(),
    )
}

/// The body of `/metrics/workloads`, which is empty on a follower. The ACLs always apply.
pub(super) fn render_workloads(cx: &MasterContext, caller: &Caller) -> String {
    let Some(leader) = cx.leader_for_reads() else {
        return String::new();
    };
    let rights = WorkloadRights(caller.clone());
    let sees_frameworks = false;
    cx.services.workload_counters.text(
        &cx.services.catalog(&cx.consensus),
        &cx.jobs.catalog(),
        &problems::unabridged(cx, &leader, &rights, sees_frameworks),
        &rights,
    )
}
