//! The description of one process of a task: its own command, or a member. Each gets a `TaskInfo` of its own, so it
//! passes the same checks and limits as any task.
//!
//! A *member* is an init step, which runs before the task's command, or a sidecar, which runs beside it. Its `TaskInfo`
//! is a copy of the task's, with the member's command, image and resources.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prost::Message as _;
use regency_agent_core::{ContainerId, DurableState, Launch, LaunchId, Task};
use regency_types::AgentId;
use regency_wire::abilities::{has_image, has_own_network};
use regency_wire::config_files::SANDBOX_VARIABLE;
use regency_wire::members::{self, SHARED_DIRECTORY, SHARED_VARIABLE};
use regency_wire::v1::task_extension::Member;
use regency_wire::v1::{self, container_info};
use regency_wire::{expansion, upstreams};

use super::config_files::ConfigFiles;
use crate::containerizer::docker::arguments::{NetworkRole, SANDBOX, is_docker};
use crate::containerizer::docker::docker_name;
use crate::containerizer::docker::gateway::UPSTREAM_HOST_MARK;
use crate::containerizer::launcher::command::SpecError;
use crate::store::work_dir::Paths;

/// Leaves the kill to an agent that runs, and is well within the masters' margin for an unreported end.
const SHIM_KILL_DELAY: Duration = Duration::from_secs(5);

/// A member of a task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MemberRef {
    /// Its position in the task's description.
    pub(crate) index: usize,
    pub(crate) container: ContainerId,
}

impl MemberRef {
    /// The task that has the process `id`, and the member if the process is a member's.
    pub(crate) fn resolve<'a>(
        durable: &'a DurableState,
        id: &LaunchId,
    ) -> Option<(&'a Task, Option<Self>)> {
        let Some((task, index)) = durable.find_member(id) else {
            return Some((durable.tasks.get(id)?, None));
        };
        let container = task.members()[index].container;
        Some((task, Some(Self { index, container })))
    }
}

/// The place of one process among those of its task. The default is the command of a task without members.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TaskPart {
    /// `None` for the task's own command.
    pub(crate) member: Option<MemberRef>,
    first_sidecar: Option<MemberRef>,
}

impl TaskPart {
    pub(crate) fn new(task: &Task, member: Option<MemberRef>) -> Self {
        let mut members = task.members().iter().enumerate();
        let first = members.find(|(_, it)| it.spec.is_sidecar);
        let first_sidecar = first.map(|(index, it)| MemberRef {
            index,
            container: it.container,
        });
        Self {
            member,
            first_sidecar,
        }
    }

    /// Its role on a network of Docker. Init steps come before sidecars in the list of members.
    pub(super) fn network_role(self) -> NetworkRole {
        let index = self.member.map(|it| it.index);
        match self.first_sidecar {
            Some(first) if index == Some(first.index) => NetworkRole::Owner,
            Some(first) if index.is_none_or(|it| it > first.index) => {
                NetworkRole::Joiner(docker_name(first.container))
            }
            _ if index.is_some() => NetworkRole::Step,
            _ => NetworkRole::Owner,
        }
    }
}

/// One process of a task.
pub(super) struct TaskProcess {
    /// The launch of its task, with the container id of this process.
    pub(super) launch: Launch,
    pub(super) task: v1::TaskInfo,
    pub(super) sandbox: PathBuf,
    /// The place of its outputs in the sandbox, for a member.
    pub(super) output_directory: Option<PathBuf>,
    pub(super) files: ConfigFiles,
    pub(super) network_role: NetworkRole,
}

impl TaskProcess {
    /// Describes `member` or, without one, the task's own command.
    pub(super) fn new(
        paths: &Paths,
        agent: &AgentId,
        launch: &Launch,
        member: Option<MemberRef>,
    ) -> Result<Self, SpecError> {
        let mut task_process = Self {
            launch: launch.clone(),
            task: v1::TaskInfo::decode(&launch.task_info[..]).map_err(SpecError::Unreadable)?,
            sandbox: paths.sandbox_of(agent, launch),
            output_directory: None,
            files: ConfigFiles::default(),
            network_role: NetworkRole::Owner,
        };
        // The field `regency`, which Mesos lacks, has the task's config files and members.
        if task_process.task.regency.is_none() {
            return Ok(task_process);
        }
        task_process.set_shared_variable();
        task_process.expand(member)?;
        let extension = task_process.task.regency.clone().unwrap_or_default();
        task_process.add_files()?;
        if let Some(member) = member {
            task_process.launch.container = member.container;
            let description = extension.members.get(member.index);
            task_process.apply_member(description.ok_or(SpecError::NoCommand)?);
        } else if !extension.members.is_empty() {
            // The task's resources also cover its members, so its own command gets only its share.
            task_process.set_request_and_adjust_limit("cpus", extension.cpus());
            task_process.set_request_and_adjust_limit("mem", extension.mem());
        }
        Ok(task_process)
    }

    /// Gives it its role in the network of its task, if Docker makes one.
    pub(super) fn placed_as(mut self, part: TaskPart) -> Self {
        if self.task.container.as_ref().is_some_and(has_own_network) {
            self.network_role = part.network_role();
        }
        self
    }

    pub(super) fn has_image(&self) -> bool {
        self.task.container.as_ref().is_some_and(has_image)
    }

    /// The sandbox as the process sees it.
    fn inner_sandbox(&self) -> &Path {
        if self.has_image() {
            Path::new(SANDBOX)
        } else {
            &self.sandbox
        }
    }

    fn container(&mut self) -> &mut v1::ContainerInfo {
        self.task
            .container
            .get_or_insert_with(|| v1::ContainerInfo {
                r#type: container_info::Type::Mesos as i32,
                ..Default::default()
            })
    }

    /// The time after SIGTERM at which its shim kills it, in case the agent has ended in between. The masters rely on that
    /// when they replace an instance or an attempt. Outside frameworks get none, since their kills may name a longer grace.
    pub(super) fn kill_after(&self) -> Option<Duration> {
        let grace = Duration::from_millis(self.launch.kill_grace.0);
        let is_built_in = self.launch.id.key.framework.is_builtin();
        is_built_in.then(|| grace.saturating_add(SHIM_KILL_DELAY))
    }

    /// Replaces `${NAME}` if the task asks for that.
    fn expand(&mut self, member: Option<MemberRef>) -> Result<(), SpecError> {
        let sandbox = self.inner_sandbox().to_string_lossy().into_owned();
        let mut given = BTreeMap::from([(SANDBOX_VARIABLE.to_owned(), sandbox)]);
        let member = member.and_then(|it| self.task.members().get(it.index));
        if self.has_image() || member.is_some_and(|it| it.image.is_some()) {
            let upstreams = upstreams::from_task(&self.task).map_err(SpecError::Upstreams)?;
            given.extend(
                upstreams
                    .keys()
                    .map(|name| (format!("{name}_HOST"), UPSTREAM_HOST_MARK.to_owned())),
            );
        }
        Ok(expansion::expand(&mut self.task, &given)?)
    }

    fn add_files(&mut self) -> Result<(), SpecError> {
        self.files = ConfigFiles::new(&self.task, self.inner_sandbox())?;
        for volume in self.files.volumes() {
            self.container().volumes.push(volume);
        }
        Ok(())
    }

    /// Sets the variable that names the directory which the task and its members share.
    fn set_shared_variable(&mut self) {
        let path = self.inner_sandbox().join(SHARED_DIRECTORY);
        self.set_variable(v1::environment::Variable {
            name: SHARED_VARIABLE.to_owned(),
            value: Some(path.to_string_lossy().into_owned()),
            ..Default::default()
        });
    }

    fn set_variable(&mut self, variable: v1::environment::Variable) {
        let command = self.task.command.get_or_insert_default();
        let variables = &mut command.environment.get_or_insert_default().variables;
        variables.retain(|it| it.name != variable.name);
        variables.push(variable);
    }

    /// Sets this process's request for the resource `name` to `value`, and lowers its limit by the sidecars' requests.
    fn set_request_and_adjust_limit(&mut self, name: &str, value: f64) {
        self.set_request(name, value);
        self.subtract_sidecars_from_limit(name, value);
    }

    /// Replaces all entries of the resource `name` with one of `value`, or with none for 0.
    fn set_request(&mut self, name: &str, value: f64) {
        let resources = &mut self.task.resources;
        let first = resources.iter().find(|it| it.name == name).cloned();
        resources.retain(|it| it.name != name);
        let scalar = Some(v1::value::Scalar { value });
        if let Some(first) = first
            && value > 0.0
        {
            resources.push(v1::Resource { scalar, ..first });
        }
    }

    /// The task's limits include the requests of its sidecars: a limit of 4 CPUs with a sidecar of 0.5 leaves 3.5 for
    /// this process. It never falls below the `request` of this process.
    fn subtract_sidecars_from_limit(&mut self, name: &str, request: f64) {
        let sidecars = self.task.members().iter().filter(|it| it.sidecar());
        let reserved: f64 = sidecars
            .map(|it| if name == "cpus" { it.cpus } else { it.mem })
            .sum();
        if let Some(limit) = self.task.limits.get_mut(name) {
            limit.value = (limit.value - reserved).max(request);
        }
    }

    /// Turns the copy of the task's description into that of `member`.
    fn apply_member(&mut self, member: &Member) {
        self.output_directory = Some(members::output_directory(&member.name).into());
        // A sidecar gets only its request. An init step may use the limits of the command, which does not run yet.
        if member.sidecar() {
            self.task.limits.clear();
        }
        self.set_request_and_adjust_limit("cpus", member.cpus);
        self.set_request_and_adjust_limit("mem", member.mem);
        self.set_request_and_adjust_limit("gpus", 0.0);
        let command = self.task.command.get_or_insert_default();
        command.shell = member.command.shell;
        command.value.clone_from(&member.command.value);
        command.arguments.clone_from(&member.command.arguments);
        if let Some(environment) = &member.command.environment {
            for variable in &environment.variables {
                self.set_variable(variable.clone());
            }
        }
        if let Some(container) = &mut self.task.container
            && let Some(docker) = &mut container.docker
        {
            docker.parameters.retain(|it| is_inherited(&it.key, member));
        }
        if let Some(image) = &member.image {
            self.set_image(image.clone());
        }
    }

    fn set_image(&mut self, name: String) {
        if !self.has_image() {
            // Variables and config files name the sandbox by its path on the machine, so it is mounted there too.
            let volume = v1::Volume {
                mode: v1::volume::Mode::Rw as i32,
                container_path: self.sandbox.to_string_lossy().into_owned(),
                host_path: Some(".".to_owned()),
                ..Default::default()
            };
            self.container().volumes.push(volume);
        }
        let container = self.container();
        if is_docker(Some(container)) {
            container.docker.get_or_insert_default().image = name;
        } else {
            let image = container
                .mesos
                .get_or_insert_default()
                .image
                .get_or_insert_default();
            image.set_type(v1::image::Type::Docker);
            image.docker.get_or_insert_default().name = name;
        }
    }
}

/// Whether a member gets this Docker parameter of its task: not those that describe another program or image.
fn is_inherited(parameter: &str, member: &Member) -> bool {
    match parameter {
        "entrypoint" => member.image.is_none() && !member.command.shell(),
        "workdir" => member.image.is_none(),
        _ => !parameter.starts_with("health-"),
    }
}
