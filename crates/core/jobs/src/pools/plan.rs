//! The result of a pass, and its form in one transaction: changes of claims, kills, and the runs that record them.

use std::collections::{BTreeMap, BTreeSet};

use regency_resources::{Milli, Quantities, Resources};
use regency_state::model::Claim;
use regency_state::{ClaimChange, ClaimRequest, State, bounds, charged};
use regency_types::{AgentId, DurationMs, TaskId};
use regency_workload::Call;
use regency_workload::framework::{JOBS, SERVICES};

use super::Claimant;
use super::candidate::{Head, Tender};
use super::cluster::Cluster;
use super::name::{ClaimOwner, PoolName};
use super::preemption::Kills;
use crate::RunKey;
use crate::draft::Draft;
use crate::engine::{Inputs, Round, next_attempt};
use crate::market::{Award, Bid, Credits};
use crate::run::{Cause, Run};

/// Most new claims and kills of one pass, and the agents of those claims, so that they fit into one log entry.
const GRANTS_MAX: usize = 64;
const KILLS_MAX: usize = 500;
const PARTS_MAX: usize = 500;
/// Most bytes of the runs that a pass writes.
const RUN_BYTES_MAX: usize = 256 * 1024;
/// A claim is renewed when it has less than this left.
const RENEWAL: DurationMs = DurationMs(bounds::CLAIM_LIFE.0 / 2);

/// A run that loses tasks for one cause.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct PreemptedRun {
    key: RunKey,
    cause: Cause,
}

/// An assured claim that a pass has decided.
struct Grant {
    claimant: Claimant,
    request: ClaimRequest,
    tender: Option<Tender>,
}

#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The stored assured claims that stay.
    kept: Vec<&'a Claim>,
    grants: Vec<Grant>,
    /// The waiting claims that this pass has confirmed or made.
    waiting: Vec<ClaimRequest>,
    kills: BTreeMap<PreemptedRun, Vec<TaskId>>,
    /// The bids that are left waiting.
    losing: BTreeMap<ClaimOwner, BTreeMap<PoolName<'a>, Milli>>,
    /// The runs that will be written, with their largest size.
    written: BTreeMap<RunKey, usize>,
    n_parts: usize,
    changes: Vec<ClaimChange>,
}

impl<'a> Plan<'a> {
    /// Adds the stored claims to the model, if they are still of use.
    pub(super) fn review_claims(
        &mut self,
        inputs: Inputs<'a>,
        draft: &Draft<'_>,
        cluster: &mut Cluster<'a>,
    ) {
        let state = &inputs.catalog.state;
        for claim in state.claims() {
            let is_wanted = match Claimant::parse(&claim.owner) {
                _ if state
                    .framework(&claim.framework)
                    .is_none_or(|it| !it.spec.roles.contains(&claim.role)) =>
                {
                    false
                }
                Some(Claimant::Run(key)) => draft.run(&key).is_some_and(|run| {
                    let definition = inputs.catalog.definition_of(run);
                    definition.is_some_and(|it| next_attempt(inputs, &it.job.run, run).is_some())
                }),
                // The demands of apps are unknown just after a failover. The claim ends when its offers are answered.
                Some(Claimant::App(_)) => claim.offers().all(|id| state.offer(id).is_some()),
                None => false,
            };
            if is_wanted && cluster.add_claim(claim) && claim.is_assured {
                self.kept.push(claim);
            }
        }
    }

    /// The deposits that the stored assured claims will take, each with its payer.
    pub(super) fn claimed_deposits(
        &self,
        inputs: Inputs<'_>,
        draft: &Draft<'_>,
    ) -> Vec<(String, Credits)> {
        let deposits = self.kept.iter().filter_map(|claim| {
            let Claimant::Run(key) = Claimant::parse(&claim.owner)? else {
                return None;
            };
            let (run, pricing) = (
                draft.run(&key)?,
                inputs.catalog.state.policy_of(&claim.role).pricing?,
            );
            let spec = &inputs.catalog.definition_of(run)?.job.run;
            let cpus: Milli = claim
                .parts
                .values()
                .map(|it| it.resources.scalar("cpus"))
                .sum();
            let each = Bid::new(spec, &pricing)
                .deposit(run.award?.price, inputs.now)
                .amount;
            Some((
                run.payer().to_owned(),
                each.times((cpus.to_f64() / spec.cpus).round() as usize),
            ))
        });
        deposits.collect()
    }

    pub(super) fn n_grants(&self) -> usize {
        self.grants.len()
    }

    /// Whether further claims and kills must wait for the next pass.
    pub(super) fn is_full(&self) -> bool {
        self.grants.len() >= GRANTS_MAX
            || self.n_parts >= PARTS_MAX
            || self.kept.len() + self.grants.len() >= bounds::CLAIMS_MAX / 2
            || self.kills.values().map(Vec::len).sum::<usize>() >= KILLS_MAX
            || self.written.values().sum::<usize>() >= RUN_BYTES_MAX
    }

    pub(super) fn kill(&mut self, cluster: &Cluster<'_>, kills: Kills) {
        for (victim, cause) in kills {
            let victim = &cluster.victims[victim];
            let tasks = victim.tasks.iter().map(|(_, task)| task.key.task.clone());
            self.kills
                .entry(PreemptedRun {
                    key: victim.run.key.clone(),
                    cause,
                })
                .or_default()
                .extend(tasks);
            self.written
                .insert(victim.run.key.clone(), victim.run.reserved);
        }
    }

    /// Adds an assured claim. A full plan leaves out one that no task was killed for: the pass goes on only to find
    /// the bids that lose.
    pub(super) fn grant(
        &mut self,
        cluster: &Cluster<'_>,
        head: &Head<'_>,
        role: &str,
        placement: &[(usize, Resources)],
        tender: Option<Tender>,
        has_victims: bool,
    ) {
        self.losing.remove(&head.owner);
        if !has_victims && self.is_full() {
            return;
        }
        let request = request(
            cluster,
            head,
            role,
            placement.iter().map(|(at, it)| (*at, it)),
            true,
        );
        self.n_parts += request.resources.len();
        self.written.extend(
            head.run
                .filter(|_| tender.is_some())
                .map(|(run, _)| (run.key.clone(), run.reserved)),
        );
        let claimant = head.claimant.clone();
        self.grants.push(Grant {
            claimant,
            request,
            tender,
        });
    }

    pub(super) fn wait(
        &mut self,
        cluster: &Cluster<'_>,
        head: &Head<'_>,
        role: &str,
        parts: &BTreeMap<usize, Resources>,
    ) {
        self.waiting.push(request(
            cluster,
            head,
            role,
            parts.iter().map(|(at, it)| (*at, it)),
            false,
        ));
    }

    pub(super) fn leave_waiting(&mut self, pool: PoolName<'a>, owner: &ClaimOwner, tender: Tender) {
        let bids = self.losing.entry(owner.clone()).or_default();
        bids.insert(pool, tender.rate);
    }

    /// Turns the claims that should exist into changes: releases, then new and renewed ones, then offers.
    pub(super) fn finish(&mut self, inputs: Inputs<'_>, cluster: &Cluster<'_>) {
        let state = &inputs.catalog.state;
        let mut staying: BTreeSet<&str> = cluster
            .waiting
            .values()
            .map(|it| it.owner.as_str())
            .collect();
        staying.extend(self.kept.iter().map(|it| &*it.owner));
        let released = state.claims().filter(|it| !staying.contains(&*it.owner));
        let mut changes: Vec<ClaimChange> = released
            .map(|it| ClaimChange::Release(it.owner.clone()))
            .collect();
        let is_expiring = |claim: &Claim| claim.expires.since(inputs.now) < RENEWAL;
        // The parts that have no offer after the changes so far; a renewal makes the offers of a claim ordinary ones.
        let (mut assured, mut offered) = (Vec::new(), OfferedClaims::default());
        for claim in &self.kept {
            let mut open = renewal(claim);
            if is_expiring(claim) {
                changes.push(ClaimChange::Put(open.clone()));
            } else {
                let is_open =
                    |agent: &AgentId| state.unoffered_parts(claim).any(|(it, _)| it == agent);
                let resources = open
                    .resources
                    .extract_if(.., |agent, _| !is_open(agent))
                    .collect();
                offered.add(PoolName::from_role(&claim.role), &resources);
            }
            assured.extend((!open.resources.is_empty()).then_some(open));
        }
        for Grant { request, .. } in &self.grants {
            changes.push(ClaimChange::Put(request.clone()));
            assured.push(request.clone());
        }
        let waiting = self
            .waiting
            .iter()
            .filter(|it| staying.contains(&*it.owner));
        let waiting = waiting.filter(|it| {
            state
                .claim(&it.owner)
                .is_none_or(|old| is_expiring(old) || renewal(old) != **it)
        });
        let room = (bounds::CLAIMS_MAX / 2)
            .saturating_sub(state.claims().filter(|it| !it.is_assured).count());
        let (old, new): (Vec<_>, Vec<_>) = waiting.partition(|it| state.claim(&it.owner).is_some());
        let waiting = old
            .into_iter()
            .chain(new.into_iter().take(room))
            .take(GRANTS_MAX);
        changes.extend(waiting.cloned().map(ClaimChange::Put));
        for request in &assured {
            if offered.has_room_for(state, request)
                && request.resources.keys().all(inputs.is_attached)
            {
                offered.add(PoolName::from_role(&request.role), &request.resources);
                changes.push(ClaimChange::Offer(request.owner.clone()));
            }
        }
        self.changes = changes;
    }

    /// The parts of the transaction, without anything that is borrowed from the pass.
    pub(super) fn into_decisions(self) -> Decisions {
        let award = |grant: &Grant| {
            let tender = grant.tender?;
            let pool = PoolName::from_role(&grant.request.role);
            let losing = self
                .losing
                .iter()
                .filter(|(owner, _)| owner.as_str() != grant.request.owner);
            let highest = losing
                .filter_map(|(_, bids)| bids.get(&pool).copied())
                .max()
                .unwrap_or_default();
            Some(Award {
                price: highest.max(tender.bid.floor()).min(tender.rate),
                bid: tender.rate,
            })
        };
        let awards = self
            .grants
            .iter()
            .filter_map(|grant| match &grant.claimant {
                Claimant::Run(key) => Some((key.clone(), award(grant))),
                Claimant::App(_) => None,
            });
        Decisions {
            awards: awards.collect(),
            kills: self.kills,
            claims: self.changes,
        }
    }
}

pub(super) struct Decisions {
    awards: Vec<(RunKey, Option<Award>)>,
    kills: BTreeMap<PreemptedRun, Vec<TaskId>>,
    claims: Vec<ClaimChange>,
}

impl Decisions {
    pub(super) fn write(self, inputs: Inputs<'_>, draft: &mut Draft<'_>, round: &mut Round) {
        for (key, award) in self.awards {
            if let Some(run) = draft.run(&key).filter(|it| it.award != award) {
                draft.put_run(Run {
                    award,
                    ..run.clone()
                });
            }
        }
        for (PreemptedRun { key, cause }, tasks) in self.kills {
            let launches = tasks
                .iter()
                .filter_map(|it| RunKey::from_task_id(it.as_str()));
            let launches: Vec<u64> = launches.map(|(_, _, launch)| launch).collect();
            if let Some(mut run) = draft.run(&key).cloned() {
                run.record_preemption(&launches, &cause, inputs.wall);
                draft.put_run(run);
            }
            round.n_preempted += tasks.len();
            round.atomic_calls.extend(tasks.into_iter().map(Call::Kill));
        }
        round.claims = self.claims;
    }
}

/// The sums of the claims that are offered, or will be by this transaction.
#[derive(Default)]
struct OfferedClaims<'a> {
    by_agent: BTreeMap<AgentId, Resources>,
    by_pool: BTreeMap<PoolName<'a>, Quantities>,
}

impl<'a> OfferedClaims<'a> {
    fn add(&mut self, pool: PoolName<'a>, parts: &BTreeMap<AgentId, Resources>) {
        for (agent, resources) in parts {
            *self.by_agent.entry(agent.clone()).or_default() += resources;
            self.by_pool
                .entry(pool)
                .or_default()
                .add_all(&charged(resources));
        }
    }

    /// Whether the killed tasks have ended that a claim waits for, on its agents and below the limits of its pool.
    fn has_room_for(&self, state: &State, claim: &ClaimRequest) -> bool {
        let pool = PoolName::from_role(&claim.role);
        let mut amounts = Quantities::new();
        let is_free = claim.resources.iter().all(|(id, resources)| {
            amounts.add_all(&charged(resources));
            let unused = state
                .agent(id)
                .map(|it| it.total.less(&it.allocated))
                .unwrap_or_default();
            unused
                .less(&self.by_agent.get(id).cloned().unwrap_or_default())
                .contains(resources)
        });
        let mut used = state.consumed_quota(pool.as_str()).without_offers();
        let limits = state.quota_of(pool.as_str()).limits;
        self.by_pool.get(&pool).inspect(|it| used.add_all(it));
        let framework = state.framework(&claim.framework);
        is_free
            && amounts.iter().all(|(name, amount)| {
                limits
                    .get(name)
                    .is_none_or(|it| used.get(name) + amount <= *it)
            })
            && framework.is_some_and(|it| it.is_subscribed() && it.spec.roles.contains(&claim.role))
    }
}

fn request<'r>(
    cluster: &Cluster<'_>,
    head: &Head<'_>,
    role: &str,
    parts: impl Iterator<Item = (usize, &'r Resources)>,
    is_assured: bool,
) -> ClaimRequest {
    let mut resources: BTreeMap<AgentId, Resources> = BTreeMap::new();
    parts.for_each(|(at, it)| {
        *resources
            .entry(cluster.nodes[at].agent.id.clone())
            .or_default() += it
    });
    ClaimRequest {
        owner: head.owner.as_str().to_owned(),
        framework: if head.run.is_some() { JOBS } else { SERVICES }.id(cluster.state),
        role: role.to_owned(),
        is_assured,
        resources,
    }
}

fn renewal(claim: &Claim) -> ClaimRequest {
    ClaimRequest {
        owner: claim.owner.clone(),
        framework: claim.framework.clone(),
        role: claim.role.clone(),
        is_assured: claim.is_assured,
        resources: claim
            .parts
            .iter()
            .map(|(agent, it)| (agent.clone(), it.resources.clone()))
            .collect(),
    }
}
