//! Sample commands and state of feature level 6 for the fixtures: audit trail, owners, removal of secrets, documents.

use bytes::Bytes;
use regency_state::model::{AuditRecord, Document, OwnedId, StatusReason};
use regency_state::{
    AcceptOffers, Audited, Command, DocumentWrite, LaunchSpec, Operation, Parts, RemoveSecrets,
    SetOwner, State, WriteDocuments,
};
use regency_types::{DurationMs, Generation, OfferId, TaskId, TaskKey, WallTime};

use super::CLUSTER;

pub(super) fn commands() -> [Command; 4] {
    let framework = CLUSTER.framework_id(0);
    let refused = LaunchSpec::Unauthorized {
        task_id: "t".into(),
        agent: Some(CLUSTER.agent_id(0)),
        message: "not as root".into(),
    };
    let write = |key: &str, expected_version, value| DocumentWrite {
        key: key.into(),
        expected_version,
        value,
        principal: Some("ops".into()),
    };
    [
        Command::Audited(Audited {
            principal: Some("ops".into()),
            action: "accept".into(),
            object: "t".into(),
            command: Some(Box::new(Command::AcceptOffers(AcceptOffers {
                framework: framework.clone(),
                offers: vec![Some(OfferId(1))],
                operations: vec![Operation::Launch(vec![refused])],
                refuse_for: DurationMs(5),
                content_digest: 6,
            }))),
        }),
        Command::SetOwner(SetOwner {
            owned: OwnedId::Framework(framework.clone()),
            principal: "spark".into(),
        }),
        Command::RemoveSecrets(RemoveSecrets {
            task: TaskKey {
                framework,
                task: TaskId::new("t").expect("an id"),
            },
            generation: Generation(3),
            info: Bytes::from_static(b"info"),
        }),
        Command::WriteDocuments(WriteDocuments {
            writes: vec![
                write("a", None, Some(Bytes::new())),
                write("b", Some(2), None),
            ],
        }),
    ]
}

/// A state with an audit trail, an owner and a document.
pub(crate) fn state_with_audit_trail() -> State {
    let mut parts = super::state().to_parts();
    for (_, status) in parts
        .frameworks
        .iter_mut()
        .flat_map(|f| f.statuses_to_resend.iter_mut())
    {
        status.reason = StatusReason::TaskUnauthorized;
    }
    State::from_parts(Parts {
        feature_level: 6,
        audit_trail: vec![AuditRecord {
            index: 17,
            wall: WallTime(18),
            principal: Some("ops".into()),
            action: "update_quota".into(),
            object: "eng".into(),
        }],
        owners: vec![SetOwner {
            owned: OwnedId::Agent(parts.agents[0].id.clone()),
            principal: "a1".into(),
        }],
        documents: vec![Document {
            key: "a".into(),
            version: 4,
            value: Bytes::from_static(b"{}"),
            principal: Some("ops".into()),
        }],
        documents_version: 5,
        ..parts
    })
    .expect("the sample's records fit together")
}
