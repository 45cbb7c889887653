//! Demand statistics: frameworks that wait for offers, and frameworks that decline all offers.
//!
//! A framework waits in a role from the moment it wants offers there and has none. One that declined with a filter does
//! not count as waiting until the filter expires.

use std::collections::BTreeMap;
use std::sync::Arc;

use regency_state::model::{Framework, Offer};
use regency_state::{Difference, State};
use regency_types::{ClusterTime, DurationMs, FrameworkId};
use regency_workload::framework::is_builtin_id;

use crate::offers::OfferEnd;

/// Least time for which a framework must have declined every offer.
const DECLINING_MIN: DurationMs = DurationMs::from_secs(120);
/// Least time for which another framework must have waited: longer than the default decline filter, so that it is not
/// merely waiting for its turn.
const OTHERS_WAIT_MIN: DurationMs = DurationMs::from_secs(10);

/// A framework that wants offers and gets none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitingFramework<'a> {
    /// The framework.
    pub framework: &'a FrameworkId,
    /// In which of its roles.
    pub role: &'a str,
    /// The time that it has waited.
    pub waited: DurationMs,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Demand {
    frameworks: BTreeMap<FrameworkId, FrameworkDemand>,
}

#[derive(Debug, Clone, Default)]
struct FrameworkDemand {
    roles: BTreeMap<String, RoleDemand>,
    decline_streak: Option<DeclineStreak>,
}

/// The times of a framework's first and last decline since it last accepted an offer.
#[derive(Debug, Clone, Copy)]
struct DeclineStreak {
    first: ClusterTime,
    last: ClusterTime,
}

/// A role in which a framework wants offers, or has some.
#[derive(Debug, Clone, Default)]
struct RoleDemand {
    n_offers: u64,
    /// The start of its wait, which counts only while `n_offers` is 0. It lies in the future while
    /// a decline filter lasts, and is `None` if the framework wants no offers.
    waiting_since: Option<ClusterTime>,
}

/// Whether a framework wants offers in a role.
/// A built-in framework, which has a reserved id, never waits: it gets an offer once there is room for its work.
fn wants_offers(framework: &Framework, role: &str) -> bool {
    framework.is_subscribed()
        && !is_builtin_id(framework.id.as_str())
        && framework.spec.roles.contains(role)
        && !framework.suppressed.contains(role)
}

/// The end of the framework's last decline filter for the agent and role of an offer.
fn refused_until(framework: &Framework, offer: &Offer) -> Option<ClusterTime> {
    let filters = framework.filters.get(&offer.agent).into_iter().flatten();
    let role_filters = filters.filter(|filter| filter.role == offer.role);
    role_filters.map(|filter| filter.until).max()
}

impl Demand {
    /// Starts the wait in the roles where a changed framework wants offers, and ends it elsewhere.
    pub(crate) fn follow_framework(
        &mut self,
        framework: Difference<'_, Framework>,
        now: ClusterTime,
    ) {
        let Some(after) = framework.after else {
            if let Some(before) = framework.before {
                self.frameworks.remove(&before.id);
            }
            return;
        };
        let demand = self.frameworks.entry(after.id.clone()).or_default();
        demand.start_waits(after, now);
        demand.end_unwanted_waits(after);
    }

    pub(crate) fn record_offer(&mut self, offer: &Arc<Offer>) {
        if let Some(framework) = self.frameworks.get_mut(&offer.framework) {
            let role_demand = framework.roles.entry(offer.role.clone()).or_default();
            role_demand.n_offers += 1;
        }
    }

    /// Records the end of an offer, which restarts the wait in its role.
    pub(crate) fn record_offer_end(&mut self, offer: &Arc<Offer>, end: OfferEnd, after: &State) {
        let now = after.now();
        let (Some(framework), Some(demand)) = (
            after.framework(&offer.framework),
            self.frameworks.get_mut(&offer.framework),
        ) else {
            return;
        };
        match end {
            OfferEnd::Accepted => demand.decline_streak = None,
            OfferEnd::Declined => {
                let first = demand.decline_streak.map_or(now, |streak| streak.first);
                demand.decline_streak = Some(DeclineStreak { first, last: now });
            }
            OfferEnd::Rescinded | OfferEnd::Expired => {}
        }
        if let Some(role_demand) = demand.roles.get_mut(&offer.role) {
            role_demand.n_offers = role_demand.n_offers.saturating_sub(1);
            if wants_offers(framework, &offer.role) {
                let until = refused_until(framework, offer);
                role_demand.waiting_since = Some(until.unwrap_or(now).max(now));
            } else if role_demand.n_offers == 0 {
                demand.roles.remove(&offer.role);
            }
        }
    }

    pub(crate) fn waiting(&self, now: ClusterTime) -> impl Iterator<Item = WaitingFramework<'_>> {
        self.frameworks.iter().flat_map(move |(id, framework)| {
            framework
                .roles
                .iter()
                .filter_map(move |(role, role_demand)| {
                    let waiting_since = role_demand
                        .waiting_since
                        .filter(|_| role_demand.n_offers == 0)?;
                    Some(WaitingFramework {
                        framework: id,
                        role,
                        waited: now.since(waiting_since),
                    })
                })
        })
    }

    /// The frameworks that have long declined every offer, and still do, while another one waits.
    pub(crate) fn declining(&self, now: ClusterTime) -> Vec<&FrameworkId> {
        let long_waiting: Vec<&FrameworkId> = self
            .waiting(now)
            .filter(|waiting| waiting.waited >= OTHERS_WAIT_MIN)
            .map(|waiting| waiting.framework)
            .collect();
        let keeps_declining = |framework: &FrameworkDemand| {
            framework.decline_streak.is_some_and(|streak| {
                let is_long = streak.last.since(streak.first) >= DECLINING_MIN;
                let is_recent = now.since(streak.last) < DECLINING_MIN;
                is_long && is_recent
            })
        };
        self.frameworks
            .iter()
            .filter(|(_, framework)| keeps_declining(framework))
            .map(|(id, _)| id)
            .filter(|id| long_waiting.iter().any(|other| other != id))
            .collect()
    }
}

impl FrameworkDemand {
    fn start_waits(&mut self, framework: &Framework, now: ClusterTime) {
        let roles = framework.spec.roles.iter();
        for role in roles.filter(|role| wants_offers(framework, role)) {
            match self.roles.get_mut(role) {
                Some(role_demand) => role_demand.start_wait(framework, role, now),
                None => {
                    let waiting_since = Some(now);
                    let new = RoleDemand {
                        n_offers: 0,
                        waiting_since,
                    };
                    self.roles.insert(role.clone(), new);
                }
            }
        }
    }

    fn end_unwanted_waits(&mut self, framework: &Framework) {
        self.roles.retain(|role, role_demand| {
            if !wants_offers(framework, role) {
                role_demand.waiting_since = None;
            }
            role_demand.waiting_since.is_some() || role_demand.n_offers > 0
        });
        if self.roles.is_empty() {
            self.decline_streak = None;
        }
    }
}

impl RoleDemand {
    /// Starts the wait, unless it has started already.
    fn start_wait(&mut self, framework: &Framework, role: &str, now: ClusterTime) {
        let waiting_since = self.waiting_since.get_or_insert(now);
        // The wait was put off until a filter expires. If a REVIVE has removed the filters of this
        // role, it starts now.
        if *waiting_since > now {
            let mut filters = framework.filters.values().flatten();
            if !filters.any(|filter| filter.role == role) {
                *waiting_since = now;
            }
        }
    }
}
