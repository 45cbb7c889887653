//! Actions of the web UI on apps and jobs. Each is one request of their APIs, after a confirmation page.

use axum::extract::Query;
use axum::http::{Method, Uri};
use maud::{Markup, html};
use regency_api::plan::VersionOutcome;
use regency_api::routes;
use regency_jobs::JobId;
use regency_services::{PathId, Version, view};
use regency_workload::preview::field_changes;
use serde::Deserialize;
use serde_json::{Value, json};

use super::editor::{self, DefinitionError, change_list};
use super::fragments::clip_name;
use super::page::Page;
use super::page_context::PageContext;
use super::services::AppRow;
use super::visitor::ApiRequest;
use crate::query::url::percent_encoded;

/// Followed by `VERB/ID`. The verb comes first, because an app's id has slashes and may end in any word.
const PREFIX: &str = "/ui/actions/";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkloadVerb {
    /// The id in its path is not used.
    Create,
    Edit,
    Scale,
    Restart,
    Promote,
    RollBack,
    Remove,
    Run,
    /// The id in its path is `JOB/RUN`.
    Retry,
}

impl WorkloadVerb {
    const ALL: [Self; 9] = [
        Self::Create,
        Self::Edit,
        Self::Scale,
        Self::Restart,
        Self::Promote,
        Self::RollBack,
        Self::Remove,
        Self::Run,
        Self::Retry,
    ];

    const fn path_segment(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Edit => "edit",
            Self::Scale => "scale",
            Self::Restart => "restart",
            Self::Promote => "promote",
            Self::RollBack => "roll-back",
            Self::Remove => "remove",
            Self::Run => "run",
            Self::Retry => "retry",
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Create => "Create",
            Self::Edit => "Edit",
            Self::Scale => "Scale",
            Self::Restart => "Restart",
            Self::Promote => "Promote",
            Self::RollBack => "Roll back",
            Self::Remove => "Remove",
            Self::Run => "Run now",
            Self::Retry => "Retry",
        }
    }

    /// The link to its confirmation; nothing on read-only pages.
    pub(super) fn button(self, context: &PageContext, id: &str) -> Markup {
        html! { @if context.allows_actions { a.button href=(self.path(id)) { (self.label()) "…" } } }
    }

    pub(super) fn path(self, id: &str) -> String {
        format!(
            "{PREFIX}{}/{}",
            self.path_segment(),
            id.trim_start_matches('/')
        )
    }
}

/// The fields of a confirmation.
#[derive(Debug, Default, Deserialize)]
pub(super) struct ActionForm {
    instances: Option<u32>,
    /// The target of a rollback, or the version that an edit or a promotion began with.
    version: Option<String>,
    /// For a rollback whose target the masters choose, the number of the version that it takes back.
    newest: Option<u32>,
    definition: Option<String>,
    /// Whether only the effect of the definition is to be shown.
    #[serde(default)]
    pub(super) preview: bool,
}

/// The reason why a form is refused before any request to the API.
#[derive(Debug, thiserror::Error)]
pub(super) enum FormError {
    #[error("The form has no {0}.")]
    MissingField(&'static str),
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error("The id is '{new_id:.100}', but this page edits /{id}. Create another app instead.")]
    Rename { id: String, new_id: String },
    #[error("The app has been removed.")]
    AppRemoved,
    #[error(
        "The app was changed at {0} while you edited it. Preview shows what Deploy would overwrite."
    )]
    ConcurrentChange(Version),
}

impl ActionForm {
    /// Reads only the version from a link. Its author must not be able to fill in a definition for others to deploy.
    pub(super) fn from_link(uri: &Uri) -> Self {
        let query = Query::<Self>::try_from_uri(uri).ok();
        Self {
            version: query.and_then(|Query(form)| form.version),
            ..Self::default()
        }
    }

    fn version(&self) -> Result<&str, FormError> {
        self.version
            .as_deref()
            .ok_or(FormError::MissingField("version"))
    }

    fn definition(&self) -> Result<Value, FormError> {
        let text = self
            .definition
            .as_deref()
            .ok_or(FormError::MissingField("definition"))?;
        Ok(editor::parse(text)?)
    }
}

/// An action on an app or job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WorkloadAction {
    verb: WorkloadVerb,
    /// The app or job: valid, and without a leading slash.
    id: String,
    /// The run of a retry; empty for other verbs.
    run: String,
}

impl WorkloadAction {
    pub(super) fn from_path(path: &str) -> Option<Self> {
        let (segment, target) = path.strip_prefix(PREFIX)?.split_once('/')?;
        let verb = WorkloadVerb::ALL
            .into_iter()
            .find(|verb| verb.path_segment() == segment)?;
        let (id, run) = match verb {
            WorkloadVerb::Retry => target.split_once('/')?,
            _ => (target, ""),
        };
        let id = match verb {
            WorkloadVerb::Run | WorkloadVerb::Retry => JobId::new(id).ok()?.to_string(),
            _ => PathId::new(id).ok()?.to_string(),
        };
        let is_valid_run = run
            .chars()
            .all(|character| character.is_ascii_alphanumeric());
        if !is_valid_run {
            return None;
        }
        Some(Self {
            verb,
            id: id.trim_start_matches('/').to_owned(),
            run: run.to_owned(),
        })
    }

    pub(super) fn label(&self) -> &'static str {
        self.verb.label()
    }

    /// The page that shows its result.
    pub(super) fn page(&self) -> Page {
        match self.verb {
            WorkloadVerb::Run => Page::Job(self.id.clone()),
            WorkloadVerb::Retry => Page::JobRun {
                job: self.id.clone(),
                run: self.run.clone(),
            },
            WorkloadVerb::Remove | WorkloadVerb::Create => Page::Services,
            _ => Page::Service(format!("/{}", self.id)),
        }
    }

    /// Whether its form has a definition, which is shown again after a preview or an error.
    pub(super) fn has_editor(&self) -> bool {
        matches!(self.verb, WorkloadVerb::Create | WorkloadVerb::Edit)
    }

    pub(super) fn request(
        &self,
        context: &PageContext,
        form: &ActionForm,
    ) -> Result<ApiRequest, FormError> {
        let app_path = format!("/v2/apps/{}", self.id);
        let runs = format!("{}/{}/runs", routes::JOBS, self.id);
        // A preview is a dry run whose response lists the changes.
        let preview_query = format!("dryRun={0}&plan={0}", form.preview);
        Ok(match self.verb {
            WorkloadVerb::Create => {
                ApiRequest::post(format!("/v2/apps?{preview_query}"), form.definition()?)
            }
            WorkloadVerb::Edit => ApiRequest {
                method: Method::PUT,
                target: format!("{app_path}?partialUpdate=false&force=true&{preview_query}"),
                body: self.edited_definition(context, form)?,
            },
            WorkloadVerb::Scale => {
                let instances = form
                    .instances
                    .ok_or(FormError::MissingField("number of instances"))?;
                ApiRequest {
                    method: Method::PATCH,
                    target: app_path,
                    body: json!({"instances": instances}),
                }
            }
            WorkloadVerb::Restart => ApiRequest::post(app_path + "/restart", json!({})),
            WorkloadVerb::Promote => {
                let version = percent_encoded(form.version()?);
                let target = format!("/regency/promote/{}?ifVersion={version}", self.id);
                ApiRequest::post(target, Value::Null)
            }
            WorkloadVerb::RollBack => match form.newest {
                Some(newest) => {
                    let target =
                        format!("/regency/rollback/{}?only=true&ifVersion={newest}", self.id);
                    ApiRequest::post(target, Value::Null)
                }
                None => ApiRequest {
                    method: Method::PUT,
                    target: app_path + "?force=true",
                    body: json!({"version": form.version()?}),
                },
            },
            WorkloadVerb::Remove => ApiRequest {
                method: Method::DELETE,
                target: app_path,
                body: Value::Null,
            },
            WorkloadVerb::Run => ApiRequest::post(runs, json!({})),
            WorkloadVerb::Retry => {
                ApiRequest::post(format!("{runs}/{}/retry", self.run), json!({}))
            }
        })
    }

    /// Refuses an edit that renames the app, or that began before its last change.
    fn edited_definition(
        &self,
        context: &PageContext,
        form: &ActionForm,
    ) -> Result<Value, FormError> {
        let definition = form.definition()?;
        if let Some(new_id) = definition["id"].as_str()
            && new_id.trim_matches('/') != self.id
        {
            return Err(FormError::Rename {
                id: self.id.clone(),
                new_id: new_id.to_owned(),
            });
        }
        let app = AppRow::find(context, &self.id).ok_or(FormError::AppRemoved)?;
        let newest = app.definition.version;
        match &form.version {
            Some(base) if *base != newest.to_string() => Err(FormError::ConcurrentChange(newest)),
            _ => Ok(definition),
        }
    }

    /// Renders the action's effect and the confirming button; `None` if the app or run is unknown.
    pub(super) fn confirmation(
        &self,
        context: &PageContext,
        form: &ActionForm,
        preview_or_error: &Markup,
    ) -> Option<Markup> {
        let content = self.form_content(context, form)?;
        Some(html! {
            h1 { (self.label()) ": " (clip_name(&self.id)) }
            (preview_or_error)
            form.card method="post" {
                (content)
                p.buttons {
                    @if self.has_editor() { button name="preview" value="true" { "Preview" } }
                    button { @if self.verb == WorkloadVerb::Edit { "Deploy" } @else { (self.label()) } }
                    a.button href=(self.page().path()) { "Cancel" }
                }
            }
        })
    }

    /// The fields and the explanation of the form; `None` if the verb needs an app or run that does not exist.
    fn form_content(&self, context: &PageContext, form: &ActionForm) -> Option<Markup> {
        let app = AppRow::find(context, &self.id);
        let instances = app.map(|app| app.definition.app.instances);
        Some(match self.verb {
            WorkloadVerb::Create => text_area(
                "One app in YAML or JSON",
                form.definition.as_deref().unwrap_or_default(),
            ),
            WorkloadVerb::Edit => edit_form(context, app, form)?,
            WorkloadVerb::Scale => html! {
                p { label { "Instances " input type="number" name="instances" min="0" required value=(instances?); } }
            },
            WorkloadVerb::Restart => html! {
                p { "This replaces all " (instances?) " instances, as in an upgrade." }
            },
            WorkloadVerb::Promote => promotion_form(app?)?,
            WorkloadVerb::RollBack => rollback_form(context, app?, form)?,
            WorkloadVerb::Remove => html! {
                p { "This stops all " (instances?) " instances, and deletes the app with its persistent volumes." }
            },
            WorkloadVerb::Run => html! {
                p { "This starts a run of the job, and of all jobs that depend on it." }
            },
            WorkloadVerb::Retry => retry_form(context, &self.id, &self.run)?,
        })
    }
}

fn edit_form(context: &PageContext, app: Option<AppRow<'_>>, form: &ActionForm) -> Option<Markup> {
    let text = match &form.definition {
        // After a preview or an error, the user's own text is shown again.
        Some(text) => Ok(text.clone()),
        None => editor::app_as_yaml(context, &app?.definition.app),
    };
    Some(html! {
        @if let Some(app) = app { input type="hidden" name="version" value=(app.definition.version); }
        @if let Err(error) = &text { p.note.bad { (error) } }
        (text_area("Definition", text.as_deref().unwrap_or_default()))
        p { "Fields that are left out have their defaults." }
        p { "This ends a deployment in progress. A change of more than the number of instances replaces them." }
    })
}

fn promotion_form(app: AppRow<'_>) -> Option<Markup> {
    let number = app.service.version_number(app.definition.version)?;
    Some(html! {
        input type="hidden" name="version" value=(number);
        p { "This ends the canary, and replaces all old instances by v" (number) "." }
    })
}

fn retry_form(context: &PageContext, job: &str, run: &str) -> Option<Markup> {
    let job = JobId::new(job).ok()?;
    let run = context.read_jobs(|view| view.run(&job, &run.into()).ok())?;
    Some(html! {
        p {
            "This repeats what has failed, timed out or was stopped in run " code { (run.id) }
            ", and the steps that follow it. It uses the newest definitions."
        }
    })
}

fn text_area(label: &str, text: &str) -> Markup {
    html! { p { label { (label) textarea name="definition" rows="24" spellcheck="false" required { (text) } } } }
}

fn rollback_form(context: &PageContext, app: AppRow<'_>, form: &ActionForm) -> Option<Markup> {
    let PageContext {
        catalog, rights, ..
    } = context;
    let version = match &form.version {
        Some(text) => text.parse().ok()?,
        None => app.service.rollback_version()?,
    };
    let history = view::plan::versions(catalog, app.service, rights).versions;
    let record = history
        .iter()
        .find(|record| record.version == version.to_string())?;
    let target = catalog.app_version(&app.service.id, version, rights).ok()?;
    Some(html! {
        @if form.version.is_some() {
            input type="hidden" name="version" value=(target.version);
        } @else {
            input type="hidden" name="newest" value=(history.first()?.number);
        }
        p { "This returns to " (record.name()) ". Upgrades of other apps that wait for this one are halted." }
        @if record.crashed > 0
            || record.outcome.is_some_and(VersionOutcome::is_failed_or_unfinished)
        {
            p.note.bad { "That version has not run reliably. The page of the app lists other versions." }
        }
        (change_list(&field_changes(&json!(app.definition.app), &json!(target.app))))
    })
}
