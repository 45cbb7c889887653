//! Log events for periods in which no write can be committed, including those without a leader.

use std::time::{Duration, Instant};

use regency_raft_store::Consensus;
use regency_telemetry::ClusterEvent;

/// Interval between checks.
const PERIOD: Duration = Duration::from_secs(1);
/// Minimum duration of a logged outage: a master that was frozen itself needs time to learn what happened.
const REPORT_AFTER: Duration = Duration::from_secs(3);
/// A lasting outage is logged again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_mins(5);

/// Logs outages for as long as the process runs.
pub(crate) async fn watch(consensus: Consensus) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut outage = None;
    loop {
        period.tick().await;
        // Nothing is written in a cluster that is not formed yet.
        let cause = consensus
            .cluster_id()
            .and_then(|_| consensus.write_outage());
        if let Some(event) = update_outage(&mut outage, cause, Instant::now()) {
            event.log();
        }
    }
}

/// An outage: when it was first seen, and when it was last logged.
#[derive(Debug, Clone, Copy)]
struct Outage {
    since: Instant,
    logged_at: Option<Instant>,
}

/// Updates the current outage, and returns the event to log, if one is due. `cause` is `None` while writes work.
fn update_outage(
    current_outage: &mut Option<Outage>,
    cause: Option<String>,
    now: Instant,
) -> Option<ClusterEvent> {
    let duration_seconds = |outage: Outage| now.saturating_duration_since(outage.since).as_secs();
    let Some(reason) = cause else {
        // The end of an outage is logged only if the outage itself was.
        let past_outage = current_outage
            .take()
            .filter(|past_outage| past_outage.logged_at.is_some())?;
        return Some(ClusterEvent::WriteOutageEnded {
            lasted_seconds: duration_seconds(past_outage),
        });
    };
    let outage = current_outage.get_or_insert(Outage {
        since: now,
        logged_at: None,
    });
    let (last, pause) = match outage.logged_at {
        None => (outage.since, REPORT_AFTER),
        Some(logged_at) => (logged_at, REPEAT_INTERVAL),
    };
    if now.saturating_duration_since(last) < pause {
        return None;
    }
    outage.logged_at = Some(now);
    let outage = *outage;
    Some(ClusterEvent::WriteOutage {
        reason,
        lasting_seconds: duration_seconds(outage),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_logged_every_five_minutes_and_when_it_ends() {
        let begin = Instant::now();
        let mut known = None;
        let mut at = |seconds: u64, cause: Option<&str>| {
            let now = begin + Duration::from_secs(seconds);
            update_outage(&mut known, cause.map(str::to_owned), now)
        };
        let outage = |reason: &str, lasting_seconds| {
            Some(ClusterEvent::WriteOutage {
                reason: reason.to_owned(),
                lasting_seconds,
            })
        };
        assert_eq!(at(0, None), None);
        assert_eq!(at(5, Some("a")), None, "perhaps it was this master itself");
        assert_eq!(at(6, None), None);
        assert_eq!(at(10, Some("a")), None);
        assert_eq!(at(13, Some("a")), outage("a", 3));
        assert_eq!(at(14, Some("b")), None);
        assert_eq!(at(312, Some("b")), None);
        assert_eq!(at(313, Some("b")), outage("b", 303));
        assert_eq!(at(320, Some("b")), None);
        let lasted_seconds = 312;
        let ended = ClusterEvent::WriteOutageEnded { lasted_seconds };
        assert_eq!(at(322, None), Some(ended));
        assert_eq!(at(323, None), None);
    }
}
