//! The effect of a change before it is made: the state after it, and the fields that differ.
//!
//! A *plan* is the answer to a dry run. It lists each field of an app or job that would change, by
//! a path such as `container.docker.image`. Config files are named by their own path, as in
//! `files[app.conf].text`, and their text is shown as a diff of lines.

mod line_diff;

use std::collections::BTreeSet;

use regency_api::plan::FieldChange;
use regency_state::{Command, DocumentWrite, Proposal, State, WriteDocuments};
use serde::Serialize;
use serde_json::{Value, json};

pub use self::line_diff::text_diff;
use crate::Error;

/// The size of the changed fields in one plan, after which no further definitions are compared.
const FIELDS_BYTES_MAX: usize = 4 << 20;

/// Limits the total size of the changes in one plan, because a small request can replace many large definitions.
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
    let mut after = state.clone();
    let command = Command::WriteDocuments(WriteDocuments { writes });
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
    let mut changes = Vec::new();
    compare_values("", before, after, &mut changes);
    changes
}

/// Adds the differences at and below `path` to `changes`.
fn compare_values(path: &str, before: &Value, after: &Value, changes: &mut Vec<FieldChange>) {
    // An app has its config files under `files`, and a job under `run.files`.
    if matches!(path, ".files" | ".run.files") {
        let n_earlier = changes.len();
        compare_files(path, before, after, changes);
        if changes.len() > n_earlier {
            return;
        }
        // The files are equal, but their order may differ. The comparison by index finds that.
    }
    match (before, after) {
        (Value::Object(old), Value::Object(new)) => {
            for key in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                compare_values(&format!("{path}.{key}"), &before[key], &after[key], changes);
            }
        }
        (Value::Array(old), Value::Array(new)) if old.iter().chain(new).all(Value::is_object) => {
            for n in 0..old.len().max(new.len()) {
                compare_values(&format!("{path}[{n}]"), &before[n], &after[n], changes);
            }
        }
        _ if before == after => {}
        _ => changes.push(FieldChange {
            path: path.trim_start_matches('.').to_owned(),
            before: before.clone(),
            after: after.clone(),
        }),
    }
}

/// Compares two lists of config files, pairing the files that have the same path.
fn compare_files(path: &str, before: &Value, after: &Value, changes: &mut Vec<FieldChange>) {
    let files = [before, after]
        .into_iter()
        .filter_map(Value::as_array)
        .flatten();
    let names = BTreeSet::from_iter(files.filter_map(|file| file["path"].as_str()));
    for name in names {
        let old = file_fields(before, name);
        let new = file_fields(after, name);
        compare_values(&format!("{path}[{name}]"), &old, &new, changes);
    }
}

/// The fields of a config file beside its path; none if the list lacks it.
fn file_fields(files: &Value, path: &str) -> Value {
    let file = files
        .as_array()
        .into_iter()
        .flatten()
        .find(|it| it["path"] == path);
    let mut fields = file.and_then(Value::as_object).cloned().unwrap_or_default();
    fields.remove("path");
    Value::Object(fields)
}

#[cfg(test)]
mod tests {
    use super::line_diff::DIFF_LINES_MAX;
    use super::*;

    #[test]
    fn a_plan_reports_when_it_compares_no_further() {
        let mut budget = FieldBudget::default();
        let large = json!({"cmd": "x".repeat(FIELDS_BYTES_MAX)});
        assert_eq!(budget.compare(&large, &json!({}))[0].path, "cmd");
        assert_eq!(budget.compare(&large, &json!({}))[0].path, "(fields)");
    }

    #[test]
    fn files_are_compared_by_path_and_line() {
        let before = json!({"files": [{"path": "b", "text": "1\n2\n3\n4\n"}]});
        let after = json!({"files": [{"path": "a", "text": "x\n".repeat(50)}, {"path": "b", "text": "0\n1\n2\nc\n4\n"}]});
        let changes = field_changes(&before, &after);
        assert_eq!(text_diff(&changes[0]).unwrap()[DIFF_LINES_MAX], "and more");
        assert_eq!(changes[1].path, "files[b].text");
        assert_eq!(
            text_diff(&changes[1]).unwrap(),
            ["+   1 0", "-   3 3", "+   4 c"]
        );
    }
}
