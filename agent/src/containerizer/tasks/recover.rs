//! Recovery of task and executor processes at the start of the agent.
//!
//! A *shim* is the process that supervises one command and outlives the agent. A *member* is an init step or a sidecar
//! of a task, and has a shim of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use regency_agent_core::{
    ContainerId, DurableState, ExecutorPhase, LaunchId, ProcessRef, RecoveredProcess, Task,
    TaskPhase,
};

use crate::containerizer::launcher::{LaunchContext, RecoveredShim, Shim, ShimFolder};
use crate::os::removal;

/// The shims that still run, and are to be watched.
pub(crate) type LiveShims = Vec<(LaunchId, Shim)>;

/// Looks for the process of every started launch.
///
/// # Errors
/// When a process cannot be inspected.
pub(crate) fn recover_processes(
    context: &LaunchContext,
    durable: &DurableState,
) -> io::Result<(BTreeMap<LaunchId, RecoveredProcess>, LiveShims)> {
    let mut processes = BTreeMap::new();
    let mut live_shims = Vec::new();
    for (id, process, container) in started(durable) {
        let folder = ShimFolder::for_task(context, container);
        let state = match Shim::find(context, process, folder.clone())? {
            RecoveredShim::Alive(shim) => {
                live_shims.push((id.clone(), shim));
                RecoveredProcess::Alive
            }
            RecoveredShim::Ended(end) => {
                RecoveredProcess::Ended(end.exit, end.limitation, folder.exit_time())
            }
        };
        processes.insert(id.clone(), state);
    }
    Ok((processes, live_shims))
}

/// The containers whose processes were found alive.
pub(crate) fn running_containers(
    durable: &DurableState,
    processes: &BTreeMap<LaunchId, RecoveredProcess>,
) -> BTreeSet<ContainerId> {
    started(durable)
        .filter(|(id, ..)| processes.get(id) == Some(&RecoveredProcess::Alive))
        .map(|(.., container)| container)
        .collect()
}

/// The process of every started task, member and executor.
fn started(durable: &DurableState) -> impl Iterator<Item = (&LaunchId, ProcessRef, ContainerId)> {
    let tasks = durable
        .tasks
        .iter()
        .filter_map(|(id, task)| match task.phase {
            TaskPhase::Started(process) => Some((id, process, task.launch.container)),
            TaskPhase::Intended
            | TaskPhase::WaitingForMembers
            | TaskPhase::HandedOver
            | TaskPhase::Ended => None,
        });
    let members = durable.tasks.values().flat_map(Task::members);
    let members =
        members.filter_map(|member| Some((&member.id, member.process()?, member.container)));
    let executors = durable.executors.iter();
    let executors = executors.filter_map(|(id, executor)| match executor.phase {
        ExecutorPhase::Started(process) => Some((id, process, executor.container)),
        ExecutorPhase::Intended | ExecutorPhase::Ready | ExecutorPhase::Ended(_) => None,
    });
    tasks.chain(members).chain(executors)
}

/// Removes the folders of shims that belong to no task, member or executor in `durable`.
pub(crate) fn remove_unused_shim_folders(context: &LaunchContext, durable: &DurableState) {
    let executors = durable.executors.values();
    let tasks = durable.tasks.values().map(|task| task.launch.container);
    let members = durable.tasks.values().flat_map(Task::members);
    let containers = tasks
        .chain(members.map(|member| member.container))
        .chain(executors.map(|executor| executor.container));
    let folders_in_use: BTreeSet<_> = containers
        .map(|container| context.paths.shim(container))
        .collect();
    let Ok(entries) = std::fs::read_dir(context.paths.shims()) else {
        return;
    };
    for entry in entries.flatten() {
        if !folders_in_use.contains(&entry.path()) {
            remove_folder(&entry.path());
        }
    }
}

/// Removes the folder of a shim. What is left over is removed by a later start.
pub(super) fn remove_folder(folder: &Path) {
    if let Err(error) = removal::remove(folder) {
        tracing::warn!(folder = %folder.display(), %error, "cannot remove task directory");
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use regency_agent_core::{Exit, Launch, Record};
    use regency_types::{AgentEpoch, BootId, DurationMs, FrameworkId, Generation, TaskId, TaskKey};

    use super::*;
    use crate::containerizer::isolation::Isolation;
    use crate::containerizer::launcher::{ForkServer, ShimProgram};
    use crate::os::process::start_ticks;
    use crate::shim::protocol::constants::{EXIT_FILE, STARTED_FILE, WAITING_FILE};
    use crate::shim::protocol::spec::OutputLimits;
    use crate::store::work_dir::WorkDirectory;

    const CONTAINER: ContainerId = ContainerId(5);

    /// Returns an agent's durable state with one launch, whose shim is `process`.
    pub(crate) fn started(process: ProcessRef) -> (LaunchId, DurableState) {
        let id = LaunchId {
            key: TaskKey {
                framework: FrameworkId::new("f").expect("an id"),
                task: TaskId::new("t").expect("an id"),
            },
            generation: Generation(1),
        };
        let launch = Launch {
            id: id.clone(),
            container: CONTAINER,
            task_info: Bytes::new(),
            kill_grace: DurationMs(1),
            framework_accepts_task_killing: false,
            health: None,
            check: None,
            max_completion: None,
            executor: None,
            group: None,
            parent: None,
        };
        let mut durable = DurableState::default();
        durable.apply(&Record::Launched {
            launch,
            framework_info: Bytes::new(),
        });
        durable.apply(&Record::Started(id.clone(), process));
        (id, durable)
    }

    /// Returns what recovery finds in boot 2 for a launch whose shim was `process` and left these files.
    async fn found(process: ProcessRef, files: &[(&str, &str)]) -> RecoveredProcess {
        let folder = tempfile::tempdir().expect("a folder");
        let directory = WorkDirectory::open(folder.path()).expect("a work directory");
        let context = LaunchContext {
            token_key: None,
            work_dir_id: String::new(),
            faults: Arc::default(),
            self_test: Default::default(),
            steps: Arc::default(),
            unwritten_files: Arc::default(),
            discovery: Default::default(),
            requires_tokens: false,
            paths: directory.paths(),
            fork_server: ForkServer::new(std::time::Duration::from_secs(1)),
            shim_program: ShimProgram::at("/nowhere".into()),
            epoch: AgentEpoch(1),
            boot: BootId(2),
            address: ([127, 0, 0, 1], 1).into(),
            switch_user: false,
            environment: Vec::new(),
            shutdown_grace: Duration::ZERO,
            recovery_timeout: Duration::ZERO,
            backoff_max: Duration::ZERO,
            docker: None,
            gpus: None,
            output_limits: OutputLimits::default(),
            volume_rules: Arc::default(),
            capabilities: crate::flags::AllowedCapabilities::default(),
            disk_usages: Arc::default(),
            disk_full: Arc::default(),
            isolation: Arc::new(Isolation::measuring()),
        };
        let left = context.paths.shim(CONTAINER);
        std::fs::create_dir_all(&left).expect("a folder");
        for (name, content) in files {
            std::fs::write(left.join(name), content).expect("a writable disk");
        }
        let (id, durable) = started(process);
        recover_processes(&context, &durable)
            .expect("a readable /proc")
            .0[&id]
            .clone()
    }

    fn process(pid: u32, start_ticks: u64, boot: u128) -> ProcessRef {
        ProcessRef {
            pid,
            start_ticks,
            boot: BootId(boot),
        }
    }

    #[tokio::test]
    async fn a_process_is_itself_only_with_its_start_and_its_boot() {
        let me = std::process::id();
        let start = start_ticks(me).unwrap().expect("this process lives");
        let started = [(STARTED_FILE, "")];
        assert_eq!(
            found(process(me, start, 2), &started).await,
            RecoveredProcess::Alive
        );
        let lost = RecoveredProcess::Ended(Exit::Lost, None, None);
        assert_eq!(found(process(me, start + 1, 2), &started).await, lost);
        assert_eq!(found(process(me, start, 1), &started).await, lost);
    }

    #[tokio::test]
    async fn the_files_of_a_dead_shim_show_how_its_command_ended() {
        let gone = process(u32::MAX, 1, 2);
        let exited = [(STARTED_FILE, ""), (EXIT_FILE, "exited 4\n")];
        let before_a_reboot = process(1, 1, 1);
        for process in [gone, before_a_reboot] {
            let found = found(process, &exited).await;
            assert!(
                matches!(
                    found,
                    RecoveredProcess::Ended(Exit::Exited(4), None, Some(_))
                ),
                "{found:?}"
            );
        }
        let lost = RecoveredProcess::Ended(Exit::Lost, None, None);
        assert_eq!(found(gone, &[(STARTED_FILE, "")]).await, lost);
        let never = RecoveredProcess::Ended(Exit::NotStarted, None, None);
        assert_eq!(found(gone, &[(WAITING_FILE, "")]).await, never);
        assert_eq!(
            found(gone, &[]).await,
            lost,
            "an emptied folder proves nothing"
        );
        assert_eq!(found(before_a_reboot, &[(WAITING_FILE, "")]).await, lost);
        let of_older_shim = [(WAITING_FILE, ""), (STARTED_FILE, "")];
        assert_eq!(found(gone, &of_older_shim).await, lost);
    }
}
