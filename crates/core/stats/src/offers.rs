//! Offer statistics: the number outstanding, and the classification of ended offers.

use regency_state::model::{Consumption, Offer};
use regency_state::{Outcome, State};

/// The way in which an offer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OfferEnd {
    /// The framework named it in an ACCEPT.
    Accepted,
    /// The framework declined it.
    Declined,
    /// It was rescinded before its deadline.
    Rescinded,
    /// It was rescinded at or after its deadline.
    Expired,
}

impl OfferEnd {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::Accepted,
        Self::Declined,
        Self::Rescinded,
        Self::Expired,
    ];

    /// Its name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Declined => "declined",
            Self::Rescinded => "rescinded",
            Self::Expired => "expired",
        }
    }

    /// Classifies how an offer that is no longer outstanding ended.
    fn classify(offer: &Offer, after: &State) -> Self {
        let how = after
            .consumed_offer(offer.id)
            .map(|known| &known.consumption);
        match how {
            // The verdict tells the calls apart. That of an ACCEPT is a number of tasks
            // or a refusal, so a plain `Done` means a DECLINE.
            Some(Consumption::Call { verdict, .. }) if *verdict == Ok(Outcome::Done) => {
                Self::Declined
            }
            Some(Consumption::Call { .. }) => Self::Accepted,
            Some(Consumption::Rescinded) | None => {
                let is_due = offer.deadline.is_some_and(|due| due <= after.now());
                if is_due {
                    Self::Expired
                } else {
                    Self::Rescinded
                }
            }
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Offers {
    pub(crate) outstanding: u64,
}

impl Offers {
    pub(crate) fn record_offer(&mut self) {
        self.outstanding += 1;
    }

    pub(crate) fn record_offer_end(&mut self, offer: &Offer, after: &State) -> OfferEnd {
        self.outstanding -= 1;
        OfferEnd::classify(offer, after)
    }
}
