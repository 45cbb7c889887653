//! The *shape* of a task: everything that the planner must know to decide whether the task fits on an agent.
//!
//! The task is either an *instance* of an app, or belongs to a *run*, which is one execution of a job. A shape has
//! three layers. `needs.demand` is what the definition requests: a role, constraints, and *scalars* (cpus, mem, disk
//! and gpus). `needs` adds where the earlier tasks are, for the constraints. The shape itself adds what only apps have,
//! such as ports and persistent volumes.
//!
//! A shape always describes the next task to place. The planner calls `record_placed_task` after each placement, since
//! constraints and volumes depend on the earlier tasks.

use std::borrow::Cow;
use std::collections::BTreeMap;

use regency_resources::{Milli, Quantities, ResourceKey, Resources};
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_workload::constraint::Host;
use regency_workload::fit::{Mismatch, Requirements, SCALARS};

/// The index of `disk` in [`SCALARS`].
const DISK: usize = 2;
/// The index of `gpus` in [`SCALARS`].
const GPUS: usize = 3;

/// The needs of the next task of an app or run in one role.
#[derive(Debug, Clone)]
pub struct Shape<'a> {
    /// Its scalars and constraints.
    pub needs: Requirements<'a>,
    /// Replaces `needs` once the app's instances that are being killed have ended, and no longer count for its
    /// constraints. `None` if that makes no difference.
    pub needs_after_kills: Option<Box<Requirements<'a>>>,
    /// The host ports that it needs. `Some(0)` asks for any free port, and `None` for no port.
    pub ports: Vec<Option<u16>>,
    /// `None` without persistent volumes.
    pub volumes: Option<VolumeNeeds>,
    /// The instances of its app on each agent; `None` for a run.
    pub instances: Option<BTreeMap<&'a AgentId, usize>>,
    /// Whether it replaces an instance on an agent that is being emptied.
    pub is_moving: bool,
    /// For an app on every agent, the agents that may get one instance each.
    pub slots: Option<BTreeMap<&'a AgentId, AgentSlot>>,
}

/// The place of the one instance that an app has on an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentSlot {
    /// An instance can start now.
    Free,
    /// Its predecessor has to end first.
    Occupied,
}

/// The persistent volumes that the instances of an app return to or get.
#[derive(Debug, Clone, Default)]
pub struct VolumeNeeds {
    /// Those that no instance uses.
    pub idle: Vec<IdleVolume>,
    /// The number of instances that may get new ones.
    pub n_new: usize,
    /// The disk of the volumes of one instance.
    pub size: Milli,
}

/// The volumes of one instance that has no task.
#[derive(Debug, Clone)]
pub struct IdleVolume {
    /// Their agent.
    pub agent: AgentId,
    /// The volumes.
    pub resources: Resources,
}

/// What one task gets.
#[derive(Debug)]
pub struct Fit {
    /// Its scalars and ports.
    pub resources: Resources,
    /// The ports in the order of [`Shape::ports`].
    pub host_ports: Vec<Option<u16>>,
    /// Its volumes.
    pub volumes: VolumeChoice,
}

/// The volumes of a [`Fit`].
#[derive(Debug)]
pub enum VolumeChoice {
    /// It needs none.
    None,
    /// It returns to these.
    Existing(Resources),
    /// They are to be made of this unreserved disk.
    New(Resources),
}

impl Fit {
    /// All that it takes of its agent.
    #[must_use]
    pub fn total(&self) -> Resources {
        match &self.volumes {
            VolumeChoice::None => self.resources.clone(),
            VolumeChoice::Existing(disk) | VolumeChoice::New(disk) => &self.resources + disk,
        }
    }
}

impl<'a> Shape<'a> {
    /// The shape of the tasks of a run.
    #[must_use]
    pub fn for_run(needs: Requirements<'a>) -> Self {
        Self {
            needs,
            needs_after_kills: None,
            ports: Vec::new(),
            volumes: None,
            instances: None,
            is_moving: false,
            slots: None,
        }
    }

    /// The shape once the app's instances that are being killed have ended.
    pub(crate) fn after_kills(&self) -> Cow<'_, Self> {
        match &self.needs_after_kills {
            None => Cow::Borrowed(self),
            Some(needs) => Cow::Owned(Self {
                needs: Requirements::clone(needs),
                needs_after_kills: None,
                ..self.clone()
            }),
        }
    }

    /// The role that its resources are allocated to.
    #[must_use]
    pub fn role(&self) -> &'a str {
        self.needs.demand.role
    }

    /// The amount of each of [`SCALARS`] that it needs, including the disk of new volumes if it may
    /// still get any.
    #[must_use]
    pub fn amounts_with_new_volumes(&self) -> [Milli; 4] {
        let mut amounts = self.needs.amounts();
        if let Some(volumes) = self.volumes.as_ref().filter(|it| it.n_new > 0) {
            amounts[DISK] += volumes.size;
        }
        amounts
    }

    /// False if its app runs on every agent, and can start no instance on this one now.
    #[must_use]
    pub fn has_free_slot(&self, agent: &AgentId) -> bool {
        self.slots
            .as_ref()
            .is_none_or(|slots| slots.get(agent) == Some(&AgentSlot::Free))
    }

    /// The instances of the task's app on an agent; zero for a run.
    pub(crate) fn n_instances_on(&self, agent: &AgentId) -> usize {
        let Some(instances) = &self.instances else {
            return 0;
        };
        instances.get(agent).copied().unwrap_or(0)
    }

    pub(crate) fn needs_gpus(&self) -> bool {
        self.needs.demand.amounts[GPUS] > 0.0
    }

    /// Selects what a task would get of `free`. `seed` chooses among the free ports.
    ///
    /// # Errors
    /// The first requirement that is not met.
    pub fn fit(
        &self,
        agent: &Agent,
        host: &Host,
        free: &Resources,
        seed: u64,
    ) -> Result<Fit, Mismatch> {
        // An app that runs on every agent lacks instances only on the agents in `slots`. An `Occupied` slot fits too, so
        // that room can be planned for the successor of the instance that is still there.
        if let Some(slots) = &self.slots
            && !slots.contains_key(&agent.id)
        {
            return Err(Mismatch::NoInstanceWanted);
        }
        let own_volumes = self.volumes.as_ref().and_then(|volumes| {
            let mut idle = volumes.idle.iter();
            idle.find(|it| it.agent == agent.id && free.contains(&it.resources))
        });
        // An instance that returns to its volumes can run nowhere else, so role, region and constraints are checked
        // only for the others.
        if own_volumes.is_none() {
            let must_reuse_volumes = self.volumes.as_ref().is_some_and(|it| it.n_new == 0);
            if must_reuse_volumes {
                return Err(Mismatch::Volumes);
            }
            self.needs.admits(agent, host)?;
        }
        let mut resources = self.needs.take_scalars(agent, free)?;
        let volumes = match (own_volumes, &self.volumes) {
            (Some(idle), _) => VolumeChoice::Existing(idle.resources.clone()),
            (None, Some(needs)) => VolumeChoice::New(disk_for(needs.size, free, &resources)?),
            (None, None) => VolumeChoice::None,
        };
        let host_ports = if self.ports.is_empty() {
            Vec::new()
        } else {
            self.needs
                .take_ports(&self.ports, free, seed, &mut resources)?
        };
        Ok(Fit {
            resources,
            host_ports,
            volumes,
        })
    }

    /// Records that a task got `task_resources` on an agent.
    pub fn record_placed_task(
        &mut self,
        agent: &'a Agent,
        host: &'a Host,
        task_resources: &Resources,
    ) {
        // For an app on every agent, only the slot is tracked.
        if let Some(slots) = &mut self.slots {
            slots.remove(&agent.id);
            return;
        }
        if let Some(instances) = &mut self.instances {
            *instances.entry(&agent.id).or_default() += 1;
        }
        if let Some(volumes) = &mut self.volumes {
            let is_taken =
                |it: &IdleVolume| it.agent == agent.id && task_resources.contains(&it.resources);
            if let Some(index) = volumes.idle.iter().position(is_taken) {
                // Idle volumes already count as an instance for constraints, so this task is not
                // counted again.
                volumes.idle.remove(index);
                return;
            }
            volumes.n_new = volumes.n_new.saturating_sub(1);
        }
        self.needs.record_placement(host);
        if let Some(needs) = &mut self.needs_after_kills {
            needs.record_placement(host);
        }
    }

    /// Whether an agent that `mismatch` excludes may be admitted once other tasks are placed. With
    /// `rack:GROUP_BY`, for example, the fullest rack is admitted again when the others have caught up.
    pub(crate) fn may_admit_later(&self, mismatch: &Mismatch) -> bool {
        match mismatch {
            Mismatch::Constraint(index) => self.needs.demand.constraints[*index].is_group_by(),
            _ => false,
        }
    }

    /// Whether it has the constraint `hostname:GROUP_BY`, which only the ranking of agents enforces.
    pub(crate) fn is_spread_over_hosts(&self) -> bool {
        let mut constraints = self.needs.demand.constraints.iter();
        constraints.any(|it| it.is_spread_over_hosts())
    }
}

/// Amounts of [`SCALARS`] by name.
pub(crate) fn quantities(amounts: [Milli; 4]) -> Quantities {
    SCALARS
        .map(str::to_owned)
        .into_iter()
        .zip(amounts)
        .collect()
}

/// The disk for new volumes of `size`, if `free` has it beside the task's own. Only unreserved disk
/// counts: volumes need a reservation of their own, and what is reserved for the role cannot be
/// reserved for it again.
fn disk_for(
    size: Milli,
    free: &Resources,
    task_resources: &Resources,
) -> Result<Resources, Mismatch> {
    let unreserved_disk = ResourceKey::new("disk");
    let amount = |resources: &Resources| {
        resources
            .filter(|it| it.key == unreserved_disk)
            .scalar("disk")
    };
    if amount(free) >= amount(task_resources) + size {
        Ok(Resources::from_scalar("disk", size))
    } else {
        Err(Mismatch::Scalar(DISK, amount(free)))
    }
}
