//! Collection of the leader's observations for the problem list.
//!
//! An *observation* is a fact that is read from the running master. The sibling modules turn observations into
//! problems.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use regency_api::problems::Problem;
use regency_services::Rights;
use regency_state::State;
use regency_workload::store::{Store, StoreUsage};

use super::clusters::SilentPeer;
use super::jobs::JobObservations;
use super::masters::MasterObservations;
use super::stores::{StoreObservation, USED_RATIO_MAX};
use super::{Observations, all, limit_subjects, replication_problems, topology};
use crate::context::MasterContext;
use crate::jobs::Jobs;
use crate::leader::Leader;
use crate::open_files::FileBudget;
use crate::secrets;

/// The current problems that a reader with these rights may see, with a limited number of each kind.
pub(crate) fn current(
    cx: &MasterContext,
    leader: &Leader,
    rights: &dyn Rights,
    sees_frameworks: bool,
) -> Vec<Problem> {
    limit_subjects(&unabridged(cx, leader, rights, sees_frameworks))
}

/// The same without that limit.
pub(crate) fn unabridged(
    cx: &MasterContext,
    leader: &Leader,
    rights: &dyn Rights,
    sees_frameworks: bool,
) -> Vec<Problem> {
    let consensus = &cx.consensus;
    let applied = cx.consensus.state().get();
    let (members, health) = consensus.health();
    let nodes = || members.members.iter().map(|member| member.node);
    let last_service_round = cx.services.last_round.borrow().clone().unwrap_or_default();
    // A copy, because entries cannot be applied while the stats are locked.
    let stats = cx.stats.get().clone();
    let scaling_holds = cx
        .scaling
        .autoscaler()
        .apps()
        .filter_map(|(id, app)| Some((id.clone(), app.hold.clone()?)))
        .collect();
    let refused_agents = leader.refused_agents().current(cx.clock.monotonic_ms());
    let reachable_master = *leader.reachable_master.borrow();
    let catalog = &cx.services.catalog(consensus);
    let topology = topology(consensus, &members, &health);
    all(&Observations {
        state: &applied.state,
        stats: &stats,
        now: consensus.cluster_time().unwrap_or(applied.state.now()),
        masters: MasterObservations {
            replication_problems: replication_problems(cx),
            lacks_of_descriptors: topology.lacks_of_descriptors().collect(),
            slow_leader: topology.slow_leader(consensus.node(), consensus.timing().election_min),
            reachable_master,
            voters: health.voters,
            failures_tolerated: health.tolerates,
            reports: nodes()
                .filter_map(|node| Some((node, consensus.process_report(node)?)))
                .collect(),
            versions: nodes()
                .filter_map(|node| Some(consensus.build_version(node)?.version))
                .collect(),
        },
        refused_agents,
        agent_notices: leader.attachments.notices(),
        stalled_outboxes: leader.stalled_outboxes(),
        agent_open_files_used_ratio: leader.attachments.n_attached() as f64
            / FileBudget::current().agents_max as f64,
        catalog,
        silent_peers: silent_peers(cx),
        port_problems: regency_endpoints::problems(
            catalog,
            &cx.jobs.catalog(),
            cx.services.flags.stable_ports,
            rights,
        ),
        apps_skipped_after_engine_failure: last_service_round
            .set_aside
            .iter()
            .map(ToString::to_string)
            .collect(),
        jobs: observe_jobs(&cx.jobs, rights),
        stores: observe_stores(cx, &applied.state),
        unreadable_documents: if may_view_all_workloads(rights) {
            unreadable_documents(cx)
        } else {
            BTreeMap::new()
        },
        backup_age_max: cx.backup_age_max,
        pools: if sees_frameworks {
            cx.jobs.pools(rights)
        } else {
            Vec::new()
        },
        scaling_holds,
        groups: &cx.scaling.group_report().status,
        stream_buffer_used_ratio: leader.streams.unread_bytes_max() as f64
            / leader.config.stream_buffer_bytes_max as f64,
        rights,
        sees_frameworks,
    })
}

fn may_view_all_workloads(rights: &dyn Rights) -> bool {
    rights.may_view(None)
}

/// The peer clusters whose polls fail.
fn silent_peers(cx: &MasterContext) -> Vec<SilentPeer> {
    cx.clusters
        .links()
        .iter()
        .filter_map(|link| {
            let (silent_for, error) = link.poll_failure()?;
            Some(SilentPeer {
                name: link.name().to_owned(),
                silent_for,
                error,
            })
        })
        .collect()
}

fn observe_stores(cx: &MasterContext, state: &State) -> Vec<StoreObservation> {
    let observe = |store, usage: &StoreUsage, last_pruning| StoreObservation {
        store,
        usage: usage.clone(),
        capacity: cx.store_capacity(store, state),
        last_pruning,
    };
    let services = cx.services.catalog(&cx.consensus);
    let jobs = cx.jobs.catalog();
    let mut stores = vec![
        observe(
            Store::Services,
            services.store_usage(),
            *cx.services.last_pruning.borrow(),
        ),
        observe(
            Store::Jobs,
            jobs.store_usage(),
            *cx.jobs.last_pruning.borrow(),
        ),
    ];
    // The usage of secrets is costly to compute, so only when their store is nearly full.
    let secrets_capacity = cx.store_capacity(Store::Secrets, state).size;
    if secrets::store::size(state).ratio(secrets_capacity) > USED_RATIO_MAX {
        stores.push(observe(Store::Secrets, &secrets::store::usage(state), None));
    }
    stores
}

fn unreadable_documents(cx: &MasterContext) -> BTreeMap<String, String> {
    let services = cx.services.catalog(&cx.consensus);
    let jobs = cx.jobs.catalog();
    let mut other_kinds = cx
        .unreadable_documents
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let documents = services
        .unreadable()
        .chain(jobs.unreadable())
        .chain(other_kinds.update(&cx.consensus.state().get().state));
    documents
        .map(|(key, error)| (key.clone(), error.clone()))
        .collect()
}

fn observe_jobs(jobs: &Jobs, rights: &dyn Rights) -> JobObservations {
    let mut observations = JobObservations {
        problems: jobs.view(rights, None, |view| view.problems()),
        ..JobObservations::default()
    };
    if may_view_all_workloads(rights) {
        observations.skipped_after_engine_failure = jobs
            .last_round
            .borrow()
            .clone()
            .unwrap_or_default()
            .skipped_jobs;
    }
    observations
}
