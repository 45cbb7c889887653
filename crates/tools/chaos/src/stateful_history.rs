//! The recorded history of apps that outlive restores: the applied definitions, and what processes and volumes did.
//!
//! A volume holds the id of the last task that started on it. Each task notes which id it found, so the ledger shows
//! whose data it got.
//!
//! The *ledger* is a file to which the operator and the processes append one line for each event.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// The content of a volume that no task has written, or that does not exist.
pub const NO_DATA: &str = "-";

/// The whole ledger, across all restores, and the volumes at its end.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct StatefulHistory {
    /// The lines of the ledger, in order.
    pub events: Vec<LedgerEvent>,
    /// The contents of the volumes on the agents' disks.
    pub volumes: BTreeSet<String>,
}

/// The kinds of app, which differ in the rules that apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AppKind {
    /// Each instance has a persistent volume.
    Database,
    /// Only one process may run.
    Single,
    /// Instances have a health check, and a `minimumHealthCapacity` of 1.
    Web,
}

impl AppKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Database, Self::Single, Self::Web];

    /// Its name in the ledger.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Single => "single",
            Self::Web => "web",
        }
    }
}

/// A definition of an app that the operator applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredApp {
    /// The id of the app.
    pub app: String,
    /// Its kind.
    pub kind: AppKind,
    /// A new revision replaces all instances.
    pub revision: usize,
    /// The number of instances.
    pub instances: usize,
}

impl fmt::Display for DesiredApp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.name();
        write!(
            f,
            "{} {kind} {} {}",
            self.app, self.revision, self.instances
        )
    }
}

/// A line that the process of an instance wrote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessNote {
    /// The id of its app.
    pub app: String,
    /// The id of its task.
    pub task: String,
    /// The revision that it runs.
    pub revision: usize,
    /// The content of its volume at that moment, or [`NO_DATA`].
    pub data: String,
}

/// A line of the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
pub enum LedgerEvent {
    /// The operator is about to apply a definition.
    Apply(DesiredApp),
    /// The operator is about to restore a backup.
    Restore,
    /// A process started, and has not written to its volume yet.
    Start(ProcessNote),
    /// A process began to serve.
    Serve(ProcessNote),
    /// A process exits after SIGTERM.
    Stop(ProcessNote),
}

impl LedgerEvent {
    /// Parses `restore`, `apply APP KIND REVISION INSTANCES` or `start|serve|stop APP TASK REVISION DATA`.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split(' ').collect();
        match fields[..] {
            ["restore"] => Some(Self::Restore),
            ["apply", app, kind, revision, instances] => Some(Self::Apply(DesiredApp {
                app: app.to_owned(),
                kind: AppKind::ALL.into_iter().find(|it| it.name() == kind)?,
                revision: revision.parse().ok()?,
                instances: instances.parse().ok()?,
            })),
            [event, app, task, revision, data] => {
                let note = ProcessNote {
                    app: app.to_owned(),
                    task: task.to_owned(),
                    revision: revision.parse().ok()?,
                    data: data.to_owned(),
                };
                match event {
                    "start" => Some(Self::Start(note)),
                    "serve" => Some(Self::Serve(note)),
                    "stop" => Some(Self::Stop(note)),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

/// An app at one line of the ledger.
#[derive(Debug, Clone)]
pub struct AppState {
    /// The definition that the operator applied last.
    pub desired: DesiredApp,
    /// The number of definitions that differed from the one before.
    pub n_changes: usize,
    /// The revision of each task whose process runs.
    pub running: BTreeMap<String, usize>,
    /// Those of `running` that serve.
    pub serving: BTreeSet<String>,
    /// The contents of volumes without a process, the most recently used one last.
    pub idle_volumes: Vec<String>,
}

impl AppState {
    /// Whether exactly the desired processes run and serve.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.running.len() == self.desired.instances
            && self.serving.len() == self.desired.instances
            && self.running.values().all(|it| *it == self.desired.revision)
    }
}

/// All apps at one line of the ledger.
#[derive(Debug, Clone, Default)]
pub struct LedgerState {
    /// The apps that the operator has applied, by id.
    pub apps: BTreeMap<String, AppState>,
    /// Whether the operator has applied nothing since a restore.
    pub is_after_restore: bool,
}

impl LedgerState {
    /// The state after all these events.
    #[must_use]
    pub fn replay(events: &[LedgerEvent]) -> Self {
        let mut state = Self::default();
        for event in events {
            state.advance(event);
        }
        state
    }

    /// Moves on by one line.
    pub fn advance(&mut self, event: &LedgerEvent) {
        match event {
            LedgerEvent::Restore => self.is_after_restore = true,
            LedgerEvent::Apply(desired) => {
                self.is_after_restore = false;
                let app = self
                    .apps
                    .entry(desired.app.clone())
                    .or_insert_with(|| AppState {
                        desired: desired.clone(),
                        n_changes: 0,
                        running: BTreeMap::new(),
                        serving: BTreeSet::new(),
                        idle_volumes: Vec::new(),
                    });
                app.n_changes += usize::from(app.desired != *desired);
                app.desired = desired.clone();
            }
            LedgerEvent::Start(note) => {
                if let Some(app) = self.apps.get_mut(&note.app) {
                    app.running.insert(note.task.clone(), note.revision);
                    app.idle_volumes.retain(|data| *data != note.data);
                }
            }
            LedgerEvent::Serve(note) => {
                if let Some(app) = self.apps.get_mut(&note.app) {
                    app.serving.insert(note.task.clone());
                }
            }
            LedgerEvent::Stop(note) => {
                if let Some(app) = self.apps.get_mut(&note.app) {
                    app.running.remove(&note.task);
                    app.serving.remove(&note.task);
                    if app.desired.kind == AppKind::Database {
                        // The task has written its id to the volume, so that id is the volume's content.
                        app.idle_volumes.push(note.task.clone());
                    }
                }
            }
        }
    }
}
