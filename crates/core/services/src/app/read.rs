//! Parsing of the JSON in a request into a complete, valid app definition.
//!
//! When a request creates or updates an app, `read` lays the request's fields over the earlier definition, if it is
//! given one, then fills in defaults and validates the result.

use regency_workload::Violations;
use regency_workload::json::{deserialize_with_path, object};
use regency_workload::pattern::PatternBudget;
use serde_json::{Map, Value, json};

use super::typos::find_misspelt;
use super::unreachable_strategy::{UnreachableStrategy, UnreachableTimeouts};
use super::upgrade_strategy::UpgradeStrategy;
use super::{App, Network, NetworkMode, container, fields, legacy, rollout, schema, validate};
use crate::{Error, PathId};

/// Defaults from the masters' flags for fields that an app leaves out.
#[derive(Debug, Clone, Copy)]
pub struct Defaults<'a> {
    /// The default role.
    pub role: &'a str,
    /// The name of a network of the mode `container`.
    pub network: Option<&'a str>,
}

/// Reads the app `id`. Fields that `body` lacks are those of `base`, or else the defaults. Its dependencies
/// are relative to `group`: the one whose body lists it, or else the root, as in `withCanonizedIds` of Marathon's
/// `AppNormalization.scala`.
pub(crate) fn read(
    id: &PathId,
    group: &PathId,
    body: &Value,
    base: Option<&App>,
    defaults: Defaults<'_>,
    patterns: &mut PatternBudget,
) -> Result<App, Error> {
    let given = normalized_fields(body, id, group)?;
    let merged = merged_fields(base, &given, body, defaults);
    let mut app: App = deserialize_with_path(&merged)?;
    // An app that leaves the host's network does not inherit the ports that `base` had there.
    if app.network_mode() != NetworkMode::Host && !given.contains_key("portDefinitions") {
        app.port_definitions = None;
    }
    name_networks(&mut app.networks, defaults.network);
    fill_defaults(&mut app, &merged);
    // A short regular expression can compile to a megabyte, so those of one request share a memory budget.
    patterns.charge(&app.constraints, "/constraints")?;
    let mut violations = Violations::default();
    find_misspelt("", &merged, &json!(app), &mut violations);
    validate::app(&app, &mut violations);
    rollout::validate(&app, &mut violations);
    // Only a container in the request is checked, so that an app which an earlier release accepted can still be scaled.
    if given.contains_key("container") {
        container::validate_secret_paths(&app, &mut violations);
    }
    violations.into_result()?;
    validate::task(&app)?;
    Ok(app)
}

/// The fields of a request in the form of a stored app. Those that are null are left out.
fn normalized_fields(
    body: &Value,
    id: &PathId,
    group: &PathId,
) -> Result<Map<String, Value>, Error> {
    let mut in_canonical_case = body.clone();
    schema::APP.normalize_enum_case(&mut in_canonical_case);
    let mut fields = object(&in_canonical_case)?;
    legacy::refuse_unsupported(body)?;
    legacy::translate(&mut fields)?;
    fields.insert("id".to_owned(), json!(id));
    if let Some(Value::Array(dependencies)) = fields.get_mut("dependencies") {
        resolve_dependencies(dependencies, group)?;
    }
    if let Some(Value::Array(constraints)) = fields.get_mut("constraints") {
        quote_numbers(constraints);
    }
    Ok(fields)
}

/// Lays `given`, the normalized fields of `body`, over those of `base`.
fn merged_fields(
    base: Option<&App>,
    given: &Map<String, Value>,
    body: &Value,
    defaults: Defaults<'_>,
) -> Value {
    let mut merged = base.map_or_else(|| json!({"role": defaults.role}), |base| json!(base));
    for (key, value) in given {
        merged[key] = value.clone();
    }
    // An explicit null removes a field that Marathon lacks. The nulls are looked up in `body`, since `given` has none.
    for field in fields::ADDED_FIELDS.iter().map(|it| it.name) {
        if let (Some(Value::Null), Some(fields)) = (body.get(field), merged.as_object_mut()) {
            fields.remove(field);
        }
    }
    merged
}

fn name_networks(networks: &mut [Network], default_name: Option<&str>) {
    for network in networks {
        if network.mode == NetworkMode::Container && network.name.is_none() {
            network.name = default_name.map(str::to_owned);
        }
    }
}

/// Makes the paths of dependencies absolute.
fn resolve_dependencies(dependencies: &mut [Value], group: &PathId) -> Result<(), Error> {
    for (n, dependency) in dependencies.iter_mut().enumerate() {
        if let Value::String(text) = dependency {
            let invalid = |reason| Error::invalid(format!("/dependencies({n})"), reason);
            *text = group.app_dependency(text).map_err(invalid)?.to_string();
        }
    }
    Ok(())
}

/// Turns numeric values of constraints into strings: `["rack", "MAX_PER", 2]` gets `"2"`.
fn quote_numbers(constraints: &mut [Value]) {
    let values = constraints.iter_mut().filter_map(|words| words.get_mut(2));
    for number in values.filter(|value| value.is_number()) {
        *number = number.to_string().into();
    }
}

/// The app that a body defines by itself, before service ports are assigned.
///
/// # Errors
/// If the body is invalid.
pub fn with_defaults(id: &PathId, body: &Value, defaults: Defaults<'_>) -> Result<App, Error> {
    read(
        id,
        &PathId::root(),
        body,
        None,
        defaults,
        &mut PatternBudget::default(),
    )
}

/// The default `minimumHealthCapacity` of an app whose upgrade stops an old instance before it starts the new one.
/// `None` for other apps.
fn health_capacity_for_stop_first_upgrade(app: &App) -> Option<f64> {
    if app.every_agent {
        Some(0.75)
    } else if app.is_single_instance() {
        Some(0.0)
    } else if app.has_persistent_volumes() {
        Some(0.5)
    } else {
        None
    }
}

/// Fills in the defaults that depend on other fields. `merged` is the JSON from which `app` was read, and shows which
/// fields were left out.
fn fill_defaults(app: &mut App, merged: &Value) {
    app.cmd.take_if(|cmd| cmd.is_empty());
    app.user.take_if(|user| user.is_empty());
    if app.networks.is_empty() {
        app.networks.push(Network {
            mode: NetworkMode::Host,
            ..Network::default()
        });
    }
    app.complete_ports();
    app.health_checks
        .iter_mut()
        .for_each(super::HealthCheck::fill_defaults);
    app.readiness_checks
        .iter_mut()
        .for_each(super::ReadinessCheck::fill_defaults);
    for operator in app.constraints.iter_mut().filter_map(|it| it.get_mut(1)) {
        operator.make_ascii_uppercase();
    }
    if merged.get("upgradeStrategy").is_none()
        && let Some(minimum_health_capacity) = health_capacity_for_stop_first_upgrade(app)
    {
        app.upgrade_strategy = UpgradeStrategy {
            minimum_health_capacity,
            maximum_over_capacity: 0.0,
        };
    }
    if app.has_persistent_volumes() && merged.get("unreachableStrategy").is_none() {
        app.unreachable_strategy = UnreachableStrategy::After(UnreachableTimeouts {
            inactive_after_seconds: 3600,
            expunge_after_seconds: 7 * 24 * 3600,
        });
    }
}
