//! Detection of write outages: full disks, diverged states, no leader, or no commits.

use std::time::Duration;

use super::handle::Consensus;
use super::propose_error::ProposeError;
use crate::metrics;

/// A leader writes an entry at least every [`Consensus::ENTRY_INTERVAL_MAX`]. After this long without one, it
/// cannot commit.
const LEADER_OUTAGE_AFTER: Duration = Duration::from_secs(10);
/// The outage threshold on non-leaders, which receive entries later.
const FOLLOWER_OUTAGE_AFTER: Duration = Duration::from_secs(20);

/// The cause of a write outage.
struct Outage {
    /// Its label in metrics.
    reason: &'static str,
    /// Its description for operators.
    description: String,
}

impl Consensus {
    /// The longest time that a leader lets pass without an entry.
    pub const ENTRY_INTERVAL_MAX: Duration = Duration::from_secs(5);

    /// Returns the time since this master applied the newest entry, or since it started.
    #[must_use]
    pub fn newest_entry_age(&self) -> Duration {
        self.commit_age().age()
    }

    /// Returns why the cluster cannot accept writes, as far as this master knows; `None` if there is no sign of an
    /// outage.
    #[must_use]
    pub fn write_outage(&self) -> Option<String> {
        self.outage().map(|outage| outage.description)
    }

    fn outage(&self) -> Option<Outage> {
        let leadership = self.leadership().borrow().clone();
        let is_leader = leadership.is_leader();
        if is_leader && let Err(error) = self.check_writable() {
            let reason = error.label();
            let description = match error {
                ProposeError::NoRoom(disk_full) => disk_full.to_string(),
                ProposeError::StatesDiffer(divergence) => divergence.to_string(),
                other => other.to_string(),
            };
            return Some(Outage {
                reason,
                description,
            });
        }
        let threshold = if is_leader {
            LEADER_OUTAGE_AFTER
        } else {
            FOLLOWER_OUTAGE_AFTER
        };
        let age = self.newest_entry_age();
        if age <= threshold {
            return None;
        }
        Some(Outage {
            reason: match leadership.leader {
                Some(_) => "no_commits",
                None => "no_leader",
            },
            description: format!("nothing was committed for {} s", age.as_secs()),
        })
    }

    /// Updates the metrics that change without an event. Call it before they are read.
    pub fn refresh_metrics(&self) {
        let leadership = self.leadership().borrow().clone();
        let outage = self.outage();
        let commits = leadership.is_leader() && outage.is_none();
        metrics::leadership(leadership.term.0, commits);
        metrics::write_outage(outage.map(|outage| outage.reason));
        metrics::newest_entry(self.newest_entry_age());
    }
}
