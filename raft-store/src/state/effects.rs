//! The bounded channel that carries the effects of applied entries to the leader's runtime.
//!
//! Effects are only an optimization: a receiver that misses some finds the work again in the state. So the channel
//! drops batches instead of growing, and reports the loss.

use std::sync::Arc;

use regency_state::Effect;
use regency_types::Term;
use tokio::sync::broadcast;

/// The effects of one entry.
#[derive(Debug)]
pub struct EffectBatch {
    /// Index of the entry.
    pub index: u64,
    /// Its term.
    pub term: Term,
    /// The effects, in the order in which the entry produced them; never empty.
    pub effects: Vec<Effect>,
}

/// The reason that no next batch was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EffectsLost {
    /// The receiver was too slow, and this many batches are gone: it must sweep the state. After
    /// this the next batch follows as usual.
    #[error("{0} batches of effects were dropped")]
    Lagged(u64),
    /// This master applies nothing any more.
    #[error("this master has stopped")]
    Stopped,
}

/// Receives effects from the moment it was made.
#[derive(Debug)]
pub struct EffectReceiver {
    batches: broadcast::Receiver<Arc<EffectBatch>>,
}

impl EffectReceiver {
    /// The next batch, in log order.
    ///
    /// # Errors
    /// When batches were lost, or no more will come.
    pub async fn recv(&mut self) -> Result<Arc<EffectBatch>, EffectsLost> {
        self.batches.recv().await.map_err(|error| match error {
            broadcast::error::RecvError::Lagged(batches) => EffectsLost::Lagged(batches),
            broadcast::error::RecvError::Closed => EffectsLost::Stopped,
        })
    }
}

/// The sending side of the effect channel, used by the state machine.
#[derive(Debug, Clone)]
pub(crate) struct EffectSink {
    batches: broadcast::Sender<Arc<EffectBatch>>,
}

impl EffectSink {
    /// A sink that keeps up to about `batches_max` batches for its slowest receiver.
    pub(crate) fn new(batches_max: usize) -> Self {
        Self {
            batches: broadcast::Sender::new(batches_max.max(1)),
        }
    }

    /// Sends effects to all subscribers; drops them if there are none.
    pub(crate) fn put(&self, batch: EffectBatch) {
        if batch.effects.is_empty() || self.batches.receiver_count() == 0 {
            return;
        }
        // An error means that the last receiver was just dropped, which is fine.
        let _ = self.batches.send(Arc::new(batch));
    }

    /// Batches that the slowest receiver has not taken yet.
    pub(crate) fn queued(&self) -> usize {
        if self.batches.receiver_count() == 0 {
            return 0;
        }
        self.batches.len()
    }

    pub(crate) fn subscribe(&self) -> EffectReceiver {
        EffectReceiver {
            batches: self.batches.subscribe(),
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_types::{ClusterId, OfferId};

    use super::*;

    #[tokio::test]
    async fn the_queue_is_bounded_and_a_slow_receiver_is_notified() {
        let sink = EffectSink::new(4);
        let put = |index| {
            sink.put(EffectBatch {
                index,
                term: Term(1),
                effects: vec![Effect::SendRescind {
                    framework: ClusterId(1).framework_id(1),
                    offer: OfferId(1),
                }],
            });
        };
        put(1);
        assert_eq!(sink.queued(), 0, "nobody listens");
        let mut receiver = sink.subscribe();
        for index in 2..=4 {
            put(index);
        }
        assert_eq!(sink.queued(), 3);
        assert_eq!(receiver.recv().await.expect("not lost").index, 2);
        assert_eq!(sink.queued(), 2);
        for index in 5..=100 {
            put(index);
        }
        assert_eq!(sink.queued(), 4);
        let lost = receiver.recv().await.expect_err("too slow");
        assert_eq!(lost, EffectsLost::Lagged(94));
        assert_eq!(receiver.recv().await.expect("what stayed").index, 97);
    }
}
