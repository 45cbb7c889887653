//! The input file of `regency service apply`: app and group definitions, converted to `/v2` requests.

use std::path::PathBuf;

use anyhow::{bail, ensure};
use http::Method;
use regency_definitions::fields::{FieldWarning, convert};
use regency_definitions::syntax::{self, Node};
use regency_services::app::schema::{APP, GROUP};
use serde_json::Value;

use super::api::{DeploymentRequest, path};
use crate::commands::definitions::{self, RequestSource};

/// The file of `apply` and `plan`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ServiceFileFlags {
    /// Definition file in Marathon's JSON format or the equivalent YAML, or `-` for standard input. The output of
    /// Marathon's `/v2/apps` and `/v2/groups` is also accepted.
    file: PathBuf,
    /// Refuse a file with unknown fields.
    #[arg(long, conflicts_with = "ignore_unknown_fields")]
    strict: bool,
    /// Leave out unknown fields with a warning. This is the default.
    #[arg(long)]
    ignore_unknown_fields: bool,
}

#[derive(Debug, Default)]
struct DefinitionFile {
    /// One for all apps, and one for each group; with the node of its body.
    changes: Vec<(DeploymentRequest, Node)>,
    remarks: Vec<FieldWarning>,
}

/// Unknown fields are warnings by default: files are written for Marathon, which ignores them.
pub(super) fn read(flags: &ServiceFileFlags) -> anyhow::Result<Vec<DeploymentRequest>> {
    let (file, name) = (&flags.file, flags.file.display());
    let contents = definitions::read(file, parse)?;
    definitions::report(
        file,
        &contents.remarks,
        flags.strict.then_some("leave out --strict"),
    )?;
    ensure!(
        !contents.changes.is_empty(),
        "{name}: \"id\" is missing; expected an app, a list of apps, or a group"
    );
    let located = contents.changes.into_iter().map(|(mut change, root)| {
        change.replace_kept_fields();
        change.source = Some(RequestSource {
            file: file.clone(),
            root,
        });
        change
    });
    Ok(located.collect())
}

fn parse(text: &str) -> anyhow::Result<DefinitionFile> {
    let documents = syntax::parse(text)?;
    let (mut contents, mut apps, mut is_list) = (DefinitionFile::default(), Vec::new(), false);
    for document in &documents {
        let remarks = &mut contents.remarks;
        let has_id = document.get("id").is_some();
        // What `GET /v2/apps` and `GET /v2/apps/ID` return.
        let exported = match document {
            Node::Object(members) if members.len() == 1 => {
                document.get("apps").or(document.get("app"))
            }
            _ => None,
        };
        let document = exported.unwrap_or(document);
        if let Node::List(items) = document {
            apps.extend(
                items
                    .iter()
                    .map(|it| (convert(it, &APP, "", remarks), it.clone())),
            );
            is_list = true;
        } else if document.get("apps").or(document.get("groups")).is_some() {
            // Without an id it is not the root group, which would delete all other apps.
            ensure!(
                has_id,
                "\"id\" is missing; expected an app, a list of apps, or a group"
            );
            let group = convert(document, &GROUP, "", remarks);
            contents
                .changes
                .push((put("groups", group)?, document.clone()));
        } else if !matches!(document, Node::Scalar(Value::Null, _)) {
            apps.push((convert(document, &APP, "", remarks), document.clone()));
        }
    }
    if is_list || apps.len() > 1 {
        let (apps, nodes) = apps.into_iter().unzip();
        let change = DeploymentRequest::new(Method::PUT, "/v2/apps".to_owned(), Value::Array(apps));
        contents.changes.push((change, Node::List(nodes)));
    } else if let Some((app, node)) = apps.pop() {
        // Reporting an unknown `name` is more helpful than reporting a missing `id`.
        match put("apps", app) {
            Ok(change) => contents.changes.push((change, node)),
            Err(error) if contents.remarks.is_empty() || !contents.changes.is_empty() => {
                return Err(error);
            }
            Err(_) => {}
        }
    }
    Ok(contents)
}

fn put(kind: &str, body: Value) -> anyhow::Result<DeploymentRequest> {
    let path = match &body["id"] {
        Value::Null => bail!("\"id\" is missing; expected an app, a list of apps, or a group"),
        Value::String(id) if id.is_empty() => bail!("\"id\" is empty"),
        Value::String(id) => path(kind, id),
        other => bail!("\"id\" is {other}; expected text"),
    };
    Ok(DeploymentRequest::new(Method::PUT, path, body))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changes(text: &str) -> Vec<DeploymentRequest> {
        let contents = parse(text).unwrap();
        assert_eq!(contents.remarks, []);
        contents.changes.into_iter().map(|it| it.0).collect()
    }

    fn request(path: &str, body: Value) -> DeploymentRequest {
        DeploymentRequest::new(Method::PUT, path.into(), body)
    }

    #[test]
    fn yaml_and_json_are_the_same_request() {
        let body = json!({"id": "/a b", "cpus": 0.5, "env": {"DEBUG": "no"}});
        let expected = [request("/v2/apps/a%20b", body.clone())];
        assert_eq!(changes(&body.to_string()), expected);
        assert_eq!(changes(&json!({"app": body}).to_string()), expected);
        assert_eq!(
            changes("# web\r\nid: /a b\r\ncpus: 0.5\r\nenv:\r\n  DEBUG: no\r\n"),
            expected
        );
    }

    #[test]
    fn values_are_read_as_they_were_typed() {
        let text = "# größer\nx-shared: &shared {ZIP: 01234, RATE: 1.50}\nid: 7\nmem: 1.5Gi\ndisk: 512m\ncpus: 250m\n\
                    instances: '2'\nargs: [sleep, 1e3]\nenv: {<<: *shared, DEBUG: true, 8: 0x1F, COMMIT: 1234e567, KEY: 123456789012345678901234}\n";
        let env = json!({"ZIP": "01234", "RATE": "1.50", "DEBUG": "true", "8": "0x1F", "COMMIT": "1234e567", "KEY": "123456789012345678901234"});
        let body = json!({"id": "7", "mem": 1536.0, "disk": 512.0, "cpus": 0.25, "instances": 2.0, "args": ["sleep", "1e3"], "env": env});
        assert_eq!(changes(text), [request("/v2/apps/7", body)]);
        let bytes = json!({"id": "a", "mem": "512B"});
        assert_eq!(changes(&bytes.to_string()), [request("/v2/apps/a", bytes)]);
    }

    #[test]
    fn the_apps_of_all_documents_are_one_request() {
        let expected = [
            request("/v2/groups/g", json!({"id": "g", "apps": []})),
            request("/v2/apps", json!([{"id": "a"}, {"id": "b"}])),
        ];
        assert_eq!(
            changes("---\nid: a\n---\nid: g\napps: []\n---\napps: [{id: b}]\n---\n"),
            expected
        );
    }

    #[test]
    fn each_field_without_effect_is_named_with_its_line() {
        let remarks = |text: &str| -> Vec<String> {
            let remarks = parse(text).unwrap().remarks;
            remarks
                .iter()
                .map(|it| format!("{} {}", it.line, it.text))
                .collect()
        };
        let yaml =
            "id: a\n---\nid: b\nmemory: 1\ncontainer:\n  portMappings: [{container_port: 80}]\n";
        let found = remarks(yaml);
        assert_eq!(found[0], "4 unknown field 'memory'; did you mean mem?");
        assert_eq!(
            found[1],
            "6 unknown field 'container.portMappings.container_port'; did you mean containerPort?"
        );
        assert!(
            found[2].starts_with("5 portMappings have no effect"),
            "{found:?}"
        );
        let json = "{\"id\": \"g\",\n\t\"apps\": [\n\t{\"id\": \"a\", \"owner\": \"b\"}]}";
        assert_eq!(remarks(json), ["3 unknown field 'apps.owner'"]);
    }

    #[test]
    fn no_file_is_the_root_group_by_accident() {
        for (text, words) in [
            ("groups: []", "is missing"),
            (r#"{"id": "", "apps": []}"#, "is empty"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
        }
        assert!(parse(r#"{"id": "/", "apps": []}"#).is_ok());
    }
}
