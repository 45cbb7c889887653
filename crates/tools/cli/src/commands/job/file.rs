//! The input file of `regency job apply`: one job or several, as YAML documents or lists.

use std::path::PathBuf;

use anyhow::Context as _;
use regency_definitions::fields::FieldWarning;
use regency_definitions::syntax::{Member, Node};
use regency_jobs::spec::schema::JOB;

use super::request::JobRequest;
use crate::commands::definitions::{
    self, DefinitionList, Document, RequestSource, UnknownFieldPolicy,
};

/// The file of `apply` and `plan`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct JobFileFlags {
    /// Definition file in JSON or YAML, with one job or several, or `-` for standard input.
    file: PathBuf,
    /// Leave out unknown fields with a warning, instead of refusing the file.
    #[arg(long)]
    ignore_unknown_fields: bool,
}

/// Reads the jobs of a file. Unless the flag allows them, unknown fields are errors even in JSON, as in Metronome.
pub(super) fn read(flags: &JobFileFlags) -> anyhow::Result<JobRequest> {
    let mut jobs = JobDefinitions::default();
    let mut warnings = Vec::new();
    for document in definitions::read(&flags.file)? {
        jobs.add(document, &mut warnings);
    }
    let policy = UnknownFieldPolicy::refuse_unless(flags.ignore_unknown_fields);
    definitions::report_warnings(&flags.file, &warnings, policy)?;
    jobs.into_request().with_context(|| {
        format!(
            "{} defines no job; expected a job with \"id\" and \"run\", or a list of them",
            flags.file.display()
        )
    })
}

/// The jobs of any number of documents.
#[derive(Debug, Default)]
pub(crate) struct JobDefinitions(DefinitionList);

impl JobDefinitions {
    /// Whether a document has a field that only jobs have.
    pub(crate) fn is_job(document: &Document) -> bool {
        document.has_any_key(&["run", "schedules", "job"])
    }

    pub(crate) fn add(&mut self, mut document: Document, warnings: &mut Vec<FieldWarning>) {
        document.node = convert_dcos_form(document.node);
        for job in document.into_elements() {
            self.0.push(job, &JOB, warnings);
        }
    }

    /// `None` without a job.
    pub(crate) fn into_request(self) -> Option<JobRequest> {
        let Self(mut list) = self;
        let (body, source) = if list.0.len() > 1 {
            list.into_array()
        } else {
            // Errors then name the fields of the file, without an index in front.
            let (job, document) = list.0.pop()?;
            (job, RequestSource::One(document))
        };
        Some(JobRequest {
            body,
            source: source.into(),
            takes_over: false,
        })
    }
}

/// Turns `{"job": {FIELDS}, "schedule": S}`, which the form of the DC/OS web interface saves, into `{FIELDS,
/// "schedules": [S]}`. Other documents are returned unchanged.
fn convert_dcos_form(document: Node) -> Node {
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
    use serde_json::{Value, json};

    use super::*;

    fn parse(text: &str) -> (Value, Vec<FieldWarning>) {
        let mut jobs = JobDefinitions::default();
        let mut warnings = Vec::new();
        for document in Document::parse_all("jobs".as_ref(), text).unwrap() {
            jobs.add(document, &mut warnings);
        }
        (jobs.into_request().unwrap().body, warnings)
    }

    #[test]
    fn documents_and_lists_become_one_list_with_values_as_they_were_typed() {
        let text = "id: a\nrun: {cmd: 'true', mem: 1Gi, env: {VERSION: 1.10}}\n---\n---\n- id: 7\n  dependencies: [a]\n";
        let (jobs, remarks) = parse(text);
        let first =
            json!({"id": "a", "run": {"cmd": "true", "mem": 1024.0, "env": {"VERSION": "1.10"}}});
        assert_eq!(
            (jobs, remarks),
            (
                json!([first, {"id": "7", "dependencies": ["a"]}]),
                Vec::new()
            )
        );
    }

    #[test]
    fn an_unknown_field_gets_its_line_and_a_suggestion() {
        let (.., remarks) = parse("id: a\ncmd: x\nrun:\n  timeout: 5\n");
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
        assert_eq!(parse(text).0, json!({"run": run}));
    }
}
