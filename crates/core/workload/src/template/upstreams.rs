//! The `upstreams` of apps and jobs: their syntax, and the variables and the label that a task gets for them.
//!
//! An *upstream* is a port of an app that a task connects to. With `DB: /shop/db:pg`, the task gets
//! `DB_HOST` and `DB_PORT`, an address on its own agent that leads to the port `pg` of `/shop/db`.

use std::collections::BTreeMap;

use regency_api::endpoints::AppPort;
use regency_wire::upstreams::{BoundUpstreams, LABEL, LOOPBACK_HOST};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Environment;
use crate::Violations;

const UPSTREAMS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 100;
const TARGET_BYTES_MAX: usize = 250;

/// `APP:PORT` for each name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Upstreams(BTreeMap<String, String>);

impl Upstreams {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name and the target of each valid upstream.
    pub fn targets(&self) -> impl Iterator<Item = (&String, AppPort)> {
        self.0
            .iter()
            .filter_map(|(name, text)| Some((name, parse_target(text)?)))
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = String> {
        self.0.keys().flat_map(|name| variable_names(name))
    }

    /// Records the upstreams that are malformed, or whose variables `env` has too.
    pub fn validate(&self, env: &Environment, violations: &mut Violations) {
        if self.0.len() > UPSTREAMS_MAX {
            return violations.add(
                "/upstreams",
                format!("has {}; the limit is {UPSTREAMS_MAX}", self.0.len()),
            );
        }
        for (name, text) in &self.0 {
            let path = format!("/upstreams/{name:.NAME_BYTES_MAX$}");
            if !is_variable_name(name) {
                violations.add(&path, format!("begins the names of variables, so it takes up to {NAME_BYTES_MAX} letters, digits and underscores, and no digit first"));
            }
            if parse_target(text).is_none() {
                violations.add(&path, format!("got '{text:.TARGET_BYTES_MAX$}', expected the whole id of an app and the name of its port, such as /shop/db:pg"));
            }
            for variable in variable_names(name)
                .iter()
                .filter(|it| env.0.contains_key(*it))
            {
                violations.add(
                    &path,
                    format!("sets {variable}, which 'env' has too; remove one of them"),
                );
            }
        }
    }
}

fn is_variable_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

fn parse_target(text: &str) -> Option<AppPort> {
    let (app, port_name) = text.split_once(':')?;
    let app = app.trim_matches('/');
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    let is_valid = text.len() <= TARGET_BYTES_MAX
        && app.split(['/', '.']).all(is_label)
        && is_label(port_name);
    is_valid.then(|| AppPort {
        app: format!("/{app}"),
        port_name: port_name.to_owned(),
    })
}

fn variable_names(name: &str) -> [String; 2] {
    [format!("{name}_HOST"), format!("{name}_PORT")]
}

/// The variables by which a task reaches its upstreams.
pub fn upstream_variables(upstreams: &BoundUpstreams) -> impl Iterator<Item = (String, String)> {
    upstreams.iter().flat_map(|(name, upstream)| {
        let values = [LOOPBACK_HOST.to_owned(), upstream.port.to_string()];
        variable_names(name).into_iter().zip(values)
    })
}

/// The label of a task that has upstreams.
#[must_use]
pub fn upstream_label(upstreams: &BoundUpstreams) -> Option<(String, String)> {
    (!upstreams.is_empty()).then(|| (LABEL.to_owned(), serde_json::json!(upstreams).to_string()))
}
