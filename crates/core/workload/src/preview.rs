//! The effect of a change before it is made: the state after it, and the fields that differ.

use std::collections::BTreeSet;

use regency_api::plan::FieldChange;
use regency_state::{Command, DocumentWrite, Proposal, State, WriteDocuments};
use serde::Serialize;
use serde_json::{Value, json};

use crate::Error;

/// The size of the changed fields in one plan, after which no further definitions are compared.
const FIELDS_BYTES_MAX: usize = 4 << 20;

/// The size of the changed fields that one plan lists. A small request can replace many large definitions.
#[derive(Debug, Default)]
pub struct FieldBudget {
    used_bytes: usize,
}

impl FieldBudget {
    /// The [`field_changes`] of two definitions, or one entry that says that the budget is used up.
    pub fn compare<T: Serialize>(&mut self, before: &T, after: &T) -> Vec<FieldChange> {
        if self.used_bytes > FIELDS_BYTES_MAX {
            return vec![FieldChange {
                path: "(fields)".to_owned(),
                before: Value::Null,
                after: "not compared, because the request is too large".into(),
            }];
        }
        let changes = field_changes(&json!(before), &json!(after));
        self.used_bytes += serde_json::to_vec(&changes).expect("they are JSON").len();
        changes
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reports_when_it_compares_no_further() {
        let mut budget = FieldBudget::default();
        let large = json!({"cmd": "x".repeat(FIELDS_BYTES_MAX)});
        assert_eq!(budget.compare(&large, &json!({}))[0].path, "cmd");
        assert_eq!(budget.compare(&large, &json!({}))[0].path, "(fields)");
    }
}
