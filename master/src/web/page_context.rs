//! The input of a web page: one snapshot of the state and of this master's status.

use std::sync::Arc;
use std::time::Duration;

use maud::Markup;
use regency_endpoints::Snapshot as EndpointSnapshot;
use regency_jobs::view::View as JobView;
use regency_raft_store::members::decide::QuorumHealth;
use regency_raft_store::{MasterAddress, Status};
use regency_services::Catalog;
use regency_state::State;
use regency_types::NodeId;

use super::instance_usage::InstanceUsage;
use super::visitor::Visitor;
use crate::access::view_filter::ViewFilter;
use crate::api::spawn_on_read_pool;
use crate::context::{CurrentLeader, MasterContext};
use crate::flags::UiMode;
use crate::jobs::Jobs;
use crate::query::{LocalState, MasterIdentity, View};
use crate::workload::WorkloadRights;

/// The state as a visitor may see it, with this master's local knowledge.
#[derive(Debug, Clone)]
pub(super) struct PageContext {
    pub(super) state: State,
    /// Whether the ACLs may have removed something from `state`.
    pub(super) is_filtered: bool,
    /// The services, unfiltered: a page must read them with `rights`.
    pub(super) catalog: Catalog,
    /// The jobs, unfiltered too. It is `None` only in tests, whose pages then show no jobs.
    pub(super) jobs: Option<Arc<Jobs>>,
    pub(super) rights: WorkloadRights,
    /// The endpoints that were last published, unfiltered. They spare a page from reading the names of all apps.
    pub(super) endpoint_cache: Option<EndpointSnapshot>,
    /// The index of the last log entry that `state` includes.
    pub(super) index: u64,
    /// What this master knows outside the replicated state.
    pub(super) local: LocalState,
    pub(super) identity: Arc<MasterIdentity>,
    pub(super) status: Status,
    pub(super) status_line: StatusLine,
    /// The cluster's health; known only on the leader.
    pub(super) health: Option<QuorumHealth>,
    /// Whether this master calls any peer cluster.
    pub(super) has_peers: bool,
    /// Whether pages have buttons that change the cluster.
    pub(super) allows_actions: bool,
    /// The rendered response to the page's [`LeaderQuery`](super::leader_query::LeaderQuery). `None` if the page has
    /// no query, or the visitor is not authorized to make it.
    pub(super) leader_query_html: Option<Markup>,
    /// Empty except in the live updates of an app's page.
    pub(super) instance_usage: Arc<InstanceUsage>,
}

/// The content of the status line at the top of every page.
#[derive(Debug, Clone)]
pub(super) struct StatusLine {
    /// The leader, as far as this master knows.
    pub(super) leader: Option<MasterAddress>,
    /// The reason why writes are unavailable.
    pub(super) outage: Option<String>,
    /// The leader, if it serves and does not reach this master.
    pub(super) out_of_touch_leader: Option<NodeId>,
    /// Upper bound on the age of the state; `None` until this master has first caught up.
    pub(super) age: Option<Duration>,
}

impl StatusLine {
    pub(super) fn now(cx: &MasterContext) -> Self {
        let leader = cx.consensus.leadership().borrow().leader.clone();
        let out_of_touch_leader = cx.consensus.leader_out_of_touch().map(|(node, _)| node);
        Self {
            // Raft keeps reporting a leader after contact with it is lost.
            leader: if matches!(cx.leader(), CurrentLeader::Nowhere) {
                None
            } else {
                leader
            },
            outage: match out_of_touch_leader {
                // That leader still commits writes; only this master is cut off from it.
                Some(_) => None,
                None => cx.consensus.write_outage(),
            },
            out_of_touch_leader,
            age: cx.consensus.staleness(),
        }
    }
}

impl PageContext {
    /// Builds the context from the data that a visitor may currently see, the same as the API would show them.
    pub(super) async fn for_visitor(cx: &MasterContext, visitor: &Visitor) -> Self {
        let mut context = Self::unfiltered(cx, visitor);
        let view_filter = ViewFilter::for_caller(&visitor.caller);
        if view_filter.hides_nothing() {
            return context;
        }
        context.is_filtered = true;
        let filtered = spawn_on_read_pool(move || {
            view_filter.filter(
                &mut context.state,
                &mut context.local,
                &mut context.identity,
            );
            context
        });
        filtered.await.expect("filtering a state does not panic")
    }

    fn unfiltered(cx: &MasterContext, visitor: &Visitor) -> Self {
        let consensus = &cx.consensus;
        // Read before the state, so that the state is never older than the reported age.
        let status_line = StatusLine::now(cx);
        let local = cx.local_state();
        let applied = consensus.state().get();
        Self {
            state: applied.state.clone(),
            index: applied.index,
            identity: Arc::clone(&cx.identity),
            status: consensus.status(),
            status_line,
            allows_actions: cx.ui.ui == UiMode::Full,
            has_peers: !cx.clusters.links().is_empty(),
            leader_query_html: None,
            instance_usage: Arc::default(),
            catalog: cx.services.catalog(consensus),
            jobs: Some(Arc::clone(&cx.jobs)),
            rights: WorkloadRights(visitor.caller.clone()),
            endpoint_cache: cx.endpoints.snapshot(),
            is_filtered: false,
            health: local.is_leader.then(|| {
                let (_members, health) = consensus.health();
                health
            }),
            local,
        }
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    pub(super) fn view(&self) -> View<'_> {
        View {
            state: self.state(),
            local: &self.local,
            identity: &self.identity,
        }
    }

    /// Reads the jobs with the visitor's rights.
    pub(super) fn read_jobs<T>(&self, read: impl FnOnce(&JobView<'_>) -> Option<T>) -> Option<T> {
        // The rights decide which jobs are visible. The caller is needed to check who may read the stderr of failures.
        let WorkloadRights(caller) = &self.rights;
        self.jobs.as_ref()?.view(&self.rights, Some(caller), read)
    }

    /// The other masters, where browsers reach them.
    pub(super) fn other_masters(&self) -> impl Iterator<Item = &str> {
        let members = self.status.members.iter();
        let others = members.filter(|member| member.node != self.status.node);
        others.map(|member| member.http.as_str())
    }
}
