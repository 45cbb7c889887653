//! The input file of `regency service apply`: app and group definitions, converted to `/v2` requests.

use std::path::PathBuf;

use anyhow::{bail, ensure};
use http::Method;
use regency_definitions::fields::FieldWarning;
use regency_definitions::pod;
use regency_definitions::syntax::Node;
use regency_services::app::schema::{APP, GROUP};
use serde_json::Value;

use super::api::{is_within, v2_path};
use super::deployment_request::DeploymentRequest;
use crate::commands::definitions::{
    self, DefinitionList, Document, RequestSource, UnknownFieldPolicy,
};

const MISSING_ID: &str = "\"id\" is missing; expected an app, a list of apps, or a group";
/// The fields of a group beside its members.
const GROUP_SETTINGS: [&str; 3] = ["id", "dependencies", "enforceRole"];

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

/// Unknown fields are warnings by default: files are written for Marathon, which ignores them.
pub(super) fn read(flags: &ServiceFileFlags) -> anyhow::Result<Vec<DeploymentRequest>> {
    let mut services = ServiceDefinitions::default();
    let mut warnings = Vec::new();
    for document in definitions::read(&flags.file)? {
        services.add(document, &mut warnings)?;
    }
    let policy = if flags.strict {
        UnknownFieldPolicy::Refuse {
            advice: "leave out --strict",
        }
    } else {
        UnknownFieldPolicy::Warn
    };
    definitions::report_warnings(&flags.file, &warnings, policy)?;
    let requests = services.into_requests()?;
    ensure!(
        !requests.is_empty(),
        "{}: {MISSING_ID}",
        flags.file.display()
    );
    Ok(requests)
}

/// The apps and groups of any number of documents.
#[derive(Debug, Default)]
pub(crate) struct ServiceDefinitions {
    groups: DefinitionList,
    apps: DefinitionList,
    /// Whether a document is a list, which may be empty.
    has_list: bool,
}

impl ServiceDefinitions {
    pub(crate) fn add(
        &mut self,
        mut document: Document,
        warnings: &mut Vec<FieldWarning>,
    ) -> anyhow::Result<()> {
        regency_definitions::foreign_formats::refuse_document(&document.node)
            .map_err(|error| error.context(document.file.display().to_string()))?;
        // Unwraps `{"apps": …}` and `{"app": …}`, the responses of `GET /v2/apps` and `GET /v2/apps/ID`.
        if let Node::Object(members) = &mut document.node
            && matches!(&members[..], [only] if only.key == "apps" || only.key == "app")
        {
            document.node = members.remove(0).value;
        }
        // Marathon's pods become apps with sidecars. A copy is translated, because the line of an error has to be
        // looked up in the unchanged document.
        let mut node = document.node.clone();
        if let Err(error) = pod::translate_all(&mut node, warnings) {
            bail!("{}: {error}", document.location(error.path.split('.')));
        }
        document.node = node;
        if is_group(&document) {
            self.groups.push(document, &GROUP, warnings);
            return Ok(());
        }
        // YAML has an empty document after a final `---`, for example.
        let is_empty_document = matches!(document.node, Node::Scalar(Value::Null, _));
        if is_empty_document {
            return Ok(());
        }
        self.has_list |= matches!(document.node, Node::List(_));
        for app in document.into_elements() {
            self.apps.push(app, &APP, warnings);
        }
        Ok(())
    }

    /// Fails if one request would undo another: a group deletes the members that it does not list.
    pub(crate) fn refuse_overlaps(&self) -> anyhow::Result<()> {
        let groups = Vec::from_iter(with_ids(&self.groups));
        for (id, document) in with_ids(&self.groups).chain(with_ids(&self.apps)) {
            let enclosing = groups.iter().find(|(group_id, group)| {
                let is_itself = std::ptr::eq(document, *group);
                !is_itself && overlaps_group(id, group_id, group)
            });
            if let Some((group_id, group)) = enclosing {
                bail!(
                    "{}: '{id}' overlaps the group '{group_id}' of {}; define it only there",
                    document.location(["id"]),
                    group.location(["id"])
                );
            }
        }
        Ok(())
    }

    /// One request for each group, and one for all apps.
    pub(crate) fn into_requests(self) -> anyhow::Result<Vec<DeploymentRequest>> {
        let parts = self.into_parts()?.into_iter();
        let requests = parts.map(|RequestParts { path, body, source }| {
            let mut request = DeploymentRequest::new(Method::PUT, path, body);
            // Otherwise the masters would keep the stored value of such a field after it was deleted from the file.
            request.complete_definitions();
            request.source = Some(source);
            request
        });
        Ok(requests.collect())
    }

    fn into_parts(mut self) -> anyhow::Result<Vec<RequestParts>> {
        let mut parts = Vec::new();
        for (body, document) in self.groups.0 {
            parts.push(RequestParts::for_one("groups", body, document)?);
        }
        if self.has_list || self.apps.0.len() > 1 {
            let path = "/v2/apps".to_owned();
            let (body, source) = self.apps.into_array();
            parts.push(RequestParts { path, body, source });
        } else if let Some((body, document)) = self.apps.0.pop() {
            parts.push(RequestParts::for_one("apps", body, document)?);
        }
        Ok(parts)
    }
}

struct RequestParts {
    path: String,
    body: Value,
    /// Gives the file and line for an error.
    source: RequestSource,
}

impl RequestParts {
    fn for_one(kind: &str, body: Value, document: Document) -> anyhow::Result<Self> {
        Ok(Self {
            path: request_path(kind, &body, &document)?,
            body,
            source: RequestSource::One(document),
        })
    }
}

/// `/shop` always overlaps the group `/shop`, and `/shop/web` does if that group lists its members.
fn overlaps_group(id: &str, group_id: &str, group: &Document) -> bool {
    if !is_within(id, group_id) {
        return false;
    }
    let lists_members = group.has_any_key(&["apps", "groups"]);
    let has_same_id = is_within(group_id, id);
    lists_members || has_same_id
}

fn with_ids(list: &DefinitionList) -> impl Iterator<Item = (&str, &Document)> {
    list.0
        .iter()
        .filter_map(|(body, document)| Some((body["id"].as_str()?, document)))
}

/// A group lists members, or else sets `enforceRole` and has no field of an app.
fn is_group(document: &Document) -> bool {
    let Node::Object(members) = &document.node else {
        return false;
    };
    let has_only_settings = members
        .iter()
        .all(|it| GROUP_SETTINGS.contains(&it.key.as_str()));
    document.has_any_key(&["apps", "groups"])
        || (has_only_settings && document.has_any_key(&["enforceRole"]))
}

/// The path of the request for one app or group. A missing id is refused: taken for the root group, such a definition
/// would delete all other apps.
fn request_path(kind: &str, body: &Value, document: &Document) -> anyhow::Result<String> {
    let location = document.location(["id"]);
    match &body["id"] {
        Value::Null => bail!("{location}: {MISSING_ID}"),
        Value::String(id) if id.is_empty() => bail!("{location}: \"id\" is empty"),
        Value::String(id) => Ok(v2_path(kind, id)),
        other => bail!("{location}: \"id\" is {other}; expected text"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> anyhow::Result<(ServiceDefinitions, Vec<FieldWarning>)> {
        let mut services = ServiceDefinitions::default();
        let mut warnings = Vec::new();
        for document in Document::parse_all("f".as_ref(), text)? {
            services.add(document, &mut warnings)?;
        }
        Ok((services, warnings))
    }

    fn changes(text: &str) -> Vec<(String, Value)> {
        let (services, warnings) = parse(text).unwrap();
        assert_eq!(warnings, []);
        let parts = services.into_parts().unwrap().into_iter();
        parts.map(|it| (it.path, it.body)).collect()
    }

    fn request(path: &str, body: Value) -> (String, Value) {
        (path.to_owned(), body)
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
            let remarks = parse(text).unwrap().1;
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
            let error = parse(text).unwrap().0.into_requests().unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
        }
        assert_eq!(changes(r#"{"id": "/", "apps": []}"#)[0].0, "/v2/groups/");
    }

    #[test]
    fn a_pod_is_refused_as_one() {
        let error = parse("id: shop\ncontainers: [{name: web, tty: true}]").unwrap_err();
        assert!(
            error.to_string().starts_with("f:2: this is a pod"),
            "{error}"
        );
    }

    #[test]
    fn only_a_group_with_members_overlaps_what_lies_in_it() {
        let overlap = |group: &str, other: &str| {
            let (services, _) = parse(&format!("id: shop\n{group}\n---\n{other}")).unwrap();
            services.refuse_overlaps().err().map(|it| it.to_string())
        };
        let expected = "f:4: '/shop/web' overlaps the group 'shop' of f:1; define it only there";
        assert_eq!(overlap("apps: []", "id: /shop/web").unwrap(), expected);
        assert_eq!(overlap("apps: []", "id: shop2/web"), None);
        assert_eq!(overlap("enforceRole: true", "id: shop/web"), None);
        assert!(overlap("enforceRole: true", "id: /shop\nenforceRole: false").is_some());
    }
}
