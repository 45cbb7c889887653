//! A definition: one stored version of an app.
//!
//! Every change of an app stores a new definition. Its *version* is the time of that change. Some changes, such as
//! scaling, leave the running instances as they are. Versions that differ only by such changes share a *configuration*,
//! which is identified by the first of those versions.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, OnceLock};

use regency_api::plan::VersionOutcome;
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::constraint::{Constraint, ConstraintError};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::Version;
use crate::app::App;
use crate::discovery::NameGrant;
use crate::rollout::Record;

/// One version of an app.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Definition {
    /// The app as it was requested.
    #[serde(serialize_with = "without_empty_fields")]
    pub app: App,
    /// The time of the change.
    pub version: Version,
    /// The id of its configuration, which is the version that introduced it. Instances of another configuration are
    /// replaced. Scaling keeps this id and a rollback restores the earlier one, so matching instances keep running.
    pub config: Version,
    /// The version that created the app.
    pub created: Version,
    /// Its number among the app's versions; see [`crate::Service::version_number`].
    /// `None` if an earlier release wrote it. Those also lack and ignore `previous_outcome` and `rollback_reason`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) number: Option<u32>,
    /// The outcome of the version that it replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) previous_outcome: Option<VersionOutcome>,
    /// Set if an automatic rollback wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_reason: Option<String>,
    /// After the cluster is restored from a backup, its apps may be outdated. This is the last version in which a user
    /// then sent the whole app again, and so confirmed it as current.
    #[serde(rename = "confirmed", default, skip_serializing_if = "Option::is_none")]
    pub(crate) confirmed_after_restore: Option<Version>,
    /// The ports of other apps that its tasks connect to. Versions of one configuration have the same.
    #[serde(default, skip_serializing_if = "BoundUpstreams::is_empty")]
    pub upstreams: BoundUpstreams,
    /// What was decided about the app's host names when it was applied: which names were withheld because they had
    /// another owner, and whether the user was allowed to publish any route.
    ///
    /// `None` if there was nothing to record, because the app got all its names and has no routes. It is also `None`
    /// in definitions that an earlier release wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) names: Option<NameGrant>,
    /// Its rollout; read it through `Service::rollout`.
    #[serde(
        rename = "progress",
        default,
        skip_serializing_if = "Record::is_default"
    )]
    pub(crate) record: Record,
    /// The principal that wrote it.
    #[serde(skip)]
    pub author: Option<String>,
    /// Size of its document.
    #[serde(skip)]
    pub(crate) bytes: usize,
    /// The cache of [`Self::constraints`].
    #[serde(skip)]
    pub(crate) compiled: OnceLock<Result<Vec<Constraint>, ConstraintError>>,
    /// The cache of [`Self::selector_constraints`].
    #[serde(skip)]
    pub(crate) selectors: OnceLock<Vec<Constraint>>,
    /// The cache of [`Self::config_digest`].
    #[serde(skip)]
    pub(crate) digest: OnceLock<u64>,
    /// A cache of the features that an agent must support to run the app's tasks, filled by the code that reads it.
    #[serde(skip)]
    pub(crate) abilities: OnceLock<BTreeSet<regency_wire::abilities::Ability>>,
}

/// Leaves out the lists and maps that are empty by default, which every release reads. That makes up for the record
/// of the rollout, so that a request which fitted into one entry before still does.
fn without_empty_fields<S: Serializer>(app: &App, serializer: S) -> Result<S::Ok, S::Error> {
    static DEFAULT: LazyLock<Value> = LazyLock::new(|| json!(App::default()));
    let is_empty = |it: &Value| *it == json!([]) || *it == json!({}) || *it == "";
    let mut stored = json!(app);
    if let Some(fields) = stored.as_object_mut() {
        fields.retain(|name, value| !is_empty(value) || DEFAULT[name] != *value);
    }
    stored.serialize(serializer)
}

impl Definition {
    /// A hash of those fields of the app whose change restarts its instances.
    pub(crate) fn config_digest(&self) -> u64 {
        *self.digest.get_or_init(|| self.app.config_digest())
    }

    /// Whether its instances are like those of `other`, as they are after a restart.
    pub(crate) fn has_settings_of(&self, other: &Self) -> bool {
        self.config == other.config || self.config_digest() == other.config_digest()
    }

    /// Its constraints, compiled at the first use.
    pub(crate) fn constraints(&self) -> Result<&[Constraint], &ConstraintError> {
        let compile = || {
            self.app
                .constraints
                .iter()
                .map(|words| Constraint::new(words))
                .collect()
        };
        self.compiled.get_or_init(compile).as_deref()
    }

    /// Those of its constraints that select agents regardless of the tasks that are placed.
    pub(crate) fn selector_constraints(&self) -> &[Constraint] {
        self.selectors.get_or_init(|| {
            let all = self.constraints().unwrap_or_default();
            all.iter().filter(|it| it.is_selector()).cloned().collect()
        })
    }

    /// This definition with another number of instances.
    pub(crate) fn with_instances(self: &Arc<Self>, count: u32) -> Arc<Self> {
        let mut definition = Arc::clone(self);
        if self.app.instances != count {
            // Compiling the constraints before the copy lets both share the work. A launch reports their error.
            let _ = self.constraints();
            Arc::make_mut(&mut definition).app.instances = count;
        }
        definition
    }
}
