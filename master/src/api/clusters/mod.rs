//! The routes about peer clusters: their list, and the two that the masters of a peer call.
//!
//! A peer is another cluster that this one calls or is called by. It polls `summary`, and calls `exchange_runs` to have
//! runs of its own jobs executed here.

pub(crate) mod peer_proxy;

use std::collections::BTreeMap;

use axum::Json;
use regency_api::clusters::{ClusterEntry, ClusterList, ClusterRoom, ClusterSummary};
use regency_auth::peer;
use regency_jobs::federation::{GuestHost, PeerRequest, PeerResponse};
use regency_resources::Quantities;
use regency_workload::store::Store;
use regency_workload::{Error, Unrestricted};

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError, WritePlan};
use crate::context::MasterContext;
use crate::leader::Leader;
use crate::problems;
use crate::workload::WorkloadRights;
use crate::write_queue::PlanBase;

/// Lists this cluster and its peers. The peers are described from their last polls, so that none delays the response.
pub(super) async fn list(request: RequestContext) -> Result<Json<ClusterList>, WorkloadError> {
    // In this list, "home" marks the cluster that responds, as opposed to its peers.
    let mut this_cluster = ClusterEntry {
        name: request.cx.clusters.home.clone().unwrap_or_default(),
        is_home: true,
        ..ClusterEntry::default()
    };
    match summary(request.clone()).await {
        Ok(Json(summary)) => {
            this_cluster.summary = Some(summary);
            this_cluster.age_ms = Some(0);
        }
        // Without a leader there is no summary of this cluster, but the peers are still listed.
        Err(WorkloadError::Status(_, message)) => this_cluster.error = Some(message),
        Err(error) => return Err(error),
    }
    let peers = request
        .cx
        .clusters
        .links()
        .into_iter()
        .map(|link| link.describe());
    Ok(Json(ClusterList {
        clusters: [this_cluster].into_iter().chain(peers).collect(),
    }))
}

pub(super) async fn summary(
    request: RequestContext,
) -> Result<Json<ClusterSummary>, WorkloadError> {
    let leader = request.require_leader().await?;
    Ok(Json(
        spawn_on_read_pool(move || summarize(&request.cx, &leader, &request.rights)).await?,
    ))
}

fn summarize(cx: &MasterContext, leader: &Leader, rights: &WorkloadRights) -> ClusterSummary {
    // A peer gets the counts of all problems, since counts reveal no names.
    let problem_list = match rights.0.peer_cluster() {
        Some(_) => {
            let sees_frameworks = true;
            problems::current(cx, leader, &Unrestricted, sees_frameworks)
        }
        None => problems::current(cx, leader, rights, rights.sees_frameworks_and_roles()),
    };
    let mut problems = BTreeMap::new();
    for problem in problem_list {
        // Each kind of problem is named after its runbook.
        *problems.entry(problem.runbook).or_default() += 1;
    }
    let state = leader.state().state.clone();
    let agents: Vec<_> = state
        .agents()
        .filter(|agent| agent.is_active() && agent.evacuation.is_none())
        .collect();
    let mut total = Quantities::default();
    let mut used = Quantities::default();
    for agent in &agents {
        total.add_resources(&agent.total);
        used.add_resources(&agent.allocated);
    }
    ClusterSummary {
        name: cx.clusters.home.clone().unwrap_or_default(),
        leader: format!("{}:{}", cx.identity.hostname, cx.identity.port),
        version: cx.identity.version.clone(),
        feature_level: state.feature_level(),
        agents: agents.len(),
        total: cluster_resources(&total),
        free: cluster_resources(&total.less(&used)),
        problems,
    }
}

fn cluster_resources(amounts: &Quantities) -> ClusterRoom {
    ClusterRoom {
        cpus: amounts.get("cpus").to_f64(),
        mem: amounts.get("mem").to_f64(),
        gpus: amounts.get("gpus").to_f64(),
    }
}

/// Starts and stops the runs that the calling peer places in this cluster, and reports their states.
pub(super) async fn exchange_runs(
    request: RequestContext,
) -> Result<Json<PeerResponse>, WorkloadError> {
    let Some(calling_peer) = request.caller().peer_cluster().map(str::to_owned) else {
        return Err(Error::Forbidden(
            "only the masters of a peer cluster place runs; give a job the field 'clusters'"
                .to_owned(),
        )
        .into());
    };
    let message: PeerRequest = serde_json::from_slice(&request.body).map_err(|error| {
        Error::Parameter(format!("this release cannot read the request: {error}"))
    })?;
    let outcome = request.write(Store::Jobs, move |context, base| {
        plan_exchange(context, base, &calling_peer, &message)
    });
    let response = outcome.await?.result;
    request.cx.jobs.changed.notify_one();
    Ok(Json(response))
}

/// Plans the writes for a peer's request from the state `base`, together with the response.
fn plan_exchange(
    context: &RequestContext,
    base: &mut PlanBase,
    calling_peer: &str,
    message: &PeerRequest,
) -> Result<WritePlan<PeerResponse>, Error> {
    let catalog = base.jobs();
    let is_authenticated = context.caller().principal().is_some();
    let principal_of = |submitter: Option<&str>| {
        is_authenticated.then(|| peer::principal(calling_peer, submitter))
    };
    let master = &context.cx;
    let idempotency_key = None;
    // Without a caller, the reader has no access to sandboxes.
    let sandbox_caller = None;
    // `job_context` is needed to plan changes of runs, and `reader` to describe runs in the reports.
    let (result, writes) = context.with_job_context(base, idempotency_key, |job_context| {
        master
            .jobs
            .with_reader(&context.rights, sandbox_caller, |reader| {
                // The runs are guests in this cluster. Their own home is the peer to which they were submitted.
                let host = GuestHost {
                    home: calling_peer,
                    principal_of: &principal_of,
                    guests_max: master.clusters.flags.peer_runs_max.into(),
                    cx: job_context,
                    reader,
                };
                host.answer(&catalog, message)
            })
    })?;
    // The peer numbers each run that it places, so a repeated request is harmless, and needs no stored receipt to
    // detect it. Each run records its submitter, so the write needs no audit record.
    Ok(WritePlan {
        change: writes.into(),
        audit: None,
        stores_result_for_retry: false,
        result,
    })
}
