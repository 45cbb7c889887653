//! The detection of a master that has been without a leader for longer than an election takes. It is then not ready, and
//! closes its event streams, which would otherwise look like those of a cluster in which nothing happens.
//!
//! A follower that hears a leader and gets no entries from it counts as without one.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::context::{CurrentLeader, MasterContext};

const PATIENCE_MIN: Duration = Duration::from_secs(5);
/// At a slow timing, the patience is this many of the longest election timeouts.
const PATIENCE_ELECTIONS: u32 = 4;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A leader in doubt counts as a leader: it is soon confirmed, or steps down.
fn has_leader(cx: &MasterContext) -> bool {
    match cx.leader() {
        CurrentLeader::Here(_) => true,
        CurrentLeader::There(_) => cx.consensus.write_outage().is_none(),
        CurrentLeader::Nowhere => cx.gate.is_in_doubt(),
    }
}

/// Whether this master has had no leader for too long. That ends as soon as it has one again.
pub(crate) fn is_lost(cx: &MasterContext) -> bool {
    let was_lost = *cx.is_leader_lost.borrow();
    was_lost && !has_leader(cx)
}

/// Completes when [`is_lost`] holds.
pub(crate) async fn wait_until_lost(cx: MasterContext) {
    let mut checks = cx.is_leader_lost.subscribe();
    while !is_lost(&cx) {
        checks.changed().await.expect("the context has the sender");
    }
}

/// Runs for as long as the process does.
pub(crate) async fn monitor(cx: MasterContext) {
    // Counted from the first check that finds no leader, so that a pause of this process itself does not count.
    let mut missing_since = None;
    loop {
        if has_leader(&cx) {
            missing_since = None;
            // Nobody waits for this change, so the streams are not woken.
            cx.is_leader_lost.send_if_modified(|is_lost| {
                *is_lost = false;
                false
            });
        } else {
            let elections = cx.consensus.timing_in_force().election_max * PATIENCE_ELECTIONS;
            let since = missing_since.get_or_insert_with(Instant::now);
            if since.elapsed() >= PATIENCE_MIN.max(elections) {
                cx.is_leader_lost.send_replace(true);
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}
