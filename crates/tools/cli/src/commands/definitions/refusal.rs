//! Readable errors from the refusals of the APIs of services and jobs, with the lines of the file that caused them.

use std::fmt;

use regency_operator::CallError;
use regency_services::view::bodies::DeploymentId;
use serde::Deserialize;
use serde_json::Value;

use super::Document;

/// The body of an error response.
#[derive(Debug, Deserialize)]
pub(crate) struct ApiRefusal {
    pub(crate) message: String,
    /// The deployments whose locks caused it.
    #[serde(default)]
    pub(crate) deployments: Vec<DeploymentId<'static>>,
    #[serde(default)]
    details: Vec<InvalidField>,
    /// A line to append if the refusal may not be final; otherwise empty. From [`CallError::caveat`].
    #[serde(skip)]
    caveat: String,
}

#[derive(Debug, Deserialize)]
struct InvalidField {
    /// Such as `/groups(1)/apps(0)/mem`.
    path: String,
    errors: Vec<String>,
    /// The id of the innermost listed app, group or job on the path.
    #[serde(skip)]
    owner: Option<String>,
    /// File and line.
    #[serde(skip)]
    location: Option<String>,
}

impl ApiRefusal {
    /// The id in an error that says, as Marathon does, that an app does not exist.
    pub(crate) fn unknown_app(error: &anyhow::Error) -> Option<&str> {
        let message = &error.downcast_ref::<Self>()?.message;
        let rest = message.strip_prefix("App '")?;
        let (id, _) = rest.split_once("' does not exist")?;
        Some(id)
    }
}

impl std::error::Error for ApiRefusal {}

impl fmt::Display for ApiRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The file was parsed before it was sent, so "Invalid JSON" from the API cannot mean a syntax error.
        f.write_str(
            &self
                .message
                .replace("Invalid JSON", "a field has the wrong type"),
        )?;
        for field in &self.details {
            let location = field
                .location
                .as_ref()
                .map(|it| format!("{it}: "))
                .unwrap_or_default();
            let owner = field
                .owner
                .as_ref()
                .map(|it| format!(" (in {it})"))
                .unwrap_or_default();
            write!(
                f,
                "\n  {location}{}{owner}: {}",
                field.path,
                field.errors.join("; ")
            )?;
        }
        f.write_str(&self.caveat)
    }
}

/// Converts a refusal to a readable error, with one line for each invalid field of `request`.
pub(crate) fn readable_error(failure: CallError, request: &Value) -> anyhow::Error {
    let Ok(mut refusal) = serde_json::from_str::<ApiRefusal>(&failure.to_string()) else {
        return failure.into();
    };
    for field in &mut refusal.details {
        field.owner = enclosing_definition_id(request, &field.path).map(str::to_owned);
    }
    refusal.caveat = failure.caveat().to_owned();
    refusal.into()
}

/// Splits a path such as `/apps(0)/mem` into `apps`, `0` and `mem`.
fn path_segments(path: &str) -> impl Iterator<Item = &str> {
    path.split(['/', '(', ')']).filter(|it| !it.is_empty())
}

/// The id of the innermost app, group or job that `path` enters within `request`.
fn enclosing_definition_id<'a>(request: &'a Value, path: &str) -> Option<&'a str> {
    let mut node = request;
    let mut id = None;
    // The schedules and dependencies of a job have ids too, but are no owners, so the walk stops before them.
    for step in path_segments(path).take_while(|it| !matches!(*it, "schedules" | "dependencies")) {
        node = step.parse::<usize>().map_or(&node[step], |n| &node[n]);
        id = node["id"].as_str().or(id);
    }
    id
}

/// The parts of files from which the body of a request was made.
#[derive(Debug, PartialEq)]
pub(crate) enum RequestSource {
    One(Document),
    /// One for each element of the body.
    List(Vec<Document>),
}

impl RequestSource {
    /// Adds file and line to the fields in an error of [`readable_error`].
    pub(crate) fn add_file_and_line(&self, mut error: anyhow::Error) -> anyhow::Error {
        if let Some(refusal) = error.downcast_mut::<ApiRefusal>() {
            for field in &mut refusal.details {
                field.location = self.location(&field.path);
            }
        }
        error
    }

    fn location(&self, path: &str) -> Option<String> {
        let mut steps = path_segments(path);
        let document = match self {
            Self::One(document) => document,
            Self::List(documents) => documents.get(steps.next()?.parse::<usize>().ok()?)?,
        };
        // A mistake of the whole definition gets the line of its id.
        let field = steps.next().unwrap_or("id");
        Some(document.location([field].into_iter().chain(steps)))
    }
}
