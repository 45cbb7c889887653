//! The [`OperatorContext`] of a running master.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use regency_auth::Caller;
use regency_raft_store::{MemberView, ProposeError};
use regency_state::{Command, State, Verdict};

use super::{
    AttachedFiles, EventHub, LeaderLocation, MasterTarget, OperatorContext, OwnedView, Unavailable,
};
use crate::context::CurrentLeader;
use crate::context::MasterContext;
use crate::leader_loss;
use crate::metrics::mesos::{self, QueueDepths};

/// The context of operator handlers in a running master, backed by consensus.
#[derive(Debug, Clone)]
pub(crate) struct LiveContext {
    api: MasterContext,
    /// Whether this master caught up once since its process started. Afterwards it may be behind,
    /// but never goes back.
    caught_up: Arc<AtomicBool>,
    events: Arc<EventHub>,
}

impl LiveContext {
    pub(crate) fn new(api: MasterContext, events: Arc<EventHub>) -> Self {
        Self {
            api,
            events,
            caught_up: Arc::new(AtomicBool::new(false)),
        }
    }

    /// Calls `ready` after each change until it succeeds, so that `caught_up` is set even if no request comes then.
    pub(crate) async fn watch_catch_up(self) {
        let mut states = self.api.consensus.state();
        let mut leadership = self.api.consensus.leadership();
        let mut local_leader = self.api.leader.clone();
        while self.ready().is_err() {
            tokio::select! {
                changed = local_leader.changed() => if changed.is_err() { return },
                changed = states.changed() => if changed.is_err() { return },
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    }
}

impl OperatorContext for LiveContext {
    fn view(&self) -> OwnedView {
        // Read before the state, so that the state is never older than the reported age.
        let age = self.api.consensus.staleness();
        let applied = self.api.consensus.state().get();
        OwnedView {
            state: applied.state.clone(),
            index: applied.index,
            age,
            local: self.api.local_state(),
            identity: Arc::clone(&self.api.identity),
        }
    }

    fn ready(&self) -> Result<(), Unavailable> {
        if self.caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        let status = self.api.consensus.status();
        if let Some(reason) = status.halted {
            return Err(Unavailable(format!("this master halted: {reason}")));
        }
        // Both are checked, because a leader begins to serve a moment after its election.
        if status.leader.is_none() || matches!(self.api.leader(), CurrentLeader::Nowhere) {
            return Err(Unavailable(
                "no leader was heard since the start".to_owned(),
            ));
        }
        // The first leader writes the cluster id into the state. Until then a new state has none, and a restored one
        // has that of its backup.
        let applied_cluster = self.api.consensus.state().get().state.cluster();
        if applied_cluster.is_none() || applied_cluster != self.api.consensus.cluster_id() {
            return Err(Unavailable(
                "the cluster has not begun its first term".to_owned(),
            ));
        }
        if status.applied_index < status.committed_index {
            return Err(Unavailable(format!(
                "entries up to {} are committed, applied are those up to {}",
                status.committed_index.unwrap_or(0),
                status.applied_index.unwrap_or(0)
            )));
        }
        self.caught_up.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn writable(&self) -> Result<(), Unavailable> {
        let knows_leader = matches!(self.api.leader(), CurrentLeader::There(_));
        if leader_loss::is_lost(&self.api) && !knows_leader {
            return Err(Unavailable(
                "nothing can be written: this master has lost contact with the leader".to_owned(),
            ));
        }
        match self.api.consensus.write_outage() {
            None => Ok(()),
            Some(reason) => Err(Unavailable(format!("nothing can be written: {reason}"))),
        }
    }

    fn leader(&self) -> LeaderLocation<(), String> {
        match self.api.leader() {
            CurrentLeader::Here(_) => LeaderLocation::Here(()),
            CurrentLeader::There(master) => LeaderLocation::There(master.http),
            CurrentLeader::Nowhere => LeaderLocation::Nowhere,
        }
    }

    async fn barrier(&self) -> Result<u64, Unavailable> {
        let barrier = self.api.consensus.read_barrier().await;
        barrier.map_err(|error| Unavailable(error.to_string()))
    }

    async fn wait_applied(&self, index: u64, timeout: Duration) -> Result<(), Unavailable> {
        let states = self.api.consensus.state();
        match states.wait_for(index, timeout).await {
            Ok(_) => Ok(()),
            Err(error) => Err(Unavailable(error.to_string())),
        }
    }

    fn state(&self) -> State {
        self.api.consensus.state().get().state.clone()
    }

    async fn propose_authorized(&self, command: Command) -> Result<Verdict, ProposeError> {
        self.api.batcher.propose(command).await
    }

    fn services(&self) -> regency_services::Catalog {
        self.api.services.catalog(&self.api.consensus)
    }

    fn masters(&self) -> Vec<MasterTarget> {
        let members = self.api.consensus.members().members.into_iter();
        let target = |member: MemberView| MasterTarget {
            node: member.node.0,
            hostname: member.hostname,
            http: member.http,
        };
        members.map(target).collect()
    }

    fn events(&self) -> &Arc<EventHub> {
        &self.events
    }

    fn files(&self) -> Arc<AttachedFiles> {
        Arc::clone(&self.api.files)
    }

    fn mesos_counters(&self) -> BTreeMap<String, f64> {
        let consensus = &self.api.consensus;
        let members = consensus.status().members;
        let depths = QueueDepths {
            backlog: consensus.backlog(),
            recovered: self.ready().is_ok(),
            voters: members.iter().filter(|member| member.voter).count(),
            allocation_wanted: self
                .api
                .serving_leader()
                .is_some_and(|leader| leader.allocation_requests.has_pending_request()),
        };
        mesos::keys(&consensus.state().get().state, &depths)
    }

    fn metrics_text(&self, caller: &Caller) -> String {
        super::scrape::render(&self.api, caller)
    }

    fn workload_metrics_text(&self, caller: &Caller) -> String {
        super::scrape::render_workloads(&self.api, caller)
    }
}
