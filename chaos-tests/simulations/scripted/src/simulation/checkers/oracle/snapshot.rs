//! The oracle's cluster, read from the machines' ledgers and the stored agents, pools, claims and offers.

use regency_api::jobs::Run;
use regency_jobs::RunKey;
use regency_resources::Resources;
use regency_state::State;
use regency_state::model::{Agent, RoleConfig};
use regency_types::AgentId;
use regency_workload::framework;
use regency_workload::restore;

use super::{Allocation, Claim, Cluster, OUTSIDE_OWNER, Pool, Task};
use crate::simulation::definitions::OUTSIDE_POOL;
use crate::simulation::machine::{Machine, Process, Workload};
use crate::simulation::world::World;

impl Cluster {
    /// `None` while the masters cannot know what the machines run, or an agent is open only to some work.
    pub(crate) fn read(world: &World) -> Option<Self> {
        let mut agents = world.masters.state.agents();
        let is_partly_open = agents.any(|it| it.is_active() && it.evacuation.is_some());
        if world.exempt_if(
            is_partly_open,
            "W4 order and W5: an agent awaits its maintenance",
        ) {
            return None;
        }
        Self::read_open_agents(world)
    }

    /// Without the agents that await their maintenance. What fits here fits in the whole cluster.
    pub(crate) fn read_open_agents(world: &World) -> Option<Self> {
        let state = &world.masters.state;
        let registered = || state.agents().filter(|it| it.is_registered());
        let attached = || world.processes().filter(|(it, _)| world.is_attached(it));
        let is_known = !world.masters.is_isolated
            && !restore::awaits_agents(state)
            && world.machines.iter().all(|machine| {
                world
                    .agent(machine)
                    .is_none_or(|it| is_unfit(it) == machine.is_sick())
            })
            && registered()
                .all(|it| world.masters.leader.attached.contains(&it.id) && !it.awaits_inventory)
            && attached().all(|(_, it)| world.task(it).is_some_and(|it| it.is_charged()))
            && attached().count() == state.tasks().filter(|it| it.is_charged()).count();
        if !is_known {
            return None;
        }
        let allocation =
            |agent: &AgentId, pool: &str, amounts| allocation(state, agent, pool, amounts);
        let reservations = registered().flat_map(|agent| {
            let cpus = agent.total.entries().iter();
            cpus.filter_map(|it| {
                let (_, amount) = it.scalar_sum().filter(|(name, _)| *name == "cpus")?;
                allocation(&agent.id, it.key.reserved_role()?, [amount.0, 0])
            })
        });
        let offers = state
            .offers()
            .filter(|it| !framework::is_builtin_id(it.framework.as_str()))
            .filter_map(|it| allocation(&it.agent, &it.role, unreserved(&it.resources)));
        Some(Self {
            agents: registered()
                .filter(|it| it.is_active() && it.evacuation.is_none() && !is_unfit(it))
                .map(|it| (it.spec.hostname.clone(), it.total.scalar("cpus").0))
                .collect(),
            pools: state
                .role_configs()
                .map(|it| (it.role.clone(), pool(world, it)))
                .collect(),
            tasks: attached()
                .map(|(machine, it)| task(world, machine, it))
                .collect(),
            reservations: reservations.collect(),
            claims: claims(state).collect(),
            offers: offers.filter(|it| it.cpus > 0).collect(),
        })
    }
}

fn allocation(
    state: &State,
    agent: &AgentId,
    pool: &str,
    [cpus, mem]: [i64; 2],
) -> Option<Allocation> {
    Some(Allocation {
        host: state.agent(agent)?.spec.hostname.clone(),
        pool: pool.to_owned(),
        cpus,
        mem,
    })
}

pub(crate) fn claims(state: &State) -> impl Iterator<Item = Claim> {
    state.claims().flat_map(move |claim| {
        claim.parts.iter().filter_map(move |(agent, part)| {
            Some(Claim {
                owner: claim.owner.clone(),
                is_assured: claim.is_assured,
                allocation: allocation(state, agent, &claim.role, unreserved(&part.resources))?,
            })
        })
    })
}

/// Whether a restored backup has the run, so that it may be held.
fn is_of_backup(world: &World, key: &RunKey) -> bool {
    let is_older = |it: &Run| it.id == key.id.as_str() && it.created_ms <= world.last_restore.0;
    world.is_restored() && world.runs().iter().any(is_older)
}

fn is_unfit(agent: &Agent) -> bool {
    agent.spec.faults().next().is_some()
}

/// Its cpus and its memory.
fn unreserved(resources: &Resources) -> [i64; 2] {
    let unreserved = resources.filter(|it| it.key.reserved_role().is_none());
    [
        unreserved.scalar("cpus").0,
        unreserved.scalar("mem").0 / 1000,
    ]
}

fn pool(world: &World, config: &RoleConfig) -> Pool {
    let policy = config.pool.unwrap_or_default();
    // The outside framework never suppresses offers.
    let is_wanted = config.role == OUTSIDE_POOL && world.outside.is_some();
    Pool {
        guarantee: config.quota.guarantees.get("cpus").0,
        limit: config.quota.limits.get("cpus").map(|it| it.0),
        priority: policy.priority,
        lends: policy.lend && !is_wanted,
    }
}

fn task(world: &World, machine: &Machine, process: &Process) -> Task {
    let min_run_time = world.masters.state.policy_of(&process.role).min_run_time;
    let owner = match process.workload {
        Workload::App(app) => format!("app {}", app.name),
        Workload::Job(_) => {
            let words: Vec<_> = process.spec.task.as_str().split('_').collect();
            format!("run {} of {}", words[1], words[0])
        }
        Workload::Outside => OUTSIDE_OWNER.to_owned(),
    };
    let [cpus, mem] = unreserved(&process.spec.resources);
    Task {
        pid: process.pid,
        owner,
        workload: process.workload,
        allocation: Allocation {
            host: machine.name.clone(),
            pool: process.role.clone(),
            cpus,
            mem,
        },
        has_min_run_time: process.started.0 + min_run_time.0 <= world.wall.0,
        is_orphan: RunKey::from_task_id(process.spec.task.as_str()).is_some_and(|(run, ..)| {
            is_of_backup(world, &run) || world.masters.jobs.stop_orphans(&run).is_ok()
        }),
    }
}
