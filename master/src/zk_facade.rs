//! The source of the ZooKeeper facade: publishes the leader of the newest term to ZooKeeper clients.

use std::time::Duration;

use anyhow::Context as _;
use regency_raft_store::StateReader;
use regency_rpc::Listener;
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
    shown: watch::Receiver<LeaderState>,
}

impl LeaderSource for FacadeSource {
    fn leader_state(&self) -> watch::Receiver<LeaderState> {
        self.shown.clone()
    }

    async fn barrier(&self) -> bool {
        let barrier = tokio::time::timeout(SYNC_TIMEOUT, self.cx.consensus.read_barrier()).await;
        let Ok(Ok(index)) = barrier else {
            return false;
        };
        // What is applied is shown a moment later.
        let term = self
            .cx
            .consensus
            .state()
            .wait_for(index, SYNC_TIMEOUT)
            .await
            .ok()
            .and_then(|applied| term(&applied.state));
        let mut shown = self.shown.clone();
        let caught_up = shown.wait_for(|shown| shown.view.as_ref().map(|v| v.term) >= term);
        tokio::time::timeout(SYNC_TIMEOUT, caught_up)
            .await
            .is_ok_and(|seen| seen.is_ok())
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
    stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let listener = listener
        .into_tokio()
        .context("cannot use the listener for ZooKeeper clients")?;
    let (publish, shown) = watch::channel(LeaderState::default());
    let master = FacadeSource {
        cx: cx.clone(),
        shown,
    };
    let limits = flags.limits();
    regency_runtime::spawn(async move {
        tokio::select! {
            () = regency_zookeeper::serve(listener, master, flags.zk_facade_path, limits, stop) => {}
            () = follow(&cx, &publish) => {}
        }
    });
    Ok(())
}

/// Publishes what changes, until this master applies nothing any more.
async fn follow(cx: &MasterContext, publish: &watch::Sender<LeaderState>) {
    let mut states: StateReader = cx.consensus.state();
    let mut leadership = cx.consensus.leadership();
    let mut here = cx.leader.clone();
    // Contact with a leader triggers no notification, so it is also polled.
    let mut look = tokio::time::interval(cx.consensus.timing().election_max);
    loop {
        let applied = states.get();
        let known = cx.leader();
        publish.send_if_modified(|shown| update(shown, &applied.state, &known));
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            changed = leadership.changed() => if changed.is_err() { return },
            changed = here.changed() => if changed.is_err() { return },
            _ = look.tick() => {}
        }
    }
}

fn term(state: &State) -> Option<u64> {
    state.term().map(|record| record.term.0)
}

/// Updates the published leader state; returns whether it changed.
fn update(shown: &mut LeaderState, state: &State, leader: &CurrentLeader) -> bool {
    let mut changed = false;
    let unsure = matches!(leader, CurrentLeader::Nowhere);
    let seen = shown.view.as_ref().map(|view| view.term);
    let newer = state.term().filter(|record| Some(record.term.0) > seen);
    // A master that just started finds an old leader in its log, so it publishes no leader until it knows of a current
    // one.
    if let Some(record) = newer.filter(|_| seen.is_some() || !unsure) {
        shown.view = Some(LeaderView {
            term: record.term.0,
            elected_ms: i64::try_from(record.wall.0).unwrap_or(i64::MAX),
            // Without its fault domain, which others do not know: all masters show the same.
            master_info: encode(
                ContentType::Json,
                &query::master::info(&record.master, None),
            ),
        });
        changed = true;
    }
    let leads = matches!(leader, CurrentLeader::Here(_));
    changed |= leads != shown.leads;
    shown.leads = leads;
    if unsure != shown.unsure_since.is_some() {
        shown.unsure_since = unsure.then(Instant::now);
        changed = true;
    }
    changed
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
        let mut shown = LeaderState::default();
        assert!(
            update(&mut shown, &state, &CurrentLeader::Nowhere),
            "nobody is known"
        );
        assert!(shown.view.is_none(), "what the log tells may be long ago");
        assert!(update(&mut shown, &state, &there()));
        let term = state.term().expect("a term began").term.0;
        assert_eq!(shown.view.as_ref().map(|view| view.term), Some(term));
        assert!(shown.unsure_since.is_none());
        assert!(!update(&mut shown, &state, &there()), "nothing changed");
        assert!(update(&mut shown, &state, &CurrentLeader::Nowhere));
        assert!(shown.view.is_some(), "it is shown while it may come back");
        assert!(shown.unsure_since.is_some());
    }
}
