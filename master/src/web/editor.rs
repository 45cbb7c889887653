//! The editor of an app's definition: the text of `regency export`, read back like a file of `regency apply`, and the
//! preview of its effect.

use maud::{Markup, html};
use regency_api::plan::{ChangePlan, FieldChange};
use regency_definitions::short_form::{self, UNRESERVED_ROLE};
use regency_definitions::{fields, syntax, yaml};
use regency_services::app::schema::APP;
use regency_services::app::{App, fields::kept_fields};
use regency_services::view::app::Embed;
use regency_services::{PathId, view};
use regency_workload::preview::text_diff;
use serde::Deserialize;
use serde_json::{Value, json};

use super::fragments::clip_text;
use super::page_context::PageContext;

/// Room for the 128 KiB of config files, also with the escapes of JSON or the indentation of YAML.
const DEFINITION_BYTES_MAX: usize = 512 << 10;

/// A text that is not the definition of one app.
#[derive(Debug, thiserror::Error)]
pub(super) enum DefinitionError {
    #[error("The form takes a definition of up to 512 KiB.")]
    Size,
    #[error("{0:#}")]
    Syntax(anyhow::Error),
    #[error("The form takes one app, not {0}.")]
    DocumentCount(usize),
    #[error("Line {line}: {message}")]
    Field { line: u64, message: String },
}

/// The app as YAML, without its defaults.
pub(super) fn app_as_yaml(context: &PageContext, app: &App) -> anyhow::Result<String> {
    let may_omit_role = is_unreserved_by_default(context, &app.id);
    yaml::document(&short_form::app(json!(app), may_omit_role)?)
}

/// Whether this app would get the role `*` if its definition named none. `false` if the visitor cannot know.
fn is_unreserved_by_default(context: &PageContext, app: &PathId) -> bool {
    let default_role = context.identity.flags.get("service_role");
    // A top-level group with `enforceRole` overrides the default: `/shop/web` then gets the role `shop`.
    let top_group = app
        .as_str()
        .trim_start_matches('/')
        .split_once('/')
        .and_then(|(name, _)| PathId::new(name).ok());
    let enforces_no_role = |id: PathId| {
        view::group::status(&context.catalog, &id, &context.rights, Embed::default())
            .is_ok_and(|group| group["enforceRole"] != true)
    };
    default_role.is_some_and(|role| role == UNRESERVED_ROLE)
        && top_group.is_none_or(enforces_no_role)
}

/// Converts the submitted text to the body of a request to `/v2/apps`.
pub(super) fn parse(text: &str) -> Result<Value, DefinitionError> {
    if text.len() > DEFINITION_BYTES_MAX {
        return Err(DefinitionError::Size);
    }
    let documents = syntax::parse(text).map_err(DefinitionError::Syntax)?;
    let [document] = &documents[..] else {
        return Err(DefinitionError::DocumentCount(documents.len()));
    };
    let mut warnings = Vec::new();
    let mut app = fields::convert(document, &APP, "", &mut warnings);
    // The page after a success has no place for warnings, so each is an error.
    if let Some(warning) = warnings.into_iter().next() {
        return Err(DefinitionError::Field {
            line: warning.line,
            message: warning.text,
        });
    }
    // An update that omits a field which only Regency has keeps its stored value; only null removes it. The editor
    // shows these fields, so an absent one was deleted by the user, and is sent as null. That does not hold for pasted
    // output of `/v2/apps`, which omits them.
    let is_api_output = app.get("versionInfo").is_some();
    if !is_api_output && let Some(fields) = app.as_object_mut() {
        for field in kept_fields() {
            fields.entry(field.name).or_insert(Value::Null);
        }
    }
    Ok(app)
}

pub(super) fn change_list(changes: &[FieldChange]) -> Markup {
    html! {
        @for change in changes {
            @if let Some(lines) = text_diff(change) {
                div { code { (clip_text(&change.path)) } pre { (lines.join("\n")) } }
            } @else {
                div { code { (clip_text(&format!("{}: {} → {}", change.path, change.before, change.after))) } }
            }
        }
    }
}

/// The response to the request of a preview.
#[derive(Debug, Deserialize)]
pub(super) struct DeploymentPreview {
    plan: Vec<ChangePlan>,
}

impl DeploymentPreview {
    pub(super) fn render(&self) -> Markup {
        html! {
            @if self.plan.is_empty() { p.note { "This changes nothing." } }
            @for change in &self.plan {
                div.note { "This starts " (change.starts) " and stops " (change.stops) " instance(s)." (change_list(&change.fields)) }
                @for gate in &change.gates { p.note { "It " (gate) "." } }
                @for name in &change.volumes.adopted { p.note { "It takes over the volume " (name) ", with its data." } }
                @for name in &change.volumes.orphaned { p.note { "The volume " (name) " stays an orphan." } }
                @if let Some(reason) = &change.obstacle { p.note.bad { "It would wait: " (clip_text(reason)) } }
            }
        }
    }
}
