//! A workload client that polls the status of all masters, and records leaders and state digests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use regency_api::status::Role;

use crate::history::{LeaderObservation, StateDigest};
use crate::recorder::Recorder;
use crate::status::{leader, poll_masters};

/// Pause between two polls.
const PAUSE: Duration = Duration::from_millis(150);

/// Never returns.
pub(super) async fn observe(record: Arc<Recorder>) {
    let http = record.http();
    let mut digests: BTreeSet<StateDigest> = BTreeSet::new();
    // The leader and the term that were recorded last.
    let mut last: Option<(Option<u64>, u64)> = None;
    loop {
        let statuses = poll_masters(&http, record.addresses()).await;
        let (master, term) = match leader(&statuses) {
            Some(status) => (Some(status.node_id), status.term),
            None => (None, last.map_or(0, |(_, term)| term)),
        };
        if last != Some((master, term)) {
            last = Some((master, term));
            let at_us = record.now_us();
            record.history().leaders.push(LeaderObservation {
                at_us,
                master,
                term,
                old: master.is_some_and(|id| record.is_old(id)),
            });
        }
        for status in statuses {
            // This includes a deposed leader that has not noticed yet: it reports its own, earlier term.
            if status.role == Role::Leader {
                let leadership = (status.term, status.node_id);
                record.history().leadership_claims.insert(leadership);
            }
            if let Some(hash) = status.state_hash {
                let digest = StateDigest {
                    index: hash.index,
                    master: status.node_id,
                    digest: hash.digest,
                };
                let is_new = digests.insert(digest.clone());
                if is_new {
                    record.history().digests.push(digest);
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
