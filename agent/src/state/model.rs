//! The agent's state in the shape of Mesos: frameworks, their executors, and the tasks of those. The older endpoints,
//! the v1 calls and disk quotas are computed from it.
//!
//! A command task appears in an executor of the same id, as in Mesos.
//!
//! The input is a *view*, a copy of the agent's state: `durable` has the current tasks and executors, and `history` the
//! recently completed ones.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;
use regency_agent_core::{
    ContainerId, ExecutorPhase, InstanceId, ProcessRef, Task, TaskPhase, Update,
};
use regency_resources::Resources;
use regency_types::{FrameworkId, TaskState};
use regency_wire::{resources, v1};

use super::task_status;
use super::view::View;
use crate::os::process::user_name;
use crate::store::work_dir::Paths;

/// A framework with its current and completed executors on this agent.
#[derive(Debug, Default)]
pub(crate) struct Framework {
    pub(crate) info: v1::FrameworkInfo,
    /// Whether the framework has current executors, whether or not a caller may see them.
    pub(crate) is_active: bool,
    /// Executors that run, or whose end the masters do not know yet.
    pub(crate) executors: Vec<Executor>,
    /// Ended executors, from the history.
    pub(crate) completed: Vec<Executor>,
}

impl Framework {
    /// Adds and returns the executor of a command task, which is completed if its task is.
    fn add_command_executor(
        &mut self,
        executor: Executor,
        task_list: TaskList,
    ) -> Option<&mut Executor> {
        let executors = match task_list {
            TaskList::Completed => &mut self.completed,
            TaskList::Queued | TaskList::Launched | TaskList::Terminated => &mut self.executors,
        };
        executors.push(executor);
        executors.last_mut()
    }

    fn find_executor(&mut self, id: &InstanceId) -> Option<&mut Executor> {
        let mut executors = self.executors.iter_mut().chain(&mut self.completed);
        executors.find(|executor| executor.id == *id)
    }
}

/// An executor, or a command task as its own executor.
#[derive(Debug)]
pub(crate) struct Executor {
    /// The id of this run of the executor. It has the same type as the id of a task's launch, so the field `key.task`
    /// holds the executor id.
    pub(crate) id: InstanceId,
    /// With the ids of executor and framework.
    pub(crate) info: v1::ExecutorInfo,
    pub(crate) container: ContainerId,
    pub(crate) directory: PathBuf,
    /// Its shim (the process that supervises its command), while it runs.
    pub(crate) process: Option<ProcessRef>,
    /// Whether this is a command task, which is its own executor.
    pub(crate) command_task: bool,
    /// Tasks that run in containers within this one.
    pub(crate) members: Vec<Member>,
    pub(crate) queued: Vec<v1::Task>,
    pub(crate) launched: Vec<v1::Task>,
    /// Ended tasks whose updates wait for their acknowledgement.
    pub(crate) terminated: Vec<v1::Task>,
    pub(crate) completed: Vec<v1::Task>,
}

/// A running task of a group.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) container: ContainerId,
    pub(crate) process: ProcessRef,
    pub(crate) resources: Resources,
}

impl Executor {
    /// The user that its command names.
    pub(crate) fn user(&self) -> Option<&str> {
        self.info.command.as_ref()?.user.as_deref()
    }

    /// Returns the resources allocated to the executor and its tasks.
    pub(crate) fn allocated(&self) -> Resources {
        let tasks = self.queued.iter().chain(&self.launched);
        tasks.fold(sum_resources(&self.info.resources), |mut total, task| {
            total += &sum_resources(&task.resources);
            total
        })
    }

    /// The role it was allocated to.
    pub(crate) fn role(&self) -> Option<&str> {
        let tasks = [
            &self.queued,
            &self.launched,
            &self.terminated,
            &self.completed,
        ];
        let tasks = tasks.into_iter().flatten().map(|task| &task.resources);
        let mut lists = std::iter::once(&self.info.resources).chain(tasks);
        lists.find_map(|list| allocation_role(list))
    }

    /// Mesos' status of its container.
    pub(crate) fn status(&self, id: v1::ContainerId, ip: std::net::IpAddr) -> v1::ContainerStatus {
        v1::ContainerStatus {
            container_id: Some(id),
            network_infos: vec![task_status::network_info(ip)],
            cgroup_info: None,
            executor_pid: self.process.map(|process| process.pid),
        }
    }
}

/// Returns the user to check ACLs for: the named one, else the framework's, else the agent's own, as for a launch.
pub(crate) fn user_or_default(command_user: Option<&str>, framework: &v1::FrameworkInfo) -> String {
    if let Some(user) = command_user
        && !user.is_empty()
    {
        return user.to_owned();
    }
    if framework.user.is_empty() {
        user_name(None)
    } else {
        framework.user.clone()
    }
}

/// Sums resources. They were validated at their launch; invalid ones would count as none.
pub(crate) fn sum_resources(list: &[v1::Resource]) -> Resources {
    resources::from_wire(list).map_or_else(|_| Resources::empty(), |read| read.resources)
}

/// All frameworks of `view`, with their executors and tasks.
pub(crate) fn frameworks(view: &View, paths: &Paths) -> BTreeMap<FrameworkId, Framework> {
    let mut builder = ModelBuilder {
        view,
        paths,
        frameworks: BTreeMap::new(),
    };
    builder.add_executors();
    builder.add_tasks();
    for framework in builder.frameworks.values_mut() {
        framework.is_active = !framework.executors.is_empty();
    }
    builder.frameworks
}

/// Collects the executors and tasks of a view by framework.
struct ModelBuilder<'a> {
    view: &'a View,
    paths: &'a Paths,
    frameworks: BTreeMap<FrameworkId, Framework>,
}

/// The task list of its executor that a task belongs in.
#[derive(Clone, Copy)]
enum TaskList {
    Queued,
    Launched,
    Terminated,
    Completed,
}

impl ModelBuilder<'_> {
    fn framework_entry(&mut self, id: &FrameworkId, info: Option<&Bytes>) -> &mut Framework {
        self.frameworks.entry(id.clone()).or_insert_with(|| {
            let info = info.and_then(|info| v1::FrameworkInfo::decode(&info[..]).ok());
            Framework {
                info: v1::FrameworkInfo {
                    id: Some(id.into()),
                    ..info.unwrap_or_default()
                },
                ..Framework::default()
            }
        })
    }

    fn add_executors(&mut self) {
        let view = self.view;
        for (id, executor) in &view.durable.executors {
            let model = self.executor_from_record(id, executor);
            let info = view.durable.frameworks.get(&id.key.framework);
            let framework = self.framework_entry(&id.key.framework, info);
            framework.executors.push(model);
        }
        for entry in view.history.executors(&view.durable) {
            let mut model = self.executor_from_record(&entry.id, &entry.executor);
            model.process = None;
            let framework =
                self.framework_entry(&entry.id.key.framework, Some(&entry.framework_info));
            framework.completed.push(model);
        }
    }

    /// Converts the agent's record of an executor. Its tasks are added later.
    fn executor_from_record(
        &self,
        id: &InstanceId,
        executor: &regency_agent_core::Executor,
    ) -> Executor {
        let info = v1::ExecutorInfo::decode(&executor.info[..]).unwrap_or_default();
        let info = info.without_secrets();
        let process = match executor.phase {
            ExecutorPhase::Started(process) => Some(process),
            ExecutorPhase::Intended | ExecutorPhase::Ready | ExecutorPhase::Ended(_) => None,
        };
        self.executor_without_tasks(id, info, executor.container, process)
    }

    fn executor_without_tasks(
        &self,
        id: &InstanceId,
        info: v1::ExecutorInfo,
        container: ContainerId,
        process: Option<ProcessRef>,
    ) -> Executor {
        let agent_id = self.view.durable.agent_id.as_ref();
        let directory = agent_id.map(|agent| self.paths.sandbox(agent, id, container));
        Executor {
            id: id.clone(),
            info: v1::ExecutorInfo {
                executor_id: v1::ExecutorId {
                    // In the id of an executor, `key.task` holds the executor id.
                    value: id.key.task.to_string(),
                },
                framework_id: Some((&id.key.framework).into()),
                ..info
            },
            container,
            directory: directory.unwrap_or_default(),
            process,
            command_task: false,
            members: Vec::new(),
            queued: Vec::new(),
            launched: Vec::new(),
            terminated: Vec::new(),
            completed: Vec::new(),
        }
    }

    fn add_tasks(&mut self) {
        let view = self.view;
        for (id, task) in &view.durable.tasks {
            let list = match task.phase {
                TaskPhase::Intended => TaskList::Queued,
                TaskPhase::Started(_) | TaskPhase::WaitingForMembers | TaskPhase::HandedOver => {
                    TaskList::Launched
                }
                TaskPhase::Ended => TaskList::Terminated,
            };
            let updates = view.history.updates(id).iter().chain(&task.updates);
            let info = view.durable.frameworks.get(&id.key.framework);
            self.add_task(task, updates, info, list);
        }
        for entry in view.history.tasks(&view.durable) {
            let info = Some(&entry.framework_info);
            self.add_task(&entry.task, entry.updates.iter(), info, TaskList::Completed);
        }
    }

    /// Adds a task to `list` of its executor. For a command task, that executor is added first.
    fn add_task<'a>(
        &mut self,
        task: &Task,
        updates: impl Iterator<Item = &'a Update>,
        framework_info: Option<&Bytes>,
        list: TaskList,
    ) {
        let id = &task.launch.id;
        let info = v1::TaskInfo::decode(&task.launch.task_info[..]).unwrap_or_default();
        let info = info.without_secrets();
        let executor_id = task.launch.executor.as_ref();
        let own_executor = executor_id
            .is_none()
            .then(|| self.executor_for_command_task(task, &info));
        let model = self.build_task(task, info, updates);
        let framework = self.framework_entry(&id.key.framework, framework_info);
        let owner = match own_executor {
            Some(executor) => framework.add_command_executor(executor, list),
            None => executor_id.and_then(|id| framework.find_executor(id)),
        };
        let Some(owner) = owner else {
            // Its executor was forgotten; there is nowhere to show it.
            return;
        };
        let is_in_group = task.launch.parent.is_some();
        if is_in_group && let TaskPhase::Started(process) = task.phase {
            owner.members.push(Member {
                container: task.launch.container,
                process,
                resources: sum_resources(&model.resources),
            });
        }
        match list {
            TaskList::Queued => owner.queued.push(model),
            TaskList::Launched => owner.launched.push(model),
            TaskList::Terminated => owner.terminated.push(model),
            TaskList::Completed => owner.completed.push(model),
        }
    }

    /// The executor in which a command task is shown.
    fn executor_for_command_task(&self, task: &Task, info: &v1::TaskInfo) -> Executor {
        let process = match task.phase {
            TaskPhase::Started(process) => Some(process),
            TaskPhase::Intended
            | TaskPhase::WaitingForMembers
            | TaskPhase::HandedOver
            | TaskPhase::Ended => None,
        };
        let launch = &task.launch;
        let mut executor = self.executor_without_tasks(
            &launch.id,
            command_executor_info(info),
            launch.container,
            process,
        );
        executor.command_task = true;
        executor
    }

    fn build_task<'a>(
        &self,
        task: &Task,
        info: v1::TaskInfo,
        updates: impl Iterator<Item = &'a Update>,
    ) -> v1::Task {
        let id = &task.launch.id.key;
        let user = info.user().map(str::to_owned);
        let executor = task.launch.executor.as_ref();
        let mut statuses: Vec<v1::TaskStatus> = Vec::new();
        for update in updates {
            let agent_id = self.view.durable.agent_id.as_ref();
            let status = task_status::for_operator(update, task, &self.view.constants, agent_id);
            // An unacknowledged update is both in the history and in the task.
            if !statuses.iter().any(|earlier| earlier.uuid == status.uuid) {
                statuses.push(status);
            }
        }
        let last = statuses.last();
        v1::Task {
            name: info.name,
            task_id: (&id.task).into(),
            framework_id: (&id.framework).into(),
            executor_id: executor.map(|executor| v1::ExecutorId {
                value: executor.key.task.to_string(),
            }),
            agent_id: v1::AgentId {
                value: agent_id(self.view),
            },
            state: task.latest_state.number(),
            resources: info.resources,
            status_update_state: last.map(|status| status.state),
            status_update_uuid: last.and_then(|status| status.uuid.clone()),
            statuses,
            labels: info.labels,
            discovery: info.discovery.map(|discovery| *discovery),
            container: info.container,
            health_check: info.health_check.map(|check| *check),
            kill_policy: info.kill_policy,
            user,
            limits: info.limits,
        }
    }
}

/// The id of this agent; empty before it has one.
pub(crate) fn agent_id(view: &View) -> String {
    let id = view.durable.agent_id.as_ref();
    id.map(ToString::to_string).unwrap_or_default()
}

/// The `ExecutorInfo` for a command task, with the name that Mesos gives its executor.
fn command_executor_info(task: &v1::TaskInfo) -> v1::ExecutorInfo {
    let command = task.command.as_ref().map_or_else(String::new, summary);
    v1::ExecutorInfo {
        name: Some(format!(
            "Command Executor (Task: {}) (Command: {command})",
            task.task_id.value
        )),
        source: Some(task.task_id.value.clone()),
        command: task.command.clone(),
        ..v1::ExecutorInfo::default()
    }
}

/// Returns a short summary of the command.
fn summary(command: &v1::CommandInfo) -> String {
    /// As in Mesos, a text of more than 15 characters is cut to 12.
    const ABBREVIATED_CHARS: usize = 12;
    const UNABBREVIATED_CHARS_MAX: usize = 15;
    let abbreviate = |text: &str| match text.chars().nth(UNABBREVIATED_CHARS_MAX) {
        Some(_) => text
            .chars()
            .take(ABBREVIATED_CHARS)
            .chain("...".chars())
            .collect(),
        None => text.to_owned(),
    };
    match (&command.value, command.shell.unwrap_or(true)) {
        (Some(script), true) => format!("sh -c '{}'", abbreviate(script)),
        (None, true) => "NO COMMAND".to_owned(),
        // There is a comma behind the program even when no arguments follow.
        (Some(program), false) => {
            let arguments = command.arguments.join(", ");
            format!("[{}]", abbreviate(&format!("{program}, {arguments}")))
        }
        (None, false) => "NO EXECUTABLE".to_owned(),
    }
}

/// Counts the current tasks by their newest state.
pub(crate) fn count_states(view: &View) -> BTreeMap<TaskState, usize> {
    let mut counts = BTreeMap::new();
    for task in view.durable.tasks.values() {
        *counts.entry(task.latest_state).or_default() += 1;
    }
    counts
}

/// The role that resources are allocated to.
pub(crate) fn allocation_role(list: &[v1::Resource]) -> Option<&str> {
    let allocations = list
        .iter()
        .filter_map(|resource| resource.allocation_info.as_ref());
    let mut roles = allocations.filter_map(|allocation| allocation.role.as_deref());
    roles.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_executor_of_a_command_is_named_by_it() {
        let summarize = |shell, value: Option<&str>, arguments: &[&str]| {
            summary(&v1::CommandInfo {
                shell,
                value: value.map(str::to_owned),
                arguments: arguments
                    .iter()
                    .map(|&argument| argument.to_owned())
                    .collect(),
                ..v1::CommandInfo::default()
            })
        };
        // Of a captured agent.
        let script = summarize(None, Some("echo hello; sleep 1"), &[]);
        assert_eq!(script, "sh -c 'echo hello; ...'");
        let exact = summarize(Some(true), Some("123456789012345"), &["ignored"]);
        assert_eq!(exact, "sh -c '123456789012345'");
        assert_eq!(summarize(None, None, &[]), "NO COMMAND");
        assert_eq!(summarize(Some(false), Some("a"), &["b", "c"]), "[a, b, c]");
        let cut = summarize(Some(false), Some("/bin/sleep"), &["sleep", "1000"]);
        assert_eq!(cut, "[/bin/sleep, ...]");
        assert_eq!(summarize(Some(false), None, &["a"]), "NO EXECUTABLE");
    }
}
