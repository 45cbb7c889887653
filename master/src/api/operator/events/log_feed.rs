//! The task that passes applied entries to the event hub, the cluster stats, the events of services, and the audit
//! and event logs.

use std::sync::Arc;

use regency_raft_store::AppliedEntry;
use regency_state::State;
use tokio::time::MissedTickBehavior;

use super::HEARTBEAT_INTERVAL;
use super::hub::{CloseReason, EventHub};
use crate::context::MasterContext;
use crate::event_log::{audit_records, state_changes};
use crate::leader_loss;
use crate::metrics::mesos::count_operations;

/// Applied entries that may wait to be published. On overflow, all subscribers must start again.
const ENTRIES_WAITING_MAX: usize = 16 * 1024;

/// Passes on every entry applied here, until this master stops.
pub(crate) async fn follow_log(cx: MasterContext, hub: Arc<EventHub>) {
    let mut entries = cx.consensus.entries(ENTRIES_WAITING_MAX);
    let mut feed = LogFeed::start(&cx, &hub);
    let mut leader_checks = cx.is_leader_lost.subscribe();
    let mut tick = tokio::time::interval(HEARTBEAT_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            entry = entries.recv() => match entry {
                Some(entry) => feed.publish(entry),
                None => return,
            },
            _ = tick.tick() => hub.heartbeat(),
            Ok(()) = leader_checks.changed() => if leader_loss::is_lost(&cx) {
                hub.close(CloseReason::NoLeader);
            },
        }
    }
}

struct LogFeed<'a> {
    cx: &'a MasterContext,
    hub: &'a EventHub,
    last_index: u64,
    last_state: State,
}

impl<'a> LogFeed<'a> {
    /// Brings each consumer to the current state.
    fn start(cx: &'a MasterContext, hub: &'a EventHub) -> Self {
        let applied = cx.consensus.state().get();
        hub.reset_after_gap(applied.index, applied.state.clone());
        cx.stats.follow(&applied.state);
        let follows_previous_entry = false;
        cx.services
            .feed
            .follow(applied.index, &applied.state, follows_previous_entry);
        audit_records::log_recovered(&applied.state);
        Self {
            cx,
            hub,
            last_index: applied.index,
            last_state: applied.state.clone(),
        }
    }

    fn publish(&mut self, entry: AppliedEntry) {
        // The channel was opened before the initial state was read, so that state may include this entry.
        if entry.index <= self.last_index {
            return;
        }
        count_operations(&entry.operations);
        self.cx.stats.follow(&entry.state);
        self.cx
            .services
            .feed
            .follow(entry.index, &entry.state, entry.follows);
        let previous_state = std::mem::replace(&mut self.last_state, entry.state.clone());
        audit_records::log(&previous_state, &entry.state);
        // `follows` means that no entry was skipped since the last one received. The first entry lacks that
        // mark even if it continues the initial state, so the index is compared too.
        let has_no_gap = entry.follows || entry.index == self.last_index + 1;
        if has_no_gap {
            let is_leader = self.cx.leader_for_reads().is_some();
            if is_leader {
                state_changes::log(&previous_state, &entry.state);
            }
            self.hub.apply(entry.index, entry.state);
        } else {
            self.hub.reset_after_gap(entry.index, entry.state);
        }
        self.last_index = entry.index;
    }
}
