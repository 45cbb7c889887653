//! The one table of the fields of an app that Marathon lacks. Marathon's clients are shown none of them.

use regency_state::FEATURE_LEVEL_FLOOR;

use super::App;

/// A field that Regency adds to Marathon's apps.
#[derive(Debug)]
pub struct AddedField {
    /// Its name in JSON.
    pub name: &'static str,
    /// The feature level from which on it may be stored.
    pub feature_level: u32,
    /// Whether an update that omits it keeps its value, so that only `null` removes it.
    pub is_kept_if_omitted: bool,
    /// Whether the job of `beforeDeploy` gets it under the same name.
    pub(crate) is_inherited: bool,
    is_set: fn(&App) -> bool,
    /// For a field whose change restarts no instance, how to leave it out of the configuration.
    unset: Option<fn(&mut App)>,
}

impl AddedField {
    const fn new(name: &'static str, feature_level: u32, is_set: fn(&App) -> bool) -> Self {
        Self {
            name,
            feature_level,
            is_kept_if_omitted: true,
            is_inherited: false,
            is_set,
            unset: None,
        }
    }

    const fn inherited(self) -> Self {
        Self {
            is_inherited: true,
            ..self
        }
    }

    const fn without_restart(self, unset: fn(&mut App)) -> Self {
        Self {
            unset: Some(unset),
            ..self
        }
    }

    const fn removed_if_omitted(self) -> Self {
        Self {
            is_kept_if_omitted: false,
            ..self
        }
    }
}

/// All of them.
pub static ADDED_FIELDS: [AddedField; 11] = [
    AddedField::new("autoscale", FEATURE_LEVEL_FLOOR, |app| {
        app.autoscale.is_some()
    })
    .without_restart(|app| app.autoscale = None)
    .removed_if_omitted(),
    AddedField::new("upstreams", FEATURE_LEVEL_FLOOR, |app| {
        !app.upstreams.is_empty()
    })
    .inherited(),
    AddedField::new("shutdownDelaySeconds", FEATURE_LEVEL_FLOOR, |app| {
        app.shutdown_delay_seconds.is_some()
    })
    .without_restart(|app| app.shutdown_delay_seconds = None),
    AddedField::new("files", FEATURE_LEVEL_FLOOR, |app| !app.files.is_empty()).inherited(),
    AddedField::new("init", FEATURE_LEVEL_FLOOR, |app| !app.init.is_empty()),
    AddedField::new("sidecars", FEATURE_LEVEL_FLOOR, |app| {
        !app.sidecars.is_empty()
    }),
    AddedField::new("beforeDeploy", FEATURE_LEVEL_FLOOR, |app| {
        app.before_deploy.is_some()
    }),
    AddedField::new("everyAgent", FEATURE_LEVEL_FLOOR, |app| app.every_agent),
    AddedField::new("canary", FEATURE_LEVEL_FLOOR, |app| app.canary.is_some())
        .without_restart(|app| app.canary = None),
    AddedField::new("expand", FEATURE_LEVEL_FLOOR, |app| app.expand).inherited(),
    AddedField::new("application", FEATURE_LEVEL_FLOOR, |app| {
        app.application.is_some()
    })
    .without_restart(|app| app.application = None),
];

/// The fields that an update keeps if it omits them.
pub fn kept_fields() -> impl Iterator<Item = &'static AddedField> {
    ADDED_FIELDS.iter().filter(|it| it.is_kept_if_omitted)
}

impl App {
    /// The added fields that it sets.
    pub(crate) fn added_fields(&self) -> impl Iterator<Item = &'static AddedField> {
        ADDED_FIELDS.iter().filter(|it| (it.is_set)(self))
    }

    /// Its *configuration*: the fields whose change restarts instances.
    fn configuration(&self) -> Self {
        let mut config = Self {
            instances: 0,
            ..self.clone()
        };
        for unset in ADDED_FIELDS.iter().filter_map(|it| it.unset) {
            unset(&mut config);
        }
        config
    }

    pub(crate) fn has_config_of(&self, other: &Self) -> bool {
        self.configuration() == other.configuration()
    }

    /// A hash of its configuration. Tasks carry it, so it must not change between releases.
    pub(crate) fn config_digest(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(
            serde_json::json!(self.configuration())
                .to_string()
                .as_bytes(),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use regency_workload::schema::field_schemas;
    use serde_json::json;

    use super::*;

    const MARATHON_FIELDS: &str = "id cmd args user role instances cpus mem disk gpus labels constraints dependencies \
        env secrets executor fetch resourceLimits acceptedResourceRoles container networks portDefinitions requirePorts \
        healthChecks readinessChecks check tty backoffSeconds backoffFactor maxLaunchDelaySeconds \
        taskKillGracePeriodSeconds killSelection upgradeStrategy unreachableStrategy";

    #[test]
    fn each_field_of_the_schema_is_in_marathon_or_in_the_table() {
        let in_schema: BTreeSet<String> = field_schemas::<App>().map(|(name, _)| name).collect();
        let listed = MARATHON_FIELDS
            .split(' ')
            .chain(ADDED_FIELDS.iter().map(|it| it.name));
        assert_eq!(in_schema, listed.map(str::to_owned).collect());
    }

    #[test]
    fn each_row_reads_and_unsets_its_own_field() {
        let member = json!([{"name": "m", "cmd": "true"}]);
        let samples = json!({
            "autoscale": {"min": 1, "max": 2}, "upstreams": {"DB": "/db"}, "shutdownDelaySeconds": 1,
            "files": [{"path": "a", "text": ""}], "init": member, "sidecars": member, "beforeDeploy": {"cmd": "true"},
            "everyAgent": true, "canary": {}, "expand": true, "application": "shop",
        });
        for field in &ADDED_FIELDS {
            let app: App =
                serde_json::from_value(json!({field.name: samples[field.name]})).expect(field.name);
            assert_eq!(
                Vec::from_iter(app.added_fields().map(|it| it.name)),
                [field.name]
            );
            assert_eq!(
                app.has_config_of(&App::default()),
                field.unset.is_some(),
                "{}",
                field.name
            );
        }
    }
}
