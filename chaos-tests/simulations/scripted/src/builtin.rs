//! The subscription of built-in frameworks, and the conversion of their calls to state commands. In the product this goes
//! through the scheduler API, which is tested with processes.

use bytes::Bytes;
use prost::Message as _;
use regency_resources::Resources;
use regency_state::model::{Capabilities, FrameworkSpec};
use regency_state::{
    AcceptOffers, AcknowledgeUpdate, Command, ConversionSpec, DeclineOffers, KillTask, LaunchSpec,
    Operation, ResourceOperation, ReviveOffers, State, SubscribeFramework, SuppressOffers,
    TaskSpec, UpdateFramework,
};
use regency_types::{DurationMs, FrameworkId, StreamId, TaskKey};
use regency_workload::framework::{self, BuiltinFramework};
use regency_workload::{Accept, Call};
use std::collections::BTreeSet;

fn spec(builtin: BuiltinFramework, roles: BTreeSet<String>) -> FrameworkSpec {
    FrameworkSpec {
        info: Bytes::new(),
        name: builtin.name.to_owned(),
        user: framework::USER.to_owned(),
        principal: None,
        roles,
        failover_timeout: DurationMs::from_secs(framework::FAILOVER_TIMEOUT_SECS.into()),
        checkpoint: true,
        capabilities: Capabilities {
            partition_aware: true,
            multi_role: true,
            ..Capabilities::default()
        },
        offer_constraints: Bytes::new(),
    }
}

/// The subscription of an engine.
#[must_use]
pub fn subscribe(builtin: BuiltinFramework, state: &State, stream: StreamId) -> Command {
    Command::SubscribeFramework(SubscribeFramework {
        framework: Some(builtin.id(state)),
        spec: spec(builtin, ["*".to_owned()].into()),
        suppressed: Vec::new(),
        stream,
        offers_to_keep: None,
    })
}

/// The subscription of an outside framework with this name, in one role.
#[must_use]
pub fn subscribe_outside(
    name: &str,
    id: Option<FrameworkId>,
    role: &str,
    stream: StreamId,
) -> Command {
    Command::SubscribeFramework(SubscribeFramework {
        framework: id,
        spec: FrameworkSpec {
            name: name.to_owned(),
            ..spec(framework::JOBS, [role.to_owned()].into())
        },
        suppressed: Vec::new(),
        stream,
        offers_to_keep: None,
    })
}

/// The command for one call of an engine.
#[must_use]
pub fn for_call(builtin: BuiltinFramework, state: &State, call: Call) -> Command {
    let framework = builtin.id(state);
    match call {
        Call::SetRoles { roles, suppressed } => Command::UpdateFramework(UpdateFramework {
            // As in a master, only the offers in roles that it leaves are rescinded.
            offers_to_keep: state
                .framework(&framework)
                .map_or_else(Vec::new, |it| it.offers.iter().copied().collect()),
            framework,
            spec: spec(builtin, roles),
            suppressed,
        }),
        Call::Revive(roles) => Command::ReviveOffers(ReviveOffers { framework, roles }),
        Call::Suppress(roles) => Command::SuppressOffers(SuppressOffers { framework, roles }),
        Call::Decline(offers) => Command::DeclineOffers(DeclineOffers {
            framework,
            offers,
            refuse_for: DurationMs(0),
        }),
        Call::Kill(task) => Command::KillTask(KillTask {
            task: TaskKey { framework, task },
            agent: None,
            grace: None,
        }),
        Call::Acknowledge { task, agent, uuid } => Command::AcknowledgeUpdate(AcknowledgeUpdate {
            task: TaskKey { framework, task },
            agent,
            uuid,
        }),
        Call::Accept(accept) => Command::AcceptOffers(AcceptOffers {
            framework,
            offers: accept.offers.iter().copied().map(Some).collect(),
            operations: operations(accept),
            refuse_for: DurationMs(0),
            content_digest: 0,
        }),
    }
}

fn operations(accept: Accept) -> Vec<Operation> {
    use ResourceOperation::{Create, Destroy, Reserve, Unreserve};
    let disk = |set: &Resources| {
        set.iter()
            .map(|(key, value)| (key.without_volume(), value.clone()))
            .collect()
    };
    let destroy = accept
        .destroy
        .iter()
        .flat_map(|set| [Destroy(set.clone()), Unreserve(disk(set))]);
    let create = accept
        .create
        .iter()
        .flat_map(|set| [Reserve(disk(set)), Create(set.clone())]);
    let tasks = accept.tasks.iter().map(|info| {
        LaunchSpec::Valid(TaskSpec {
            task: info.task_id.value.parse().expect("a valid task id"),
            agent: info.agent_id.value.parse().expect("a valid agent id"),
            name: info.name.clone(),
            resources: regency_wire::resources::from_wire(&info.resources)
                .expect("valid resources")
                .resources,
            info: info.encode_to_vec().into(),
            executor: None,
        })
    });
    let convert = |operation| {
        Operation::Convert(ConversionSpec {
            feedback: None,
            operation: Ok(operation),
        })
    };
    destroy
        .chain(create)
        .map(convert)
        .chain([Operation::Launch(tasks.collect())])
        .collect()
}
