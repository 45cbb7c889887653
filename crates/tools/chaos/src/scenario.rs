//! Scenarios: TOML files that define the faults, their frequency, the cluster size and the workload. Some are built in.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use regency_runtime::text::read_file;
use serde::{Deserialize, Serialize};

pub use crate::nemesis::Nemesis;

/// The built-in scenarios, by name.
const EMBEDDED: &[(&str, &str)] = &[
    ("leader-kill", include_str!("../scenarios/leader-kill.toml")),
    (
        "leader-freeze",
        include_str!("../scenarios/leader-freeze.toml"),
    ),
    ("any-kill", include_str!("../scenarios/any-kill.toml")),
    (
        "majority-kill",
        include_str!("../scenarios/majority-kill.toml"),
    ),
    (
        "whole-cluster-kill",
        include_str!("../scenarios/whole-cluster-kill.toml"),
    ),
    ("agent-kill", include_str!("../scenarios/agent-kill.toml")),
    (
        "leader-transfer",
        include_str!("../scenarios/leader-transfer.toml"),
    ),
    (
        "restart-loop",
        include_str!("../scenarios/restart-loop.toml"),
    ),
    ("partitions", include_str!("../scenarios/partitions.toml")),
    ("packets", include_str!("../scenarios/packets.toml")),
    ("bad-network", include_str!("../scenarios/bad-network.toml")),
    ("clients", include_str!("../scenarios/clients.toml")),
    (
        "cpu-starvation",
        include_str!("../scenarios/cpu-starvation.toml"),
    ),
    ("overload", include_str!("../scenarios/overload.toml")),
    (
        "snapshot-save",
        include_str!("../scenarios/snapshot-save.toml"),
    ),
    (
        "snapshot-restore",
        include_str!("../scenarios/snapshot-restore.toml"),
    ),
    (
        "membership-churn",
        include_str!("../scenarios/membership-churn.toml"),
    ),
    (
        "deleted-data-dir",
        include_str!("../scenarios/deleted-data-dir.toml"),
    ),
    ("disks", include_str!("../scenarios/disks.toml")),
    ("bit-flip", include_str!("../scenarios/bit-flip.toml")),
    ("agent-gone", include_str!("../scenarios/agent-gone.toml")),
    ("sick-agent", include_str!("../scenarios/sick-agent.toml")),
    ("clock-jump", include_str!("../scenarios/clock-jump.toml")),
    ("kills", include_str!("../scenarios/kills.toml")),
    ("untold", include_str!("../scenarios/untold.toml")),
    ("upgrade", include_str!("../scenarios/upgrade.toml")),
    ("services", include_str!("../scenarios/services.toml")),
    ("jobs", include_str!("../scenarios/jobs.toml")),
    ("stateful", include_str!("../scenarios/stateful.toml")),
    ("overlapping", include_str!("../scenarios/overlapping.toml")),
    ("mixed", include_str!("../scenarios/mixed.toml")),
    ("everything", include_str!("../scenarios/everything.toml")),
];

/// A scenario.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Its name.
    pub name: String,
    /// Description in one line.
    pub about: String,
    /// Number of masters in a cluster that is started for it.
    #[serde(default = "default_masters")]
    pub masters: u16,
    /// Number of agents in that cluster.
    #[serde(default = "default_agents")]
    pub agents: u16,
    /// Time before the first fault.
    #[serde(default = "default_first_after", with = "duration_text")]
    pub first_after: Duration,
    /// Minimum and maximum pause between two faults.
    #[serde(default = "default_between")]
    pub between: DurationRange,
    /// Maximum number of faults in force at the same time.
    #[serde(default = "default_overlap")]
    pub overlap: usize,
    /// Time limit for the recovery after the last fault.
    #[serde(default = "default_heal_within", with = "duration_text")]
    pub heal_within: Duration,
    /// Longest allowed write outage after each fault, and during a fault that leaves a sound majority.
    #[serde(default = "default_write_within", with = "duration_text")]
    pub write_within: Duration,
    /// Memory limit of each master, in MiB.
    #[serde(default = "default_memory_max_mib")]
    pub memory_max_mib: u64,
    /// The faults that must take effect for a run to pass. All, if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub demand: Option<Vec<Nemesis>>,
    /// Activity of the clients.
    #[serde(default)]
    pub workload: Workload,
    /// The faults.
    pub nemesis: Vec<FaultSpec>,
}

/// The numbers and kinds of clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Workload {
    /// Clients that write registers: single values whose history is checked for consistency.
    pub writers: u32,
    /// Clients that read them.
    pub readers: u32,
    /// Registers in use at the same time.
    pub keys: u32,
    /// Pause of a client between two operations.
    #[serde(with = "duration_text")]
    pub pause: Duration,
    /// Whether a framework launches tasks.
    pub tasks: bool,
    /// Whether some of those tasks run until the framework kills them.
    pub kills: bool,
    /// Operators that read streams of events.
    pub watchers: u32,
    /// Whether an operator changes a quota and the maintenance schedule.
    pub settings: bool,
    /// Frameworks that disconnect without TEARDOWN, and may return.
    pub visitors: u32,
    /// Apps that are upgraded repeatedly through `/v2`.
    pub apps: u32,
    /// Whether a workflow of jobs runs on a schedule and on request.
    pub jobs: bool,
    /// Whether apps with data run through all restores; they and the jobs are then in pools.
    pub stateful: bool,
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            writers: 3,
            readers: 3,
            keys: 2,
            pause: Duration::from_millis(40),
            tasks: true,
            kills: true,
            watchers: 2,
            settings: true,
            visitors: 1,
            apps: 0,
            jobs: false,
            stateful: false,
        }
    }
}

/// One kind of fault in a scenario, with its frequency and duration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultSpec {
    /// The kind of fault.
    pub kind: Nemesis,
    /// Relative frequency.
    #[serde(default = "default_weight")]
    pub weight: u32,
    /// Minimum and maximum duration.
    #[serde(default = "default_lasts")]
    pub lasts: DurationRange,
}

/// An inclusive range of durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "[String; 2]", into = "[String; 2]")]
pub struct DurationRange {
    /// The minimum.
    pub min: Duration,
    /// The maximum.
    pub max: Duration,
}

impl TryFrom<[String; 2]> for DurationRange {
    type Error = anyhow::Error;

    fn try_from([min, max]: [String; 2]) -> anyhow::Result<Self> {
        let min = parse(&min)?;
        let max = parse(&max)?;
        anyhow::ensure!(min <= max, "minimum {min:?} exceeds maximum {max:?}");
        Ok(Self { min, max })
    }
}

impl From<DurationRange> for [String; 2] {
    fn from(range: DurationRange) -> Self {
        [range.min, range.max].map(|duration| humantime::format_duration(duration).to_string())
    }
}

fn parse(text: &str) -> anyhow::Result<Duration> {
    humantime::parse_duration(text)
        .map_err(|error| anyhow::anyhow!("'{text}': {error}; such as \"500ms\""))
}

/// Durations as text.
mod duration_text {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        value: &Duration,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&humantime::format_duration(*value))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Duration, D::Error> {
        let text = String::deserialize(deserializer)?;
        super::parse(&text).map_err(serde::de::Error::custom)
    }
}

fn default_memory_max_mib() -> u64 {
    512
}

fn default_masters() -> u16 {
    3
}

fn default_agents() -> u16 {
    2
}

fn default_overlap() -> usize {
    1
}

fn default_weight() -> u32 {
    1
}

fn default_first_after() -> Duration {
    Duration::from_secs(3)
}

fn default_write_within() -> Duration {
    Duration::from_secs(15)
}

fn default_heal_within() -> Duration {
    Duration::from_secs(60)
}

fn default_between() -> DurationRange {
    DurationRange {
        min: Duration::from_secs(2),
        max: Duration::from_secs(5),
    }
}

fn default_lasts() -> DurationRange {
    DurationRange {
        min: Duration::from_millis(500),
        max: Duration::from_secs(3),
    }
}

impl Scenario {
    /// Removes the matching faults, and returns their kinds.
    pub fn leave_out(&mut self, is_excluded: impl Fn(Nemesis) -> bool) -> Vec<Nemesis> {
        let kinds = self.nemesis.iter().map(|fault| fault.kind);
        let left_out: Vec<Nemesis> = kinds.filter(|kind| is_excluded(*kind)).collect();
        self.nemesis.retain(|fault| !is_excluded(fault.kind));
        if let Some(demand) = &mut self.demand {
            demand.retain(|kind| !is_excluded(*kind));
        }
        left_out
    }

    /// Parses a scenario.
    ///
    /// # Errors
    /// When the text is no valid scenario; the error names the field.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let scenario: Self = toml::from_str(text)?;
        anyhow::ensure!(!scenario.nemesis.is_empty(), "'nemesis' is empty");
        anyhow::ensure!(
            scenario.nemesis.iter().all(|fault| fault.weight > 0),
            "'weight' must be at least 1; remove the fault instead"
        );
        anyhow::ensure!(
            scenario.workload.keys > 0,
            "'workload.keys' must be at least 1"
        );
        anyhow::ensure!(
            scenario.overlap > 0,
            "'overlap' is 0; it must be at least 1"
        );
        let kinds = || scenario.nemesis.iter().map(|fault| fault.kind);
        anyhow::ensure!(
            scenario.overlap == 1 || kinds().any(|a| kinds().any(|b| a.can_overlap_with(b))),
            "'overlap' is {}, but no two faults in 'nemesis' can overlap",
            scenario.overlap
        );
        if let Some(kind) = scenario
            .demanded()
            .iter()
            .find(|kind| !scenario.has(**kind))
        {
            anyhow::bail!("'demand' names {}, which is not in 'nemesis'", kind.name());
        }
        if scenario.partitions_agents() {
            anyhow::ensure!(
                !scenario.workload.tasks && scenario.workload.apps == 0,
                "partition-agents needs 'workload.tasks = false' and 'workload.apps = 0', whose invariants allow no \
                 unreachable agent; use 'workload.stateful'"
            );
            if let Some(kind) = kinds().find(|kind| kind.needs_namespaces()) {
                anyhow::bail!(
                    "'nemesis' has partition-agents beside {}; use two scenarios",
                    kind.name()
                );
            }
        }
        anyhow::ensure!(
            !(scenario.workload.stateful && scenario.has(Nemesis::AgentGone)),
            "agent-gone deletes the volumes that 'workload.stateful' checks; remove one of them"
        );
        let workload = &scenario.workload;
        anyhow::ensure!(
            !scenario.has_sick_agent()
                || (workload.apps == 0 && !workload.jobs && !workload.stateful),
            "a sick agent makes commands fail, which the invariants of 'workload.apps', 'jobs' and 'stateful' do not \
             allow; use two scenarios"
        );
        Ok(scenario)
    }

    /// The built-in scenario of this name, or else the file at this path.
    ///
    /// # Errors
    /// When there is neither, or it is no scenario.
    pub fn find(name: &str) -> anyhow::Result<Self> {
        if let Some((_, text)) = EMBEDDED.iter().find(|(built_in, _)| *built_in == name) {
            return Self::parse(text).with_context(|| format!("scenario '{name}'"));
        }
        let path = Path::new(name);
        if !path.exists() {
            let names: Vec<&str> = EMBEDDED.iter().map(|(name, _)| *name).collect();
            anyhow::bail!(
                "'{name}' is neither a file nor a built-in scenario; available: {}",
                names.join(", ")
            );
        }
        let text = read_file(path).with_context(|| format!("cannot read {name}"))?;
        Self::parse(&text).with_context(|| name.to_owned())
    }

    /// The built-in scenarios.
    ///
    /// # Errors
    /// Never, as a test makes sure.
    pub fn embedded() -> anyhow::Result<Vec<Self>> {
        EMBEDDED.iter().map(|(name, _)| Self::find(name)).collect()
    }

    /// The faults that must take effect for a run to pass.
    #[must_use]
    pub fn demanded(&self) -> Vec<Nemesis> {
        match &self.demand {
            Some(demand) => demand.clone(),
            None => self.nemesis.iter().map(|fault| fault.kind).collect(),
        }
    }

    /// Whether an agent needs a machine that can fall sick.
    #[must_use]
    pub fn has_sick_agent(&self) -> bool {
        self.nemesis.iter().any(|fault| fault.kind.sickens_agent())
    }

    /// Whether masters need disks with fault injection.
    #[must_use]
    pub fn needs_faulty_disks(&self) -> bool {
        self.nemesis
            .iter()
            .any(|fault| fault.kind.needs_faulty_disks())
    }

    /// Whether masters need their own network namespaces.
    #[must_use]
    pub fn needs_namespaces(&self) -> bool {
        self.nemesis
            .iter()
            .any(|fault| fault.kind.needs_namespaces())
    }

    /// Whether it has this kind of fault.
    #[must_use]
    pub fn has(&self, kind: Nemesis) -> bool {
        self.nemesis.iter().any(|fault| fault.kind == kind)
    }

    /// Whether agents need proxies to the masters.
    #[must_use]
    pub fn partitions_agents(&self) -> bool {
        self.has(Nemesis::PartitionAgents)
    }

    /// Whether masters need proxies between them.
    #[must_use]
    pub fn needs_link_proxies(&self) -> bool {
        self.nemesis
            .iter()
            .any(|fault| fault.kind.needs_link_proxies())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_scenarios_are_valid_and_named_as_their_files() {
        for (name, _) in EMBEDDED {
            let scenario = Scenario::find(name).expect("a scenario");
            assert_eq!(scenario.name, *name);
            let text = toml_of(&scenario);
            assert_eq!(Scenario::parse(&text).expect(&text), scenario);
        }
    }

    /// A scenario in a report can be parsed again.
    fn toml_of(scenario: &Scenario) -> String {
        let json = serde_json::to_string(scenario).expect("JSON");
        let back: Scenario = serde_json::from_str(&json).expect("the same");
        assert_eq!(back, *scenario);
        EMBEDDED
            .iter()
            .find(|(name, _)| *name == scenario.name)
            .map(|(_, text)| (*text).to_owned())
            .expect("embedded")
    }

    #[test]
    fn every_nemesis_is_in_some_scenario_under_its_own_name() {
        let all = Scenario::embedded().expect("scenarios");
        for kind in Nemesis::ALL {
            let json = serde_json::to_string(&kind).expect("JSON");
            assert_eq!(json, format!("\"{}\"", kind.name()));
            let is_listed = all
                .iter()
                .flat_map(|scenario| &scenario.nemesis)
                .any(|f| f.kind == kind);
            assert!(is_listed, "{}", kind.name());
        }
    }

    #[test]
    fn three_scenarios_demand_all_faults_that_can_be_combined() {
        let demanded = ["everything", "overlapping", "sick-agent"]
            .map(|name| Scenario::find(name).expect("a scenario").demanded());
        let mut others = Nemesis::ALL.to_vec();
        others.retain(|nemesis| !demanded.concat().contains(nemesis));
        assert_eq!(others, [Nemesis::Upgrade, Nemesis::PartitionAgents]);
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let wrong = |text: &str| format!("{:#}", Scenario::parse(text).expect_err("wrong"));
        let fault = "[[nemesis]]\nkind = \"any-kill\"\n";
        let head = "name = \"x\"\nabout = \"y\"\n";
        assert!(wrong(&format!("{head}nemesis = []")).contains("'nemesis' is empty"));
        let text = format!("{head}demand = [\"leader-kill\"]\n{fault}");
        assert!(wrong(&text).contains("leader-kill"));
        let text = format!("{head}{fault}lasts = [\"3s\", \"1s\"]");
        assert!(wrong(&text).contains("minimum 3s exceeds maximum 1s"));
        let text = format!("{head}{fault}often = 3");
        assert!(wrong(&text).contains("often"));
        assert!(wrong(&format!("{head}overlap = 0\n{fault}")).contains("'overlap' is 0"));
        assert!(wrong(&format!("{head}overlap = 2\n{fault}")).contains("no two faults"));
        let partition = fault.replace("any-kill", "partition-agents");
        assert!(wrong(&format!("{head}{partition}")).contains("'workload.tasks = false'"));
        for kind in ["cable-pull", "agent-gone"] {
            let other = fault.replace("any-kill", kind);
            let text =
                format!("{head}[workload]\ntasks = false\nstateful = true\n{partition}{other}");
            assert!(wrong(&text).contains(kind));
        }
    }
}
