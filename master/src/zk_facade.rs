//! The source of the ZooKeeper facade: publishes the leader of the newest term to ZooKeeper clients.
//!
//! The *facade* is a read-only server of the ZooKeeper protocol, through which Mesos clients with a `zk://` address
//! find the leader.

use std::time::Duration;

use anyhow::Context as _;
use regency_raft_store::StateReader;
use regency_rpc::Listener;
use regency_runtime::sockets::SocketShare;
use regency_state::State;
use regency_wire::content::{ContentType, encode};
use regency_zookeeper::{LeaderSource, LeaderState, LeaderView};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::context::{CurrentLeader, MasterContext};
use crate::flags::ZkFacadeFlags;
use crate::query;

/// Timeout of a client's `sync`.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// The leader state that the facade serves, and the context for its read barrier.
#[derive(Debug, Clone)]
struct FacadeSource {
    cx: MasterContext,
    leader_state: watch::Receiver<LeaderState>,
}

impl LeaderSource for FacadeSource {
    fn leader_state(&self) -> watch::Receiver<LeaderState> {
        self.leader_state.clone()
    }

    async fn barrier(&self) -> bool {
        let barrier = tokio::time::timeout(SYNC_TIMEOUT, self.cx.consensus.read_barrier()).await;
        let Ok(Ok(index)) = barrier else {
            return false;
        };
        // Find the newest term as of the barrier.
        let term = self
            .cx
            .consensus
            .state()
            .wait_for(index, SYNC_TIMEOUT)
            .await
            .ok()
            .and_then(|applied| term(&applied.state));
        // The facade publishes a term shortly after it is applied, so wait for that too.
        let mut leader_state = self.leader_state.clone();
        let caught_up = leader_state
            .wait_for(|leader_state| leader_state.view.as_ref().map(|v| v.term) >= term);
        tokio::time::timeout(SYNC_TIMEOUT, caught_up)
            .await
            .is_ok_and(|result| result.is_ok())
    }
}

/// Begins to serve, until `stop` is true.
///
/// # Errors
/// When the listener cannot be used.
pub(crate) fn start(
    listener: Listener,
    flags: ZkFacadeFlags,
    cx: MasterContext,
    sockets: SocketShare,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let listener = listener
        .into_tokio()
        .context("cannot use the listener for ZooKeeper clients")?;
    let (sender, leader_state) = watch::channel(LeaderState::default());
    let source = FacadeSource {
        cx: cx.clone(),
        leader_state,
    };
    let limits = flags.limits();
    regency_runtime::spawn(async move {
        tokio::select! {
            () = regency_zookeeper::serve(listener, source, flags.zk_facade_path, limits, sockets, stop) => {}
            () = publish_leader_changes(&cx, &sender) => {}
        }
    });
    Ok(())
}

/// Publishes each change of leader, until this master stops.
async fn publish_leader_changes(cx: &MasterContext, sender: &watch::Sender<LeaderState>) {
    let mut states: StateReader = cx.consensus.state();
    let mut leadership = cx.consensus.leadership();
    let mut local_leader = cx.leader.clone();
    // Contact with a leader triggers no notification, so it is also polled.
    let mut poll = tokio::time::interval(cx.consensus.timing().election_max);
    loop {
        let applied = states.get();
        let location = cx.leader();
        sender.send_if_modified(|leader_state| update(leader_state, &applied.state, &location));
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            changed = leadership.changed() => if changed.is_err() { return },
            changed = local_leader.changed() => if changed.is_err() { return },
            _ = poll.tick() => {}
        }
    }
}

fn term(state: &State) -> Option<u64> {
    state.term().map(|record| record.term.0)
}

/// Updates the published leader state; returns whether it changed.
fn update(leader_state: &mut LeaderState, state: &State, leader: &CurrentLeader) -> bool {
    let leads = matches!(leader, CurrentLeader::Here(_));
    let knows_leader = !matches!(leader, CurrentLeader::Nowhere);
    let knew_leader = leader_state.leader_unknown_since.is_none();
    // A master that just started finds an old leader in its log, so it publishes no leader until it knows of a current
    // one.
    let may_publish = leader_state.view.is_some() || knows_leader;
    let new_view = if may_publish {
        view_of_newer_term(leader_state, state)
    } else {
        None
    };
    let has_changed =
        new_view.is_some() || leads != leader_state.leads || knows_leader != knew_leader;

    if new_view.is_some() {
        leader_state.view = new_view;
    }
    leader_state.leads = leads;
    if knows_leader != knew_leader {
        leader_state.leader_unknown_since = (!knows_leader).then(Instant::now);
    }
    has_changed
}

/// The leader in `state`, if its term is newer than the published one.
fn view_of_newer_term(published: &LeaderState, state: &State) -> Option<LeaderView> {
    let published_term = published.view.as_ref().map(|view| view.term);
    let record = state
        .term()
        .filter(|record| Some(record.term.0) > published_term)?;
    // Without the fault domain, which only the leader knows, so that all masters publish the same bytes.
    let master_info = query::master::info(&record.master, None);
    Some(LeaderView {
        term: record.term.0,
        elected_ms: i64::try_from(record.wall.0).unwrap_or(i64::MAX),
        master_info: encode(ContentType::Json, &master_info),
    })
}

#[cfg(test)]
mod tests {
    use regency_raft_store::MasterAddress;
    use regency_types::NodeId;

    use super::*;
    use crate::query::fixture;

    fn there() -> CurrentLeader {
        CurrentLeader::There(MasterAddress {
            node: NodeId(2),
            hostname: "m2.example".into(),
            http: "10.0.0.2:5050".into(),
            agent: "10.0.0.2:5061".into(),
        })
    }

    #[test]
    fn a_leader_from_the_log_is_not_published_before_a_current_one_is_known() {
        let state = fixture::Cluster::new().state;
        let mut leader_state = LeaderState::default();
        assert!(
            update(&mut leader_state, &state, &CurrentLeader::Nowhere),
            "nobody is known"
        );
        assert!(
            leader_state.view.is_none(),
            "what the log tells may be long ago"
        );
        assert!(update(&mut leader_state, &state, &there()));
        let term = state.term().expect("a term began").term.0;
        assert_eq!(leader_state.view.as_ref().map(|view| view.term), Some(term));
        assert!(leader_state.leader_unknown_since.is_none());
        assert!(
            !update(&mut leader_state, &state, &there()),
            "nothing changed"
        );
        assert!(update(&mut leader_state, &state, &CurrentLeader::Nowhere));
        assert!(
            leader_state.view.is_some(),
            "it is shown while it may come back"
        );
        assert!(leader_state.leader_unknown_since.is_some());
    }
}
