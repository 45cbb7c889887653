//! Errors of the APIs of services and jobs, with the status codes and bodies that clients of Marathon and Metronome
//! expect.

use std::fmt::Display;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

/// An error in one field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    /// The path of the field, such as `/healthChecks(0)/portIndex`.
    pub path: String,
    /// The error message.
    pub message: String,
}

/// The reason for which a request is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The body is no JSON, or a field has the wrong type.
    #[error("Invalid JSON")]
    Malformed(FieldError),
    /// A parameter of the URL cannot be read.
    #[error("{0}")]
    Parameter(String),
    /// The ACLs or a limit do not allow it.
    #[error("{0}")]
    Forbidden(String),
    /// There is no such thing, or the caller may not see it.
    #[error("{0}")]
    NotFound(String),
    /// The id is taken.
    #[error("{0}")]
    Conflict(String),
    /// These deployments are changing the same apps.
    #[error(
        "App is locked by one or more deployments. Override with the option '?force=true'. View details at \
         '/v2/deployments/<DEPLOYMENT_ID>'."
    )]
    Locked(Vec<String>),
    /// Fields have values that are not allowed.
    #[error("Object is not valid")]
    Invalid(Vec<FieldError>),
}

impl Error {
    /// One field has a value that is not allowed.
    pub fn invalid(path: impl Into<String>, message: impl Display) -> Self {
        let path = path.into();
        let message = message.to_string();
        Self::Invalid(vec![FieldError { path, message }])
    }

    /// One field cannot be read.
    pub fn malformed(path: impl Into<String>, message: impl Into<String>) -> Self {
        let path = path.into();
        let message = message.into();
        Self::Malformed(FieldError { path, message })
    }

    /// There is no app, group, job or task with this id.
    pub fn unknown(kind: &str, id: impl Display) -> Self {
        Self::NotFound(format!("{kind} '{id}' does not exist"))
    }

    /// Checks that a cluster of the feature level `level` has a feature.
    ///
    /// # Errors
    /// If its level is below `needed`.
    pub fn require_level(feature: &str, needed: u32, level: u32) -> Result<(), Self> {
        if level >= needed {
            return Ok(());
        }
        Err(Self::Conflict(format!(
            "{feature} needs feature level {needed}, and the cluster has {level}; upgrade all masters, and remove --feature-level-max"
        )))
    }

    /// Prefixes the error's field paths with `path`, the location of the object in the body.
    #[must_use]
    pub fn with_path_prefix(mut self, path: &str) -> Self {
        let fields = match &mut self {
            Self::Malformed(field) => std::slice::from_mut(field),
            Self::Invalid(fields) => fields,
            _ => return self,
        };
        for field in fields {
            // Below `/apps`, the path `/cpus` becomes `/apps/cpus`, and the index in `/(0)` becomes `/apps(0)`.
            field.path = match field.path.strip_prefix("/(") {
                Some(rest) => format!("{path}({rest}"),
                None => format!("{path}{}", field.path.trim_end_matches('/')),
            };
        }
        self
    }

    /// The HTTP status code.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) | Self::Parameter(_) => 400,
            Self::Forbidden(_) => 403,
            Self::NotFound(_) => 404,
            Self::Conflict(_) | Self::Locked(_) => 409,
            Self::Invalid(_) => 422,
        }
    }

    /// The body of the response.
    #[must_use]
    pub fn body(&self) -> Value {
        let detail = |field: &FieldError| ErrorDetail {
            path: field.path.clone(),
            errors: vec![field.message.clone()],
        };
        let mut body = ErrorBody {
            message: self.to_string(),
            ..ErrorBody::default()
        };
        match self {
            Self::Malformed(field) => body.details = vec![detail(field)],
            Self::Invalid(fields) => body.details = fields.iter().map(detail).collect(),
            Self::Locked(ids) => {
                body.deployments = ids
                    .iter()
                    .map(|id| BlockingDeployment { id: id.clone() })
                    .collect()
            }
            _ => {}
        }
        json!(body)
    }
}

/// The JSON of an error.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ErrorBody {
    message: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    details: Vec<ErrorDetail>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deployments: Vec<BlockingDeployment>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct ErrorDetail {
    path: String,
    errors: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct BlockingDeployment {
    id: String,
}

/// Collects all that is wrong with an object, so that one response names it.
#[derive(Debug, Default)]
pub struct Violations(Vec<FieldError>);

impl Violations {
    /// More would make the response larger than the request.
    const MAX: usize = 50;

    /// Records what is wrong with one field.
    pub fn add(&mut self, path: impl Display, message: impl Display) {
        if self.0.len() < Self::MAX {
            let path = path.to_string();
            let message = message.to_string();
            self.0.push(FieldError { path, message });
        }
    }

    /// # Errors
    /// If anything was recorded.
    pub fn into_result(self) -> Result<(), Error> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(self.0))
        }
    }
}
