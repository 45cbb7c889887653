//! Access-related commands of the random workload: owners of ids, audited changes, secrets and documents.

use regency_state::model::OwnedId;
use regency_state::{
    Audited, Command, DocumentWrite, RemoveSecrets, SetOwner, State, WriteDocuments,
};

use super::Workload;
use crate::arbitrary::bytes;

impl Workload {
    /// A command on behalf of one of two principals.
    pub(super) fn principal_acts(&mut self, state: &State) -> Option<Command> {
        let principal = format!("p{}", self.rng.below(2));
        Some(match self.rng.below(5) {
            0 => {
                let agents = state.agents().map(|agent| OwnedId::Agent(agent.id.clone()));
                let all: Vec<OwnedId> = agents
                    .chain(state.frameworks().map(|f| OwnedId::Framework(f.id.clone())))
                    .collect();
                Command::SetOwner(SetOwner {
                    owned: self.rng.pick(&all)?.clone(),
                    principal,
                })
            }
            1 => {
                let all: Vec<_> = state
                    .frameworks()
                    .flat_map(|f| &f.completed_tasks)
                    .collect();
                let task = self.rng.pick(&all)?;
                Command::RemoveSecrets(RemoveSecrets {
                    task: task.key.clone(),
                    generation: task.generation,
                    info: task.info.to_bytes().slice(..0),
                })
            }
            2 => self.write_documents(&principal),
            3 => Command::AtomicBatch(regency_state::AtomicBatch {
                commands: vec![
                    self.write_documents(&principal),
                    self.write_documents(&principal),
                ],
            }),
            _ => Command::Audited(Audited {
                command: Some(Box::new(self.write_documents(&principal))),
                principal: Some(principal),
                action: "write".to_owned(),
                object: "documents".to_owned(),
            }),
        })
    }

    fn write_documents(&mut self, principal: &str) -> Command {
        let writes = self.document_writes(principal);
        Command::WriteDocuments(WriteDocuments { writes })
    }

    /// By a view that may be outdated.
    pub(super) fn document_writes(&mut self, principal: &str) -> Vec<DocumentWrite> {
        self.rng.several(2, |rng| {
            let key = format!("d{}", rng.below(3));
            DocumentWrite {
                expected_version: self
                    .old_view
                    .document(&key)
                    .map(|document| document.version),
                key,
                value: rng.maybe(bytes),
                principal: Some(principal.to_owned()),
            }
        })
    }
}
