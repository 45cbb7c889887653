//! The part of a round that gives resources to waiting runs: requests for offers, claims, launches and declines.

use std::collections::BTreeSet;

use regency_state::model::Framework;
use regency_types::OfferId;
use regency_workload::{Call, offers, roles};

use super::queue::{Lane, LaneKey, Shape};
use super::{Engine, Inputs, Round, claimed_launch, placement};
use crate::Catalog;
use crate::draft::Draft;

impl Engine {
    /// Asks for offers in the roles that wait. Then it does the first of these that is due, since each changes what
    /// the next would decide: launch runs out of their claims, change claims, launch on ordinary offers, decline.
    pub(super) fn allocate(
        &mut self,
        inputs: Inputs<'_>,
        framework: &Framework,
        draft: &mut Draft<'_>,
        round: &mut Round,
    ) {
        let lanes = self.queue.lanes.iter();
        let lanes: Vec<_> = lanes
            .filter(|(_, lane)| (inputs.authorize)(&lane.definition).is_ok())
            .collect();
        if framework.filters.is_empty() {
            self.declined_for = None;
        }
        round.calls = self.role_calls(inputs.catalog, framework, &lanes);
        let revives = round
            .calls
            .iter()
            .any(|it| matches!(it, Call::Revive(_) | Call::SetRoles { .. }));
        let shapes: BTreeSet<Shape> = lanes.iter().map(|(key, _)| key.shape).collect();
        if revives {
            // The filters of other roles stay, and were made for the shapes that wait there.
            self.declined_for = Some(shapes.clone());
        }
        // Offers to roles that are left end with that call.
        let sets_roles = matches!(round.calls[..], [Call::SetRoles { .. }]);
        if std::mem::take(&mut self.skips_launches) || sets_roles {
            return;
        }
        self.runs
            .due
            .extend(claimed_launch::launch_all(inputs, draft, round));
        if round.claims.is_empty() && !draft.is_full() && self.is_queue_complete {
            self.pools.plan(inputs, &self.queue, &lanes, draft, round);
        }
        if !round.claims.is_empty() || round.n_preempted > 0 || framework.offers.is_empty() {
            return;
        }
        let catalog = inputs.catalog;
        let of_claims: BTreeSet<OfferId> =
            catalog.state.claims().flat_map(|it| it.offers()).collect();
        let ordinary = framework
            .offers
            .iter()
            .copied()
            .filter(|id| !of_claims.contains(id));
        let mut offered =
            offers::merge(&catalog.state, &catalog.hosts, ordinary, inputs.is_attached);
        let placed = placement::place(
            inputs,
            &self.queue,
            &lanes,
            draft,
            &mut offered,
            &mut self.at_work,
        );
        let (accepts, decline) = offers::answer(offered);
        round.atomic_calls.extend(accepts);
        let has_launched = !placed.runs.is_empty();
        for run in placed.runs.into_values() {
            self.runs.due.insert(run.key.clone());
            draft.put_run(run);
        }
        // After launches the queue is not settled, and a DECLINE might commit after a REVIVE. The next round declines.
        if let Some(decline) = decline.filter(|_| !has_launched && !placed.is_cut_short && !revives)
        {
            round.calls.push(decline);
            let before = self.declined_for.take();
            self.declined_for = Some(before.map_or_else(|| shapes.clone(), |it| &it & &shapes));
        }
    }

    fn role_calls(
        &self,
        catalog: &Catalog,
        framework: &Framework,
        lanes: &[(&LaneKey, &Lane)],
    ) -> Vec<Call> {
        let is_untried = |shape| {
            self.declined_for
                .as_ref()
                .is_none_or(|it| !it.contains(shape))
        };
        let (mut needy, mut changed) = (BTreeSet::new(), BTreeSet::new());
        for (key, lane) in lanes {
            let roles = lane.definition.job.run.roles();
            needy.extend(roles);
            changed.extend(roles.iter().filter(|_| is_untried(&key.shape)));
        }
        let all = catalog.roles.keys().chain(needy.iter().copied()).collect();
        roles::calls(framework, &all, &needy, &changed)
    }
}
