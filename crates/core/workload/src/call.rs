//! The scheduler calls of the built-in frameworks, and their conversion to the v1 scheduler API.
//!
//! The *built-in* frameworks run the apps and jobs within the master.

use std::collections::BTreeSet;

use regency_resources::Resources;
use regency_types::{AgentId, ClusterId, FrameworkId, OfferId, TaskId, UpdateUuid};
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::v1::offer::{Operation, operation};
use regency_wire::v1::scheduler::call::{self, Type};
use regency_wire::v1::{self, TaskInfo, scheduler};

use crate::framework::BuiltinFramework;

/// A call of the framework.
#[derive(Debug, Clone, PartialEq)]
pub enum Call {
    /// UPDATE_FRAMEWORK.
    SetRoles {
        /// All of its roles.
        roles: BTreeSet<String>,
        /// The roles that need no offers.
        suppressed: Vec<String>,
    },
    /// REVIVE for these roles.
    Revive(Vec<String>),
    /// SUPPRESS for these roles.
    Suppress(Vec<String>),
    /// ACCEPT, without a filter for the rest.
    Accept(Accept),
    /// DECLINE, without a filter: the planner offers only what is wanted.
    Decline(Vec<OfferId>),
    /// KILL.
    Kill(TaskId),
    /// ACKNOWLEDGE.
    Acknowledge {
        /// The task that the update belongs to.
        task: TaskId,
        /// The task's agent.
        agent: AgentId,
        /// The acknowledged update.
        uuid: UpdateUuid,
    },
}

/// The operations on the offers of one agent to one role.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Accept {
    /// The offers.
    pub offers: Vec<OfferId>,
    /// Their role.
    pub role: String,
    /// Volumes that are destroyed, and whose disk is unreserved.
    pub destroy: Vec<Resources>,
    /// Volumes whose disk is reserved, and which are created.
    pub create: Vec<Resources>,
    /// The tasks to launch afterwards.
    pub tasks: Vec<TaskInfo>,
}

impl Call {
    /// The call as an outside scheduler would send it.
    #[must_use]
    pub fn into_wire(
        self,
        cluster: ClusterId,
        framework: BuiltinFramework,
        id: &FrameworkId,
    ) -> scheduler::Call {
        let offer_ids = |offers: &[OfferId]| {
            offers
                .iter()
                .map(|it| v1::OfferId {
                    value: cluster.offer_id(*it),
                })
                .collect()
        };
        let mut wire = scheduler::Call {
            framework_id: Some(id.into()),
            ..scheduler::Call::default()
        };
        let kind = match self {
            Self::SetRoles { roles, suppressed } => {
                let update = wire
                    .update_framework
                    .insert(call::UpdateFramework::default());
                update.framework_info = framework.info(id, &roles);
                update.suppressed_roles = suppressed;
                Type::UpdateFramework
            }
            Self::Revive(roles) => {
                wire.revive = Some(call::Revive { roles });
                Type::Revive
            }
            Self::Suppress(roles) => {
                wire.suppress = Some(call::Suppress { roles });
                Type::Suppress
            }
            Self::Accept(accept) => {
                wire.accept = Some(call::Accept {
                    offer_ids: offer_ids(&accept.offers),
                    operations: accept.into_operations(),
                    filters: Some(v1::Filters {
                        refuse_seconds: Some(0.0),
                    }),
                });
                Type::Accept
            }
            Self::Decline(offers) => {
                wire.decline = Some(call::Decline {
                    offer_ids: offer_ids(&offers),
                    filters: Some(v1::Filters {
                        refuse_seconds: Some(0.0),
                    }),
                });
                Type::Decline
            }
            Self::Kill(task) => {
                wire.kill.insert(call::Kill::default()).task_id = (&task).into();
                Type::Kill
            }
            Self::Acknowledge { task, agent, uuid } => {
                wire.acknowledge = Some(call::Acknowledge {
                    task_id: (&task).into(),
                    agent_id: (&agent).into(),
                    uuid: uuid.to_bytes().to_vec().into(),
                });
                Type::Acknowledge
            }
        };
        wire.set_type(kind);
        wire
    }
}

impl Accept {
    fn into_operations(self) -> Vec<Operation> {
        use operation::Type;
        let wire = |resources: &Resources| {
            to_wire(
                resources,
                ResourceFormat::PostReservationRefinement,
                Some(&self.role),
            )
        };
        let empty_operation = |kind: Type| Operation {
            r#type: Some(kind as i32),
            ..Operation::default()
        };
        let mut operations = Vec::new();
        for volume_set in &self.destroy {
            let volumes = wire(&volume_set.persistent_volumes());
            let resources = wire(&disk_of(volume_set));
            if !volumes.is_empty() {
                operations.push(Operation {
                    destroy: Some(operation::Destroy { volumes }),
                    ..empty_operation(Type::Destroy)
                });
            }
            operations.push(Operation {
                unreserve: Some(operation::Unreserve { resources }),
                ..empty_operation(Type::Unreserve)
            });
        }
        for volume_set in &self.create {
            let reserve = operation::Reserve {
                source: Vec::new(),
                resources: wire(&disk_of(volume_set)),
            };
            operations.push(Operation {
                reserve: Some(reserve),
                ..empty_operation(Type::Reserve)
            });
            operations.push(Operation {
                create: Some(operation::Create {
                    volumes: wire(volume_set),
                }),
                ..empty_operation(Type::Create)
            });
        }
        if !self.tasks.is_empty() {
            operations.push(Operation {
                launch: Some(operation::Launch {
                    task_infos: self.tasks,
                }),
                ..empty_operation(Type::Launch)
            });
        }
        operations
    }
}

/// The reserved disk that volumes consist of.
#[must_use]
pub fn disk_of(volumes: &Resources) -> Resources {
    volumes
        .iter()
        .map(|(key, value)| (key.without_volume(), value.clone()))
        .collect()
}
