//! The effect of a change before it is made: the state after it, and the fields that differ.

use std::collections::BTreeSet;

use regency_api::plan::FieldChange;
use regency_state::{Command, DocumentWrite, Proposal, State, WriteDocuments};
use serde_json::Value;

use crate::Error;

/// The state after some writes.
///
/// # Errors
/// If they would be refused.
pub fn state_after(state: &State, writes: Vec<DocumentWrite>) -> Result<State, Error> {
    let (mut after, command) = (
        state.clone(),
        Command::WriteDocuments(WriteDocuments { writes }),
    );
    let verdict = after
        .apply(&Proposal {
            proposed_at: state.now(),
            wall: state.wall(),
            command,
        })
        .verdict;
    verdict
        .map(|_| after)
        .map_err(|refusal| Error::Conflict(refusal.to_string()))
}

/// The change of the principal with whose rights a definition runs, if there is one.
#[must_use]
pub fn author_change(before: Option<&str>, after: Option<&str>) -> Option<FieldChange> {
    (before != after).then(|| FieldChange {
        path: "author".to_owned(),
        before: before.into(),
        after: after.into(),
    })
}

/// The innermost fields in which two definitions differ.
#[must_use]
pub fn field_changes(before: &Value, after: &Value) -> Vec<FieldChange> {
    fn compare(path: &str, before: &Value, after: &Value, all: &mut Vec<FieldChange>) {
        match (before, after) {
            (Value::Object(old), Value::Object(new)) => {
                for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                    compare(&format!("{path}.{key}"), &before[key], &after[key], all);
                }
            }
            (Value::Array(old), Value::Array(new))
                if old.iter().chain(new).all(Value::is_object) =>
            {
                (0..old.len().max(new.len()))
                    .for_each(|n| compare(&format!("{path}[{n}]"), &before[n], &after[n], all));
            }
            _ if before == after => {}
            _ => all.push(FieldChange {
                path: path.trim_start_matches('.').to_owned(),
                before: before.clone(),
                after: after.clone(),
            }),
        }
    }
    let mut all = Vec::new();
    compare("", before, after, &mut all);
    all
}
