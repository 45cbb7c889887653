//! Limits and timeouts that every master must agree on, because they are read when a log entry is applied to the state.
//!
//! They are constants of the format and not flags: two masters with different values would
//! disagree about the state. Changing one is a change of the cluster's feature level.
//!
//! A `level` is such a feature level. From `FEATURE_LEVEL_SCALE` on, some bounds are higher or grow with the cluster.
//! *Documents* are the keyed records in which apps and jobs, among others, are stored. A *launch generation* is the
//! number that tells one launch from all others.

use regency_types::DurationMs;

use crate::level::{FEATURE_LEVEL_LARGE_WRITES, FEATURE_LEVEL_SCALE, FEATURE_LEVEL_SHARED_STORE};
use crate::model::Framework;

// Frameworks.

/// Completed frameworks kept for display (Mesos' `max_completed_frameworks`).
pub const COMPLETED_FRAMEWORKS_MAX: usize = 50;
/// The longest failover timeout of a framework that made no call after its first SUBSCRIBED: its
/// scheduler may never have seen that answer.
pub const UNCONFIRMED_LIFE_MAX: DurationMs = DurationMs::from_secs(60);
/// The time that frameworks get to subscribe again after a new leader begins its term. A framework that disconnected
/// before the term is not removed during this time, even if its failover timeout has passed.
pub const RESUBSCRIBE_GRACE: DurationMs = DurationMs::from_secs(15);
/// The ids that the cluster gives to frameworks contain a number from a counter. A framework may subscribe with a
/// number that the counter has not reached, such as one issued after a restored backup, and the counter then skips past
/// it. A number that is this far ahead or more is refused.
pub const FRAMEWORK_NUMBER_GAP_MAX: u64 = 1_000_000;

// Tasks, status updates and operations.

/// Completed tasks kept per framework (Mesos' `max_completed_tasks_per_framework`).
pub const COMPLETED_TASKS_PER_FRAMEWORK_MAX: usize = 1000;
/// Bytes of the names, descriptions and statuses of a framework's completed tasks. When a large task completes, the
/// history is trimmed to half of this, which leaves the other half for small tasks. The newest task is always kept, so
/// the bound can be exceeded if that task alone takes more than half.
pub const COMPLETED_TASKS_BYTES_MAX: usize = 8 << 20;
/// State changes remembered per task for display.
pub const STATUS_HISTORY_MAX: usize = 16;
/// Kills of one task that may wait for its agent; a further one replaces the last.
pub const QUEUED_KILLS_PER_TASK_MAX: usize = 4;
/// Statuses of refused launches that are retained per framework, and sent again at its next subscription.
pub const RETAINED_STATUSES_MAX: usize = 1000;
/// How long such a status is retained.
pub const RETAINED_STATUS_AGE_MAX: DurationMs = DurationMs::from_secs(300);
/// The least value of [`unacked_updates_max`].
pub const UNACKED_UPDATES_MIN: u64 = 10_000;
/// Operations of a framework that may wait for its acknowledgement; further ones with an id are
/// refused.
pub const OPERATIONS_UNACKED_MAX: usize = 1000;

// Offers, and the filters with which a framework declines further offers of an agent.

/// The least value of [`consumed_offers_max`].
pub const CONSUMED_OFFERS_MIN: usize = 100_000;
/// The greatest value of [`consumed_offers_max`].
pub const CONSUMED_OFFERS_MAX: usize = 1_200_000;
/// Decline filters kept per framework and agent; the oldest goes first.
pub const FILTERS_PER_AGENT_MAX: usize = 16;
/// Remaining life a decline filter keeps at its framework's first subscription under a new
/// leader: the scheduler may have died with the master and will then never revive.
pub const FILTER_LIFE_AT_FAILOVER_MAX: DurationMs = DurationMs::from_secs(30);
/// Longest a decline filter may last (Mesos: 365 days).
pub const REFUSE_MAX: DurationMs = DurationMs::from_secs(365 * 24 * 3600);
/// Filter when a DECLINE or ACCEPT names none or an invalid one (Mesos: 5 s).
pub const REFUSE_DEFAULT: DurationMs = DurationMs::from_secs(5);

// Roles and quotas.

/// Roles that may have a quota or a weight.
pub const ROLES_CONFIGURED_MAX: usize = 10_000;
/// Resources that one quota may name.
pub const QUOTA_RESOURCES_MAX: usize = 100;

// Claims.

/// Claims at a time. A claim keeps resources on named agents for waiting work as they become free.
pub const CLAIMS_MAX: usize = 1000;
/// Agents of one claim.
pub const CLAIM_AGENTS_MAX: usize = 100;
/// The time after which a claim that was not renewed is removed.
pub const CLAIM_LIFE: DurationMs = DurationMs::from_secs(60);
/// Claimed resources are offered to the claim's framework once they are free. Such an offer expires after this time.
pub const CLAIM_OFFER_LIFE: DurationMs = DurationMs::from_secs(30);

// Agents.

/// Maximum number of retained gone agents; those marked first are dropped first. A dropped agent is unknown, and cannot
/// return either. The number is the same as in Mesos; leaders drop them earlier if configured to.
pub const GONE_AGENTS_MAX: usize = 102_400;
/// Highest command number accepted when an agent claims to have checkpointed it: numbers must not run out.
pub const REPORTED_COMMAND_SEQ_MAX: u64 = u64::MAX / 2;

// Restores from a backup.

/// Earlier cluster ids of this state that are remembered; a restore adds one.
pub const ANCESTORS_MAX: usize = 32;
/// Launch generations that are skipped when the state continues under a new cluster id: more than the former cluster
/// can have issued since.
pub const GENERATIONS_SKIPPED: u64 = 1 << 32;
/// Highest launch generation accepted from an agent of another cluster: generations must not run out.
pub const REPORTED_GENERATION_MAX: u64 = u64::MAX / 2;

// Records about masters and operators.

/// Changes of leader that are remembered.
pub const LEADER_CHANGES_MAX: usize = 50;
/// Masters report hashes of their states so that divergence can be detected. This many of the newest hashes are kept,
/// counted over all masters, which leaves several for each master even in a large cluster.
pub const STATE_HASHES_MAX: usize = 64;
/// Changes by operators that the audit trail keeps.
pub const AUDIT_RECORDS_MAX: usize = 2000;
/// Bytes of each text of an audit record (principal, action and object); more is cut off.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;

// Bounds that depend on the feature level.

/// Consumed offers that are remembered, so that a call repeated after a lost answer gets the first verdict. Clients
/// repeat a call for a minute, in which a framework with default filters declines each agent twelve times.
#[must_use]
pub fn consumed_offers_max(level: u32, n_agents: usize) -> usize {
    if level < FEATURE_LEVEL_SCALE {
        return CONSUMED_OFFERS_MIN;
    }
    (12 * n_agents).clamp(CONSUMED_OFFERS_MIN, CONSUMED_OFFERS_MAX)
}

/// Unacknowledged updates that a framework may have before it gets no offers and its ACCEPTs are refused: those of half
/// of its tasks. One that acknowledges nothing cannot raise the bound by launching, because each launch adds an update.
#[must_use]
pub fn unacked_updates_max(level: u32, framework: &Framework) -> u64 {
    if level < FEATURE_LEVEL_SCALE {
        return UNACKED_UPDATES_MIN;
    }
    (framework.tasks.len() as u64 / 2).max(UNACKED_UPDATES_MIN)
}

/// Machines in a maintenance schedule.
#[must_use]
pub const fn machines_max(level: u32) -> usize {
    if level < FEATURE_LEVEL_SCALE {
        return 20_000;
    }
    100_000
}

/// The limits on the document writes of one entry, and on the documents of the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DocumentLimits {
    /// Maximum number of documents that one entry writes.
    pub writes: usize,
    /// Maximum size of one document, with key and principal.
    pub document_bytes: usize,
    /// Maximum size of all documents that one entry writes.
    pub entry_bytes: usize,
    /// Maximum number of documents in the state. The leader divides this and `total_bytes` among its stores.
    pub total_documents: usize,
    /// Maximum size of all documents in the state.
    pub total_bytes: usize,
}

impl DocumentLimits {
    /// The limits of the first feature level with documents.
    pub const FIRST: Self = Self {
        writes: 100,
        document_bytes: 256 << 10,
        entry_bytes: 1 << 20,
        total_documents: 100_000,
        total_bytes: 64 << 20,
    };

    /// Returns the limits of a feature level.
    #[must_use]
    pub const fn at(level: u32) -> Self {
        if level < FEATURE_LEVEL_LARGE_WRITES {
            return Self::FIRST;
        }
        let large_writes = Self {
            // 5,000 apps and groups, and three documents that their request needs beside them.
            writes: 5_003,
            document_bytes: 3 << 20,
            entry_bytes: 16 << 20,
            ..Self::FIRST
        };
        if level < FEATURE_LEVEL_SHARED_STORE {
            return large_writes;
        }
        Self {
            total_documents: 2_000_000,
            total_bytes: 3 << 30,
            ..large_writes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_follow_the_cluster_only_from_their_feature_level_on() {
        let [before, after] = [FEATURE_LEVEL_SCALE - 1, FEATURE_LEVEL_SCALE];
        assert_eq!(consumed_offers_max(before, 40_000), 100_000);
        let grown = [10, 40_000, 1_000_000].map(|n| consumed_offers_max(after, n));
        assert_eq!(grown, [100_000, 480_000, CONSUMED_OFFERS_MAX]);
        assert_eq!([before, after].map(machines_max), [20_000, 100_000]);
    }
}
