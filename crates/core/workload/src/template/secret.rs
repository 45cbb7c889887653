//! The secrets of apps and jobs, with the fields of Marathon's `secrets.raml`. Tasks carry only their names.
//!
//! A definition declares each stored secret under a *key* of its own: `secrets: {pw: {source:
//! shop/db}}`. A *use*, such as `env: {PASSWORD: {secret: pw}}`, names that key. A definition
//! without `secrets` names the stored secret directly.

use std::collections::BTreeMap;

use regency_types::secret_name;
use regency_wire::v1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Violations;

/// The use of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-opaque" = true))]
pub struct SecretReference {
    /// A key of `secrets`. In a definition without that field, the name of a stored secret.
    pub secret: String,
}

/// The value of an environment variable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, try_from = "serde_json::Value")]
#[schemars(!try_from)]
pub enum EnvValue {
    /// A text.
    Text(String),
    /// The value of a secret.
    Secret(SecretReference),
}

/// Unlike serde's errors for an untagged enum, these name the value.
impl TryFrom<serde_json::Value> for EnvValue {
    type Error = serde_json::Error;

    fn try_from(value: serde_json::Value) -> Result<Self, Self::Error> {
        if value.is_object() {
            serde_json::from_value(value).map(Self::Secret)
        } else {
            serde_json::from_value(value).map(Self::Text)
        }
    }
}

/// Environment variables.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Environment(pub BTreeMap<String, EnvValue>);

impl Environment {
    /// Sets variables to texts.
    pub fn set_all(&mut self, texts: impl IntoIterator<Item = (String, String)>) {
        self.0.extend(
            texts
                .into_iter()
                .map(|(name, text)| (name, EnvValue::Text(text))),
        );
    }

    /// The names and texts of the variables that expansion could change.
    pub fn templates(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().filter_map(|(name, value)| match value {
            EnvValue::Text(text) if text.contains("${") => Some((name, text)),
            _ => None,
        })
    }

    /// The field and the key of each use of a secret.
    pub fn secret_uses(&self) -> impl Iterator<Item = (String, &str)> {
        self.0.iter().filter_map(|(name, value)| match value {
            EnvValue::Text(_) => None,
            EnvValue::Secret(it) => Some((format!("/env/{name}/secret"), &*it.secret)),
        })
    }

    /// Records the variables that no process can have.
    pub fn validate(&self, violations: &mut Violations) {
        for (name, value) in &self.0 {
            let is_name_invalid = name.is_empty() || name.contains(['=', '\0']);
            if is_name_invalid || matches!(value, EnvValue::Text(text) if text.contains('\0')) {
                violations.add(
                    format!("/env/{name}"),
                    "needs a name without '=', and must not contain NUL",
                );
            }
        }
    }
}

impl From<super::Labels> for Environment {
    fn from(texts: super::Labels) -> Self {
        let mut environment = Self::default();
        environment.set_all(texts);
        environment
    }
}

/// A stored secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct SecretSource {
    /// Its name.
    source: String,
}

/// The stored secrets that a definition uses, by keys of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(extend("x-opaque" = true))]
pub struct SecretSources(BTreeMap<String, SecretSource>);

impl SecretSources {
    /// Whether none is declared.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of the stored secret that a key stands for.
    fn stored_name<'a>(&'a self, key: &'a str) -> &'a str {
        self.0
            .get(key)
            .map_or(key, |it| &it.source)
            .trim_start_matches('/')
    }

    /// The name of the stored secret for each of these uses.
    pub fn names<'a>(&self, uses: impl Iterator<Item = (String, &'a str)>) -> Vec<String> {
        uses.map(|(_, key)| self.stored_name(key).to_owned())
            .collect()
    }

    pub(super) fn reference(&self, key: &str) -> v1::Secret {
        v1::Secret::from_name(self.stored_name(key))
    }

    /// A secret as a file.
    #[must_use]
    pub fn mount(&self, key: &str, container_path: &str) -> v1::Volume {
        let source = v1::volume::Source {
            r#type: Some(v1::volume::source::Type::Secret as i32),
            secret: Some(self.reference(key)),
            ..Default::default()
        };
        v1::Volume {
            mode: v1::volume::Mode::Ro as i32,
            container_path: container_path.to_owned(),
            source: Some(source.into()),
            ..v1::Volume::default()
        }
    }

    /// Records what is wrong with the declarations, and with these uses of them.
    pub fn validate<'a>(
        &self,
        uses: impl Iterator<Item = (String, &'a str)>,
        violations: &mut Violations,
    ) {
        for (key, it) in &self.0 {
            if let Err(why) = secret_name(&it.source) {
                violations.add(format!("/secrets/{key}/source"), why);
            }
        }
        for (field, key) in uses {
            if self.is_empty() {
                // Without declarations, the key is itself the name of a stored secret.
                if let Err(why) = secret_name(key) {
                    violations.add(field, why);
                }
            } else if !self.0.contains_key(key) {
                violations.add(
                    field,
                    format!("is '{key}', which 'secrets' does not declare"),
                );
            }
        }
    }
}
