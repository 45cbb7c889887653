//! The limits of a [`Batch`](regency_state::Batch): one entry must stay small, and quick to apply.

use regency_state::{BatchedCommand, RegisterAgent};

use crate::reports;

/// The most reports, acknowledgements and offers that one log entry may hold.
const ITEMS_MAX: usize = 500;
const BYTES_MAX: usize = 256 << 10;
/// Upper estimate of the bytes that a command or an offer id takes beside its texts.
const FIXED_BYTES: usize = 64;
const OFFER_BYTES: usize = 10;
/// Estimate of the bytes of one resource of an agent.
const RESOURCE_BYTES: usize = 128;

/// The room that is left in a batch.
#[derive(Debug, Clone, Copy)]
pub struct BatchRoom {
    items: usize,
    bytes: usize,
}

impl BatchRoom {
    /// The room in an empty batch, at a master that takes proposals of this size.
    #[must_use]
    pub fn new(proposal_bytes_max: usize) -> Self {
        Self {
            items: ITEMS_MAX,
            bytes: reports::entry_bytes_max(proposal_bytes_max).min(BYTES_MAX),
        }
    }

    /// Reserves space for a command, and returns whether it fits. After one that does not, the
    /// batch counts as full.
    pub fn take(&mut self, command: &BatchedCommand) -> bool {
        let (items, bytes) = size(command);
        self.take_size(items, bytes)
    }

    /// As [`take`](Self::take), for a batch of registrations.
    pub fn take_registration(&mut self, registration: &RegisterAgent) -> bool {
        let spec = &registration.spec;
        let texts = [&spec.hostname, &spec.address, &spec.version].into_iter();
        let text_bytes: usize = texts.chain(&spec.abilities).map(String::len).sum();
        let resource_bytes = spec.total.iter().count() * RESOURCE_BYTES;
        self.take_size(1, spec.info.len() + text_bytes + resource_bytes)
    }

    fn take_size(&mut self, items: usize, bytes: usize) -> bool {
        let items_left = self.items.checked_sub(items.max(1));
        let bytes_left = self.bytes.checked_sub(FIXED_BYTES + bytes);
        let (Some(items), Some(bytes)) = (items_left, bytes_left) else {
            // No later command may overtake this one.
            *self = Self { items: 0, bytes: 0 };
            return false;
        };
        *self = Self { items, bytes };
        true
    }
}

/// The items of a command, and the bytes of its parts that vary.
fn size(command: &BatchedCommand) -> (usize, usize) {
    match command {
        BatchedCommand::ApplyReports(c) => {
            let bytes: usize = c.reports.iter().map(reports::size).sum();
            (c.reports.len(), c.agent.as_str().len() + bytes)
        }
        BatchedCommand::AcknowledgeUpdate(c) => {
            let ids = [
                c.task.framework.as_str(),
                c.task.task.as_str(),
                c.agent.as_str(),
            ];
            (1, ids.map(str::len).iter().sum())
        }
        BatchedCommand::DeclineOffers(c) => (
            c.offers.len(),
            c.framework.as_str().len() + c.offers.len() * OFFER_BYTES,
        ),
        BatchedCommand::ReviveOffers(c) => {
            let roles: usize = c.roles.iter().map(|role| role.len() + FIXED_BYTES).sum();
            (1, c.framework.as_str().len() + roles)
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_state::{DeclineOffers, ReviveOffers};
    use regency_types::{ClusterId, DurationMs, OfferId};

    use super::*;

    fn decline(n_offers: u64) -> BatchedCommand {
        BatchedCommand::DeclineOffers(DeclineOffers {
            framework: ClusterId(1).framework_id(1),
            offers: (0..n_offers).map(OfferId).collect(),
            refuse_for: DurationMs(0),
        })
    }

    #[test]
    fn a_batch_is_bounded_in_items_and_no_command_overtakes_one_that_did_not_fit() {
        let mut room = BatchRoom::new(1 << 20);
        let fits = [300, 199, 2, 0].map(|n| room.take(&decline(n)));
        assert_eq!(fits, [true, true, false, false]);
    }

    #[test]
    fn a_batch_is_bounded_in_bytes() {
        let revive = BatchedCommand::ReviveOffers(ReviveOffers {
            framework: ClusterId(1).framework_id(1),
            roles: vec!["r".repeat(100_000)],
        });
        let mut room = BatchRoom::new(16 << 20);
        assert_eq!([(); 3].map(|()| room.take(&revive)), [true, true, false]);
        assert!(!BatchRoom::new(64 << 10).take(&revive));
    }
}
