//! Generation of random ids. The pure crates take ids as arguments and never generate them.

use std::fmt;

use regency_types::{AgentEpoch, ClusterId, Incarnation, StreamId, UpdateUuid};

/// A source of new ids.
pub trait IdGenerator: fmt::Debug + Send + Sync + 'static {
    /// A new random uuid.
    fn uuid(&self) -> u128;

    /// Identity of a new cluster.
    fn cluster_id(&self) -> ClusterId {
        ClusterId(self.uuid())
    }

    /// Identity of a master's data directory used for the first time.
    fn incarnation(&self) -> Incarnation {
        Incarnation(self.uuid())
    }

    /// Identity of an agent's checkpoint directory used for the first time.
    fn agent_epoch(&self) -> AgentEpoch {
        AgentEpoch(self.uuid())
    }

    /// Identity of a new subscription.
    fn stream_id(&self) -> StreamId {
        StreamId(self.uuid())
    }

    /// Identity of a new status update.
    fn update_uuid(&self) -> UpdateUuid {
        UpdateUuid(self.uuid())
    }
}

/// Version 4 uuids from the operating system's randomness.
#[derive(Debug, Clone, Copy, Default)]
pub struct RandomIds;

impl IdGenerator for RandomIds {
    fn uuid(&self) -> u128 {
        uuid::Uuid::new_v4().as_u128()
    }
}

/// Ids 1, 2, 3 … so that a test can name them.
#[derive(Debug, Default)]
pub struct CountingIds(std::sync::atomic::AtomicU64);

impl IdGenerator for CountingIds {
    fn uuid(&self) -> u128 {
        u128::from(self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst)) + 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_ids_differ_and_are_version_four() {
        let a = RandomIds.uuid();
        let b = RandomIds.uuid();
        assert_ne!(a, b);
        assert_eq!(uuid::Uuid::from_u128(a).get_version_num(), 4);
    }

    #[test]
    fn counted_ids_repeat_from_run_to_run() {
        let mint = CountingIds::default();
        assert_eq!((mint.uuid(), mint.uuid()), (1, 2));
    }
}
