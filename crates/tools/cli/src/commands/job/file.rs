//! The input file of `regency job apply`: one job or several, as YAML documents or lists.

use std::path::PathBuf;

use anyhow::ensure;
use regency_definitions::fields::{FieldWarning, convert};
use regency_definitions::syntax::{self, Member, Node};
use regency_jobs::spec::schema::JOB;
use serde_json::Value;

use crate::commands::definitions::{self, RequestSource};

/// The file of `apply` and `plan`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct JobFileFlags {
    /// Definition file in JSON or YAML, with one job or several, or `-` for standard input.
    file: PathBuf,
    /// Leave out unknown fields with a warning, instead of refusing the file.
    #[arg(long)]
    ignore_unknown_fields: bool,
}

/// Returns the body of the request. Unknown fields are errors in JSON too, as in Metronome.
pub(super) fn read(flags: &JobFileFlags) -> anyhow::Result<(Value, RequestSource)> {
    let file = flags.file.clone();
    let (mut nodes, mut jobs, remarks) = definitions::read(&file, parse)?;
    definitions::report(
        &file,
        &remarks,
        (!flags.ignore_unknown_fields).then_some("add --ignore-unknown-fields"),
    )?;
    ensure!(
        !jobs.is_empty(),
        "{} defines no job; expected a job with \"id\" and \"run\", or a list of them",
        file.display()
    );
    // Errors then name the fields of the file, without an index in front.
    let (body, root) = match jobs.len() {
        1 => (jobs.remove(0), nodes.remove(0)),
        _ => (jobs.into(), Node::List(nodes)),
    };
    Ok((body, RequestSource { file, root }))
}

fn parse(text: &str) -> anyhow::Result<(Vec<Node>, Vec<Value>, Vec<FieldWarning>)> {
    let (mut nodes, mut remarks) = (Vec::new(), Vec::new());
    for document in syntax::parse(text)? {
        match document {
            Node::Scalar(Value::Null, _) => {}
            Node::List(items) => nodes.extend(items),
            _ => nodes.push(unwrap_form(document)),
        }
    }
    let jobs = nodes
        .iter()
        .map(|it| convert(it, &JOB, "", &mut remarks))
        .collect();
    Ok((nodes, jobs, remarks))
}

/// The form of the DC/OS web interface saves `{"job": …, "schedule": …}`.
fn unwrap_form(document: Node) -> Node {
    let (Node::Object(outer), Some(Node::Object(job))) = (&document, document.get("job")) else {
        return document;
    };
    let others = outer
        .iter()
        .filter(|it| it.key != "job")
        .cloned()
        .map(|it| match it.key.as_str() {
            "schedule" => Member {
                key: "schedules".to_owned(),
                value: Node::List(vec![it.value]),
                line: it.line,
            },
            _ => it,
        });
    Node::Object(job.iter().cloned().chain(others).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn documents_and_lists_become_one_list_with_values_as_they_were_typed() {
        let text = "id: a\nrun: {cmd: 'true', mem: 1Gi, env: {VERSION: 1.10}}\n---\n---\n- id: 7\n  dependencies: [a]\n";
        let (_, jobs, remarks) = parse(text).unwrap();
        let first =
            json!({"id": "a", "run": {"cmd": "true", "mem": 1024.0, "env": {"VERSION": "1.10"}}});
        assert_eq!(
            (jobs, remarks),
            (
                vec![first, json!({"id": "7", "dependencies": ["a"]})],
                Vec::new()
            )
        );
    }

    #[test]
    fn an_unknown_field_gets_its_line_and_a_suggestion() {
        let (.., remarks) = parse("id: a\ncmd: x\nrun:\n  timeout: 5\n").unwrap();
        let texts: Vec<_> = remarks
            .iter()
            .map(|it| format!("{} {}", it.line, it.text))
            .collect();
        assert_eq!(
            texts,
            [
                "2 unknown field 'cmd'; it belongs below run",
                "4 unknown field 'run.timeout'; did you mean timeoutSeconds?"
            ]
        );
    }

    #[test]
    fn times_may_have_units() {
        let text =
            "run: {timeoutSeconds: 1h 30M, retries: {delaySeconds: 500ms}, env: {waitSeconds: 1m}}";
        let run = json!({"timeoutSeconds": 5400.0, "retries": {"delaySeconds": 0.5}, "env": {"waitSeconds": "1m"}});
        assert_eq!(parse(text).unwrap().1, [json!({"run": run})]);
    }
}
