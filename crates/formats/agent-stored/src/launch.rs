//! Protobuf conversion of task launches in agent checkpoints: ids, processes, exits, checks.

use regency_agent_core::{
    CheckStatus, ContainerId, Exit, HealthRule, Launch, LaunchId, ProcessRef,
};
use regency_stored_field::{
    Stored, StoredError, load_id, load_optional, load_optional_u128, load_u128, required,
    store_optional_u128, store_u128,
};
use regency_types::{BootId, DurationMs, Generation, TaskKey};

use crate::proto;

impl Stored<proto::LaunchId> for LaunchId {
    fn store(&self) -> proto::LaunchId {
        let Self {
            key: TaskKey { framework, task },
            generation,
        } = self;
        proto::LaunchId {
            framework: framework.as_str().to_owned(),
            task: task.as_str().to_owned(),
            generation: generation.0,
        }
    }

    fn load(message: proto::LaunchId) -> Result<Self, StoredError> {
        Ok(Self {
            key: TaskKey {
                framework: load_id(message.framework, "LaunchId.framework")?,
                task: load_id(message.task, "LaunchId.task")?,
            },
            generation: Generation(message.generation),
        })
    }
}

impl Stored<proto::Process> for ProcessRef {
    fn store(&self) -> proto::Process {
        let Self {
            pid,
            start_ticks,
            boot,
        } = self;
        proto::Process {
            pid: *pid,
            start_ticks: *start_ticks,
            boot: store_u128(boot.0),
        }
    }

    fn load(message: proto::Process) -> Result<Self, StoredError> {
        Ok(Self {
            pid: message.pid,
            start_ticks: message.start_ticks,
            boot: BootId(load_u128(&message.boot, "Process.boot")?),
        })
    }
}

impl Stored<proto::Exit> for Exit {
    fn store(&self) -> proto::Exit {
        use proto::exit::Exit as Kind;
        let exit = match self {
            Self::Exited(status) => Kind::Exited(*status),
            Self::Signaled(signal) => Kind::Signaled(*signal),
            Self::Container(status) => Kind::Container(*status),
            Self::NotStarted => Kind::NotStarted(proto::Nothing {}),
            Self::Lost => Kind::Lost(proto::Nothing {}),
        };
        proto::Exit { exit: Some(exit) }
    }

    fn load(message: proto::Exit) -> Result<Self, StoredError> {
        use proto::exit::Exit as Kind;
        Ok(match required(message.exit, "Exit.exit")? {
            Kind::Exited(status) => Self::Exited(status),
            Kind::Signaled(signal) => Self::Signaled(signal),
            Kind::Container(status) => Self::Container(status),
            Kind::NotStarted(proto::Nothing {}) => Self::NotStarted,
            Kind::Lost(proto::Nothing {}) => Self::Lost,
        })
    }
}

impl Stored<proto::CheckStatus> for CheckStatus {
    fn store(&self) -> proto::CheckStatus {
        use proto::check_status::{Check, Command, Http, Tcp};
        let check = match *self {
            Self::Command(exit_code) => Check::Command(Command { exit_code }),
            Self::Http(status_code) => Check::Http(Http { status_code }),
            Self::Tcp(succeeded) => Check::Tcp(Tcp { succeeded }),
        };
        proto::CheckStatus { check: Some(check) }
    }

    fn load(message: proto::CheckStatus) -> Result<Self, StoredError> {
        use proto::check_status::Check;
        Ok(match required(message.check, "CheckStatus.check")? {
            Check::Command(command) => Self::Command(command.exit_code),
            Check::Http(http) => Self::Http(http.status_code),
            Check::Tcp(tcp) => Self::Tcp(tcp.succeeded),
        })
    }
}

impl Stored<proto::HealthRule> for HealthRule {
    fn store(&self) -> proto::HealthRule {
        let Self {
            consecutive_failures,
            grace,
        } = self;
        proto::HealthRule {
            consecutive_failures: *consecutive_failures,
            grace_ms: grace.0,
        }
    }

    fn load(message: proto::HealthRule) -> Result<Self, StoredError> {
        Ok(Self {
            consecutive_failures: message.consecutive_failures,
            grace: DurationMs(message.grace_ms),
        })
    }
}

impl Stored<proto::Launch> for Launch {
    fn store(&self) -> proto::Launch {
        let Self {
            id,
            container,
            task_info,
            kill_grace,
            framework_accepts_task_killing,
            executor,
            group,
            parent,
            health,
            check,
            max_completion,
        } = self;
        proto::Launch {
            id: Some(id.store()),
            container: store_u128(container.0),
            task_info: task_info.clone(),
            kill_grace_ms: kill_grace.0,
            killing_state: *framework_accepts_task_killing,
            executor: executor.as_ref().map(Stored::store),
            group: group.map(|generation| generation.0),
            parent: store_optional_u128(parent.map(|container| container.0)),
            health: health.as_ref().map(Stored::store),
            check: check.as_ref().map(Stored::store),
            max_completion_ms: max_completion.map(|span| span.0),
        }
    }

    fn load(message: proto::Launch) -> Result<Self, StoredError> {
        let parent = load_optional_u128(&message.parent, "Launch.parent")?;
        Ok(Self {
            id: LaunchId::load(required(message.id, "Launch.id")?)?,
            container: ContainerId(load_u128(&message.container, "Launch.container")?),
            task_info: message.task_info,
            kill_grace: DurationMs(message.kill_grace_ms),
            framework_accepts_task_killing: message.killing_state,
            executor: load_optional(message.executor)?,
            group: message.group.map(Generation),
            parent: parent.map(ContainerId),
            health: load_optional(message.health)?,
            check: load_optional(message.check)?,
            max_completion: message.max_completion_ms.map(DurationMs),
        })
    }
}
