//! Stored protobuf form of the commands for offers: issue, accept, decline, rescind, expire.

use std::collections::BTreeMap;

use bytes::Bytes;
use regency_resources::Resources;
use regency_state::{
    AcceptOffers, ConversionSpec, DeclineOffers, ExecutorSpec, ExpireOffers, IssueOffers,
    LaunchSpec, OfferPlan, Operation, RescindOffers, TaskSpec,
};
use regency_stored_field::{
    Stored, StoredError, load_all, load_id, load_optional_id, required, required_oneof, store_all,
};
use regency_types::{AgentId, DurationMs, FrameworkId, OfferId};

use crate::offer::{load_offer_ids, store_offer_ids};
use crate::proto;

/// Strings that are stored once and referred to by index, in the order of their first use.
#[derive(Default)]
struct StringTable<'a> {
    index_by_text: BTreeMap<&'a str, u32>,
    texts: Vec<String>,
}

impl<'a> StringTable<'a> {
    fn intern(&mut self, text: &'a str) -> u32 {
        if let Some(index) = self.index_by_text.get(text) {
            return *index;
        }
        let index = u32::try_from(self.texts.len())
            .expect("a proposal of a few megabytes holds fewer texts than u32 can count");
        self.index_by_text.insert(text, index);
        self.texts.push(text.to_owned());
        index
    }
}

fn lookup<T: Clone>(texts: &[T], index: u32, field: &'static str) -> Result<T, StoredError> {
    usize::try_from(index)
        .ok()
        .and_then(|index| texts.get(index))
        .cloned()
        .ok_or_else(|| {
            StoredError::malformed(field, format!("there is no place {index} in the list"))
        })
}

impl Stored<proto::IssueOffers> for IssueOffers {
    fn store(&self) -> proto::IssueOffers {
        let mut frameworks = StringTable::default();
        let mut roles = StringTable::default();
        let mut agents = StringTable::default();
        let plans = self
            .plans
            .iter()
            .map(|plan| proto::issue_offers::Plan {
                framework: frameworks.intern(plan.framework.as_str()),
                role: roles.intern(&plan.role),
                agent: agents.intern(plan.agent.as_str()),
                resources: Some(plan.resources.store()),
                described: plan.description_version,
            })
            .collect();
        proto::IssueOffers {
            frameworks: frameworks.texts,
            roles: roles.texts,
            agents: agents.texts,
            plans,
            timeout_ms: self.timeout.map(|time| time.0),
        }
    }

    fn load(message: proto::IssueOffers) -> Result<Self, StoredError> {
        let frameworks: Vec<FrameworkId> = message
            .frameworks
            .into_iter()
            .map(|text| load_id(text, "IssueOffers.frameworks"))
            .collect::<Result<_, _>>()?;
        let agents: Vec<AgentId> = message
            .agents
            .into_iter()
            .map(|text| load_id(text, "IssueOffers.agents"))
            .collect::<Result<_, _>>()?;
        let plans = message
            .plans
            .into_iter()
            .map(|plan| {
                let resources = required(plan.resources, "IssueOffers.Plan.resources")?;
                Ok(OfferPlan {
                    framework: lookup(&frameworks, plan.framework, "IssueOffers.Plan.framework")?,
                    role: lookup(&message.roles, plan.role, "IssueOffers.Plan.role")?,
                    agent: lookup(&agents, plan.agent, "IssueOffers.Plan.agent")?,
                    resources: Resources::load(resources)?,
                    description_version: plan.described,
                })
            })
            .collect::<Result<_, StoredError>>()?;
        Ok(Self {
            plans,
            timeout: message.timeout_ms.map(DurationMs),
        })
    }
}

impl Stored<proto::AcceptOffers> for AcceptOffers {
    fn store(&self) -> proto::AcceptOffers {
        let mut operations = store_all(&self.operations);
        let executors = extract_shared_executor_infos(&mut operations);
        proto::AcceptOffers {
            framework: self.framework.as_str().to_owned(),
            offers: self
                .offers
                .iter()
                .map(|offer| proto::accept_offers::Named {
                    offer: offer.map(|id| id.0),
                })
                .collect(),
            operations,
            refuse_ms: self.refuse_for.0,
            content: self.content_digest,
            executors,
        }
    }

    fn load(mut message: proto::AcceptOffers) -> Result<Self, StoredError> {
        for executor in executor_specs_mut(&mut message.operations) {
            if let Some(index) = executor.shared {
                executor.info = lookup(&message.executors, index, "ExecutorSpec.shared")?;
            }
        }
        Ok(Self {
            framework: load_id(message.framework, "AcceptOffers.framework")?,
            offers: message
                .offers
                .into_iter()
                .map(|named| named.offer.map(OfferId))
                .collect(),
            operations: load_all(message.operations)?,
            refuse_for: DurationMs(message.refuse_ms),
            content_digest: message.content,
        })
    }
}

/// Extracts the `ExecutorInfo`s that several tasks share, so that each is written once: a framework may put all its
/// executor's data there, and launch a hundred tasks in one call.
fn extract_shared_executor_infos(operations: &mut [proto::Operation]) -> Vec<Bytes> {
    let mut task_counts: BTreeMap<Bytes, usize> = BTreeMap::new();
    for executor in executor_specs_mut(operations).filter(|executor| !executor.info.is_empty()) {
        *task_counts.entry(executor.info.clone()).or_default() += 1;
    }
    task_counts.retain(|_, n_tasks| *n_tasks > 1);
    let shared: Vec<Bytes> = task_counts.into_keys().collect();
    for executor in executor_specs_mut(operations) {
        if let Ok(index) = shared.binary_search(&executor.info) {
            let index = u32::try_from(index).expect("a proposal holds fewer executors than that");
            executor.shared = Some(index);
            executor.info = Bytes::new();
        }
    }
    shared
}

fn executor_specs_mut(
    operations: &mut [proto::Operation],
) -> impl Iterator<Item = &mut proto::ExecutorSpec> {
    use proto::launch_spec::Task;
    use proto::operation::Operation;
    let launches = operations
        .iter_mut()
        .filter_map(|operation| match &mut operation.operation {
            Some(Operation::Launch(launch) | Operation::LaunchGroup(launch)) => Some(launch),
            _ => None,
        });
    let tasks = launches.flat_map(|launch| &mut launch.tasks);
    tasks.filter_map(|task| match &mut task.task {
        Some(Task::Valid(spec)) => spec.executor.as_mut(),
        _ => None,
    })
}

impl Stored<proto::Operation> for Operation {
    fn store(&self) -> proto::Operation {
        let operation = match self {
            Self::Launch(tasks) => proto::operation::Operation::Launch(proto::Launch {
                tasks: store_all(tasks),
            }),
            Self::LaunchGroup(tasks) => proto::operation::Operation::LaunchGroup(proto::Launch {
                tasks: store_all(tasks),
            }),
            Self::Convert(spec) => proto::operation::Operation::Conversion(spec.store()),
        };
        proto::Operation {
            operation: Some(operation),
        }
    }

    fn load(message: proto::Operation) -> Result<Self, StoredError> {
        Ok(
            match required_oneof(message.operation, "Operation.operation")? {
                proto::operation::Operation::Launch(launch) => {
                    Self::Launch(load_all(launch.tasks)?)
                }
                proto::operation::Operation::LaunchGroup(launch) => {
                    Self::LaunchGroup(load_all(launch.tasks)?)
                }
                proto::operation::Operation::Conversion(spec) => {
                    Self::Convert(ConversionSpec::load(spec)?)
                }
            },
        )
    }
}

impl Stored<proto::LaunchSpec> for LaunchSpec {
    fn store(&self) -> proto::LaunchSpec {
        let task = match self {
            Self::Valid(spec) => proto::launch_spec::Task::Valid(spec.store()),
            Self::Invalid {
                task_id,
                agent,
                message,
            }
            | Self::Unauthorized {
                task_id,
                agent,
                message,
            } => proto::launch_spec::Task::Invalid(proto::InvalidTask {
                unauthorized: matches!(self, Self::Unauthorized { .. }),
                task_id: task_id.clone(),
                agent: agent.as_ref().map(|agent| agent.as_str().to_owned()),
                message: message.clone(),
            }),
        };
        proto::LaunchSpec { task: Some(task) }
    }

    fn load(message: proto::LaunchSpec) -> Result<Self, StoredError> {
        Ok(match required_oneof(message.task, "LaunchSpec.task")? {
            proto::launch_spec::Task::Valid(spec) => Self::Valid(TaskSpec::load(spec)?),
            proto::launch_spec::Task::Invalid(invalid) if invalid.unauthorized => {
                Self::Unauthorized {
                    task_id: invalid.task_id,
                    agent: load_optional_id(invalid.agent, "InvalidTask.agent")?,
                    message: invalid.message,
                }
            }
            proto::launch_spec::Task::Invalid(invalid) => Self::Invalid {
                task_id: invalid.task_id,
                agent: load_optional_id(invalid.agent, "InvalidTask.agent")?,
                message: invalid.message,
            },
        })
    }
}

impl Stored<proto::TaskSpec> for TaskSpec {
    fn store(&self) -> proto::TaskSpec {
        proto::TaskSpec {
            task: self.task.as_str().to_owned(),
            agent: self.agent.as_str().to_owned(),
            name: self.name.clone(),
            resources: Some(self.resources.store()),
            info: self.info.clone(),
            executor: self.executor.as_ref().map(Stored::store),
        }
    }

    fn load(message: proto::TaskSpec) -> Result<Self, StoredError> {
        Ok(Self {
            task: load_id(message.task, "TaskSpec.task")?,
            agent: load_id(message.agent, "TaskSpec.agent")?,
            name: message.name,
            resources: Resources::load(required(message.resources, "TaskSpec.resources")?)?,
            info: message.info,
            executor: message.executor.map(ExecutorSpec::load).transpose()?,
        })
    }
}

impl Stored<proto::DeclineOffers> for DeclineOffers {
    fn store(&self) -> proto::DeclineOffers {
        proto::DeclineOffers {
            framework: self.framework.as_str().to_owned(),
            offers: store_offer_ids(&self.offers),
            refuse_ms: self.refuse_for.0,
        }
    }

    fn load(message: proto::DeclineOffers) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "DeclineOffers.framework")?,
            offers: load_offer_ids(message.offers),
            refuse_for: DurationMs(message.refuse_ms),
        })
    }
}

impl Stored<proto::RescindOffers> for RescindOffers {
    fn store(&self) -> proto::RescindOffers {
        proto::RescindOffers {
            offers: store_offer_ids(&self.offers),
        }
    }

    fn load(message: proto::RescindOffers) -> Result<Self, StoredError> {
        Ok(Self {
            offers: load_offer_ids(message.offers),
        })
    }
}

impl Stored<proto::ExpireOffers> for ExpireOffers {
    fn store(&self) -> proto::ExpireOffers {
        proto::ExpireOffers {
            offers: store_offer_ids(&self.offers),
        }
    }

    fn load(message: proto::ExpireOffers) -> Result<Self, StoredError> {
        Ok(Self {
            offers: load_offer_ids(message.offers),
        })
    }
}
