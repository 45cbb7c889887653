//! The runs and apps that wait in a pass, and their order in a pool: apps, then bids, priority, the submitter who has
//! least running, and the time of submission.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_set::Iter;

use regency_resources::{Milli, Resources};
use regency_state::bounds;
use regency_state::model::Agent;
use regency_types::ClusterTime;
use regency_workload::constraint::Host;
use regency_workload::fit::Requirements;
use regency_workload::pool::{AppDemand, FitTest};
use regency_workload::template::TASK_BYTES_MAX;

use super::Claimant;
use super::name::ClaimOwner;
use crate::draft::Draft;
use crate::engine::{Inputs, Lane, next_attempt};
use crate::market::{AGING, Bid, Credits};
use crate::run::Run;
use crate::spec::RunSpec;
use crate::{Catalog, RunKey, task_info};

/// Most tasks of one claim, so that it has no more agents than a claim may have.
pub(super) const TASKS_MAX: usize = bounds::CLAIM_AGENTS_MAX;

/// An app, or a lane of the queue with its first run that has no assured claim.
pub(super) struct Candidate<'a> {
    /// `None` when nothing is left of it.
    pub(super) head: Option<Head<'a>>,
    /// The roles in which it was not passed over yet, in its order of preference.
    pub(super) roles: Vec<Choice<'a>>,
    /// Whether one of its runs got a claim in this pass; then offers would not serve the next either.
    pub(super) has_claimed: bool,
    runs: Option<Iter<'a, (u64, RunKey)>>,
}

/// One role of a candidate.
pub(super) struct Choice<'a> {
    pub(super) role: &'a str,
    pub(super) fit: Box<FitTest<'a>>,
}

#[derive(Debug, Clone)]
pub(super) struct Head<'a> {
    pub(super) claimant: Claimant,
    /// The text of `claimant`.
    pub(super) owner: ClaimOwner,
    /// `None` for an app.
    pub(super) run: Option<(&'a Run, &'a RunSpec)>,
    pub(super) required: usize,
    pub(super) wanted: usize,
}

/// The terms on which a head competes in a pool with prices.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tender {
    pub(super) bid: Bid,
    /// The bid that counts; the floor for a run that goes first because it has waited.
    pub(super) rate: Milli,
    /// Set if it has waited for [`AGING`]: since when.
    pub(super) aged_since: Option<ClusterTime>,
    /// The tasks that its budget covers at that rate.
    pub(super) n_tasks: usize,
}

/// The place of a candidate in a pool. Greater is first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    is_app: bool,
    aged_since: Option<Reverse<ClusterTime>>,
    bid: Milli,
    priority: u8,
    running: Reverse<usize>,
    sequence: Reverse<u64>,
}

impl<'a> Candidate<'a> {
    pub(super) fn from_app(inputs: Inputs<'_>, app: &'a AppDemand<'a>) -> Self {
        let claimant = Claimant::App(app.app.clone());
        let head = Head {
            owner: ClaimOwner::new(&claimant),
            claimant,
            run: None,
            required: 1,
            wanted: app.count.min(TASKS_MAX),
        };
        Self {
            head: Some(head).filter(|it| !has_assured_claim(inputs, &it.owner)),
            roles: vec![Choice {
                role: app.role,
                fit: Box::new(&app.fit),
            }],
            has_claimed: false,
            runs: None,
        }
    }

    pub(super) fn from_lane(inputs: Inputs<'a>, draft: &'a Draft<'_>, lane: &'a Lane) -> Self {
        let choice = |role: &'a String| {
            let needs = lane
                .definition
                .requirements(role, inputs.default_roles, inputs.region)
                .ok()?;
            Some(Choice {
                role,
                fit: fit_test(needs),
            })
        };
        let mut candidate = Self {
            head: None,
            roles: lane
                .definition
                .job
                .run
                .roles()
                .iter()
                .filter_map(choice)
                .collect(),
            has_claimed: false,
            runs: Some(lane.runs.iter()),
        };
        candidate.advance(inputs, draft);
        candidate
    }

    /// Passes on to the next run.
    pub(super) fn advance(&mut self, inputs: Inputs<'a>, draft: &'a Draft<'_>) {
        self.head = self.runs.iter_mut().flatten().find_map(|(_, key)| {
            let run = draft.run(key)?;
            let job = &inputs.catalog.definition_of(run)?.job;
            let spec = &job.run;
            next_attempt(inputs, spec, run)?;
            let claimant = Claimant::Run(key.clone());
            let head = Head {
                owner: ClaimOwner::new(&claimant),
                claimant,
                run: Some((run, spec)),
                required: spec.gang.unwrap_or(1) as usize,
                wanted: match n_wanted(spec, run, inputs.now) {
                    n if n == 1 || spec.gang.is_some() => n,
                    n => n
                        .min(TASKS_MAX)
                        .min((TASK_BYTES_MAX / task_info::size(job, &run.origin.env)).max(1)),
                },
            };
            Some(head).filter(|it| !has_assured_claim(inputs, &it.owner))
        });
    }

    /// The runs behind its head.
    pub(super) fn n_following(&self) -> usize {
        self.runs.as_ref().map_or(0, ExactSizeIterator::len)
    }
}

impl Head<'_> {
    /// Its terms in a role: `Some(None)` if it pays nothing there, and `None` if it cannot pay the floor.
    pub(super) fn tender(
        &self,
        inputs: Inputs<'_>,
        role: &str,
        balances: &BTreeMap<String, Credits>,
    ) -> Option<Option<Tender>> {
        let Some(((run, spec), pricing)) =
            self.run.zip(inputs.catalog.state.policy_of(role).pricing)
        else {
            return Some(None);
        };
        let (bid, balance) = (
            Bid::new(spec, &pricing),
            balances.get(run.payer()).copied().unwrap_or_default(),
        );
        let rate = bid.effective(balance, self.required, self.wanted)?;
        let aged_since =
            Some(waiting_since(inputs.catalog, run)).filter(|it| inputs.now.since(*it) >= AGING);
        let (rate, n_tasks) = match aged_since {
            Some(_) => (pricing.floor, self.required),
            None => (rate, self.wanted.min(bid.n_affordable(rate, balance))),
        };
        Some(Some(Tender {
            bid,
            rate,
            aged_since,
            n_tasks,
        }))
    }

    /// `running` is the number of its submitter's attempts.
    pub(super) fn rank(&self, tender: Option<Tender>, running: usize) -> Rank {
        let Some((run, _)) = self.run else {
            return Rank {
                is_app: true,
                ..Rank::default()
            };
        };
        Rank {
            is_app: false,
            aged_since: tender.and_then(|it| it.aged_since).map(Reverse),
            bid: tender.map_or(Milli::ZERO, |it| it.rate),
            priority: run.priority,
            running: Reverse(running),
            sequence: Reverse(run.sequence),
        }
    }
}

fn has_assured_claim(inputs: Inputs<'_>, owner: &ClaimOwner) -> bool {
    inputs
        .catalog
        .state
        .claim(owner.as_str())
        .is_some_and(|it| it.is_assured)
}

/// The fit of the tasks of a job.
pub(crate) fn fit_test(needs: Requirements<'_>) -> Box<FitTest<'_>> {
    Box::new(move |agent: &Agent, host: &Host, free: &Resources| {
        let resources = needs.take_scalars(agent, free).ok()?;
        needs.admits(agent, host).ok().map(|()| resources)
    })
}

/// The tasks that a waiting run could launch now.
pub(crate) fn n_wanted(spec: &RunSpec, run: &Run, now: ClusterTime) -> usize {
    let open_slots = (spec.slots() as usize).saturating_sub(run.active.len() + run.retrying.len());
    let n_retries = run.retrying.iter().filter(|it| it.at <= now).count();
    spec.gang.map_or(
        n_retries + open_slots.min(run.pending.len() as usize),
        |size| size as usize,
    )
}

/// The time since which a run has waited only for its turn. An array begins to wait again with each launch, or one hour
/// would buy all its indexes the floor.
pub(crate) fn waiting_since(catalog: &Catalog, run: &Run) -> ClusterTime {
    let parents = run
        .parents
        .iter()
        .filter_map(|it| catalog.runs.get(&run.key.sibling(&it.id))?.end);
    let later = parents
        .map(|end| end.at)
        .chain(run.last_claim.as_ref().map(|(_, at)| *at));
    later
        .chain(run.retrying.iter().map(|it| it.at).min())
        .fold(run.submitted, ClusterTime::max)
}
