//! Visitors: workload frameworks that subscribe, disconnect without TEARDOWN, and may return. They test failover
//! timeouts.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use rand::Rng;
use rand::rngs::StdRng;
use regency_client::v1::{Filters, FrameworkId};
use regency_client::{Event, Framework};

use crate::finding::Finding;
use crate::history::FrameworkVisit;
use crate::recorder::Recorder;

/// The failover timeout of a visitor.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// Ranges of the time that a visitor stays connected, and disconnected, in milliseconds.
const CONNECTED_MS: std::ops::Range<u64> = 500..4_000;
const DISCONNECTED_MS: std::ops::Range<u64> = 100..4_000;
/// Visitors launch nothing, so they decline offers for an hour.
const REFUSE_FILTER: Filters = Filters {
    refuse_seconds: Some(3600.0),
};

/// Runs one visitor after another. Returns only on errors.
pub(super) async fn visit(
    record: Arc<Recorder>,
    run: String,
    addresses: Vec<String>,
    mut rng: StdRng,
) -> anyhow::Result<()> {
    let mut id: Option<FrameworkId> = None;
    loop {
        let connected_for = Duration::from_millis(rng.random_range(CONNECTED_MS));
        let reusable_id = one_visit(&record, &run, &addresses, id, connected_for).await?;
        // Half of the visitors return with their id; the others are replaced by a new framework.
        id = reusable_id.filter(|_| rng.random());
        let disconnected_for = Duration::from_millis(rng.random_range(DISCONNECTED_MS));
        tokio::time::sleep(disconnected_for).await;
    }
}

/// Subscribes, stays connected for a while, and disconnects. Returns its id if it can subscribe with it again.
async fn one_visit(
    record: &Recorder,
    run: &str,
    addresses: &[String],
    id: Option<FrameworkId>,
    connected_for: Duration,
) -> anyhow::Result<Option<FrameworkId>> {
    let mut builder = Framework::builder(format!("{run}-visitor"))
        .masters(addresses.iter().cloned())
        .http(record.http())
        .role("chaos-visitor")
        .failover_timeout(FAILOVER_TIMEOUT);
    if let Some(id) = id.clone() {
        builder = builder.framework_id(id);
    }
    let (framework, mut events) = builder.connect()?;
    let is_returning = id.is_some();
    // Both are set at the first subscription.
    let mut visit_index = None;
    let mut leaves_at = None;
    loop {
        let end_of_visit = async {
            match leaves_at {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            event = events.next() => match event.context("the event stream of a visiting framework ended")? {
                Event::Subscribed { framework_id, .. } => {
                    if visit_index.is_none() {
                        visit_index = Some(record_visit_start(record, &framework_id));
                    }
                    leaves_at.get_or_insert(tokio::time::Instant::now() + connected_for);
                }
                Event::Offers(offers) => {
                    let ids = offers.into_iter().map(|offer| offer.id);
                    // It is no error if the offer or the leader is gone.
                    let _ = framework.decline(ids, Some(REFUSE_FILTER)).await;
                }
                // A returning visitor is refused if the masters removed it after its failover timeout. An invariant
                // checks later that they did not remove it too early.
                Event::Refused(_) if is_returning && visit_index.is_none() => return Ok(None),
                Event::Refused(why) => {
                    return Err(Finding(format!("visiting framework refused: {why}")).into());
                }
                _ => {}
            },
            () = end_of_visit => break,
        }
    }
    let reusable_id = framework.id();
    drop((framework, events));
    if let Some(visit_index) = visit_index {
        let now_us = record.now_us();
        record.history().visits[visit_index].left_us = Some(now_us);
    }
    Ok(reusable_id)
}

/// Records the start of a visit, and returns its index in the history.
fn record_visit_start(record: &Recorder, id: &FrameworkId) -> usize {
    let from_us = record.now_us();
    let mut history = record.history();
    history.visits.push(FrameworkVisit {
        framework: id.value.clone(),
        timeout_ms: FAILOVER_TIMEOUT.as_millis() as u64,
        from_us,
        left_us: None,
    });
    history.visits.len() - 1
}
