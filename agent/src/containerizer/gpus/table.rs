//! The table of the GPUs that containers need and hold. It follows the agent's durable state, and does no I/O.
//!
//! Each task and executor has a *claim*, which waits until it gets an *assignment* of devices. A custom executor sees
//! only the devices that it was started with. Example: an executor with one GPU and a first task with two starts with
//! devices 0, 1 and 2. It holds 0; all of its tasks must be served from 1 and 2.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use regency_agent_core::{ContainerId, DurableState, Executor, Launch, LaunchId, TaskPhase};
use regency_wire::v1;

use super::visible::{DeviceNumbering, VisibleGpus};
use crate::state::model;

/// The devices of a container, or the reason why it gets none.
pub(super) type Assignment = Result<Vec<u32>, AssignmentError>;

const REMEDY: &str = "launch the task with a new executor";

/// The reason why a task gets no devices.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum AssignmentError {
    #[error("the executor was started with the GPU {0}, which another task has now; {REMEDY}")]
    DeviceInUse(u32),
    #[error(
        "the task asks for {count} of 'gpus', and {n_free} of those that its executor was started with are free; {REMEDY}"
    )]
    TooFewDevices { count: usize, n_free: usize },
    #[error("cannot record the task's GPUs: {0}")]
    NotRecorded(String),
}

/// The need for GPUs of a task or executor that has not ended.
#[derive(Debug)]
pub(super) struct GpuClaim {
    pub(super) id: LaunchId,
    /// The `gpus` among its own resources.
    pub(super) count: usize,
    /// The custom executor that runs this task.
    pub(super) custom_executor: Option<ContainerId>,
    /// The built-in executor of this task's group.
    pub(super) group_executor: Option<ContainerId>,
    /// `None` while it waits. A custom executor has its own devices, followed by those for its tasks.
    pub(super) assignment: Option<Assignment>,
    numbering: DeviceNumbering,
    /// Whether the first task of this executor is still to arrive.
    awaits_first_task: bool,
    /// Whether the tasks of this executor were forgotten with their framework, although they may still run.
    is_torn_down: bool,
}

impl GpuClaim {
    fn new(
        id: &LaunchId,
        resources: &[v1::Resource],
        container: Option<&v1::ContainerInfo>,
    ) -> Self {
        Self {
            id: id.clone(),
            // The masters refuse fractions.
            count: model::sum_resources(resources)
                .scalar("gpus")
                .to_f64()
                .ceil() as usize,
            custom_executor: None,
            group_executor: None,
            assignment: None,
            numbering: DeviceNumbering::for_container(container),
            awaits_first_task: false,
            is_torn_down: false,
        }
    }

    fn for_executor(id: &LaunchId, executor: &Executor) -> Self {
        // An undecodable description claims nothing; its launch fails later.
        let info = v1::ExecutorInfo::decode(executor.info.clone()).unwrap_or_default();
        Self::new(id, &info.resources, info.container.as_deref())
    }

    fn for_task(launch: &Launch, durable: &DurableState) -> Self {
        let info = v1::TaskInfo::decode(launch.task_info.clone()).unwrap_or_default();
        let custom_executor = launch
            .executor
            .as_ref()
            .filter(|_| !launch.is_run_by_agent());
        Self {
            custom_executor: custom_executor
                .and_then(|id| Some(durable.executors.get(id)?.container)),
            group_executor: launch.parent,
            ..Self::new(&launch.id, &info.resources, info.container.as_ref())
        }
    }

    pub(super) fn devices(&self) -> &[u32] {
        match &self.assignment {
            Some(Ok(devices)) => devices,
            Some(Err(_)) | None => &[],
        }
    }

    /// The devices that no other container may get: the first `count`, since an executor's further ones are held by its
    /// tasks. A torn-down executor holds all, because its tasks have no claims any more.
    fn exclusive_devices(&self) -> impl Iterator<Item = u32> {
        let count = if self.is_torn_down {
            usize::MAX
        } else {
            self.count
        };
        self.devices().iter().copied().take(count)
    }
}

/// The agent's devices, and the claims on them.
#[derive(Debug)]
pub(super) struct GpuTable {
    pub(super) devices: BTreeSet<u32>,
    pub(super) claims: BTreeMap<ContainerId, GpuClaim>,
}

impl GpuTable {
    /// Adds the claims of new containers, and drops those of ended ones.
    pub(super) fn sync_claims(&mut self, durable: &DurableState) {
        let mut old_claims = std::mem::take(&mut self.claims);
        for (id, executor) in durable.executors.iter().filter(|(_, it)| !it.is_ended()) {
            let old_claim = old_claims.remove(&executor.container);
            let mut claim = old_claim.unwrap_or_else(|| GpuClaim::for_executor(id, executor));
            // An executor must be started with the devices of its first task too. The masters number their commands,
            // and launch that task with the command after the one that launched the executor. So the task is still to
            // come while the agent's newest command has the number of the executor's launch.
            claim.awaits_first_task = durable.command_seq == executor.command_seq;
            claim.is_torn_down = executor.is_framework_gone;
            self.claims.insert(executor.container, claim);
        }
        for task in durable
            .tasks
            .values()
            .filter(|it| it.phase != TaskPhase::Ended)
        {
            let old_claim = old_claims.remove(&task.launch.container);
            let claim = old_claim.unwrap_or_else(|| GpuClaim::for_task(&task.launch, durable));
            self.claims.insert(task.launch.container, claim);
        }
    }

    /// The containers without an assignment, oldest first, and each executor directly before its tasks.
    pub(super) fn unassigned_containers(&self) -> Vec<ContainerId> {
        let mut waiting =
            Vec::from_iter(self.claims.iter().filter(|(_, it)| it.assignment.is_none()));
        waiting.sort_by_key(|(_, claim)| {
            let executor = claim.custom_executor.and_then(|it| self.claims.get(&it));
            // A later launch has a higher generation.
            let executor_generation = executor.unwrap_or(claim).id.generation;
            let is_task_of_executor = executor.is_some();
            (
                executor_generation,
                is_task_of_executor,
                claim.id.generation,
            )
        });
        waiting
            .into_iter()
            .map(|(container, _)| *container)
            .collect()
    }

    /// The assignment of a waiting container; `None` if it has to wait on.
    pub(super) fn choose_devices(&self, container: ContainerId) -> Option<Assignment> {
        let claim = self.claims.get(&container)?;
        if claim.awaits_first_task {
            return None;
        }
        if let Some(executor) = claim.custom_executor
            && claim.count > 0
        {
            return self.choose_from_executor(executor, claim.count);
        }
        // A custom executor also needs the devices of its tasks.
        let tasks = self
            .claims
            .values()
            .filter(|task| task.custom_executor == Some(container));
        let count = claim.count + tasks.map(|task| task.count).sum::<usize>();
        let free = self.free_devices_by_preference();
        // With too few free devices, the container keeps waiting.
        let chosen = free.get(..count)?;
        Some(Ok(chosen.to_vec()))
    }

    fn free_devices_by_preference(&self) -> Vec<u32> {
        let holders = self.holders();
        let mut free = Vec::from_iter(
            self.devices
                .iter()
                .copied()
                .filter(|device| !holders.contains_key(device)),
        );
        // Free devices that a custom executor was started with go last: its future tasks can use no others.
        let is_visible_to_an_executor =
            |device: &u32| self.claims.values().any(|it| it.devices().contains(device));
        free.sort_by_cached_key(is_visible_to_an_executor);
        free
    }

    /// Chooses a task's devices among those of its custom executor `container`, whose environment cannot change. `None`
    /// while the executor itself waits.
    fn choose_from_executor(&self, container: ContainerId, count: usize) -> Option<Assignment> {
        let executor = self
            .claims
            .get(&container)
            .filter(|it| it.assignment.is_some())?;
        let holders = self.holders();
        let mut free = Vec::new();
        let devices_for_tasks = executor.devices().iter().skip(executor.count);
        for device in devices_for_tasks {
            match holders.get(device) {
                None => free.push(*device),
                // Another task of this executor has it.
                Some(holder) if holder.custom_executor == Some(container) => {}
                // An unrelated container got the device while it was idle. The executor still sees it, so the task is
                // refused even if enough other devices are free.
                Some(_) => return Some(Err(AssignmentError::DeviceInUse(*device))),
            }
        }
        let n_free = free.len();
        let devices = free.get(..count).map(<[u32]>::to_vec);
        Some(devices.ok_or(AssignmentError::TooFewDevices { count, n_free }))
    }

    /// The claim that holds each device in use.
    pub(super) fn holders(&self) -> BTreeMap<u32, &GpuClaim> {
        let claims = self.claims.values();
        claims
            .flat_map(|claim| claim.exclusive_devices().map(move |device| (device, claim)))
            .collect()
    }

    /// The claim whose devices a container uses: a task of a group without `gpus` uses those of its executor.
    pub(super) fn effective_claim(&self, container: ContainerId) -> Option<&GpuClaim> {
        let claim = self.claims.get(&container)?;
        if claim.count == 0
            && let Some(executor) = claim.group_executor
            && let Some(executor_claim) = self.claims.get(&executor)
        {
            return Some(executor_claim);
        }
        Some(claim)
    }

    /// The devices of a container; none once it has ended.
    pub(super) fn visible(&self, container: ContainerId) -> VisibleGpus {
        let Some(claim) = self.claims.get(&container) else {
            return VisibleGpus::default();
        };
        let devices = self.effective_claim(container).unwrap_or(claim).devices();
        // The task of a custom executor runs in that executor's container, and so shares its device numbers.
        match claim.custom_executor.and_then(|it| self.claims.get(&it)) {
            Some(executor) => VisibleGpus::new(devices, executor.devices(), executor.numbering),
            None => VisibleGpus::new(devices, devices, claim.numbering),
        }
    }
}
