//! Placement of queued runs on the offers of one round: by priority, then the submitter who has least running, then
//! by time of submission. A run that fits nowhere is passed.

use std::cmp::Reverse;
use std::collections::btree_set::Iter;
use std::collections::{BTreeMap, BinaryHeap};
use std::iter::Peekable;

use prost::Message as _;
use regency_resources::Resources;
use regency_workload::fit::Requirements;
use regency_workload::offers::MergedOffer;
use regency_workload::template::TASK_BYTES_MAX;

use super::queue::{Lane, LaneKey, Queue};
use super::{Inputs, progress};
use crate::draft::Draft;
use crate::run::Run;
use crate::task_info::Launch;
use crate::{JobId, RunKey};

/// Most launches in one round.
const LAUNCHES_MAX: usize = 256;

/// The launches of a round.
#[derive(Debug, Default)]
pub(super) struct Placed {
    /// The runs that launched tasks, as they are to be stored.
    pub(super) runs: BTreeMap<RunKey, Run>,
    /// Whether the round ended before all lanes were tried.
    pub(super) is_cut_short: bool,
}

/// A lane while it is being placed.
struct Contender<'a> {
    key: &'a LaneKey,
    runs: Peekable<Iter<'a, (u64, RunKey)>>,
    needs: Requirements<'a>,
    /// The offers that it may fit: whether they waste GPUs, their [`crowding`], and their index.
    candidates: BinaryHeap<Reverse<(bool, usize, usize)>>,
}

/// Adds launches to `offered`. `at_work` is kept at the job that is being placed.
pub(super) fn place<'a>(
    inputs: Inputs<'a>,
    queue: &Queue,
    lanes: &[(&'a LaneKey, &'a Lane)],
    draft: &Draft<'_>,
    offered: &mut [MergedOffer<'_>],
    at_work: &mut Option<JobId>,
) -> Placed {
    let mut contenders: Vec<_> = lanes
        .iter()
        .filter_map(|(key, lane)| Contender::new(inputs, key, lane, offered))
        .collect();
    // The offers may already have the resources of the attempts whose ends this round records.
    let mut ended: BTreeMap<&Option<String>, usize> = BTreeMap::new();
    for run in draft.changed_runs() {
        let before = inputs
            .catalog
            .runs
            .get(&run.key)
            .map_or(0, |it| it.active.len());
        *ended.entry(&run.submitter).or_default() += before.saturating_sub(run.active.len());
    }
    let mut launched: BTreeMap<&Option<String>, usize> = BTreeMap::new();
    let rank = |it: &mut Contender<'_>, launched: &BTreeMap<&Option<String>, usize>, at: usize| {
        let running = queue.n_running(&it.key.submitter)
            + launched.get(&it.key.submitter).unwrap_or(&0)
            - ended.get(&it.key.submitter).unwrap_or(&0);
        Some((
            it.key.priority,
            Reverse(running),
            Reverse(it.runs.peek()?.0),
            Reverse(at),
        ))
    };
    let mut order: BinaryHeap<_> = contenders
        .iter_mut()
        .enumerate()
        .filter_map(|(at, it)| rank(it, &launched, at))
        .collect();
    let (mut placed, mut n_launches, mut bytes) = (Placed::default(), 0, 0);
    while let Some(first @ (.., Reverse(at))) = order.pop() {
        if n_launches >= LAUNCHES_MAX || bytes >= TASK_BYTES_MAX {
            placed.is_cut_short = true;
            break;
        }
        let contender = &mut contenders[at];
        // Launches in another lane of the same submitter have made its rank worse.
        if rank(contender, &launched, at) == Some(first) {
            *at_work = contender.runs.peek().map(|(_, key)| key.job.clone());
            let Some(size) = contender.launch_next(inputs, draft, offered, &mut placed.runs) else {
                continue;
            };
            if size > 0 {
                (n_launches, bytes) = (n_launches + 1, bytes + size);
                *launched.entry(&contender.key.submitter).or_default() += 1;
            }
        }
        order.extend(rank(contender, &launched, at));
    }
    *at_work = None;
    placed
}

impl<'a> Contender<'a> {
    fn new(
        inputs: Inputs<'a>,
        key: &'a LaneKey,
        lane: &'a Lane,
        offered: &[MergedOffer<'_>],
    ) -> Option<Self> {
        let spec = &lane.definition.job.run;
        let role = spec
            .roles()
            .first()
            .filter(|_| spec.takes_offers(&inputs.catalog.state))?;
        let in_role = offered
            .iter()
            .enumerate()
            .filter(|(_, it)| it.accept.role == *role);
        Some(Self {
            key,
            runs: lane.runs.iter().peekable(),
            needs: lane
                .definition
                .requirements(role, inputs.default_roles, inputs.region)
                .ok()?,
            candidates: in_role
                .map(|(at, it)| Reverse((spec.gpus == 0 && it.has_gpus(), crowding(it, 0), at)))
                .collect(),
        })
    }

    /// Launches one attempt of the first run, and returns the bytes that this adds to the entry; or passes on to the
    /// next run, and returns 0. `None` if the lane fits nowhere.
    fn launch_next(
        &mut self,
        inputs: Inputs<'_>,
        draft: &Draft<'_>,
        offered: &mut [MergedOffer<'_>],
        changed: &mut BTreeMap<RunKey, Run>,
    ) -> Option<usize> {
        let (_, key) = *self.runs.peek()?;
        let stored = changed.get(key).or_else(|| draft.run(key));
        let next = stored.and_then(|run| {
            let definition = inputs.catalog.definition_of(run)?;
            Some((
                run,
                definition,
                progress::next_attempt(inputs, &definition.job.run, run)?,
            ))
        });
        let Some((run, definition, attempt)) = next else {
            self.runs.next();
            return Some(0);
        };
        let (at, resources) = self.best_fit(offered)?;
        let offer = &mut offered[at];
        let launch = Launch {
            job: &definition.job,
            run,
            attempt: &attempt,
            agent: offer.agent.id.as_str(),
            hostname: &offer.host.name,
            role: &offer.accept.role,
            resources: &resources,
            gang: None,
        };
        let task = launch.task_info();
        let mut bytes = task.encoded_len();
        offer.free = offer
            .free
            .checked_sub(&resources)
            .expect("a fit is part of what is free");
        offer.accept.tasks.push(task);
        if !changed.contains_key(key) {
            let run = draft.run(key)?.clone();
            bytes += run.reserved;
            changed.insert(key.clone(), run);
        }
        changed.get_mut(key)?.record_launch(attempt, inputs.wall);
        Some(bytes)
    }

    /// The offer with the least [`crowding`] among those that fit, and what a task takes of it.
    fn best_fit(&mut self, offered: &[MergedOffer<'_>]) -> Option<(usize, Resources)> {
        loop {
            let Reverse((wastes_gpus, rank, at)) = self.candidates.pop()?;
            let offer = &offered[at];
            if crowding(offer, 0) != rank {
                self.candidates
                    .push(Reverse((wastes_gpus, crowding(offer, 0), at)));
            } else if self.needs.admits(offer.agent, offer.host).is_ok()
                && let Ok(resources) = self.needs.take_scalars(offer.agent, &offer.free)
            {
                self.candidates
                    .push(Reverse((wastes_gpus, crowding(offer, 1), at)));
                return Some((at, resources));
            }
        }
    }
}

/// The rank of an offer with `n_more` tasks; the least is taken first. Tasks are spread over permanent agents, and after
/// those packed on the agents of groups, so that others become empty and can be given back.
fn crowding(offer: &MergedOffer<'_>, n_more: usize) -> usize {
    let n_tasks = offer.n_tasks() + n_more;
    offer.host.group().map_or(n_tasks, |_| usize::MAX - n_tasks)
}
