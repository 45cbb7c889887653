//! Resource and constraint matching of one task against an agent. Placement applies it to offers and explanations to
//! all agents, so the reported reason is the real one.
//!
//! [`Requirements`] checks in three steps: `admits` asks whether the task may run on the agent at
//! all, `take_scalars` selects its cpus, mem, disk and gpus, and `take_ports` its ports. The first
//! check that fails is the [`Mismatch`]. The later an agent fails, the *nearer* is its miss.

use std::collections::BTreeSet;

use regency_resources::{Milli, Ranges, ResourceKey, Resources, Value, role};
use regency_state::model::Agent;
use regency_wire::abilities::{self, Ability};

use crate::constraint::{Constraint, ConstraintCounts, Host};

/// The scalar resources of a task, in the order in which they are tried.
pub const SCALARS: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

/// The port number by which a task asks for any free port.
pub(crate) const ANY_PORT: u16 = 0;

/// The resources that a task without `acceptedResourceRoles` takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AcceptedRoles {
    /// Unreserved ones, and those that are reserved for its role.
    #[default]
    Any,
    /// Only unreserved ones.
    Unreserved,
    /// Only those that are reserved for its role.
    Reserved,
}

/// The first requirement that an agent does not meet. A greater value is a nearer miss.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch {
    /// The app runs on every agent, and wants no further instance on this one.
    NoInstanceWanted,
    /// The volumes of the task are elsewhere.
    Volumes,
    /// The agent is being emptied of tasks.
    Evacuation,
    /// The agent has no resources of an accepted role.
    Role,
    /// The agent is in a different region from the masters, and no constraint requests that.
    Region,
    /// The constraint with this index.
    Constraint(usize),
    /// The ability that the agent lacks.
    Ability(String),
    /// An index of [`SCALARS`], and how much is free.
    Scalar(usize, Milli),
    /// This port is not free; 0 if the task takes any ports, and too few are free.
    Port(u16),
}

impl Mismatch {
    /// The number of checks that the agent passed first. Region, constraints and abilities count as
    /// one.
    #[must_use]
    pub fn n_checks_passed(&self) -> usize {
        match self {
            Self::NoInstanceWanted | Self::Volumes | Self::Evacuation => 0,
            Self::Role => 1,
            Self::Region | Self::Constraint(_) | Self::Ability(_) => 2,
            Self::Scalar(index, _) => 3 + index,
            Self::Port(_) => 3 + SCALARS.len(),
        }
    }
}

/// The needs of the tasks of one app or job.
#[derive(Debug, Clone)]
pub struct TaskDemand<'a> {
    /// The role that their resources are allocated to.
    pub role: &'a str,
    /// The amount of each of [`SCALARS`] for one task.
    pub amounts: [f64; 4],
    /// The roles whose reservations they may use, `*` for unreserved resources. If empty, `default_roles` decides.
    pub accepted_roles: &'a [String],
    /// See `accepted_roles`.
    pub default_roles: AcceptedRoles,
    /// The rules of their placement.
    pub constraints: &'a [Constraint],
    /// The abilities that their agent must have.
    pub abilities: BTreeSet<Ability>,
    /// The stable ports that the discovery of their agent must forward.
    pub stable_ports: Vec<u16>,
    /// The number of tasks that are wanted in all.
    pub count: usize,
}

/// A demand, with the tasks that are placed so far.
#[derive(Debug, Clone)]
pub struct Requirements<'a> {
    /// The demand.
    pub demand: TaskDemand<'a>,
    constraint_counts: ConstraintCounts<'a>,
    /// The region that agents must be in: that of the masters, unless a constraint names a region
    /// or zone.
    required_region: Option<&'a str>,
}

impl<'a> Requirements<'a> {
    /// `placed` has the host of each task that is placed already. `region` is that of the masters.
    pub fn new(
        demand: TaskDemand<'a>,
        placed: impl Iterator<Item = &'a Host>,
        region: Option<&'a str>,
    ) -> Self {
        let selects_domain = |it: &Constraint| matches!(it.field.as_str(), "@region" | "@zone");
        Self {
            constraint_counts: ConstraintCounts::new(demand.constraints, placed),
            required_region: if demand.constraints.iter().any(selects_domain) {
                None
            } else {
                region
            },
            demand,
        }
    }

    /// Returns the amount that a task needs of each of [`SCALARS`].
    #[must_use]
    pub fn amounts(&self) -> [Milli; 4] {
        self.demand
            .amounts
            .map(|it| Milli::from_f64(it).unwrap_or(Milli::INPUT_MAX))
    }

    /// Records that a task was placed.
    pub fn record_placement(&mut self, host: &'a Host) {
        self.constraint_counts.add(host);
    }

    /// Checks the role, region and constraints, for a task that is not tied to any agent.
    ///
    /// # Errors
    /// The first of them that excludes the agent.
    pub fn admits(&self, agent: &Agent, host: &Host) -> Result<(), Mismatch> {
        if agent.evacuation.is_some() {
            return Err(Mismatch::Evacuation);
        }
        if !agent.total.iter().any(|(key, _)| self.may_use(key)) {
            return Err(Mismatch::Role);
        }
        if let (Some(master_region), Some(agent_region)) =
            (self.required_region, host.region.as_deref())
            && master_region != agent_region
        {
            return Err(Mismatch::Region);
        }
        match self
            .constraint_counts
            .first_violated_index(host, self.demand.count)
        {
            Some(index) => Err(Mismatch::Constraint(index)),
            None => Ok(()),
        }
    }

    /// The tasks that share a GROUP_BY group with `host`.
    #[must_use]
    pub fn n_tasks_in_same_groups(&self, host: &Host) -> usize {
        self.constraint_counts.n_tasks_in_same_groups(host)
    }

    /// Checks the agent's abilities, and selects the scalar resources that a task would get from `free`.
    ///
    /// # Errors
    /// The first ability or resource that the agent lacks.
    pub fn take_scalars(&self, agent: &Agent, free: &Resources) -> Result<Resources, Mismatch> {
        self.check_abilities(agent)?;
        self.check_discovery(agent)?;
        let usable = self.usable_reserved_first(free);
        let mut resources = Resources::new();
        for (index, wanted) in self.amounts().into_iter().enumerate() {
            let mut missing = wanted;
            for (key, value) in usable.iter().filter(|(key, _)| key.name == SCALARS[index]) {
                let part = value.as_scalar().unwrap_or(Milli::ZERO).min(missing);
                resources.insert((*key).clone(), part.into());
                missing = missing - part;
            }
            if !missing.is_zero() {
                return Err(Mismatch::Scalar(index, wanted - missing));
            }
        }
        Ok(resources)
    }

    fn check_abilities(&self, agent: &Agent) -> Result<(), Mismatch> {
        if self.demand.abilities.is_empty() {
            return Ok(());
        }
        let agent_abilities = abilities::from_names(&agent.spec.abilities);
        match abilities::explain_missing(&self.demand.abilities, &agent_abilities) {
            Some(missing) => Err(Mismatch::Ability(missing)),
            None => Ok(()),
        }
    }

    /// Checks that `regency discovery` on the agent can forward the task's stable ports, which are
    /// the ports at which it reaches other apps.
    fn check_discovery(&self, agent: &Agent) -> Result<(), Mismatch> {
        let ports = &self.demand.stable_ports;
        if ports.is_empty() {
            return Ok(());
        }
        if !agent.spec.has_discovery() {
            return Err(Mismatch::Ability(
                "Task has upstreams; run 'regency discovery' beside an agent of this release"
                    .to_owned(),
            ));
        }
        match agent.spec.unbound_ports().find(|port| ports.contains(port)) {
            Some(port) => Err(Mismatch::Ability(format!(
                "Task needs the stable port {port}, which 'regency discovery' cannot bind there; stop the program that has it"
            ))),
            None => Ok(()),
        }
    }

    /// The entries of `free` that a task may use. Reserved ones come first, since no other role can
    /// use them.
    fn usable_reserved_first<'r>(&self, free: &'r Resources) -> Vec<(&'r ResourceKey, &'r Value)> {
        let mut usable: Vec<_> = free.iter().filter(|(key, _)| self.may_use(key)).collect();
        usable.sort_by_key(|(key, _)| key.reservations.is_empty());
        usable
    }

    /// Whether a task may use such a resource. Reservations with labels are excluded, since a
    /// framework has made them for its own purpose.
    fn may_use(&self, key: &ResourceKey) -> bool {
        let accepted = self.demand.accepted_roles;
        let reserved_for = key.reserved_role().unwrap_or(role::DEFAULT);
        let is_accepted = if accepted.is_empty() {
            match self.demand.default_roles {
                AcceptedRoles::Any => true,
                AcceptedRoles::Unreserved => reserved_for == role::DEFAULT,
                AcceptedRoles::Reserved => reserved_for == self.demand.role,
            }
        } else {
            accepted.iter().any(|role| role == reserved_for)
        };
        key.is_allocatable_to(self.demand.role)
            && is_accepted
            && key.reservations.iter().all(|it| it.labels.is_empty())
            && key.disk.is_none()
            && !key.revocable
    }

    /// Selects ports from `free`, adds them to `taken`, and returns them in the order of `wanted`.
    /// There, `Some(ANY_PORT)` asks for any free port, which `seed` chooses, and `None` for no port.
    ///
    /// # Errors
    /// The first port that is not free.
    pub fn take_ports(
        &self,
        wanted: &[Option<u16>],
        free: &Resources,
        seed: u64,
        taken: &mut Resources,
    ) -> Result<Vec<Option<u16>>, Mismatch> {
        let usable = self.usable_reserved_first(free);
        // The free ports may be spread over several resources, such as a reserved and an unreserved one.
        let port_resources = usable.iter().filter_map(|(key, value)| match value {
            Value::Ranges(ranges) if key.name == "ports" => Some((*key, ranges)),
            _ => None,
        });

        let free_ranges = port_resources.clone().map(|(_, ranges)| ranges);
        // Ports that are asked for by number must not be chosen for `ANY_PORT`.
        let fixed_ports: BTreeSet<u16> = wanted.iter().flatten().copied().collect();
        let mut candidates_for_any_port =
            rotated_ports(free_ranges, seed).filter(|port| !fixed_ports.contains(port));

        let mut assigned_ports: Vec<Option<u16>> = wanted.to_vec();
        for port in assigned_ports.iter_mut().flatten() {
            if *port == ANY_PORT {
                *port = candidates_for_any_port
                    .next()
                    .ok_or(Mismatch::Port(ANY_PORT))?;
            }
            let number = u64::from(*port);
            // The port is taken under the key of the resource that contains it, so that it keeps its reservation.
            let (key, _) = port_resources
                .clone()
                .find(|(_, ranges)| ranges.has(number))
                .ok_or(Mismatch::Port(*port))?;
            let single_port =
                Ranges::from_pairs([(number, number)]).expect("it does not end before it begins");
            taken.insert(key.clone(), single_port.into());
        }
        Ok(assigned_ports)
    }
}

/// All ports of the ranges, from the one that `seed` chooses: 80-83 with the seed 6 give 82, 83, 80, 81. The start
/// varies, since a load balancer may still send another app's requests to a port that was just freed.
fn rotated_ports<'r>(
    ranges: impl Iterator<Item = &'r Ranges>,
    seed: u64,
) -> impl Iterator<Item = u16> {
    let ranges: Vec<_> = ranges.flat_map(Ranges::iter).collect();
    let ports = ranges
        .into_iter()
        .flat_map(|range| range.begin..=range.end.min(u16::MAX.into()));
    let start = seed as usize % ports.clone().count().max(1);
    let rotated = ports.clone().skip(start).chain(ports.take(start));
    rotated.map(|port| port as u16)
}
