//! Accessors of [`State`] for offers and inverse offers, and the primitives that keep their indexes consistent.

use std::sync::Arc;

use regency_resources::Sign;
use regency_types::OfferId;

use crate::bounds;
use crate::model::{ConsumedOffer, Consumption, InverseOffer, Offer};
use crate::state::State;

impl State {
    /// One outstanding offer.
    #[must_use]
    pub fn offer(&self, id: OfferId) -> Option<&Arc<Offer>> {
        self.offers.get(&id)
    }

    /// All outstanding offers, oldest first.
    pub fn offers(&self) -> impl DoubleEndedIterator<Item = &Arc<Offer>> {
        self.offers.values()
    }

    /// Returns how an offer ended, if that is still retained.
    #[must_use]
    pub fn consumed_offer(&self, id: OfferId) -> Option<&ConsumedOffer> {
        self.consumed_offers.get(&id)
    }

    /// All consumed offers that are remembered, oldest first.
    pub fn consumed_offers(&self) -> impl DoubleEndedIterator<Item = (OfferId, &ConsumedOffer)> {
        self.consumed_offers
            .iter()
            .map(|(id, consumed)| (*id, consumed))
    }

    /// Returns the number of retained consumed offers.
    #[must_use]
    pub fn n_consumed(&self) -> usize {
        self.consumed_offers.len()
    }

    /// One outstanding inverse offer.
    #[must_use]
    pub fn inverse_offer(&self, id: OfferId) -> Option<&Arc<InverseOffer>> {
        self.inverse_offers.get(&id)
    }

    /// All outstanding inverse offers, oldest first.
    pub fn inverse_offers(&self) -> impl DoubleEndedIterator<Item = &Arc<InverseOffer>> {
        self.inverse_offers.values()
    }

    pub(crate) fn insert_offer(&mut self, offer: Offer) {
        let agent = self
            .agent_mut(&offer.agent)
            .expect("an offer is made on a known agent");
        agent.offered += &offer.resources;
        agent.offers.insert(offer.id);
        let framework = self
            .framework_mut(&offer.framework)
            .expect("an offer is made to a known framework");
        framework.offers.insert(offer.id);
        self.indexes.count_offer(Sign::Plus, &offer);
        self.offers.insert(offer.id, Arc::new(offer));
    }

    /// Ends an offer and remembers how.
    pub(crate) fn consume_offer(&mut self, id: OfferId, how: Consumption) -> Option<Arc<Offer>> {
        let offer = self.offers.remove(&id)?;
        self.indexes.count_offer(Sign::Minus, &offer);
        let agent = self
            .agent_mut(&offer.agent)
            .expect("an outstanding offer has its agent");
        agent.offers.remove(&id);
        agent.offered = agent
            .offered
            .checked_sub(&offer.resources)
            .expect("what is offered on an agent contains each of its offers");
        let framework = self
            .framework_mut(&offer.framework)
            .expect("an outstanding offer has its framework");
        framework.offers.remove(&id);
        let consumed = ConsumedOffer {
            framework: framework.id.clone(),
            consumption: how,
        };
        self.consumed_offers.insert(id, consumed);
        let n_max = bounds::consumed_offers_max(self.feature_level(), self.agents.len());
        while self.consumed_offers.len() > n_max
            && let Some(&(oldest, _)) = self.consumed_offers.get_min()
        {
            self.consumed_offers.remove(&oldest);
        }
        Some(offer)
    }

    pub(crate) fn insert_inverse_offer(&mut self, offer: InverseOffer) {
        self.agent_mut(&offer.agent)
            .expect("an inverse offer is for a known agent")
            .inverse_offers
            .insert(offer.id);
        self.framework_mut(&offer.framework)
            .expect("an inverse offer is made to a known framework")
            .inverse_offers
            .insert(offer.id);
        self.inverse_offers.insert(offer.id, Arc::new(offer));
    }

    /// Ends an inverse offer.
    pub(crate) fn remove_inverse_offer(&mut self, id: OfferId) -> Option<Arc<InverseOffer>> {
        let offer = self.inverse_offers.remove(&id)?;
        if let Some(agent) = self.agent_mut(&offer.agent) {
            agent.inverse_offers.remove(&id);
        }
        if let Some(framework) = self.framework_mut(&offer.framework) {
            framework.inverse_offers.remove(&id);
        }
        Some(offer)
    }
}
