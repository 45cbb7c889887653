//! The files behind [`crate::stateful_history`], and the definitions of the apps that write them.
//!
//! These apps test that data survives faults and restores. The *ledger* is a file with one line for each event.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde_json::{Value, json};

use crate::stateful_history::{AppKind, DesiredApp, LedgerEvent, LedgerState, StatefulHistory};

/// The role of the apps.
pub const APP_POOL: &str = "chaos-apps";

/// The script of each instance. It notes in the ledger when it starts, serves and stops, and writes its
/// task id to its volume. It neither serves nor ends immediately, so that a master that does not wait is
/// noticed. Only built-in commands touch files, and the trap only sets a variable, so SIGTERM cannot leave
/// a note half done.
const COMMAND: &str = r#"note() {
    data=-; [ ! -s data/writer ] || read -r data < data/writer
    echo "$1 $APP $MESOS_TASK_ID $REVISION $data" >> "$LEDGER"
}
trap 'stopping=1' TERM
note start
[ ! -d data ] || echo "$MESOS_TASK_ID" > data/writer
sleep 0.5
[ "$stopping" ] || { note serve; : > serving; }
until [ "$stopping" ]; do sleep 5 & wait; done
sleep 0.2; note stop"#;

/// A file to which the operator and the instances append, so that it has their common order.
#[derive(Debug, Clone)]
pub struct StatefulLedger {
    path: PathBuf,
}

impl StatefulLedger {
    /// The ledger in this directory, which is empty until its first note.
    #[must_use]
    pub fn in_dir(dir: &Path) -> Self {
        Self {
            path: dir.join("stateful.ledger"),
        }
    }

    /// Notes that `desired` is about to be applied, and returns its JSON definition.
    ///
    /// # Errors
    /// When the ledger cannot be written.
    pub fn note_apply(&self, desired: &DesiredApp) -> anyhow::Result<Value> {
        self.append(&format!("apply {desired}\n"))?;
        let mut app = json!({
            "id": desired.app, "role": APP_POOL, "cmd": COMMAND, "instances": desired.instances,
            "cpus": 0.1, "mem": 32, "portDefinitions": [], "taskKillGracePeriodSeconds": 60,
            "env": {"LEDGER": self.path, "APP": desired.app, "REVISION": desired.revision.to_string()},
            "labels": {"REGENCY_MIN_UPTIME_SECONDS": "1"},
        });
        match desired.kind {
            AppKind::Database => {
                let volume =
                    json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 16}});
                app["container"] = json!({"type": "MESOS", "volumes": [volume]});
            }
            AppKind::Single => app["labels"]["MARATHON_SINGLE_INSTANCE_APP"] = "true".into(),
            AppKind::Web => {
                app["healthChecks"] = json!([{
                    "protocol": "COMMAND", "command": {"value": r#"test -e "$MESOS_SANDBOX/serving""#},
                    "delaySeconds": 0, "intervalSeconds": 1,
                }]);
            }
        }
        Ok(app)
    }

    pub(crate) fn note_restore(&self) -> anyhow::Result<()> {
        self.append("restore\n")
    }

    fn append(&self, line: &str) -> anyhow::Result<()> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// All lines.
    ///
    /// # Errors
    /// When the ledger cannot be read, or has an invalid line.
    pub fn events(&self) -> anyhow::Result<Vec<LedgerEvent>> {
        let events = complete_lines(&self.path)?.into_iter().map(|line| {
            LedgerEvent::parse(&line).with_context(|| format!("invalid line in ledger: {line}"))
        });
        events.collect()
    }

    /// The apps after the last line.
    ///
    /// # Errors
    /// As [`Self::events`].
    pub fn state(&self) -> anyhow::Result<LedgerState> {
        Ok(LedgerState::replay(&self.events()?))
    }

    /// All lines, and for each volume in these work directories of agents, the id of the task that wrote it last.
    ///
    /// # Errors
    /// As [`Self::events`], or when a volume cannot be read.
    pub fn history(&self, work_dirs: &[PathBuf]) -> anyhow::Result<StatefulHistory> {
        let events = self.events()?;
        let mut volumes = BTreeSet::new();
        for work_dir in work_dirs {
            let dir = work_dir.join("volumes/roles").join(APP_POOL);
            let Some(entries) = unless_missing(fs::read_dir(&dir), &dir)? else {
                continue;
            };
            for volume in entries {
                volumes.extend(complete_lines(&volume?.path().join("writer"))?);
            }
        }
        Ok(StatefulHistory { events, volumes })
    }
}

/// The lines of a file that tasks write: it may not exist yet, and its last line may be in the middle of its write.
///
/// # Errors
/// When it exists and cannot be read.
pub fn complete_lines(path: &Path) -> anyhow::Result<Vec<String>> {
    let text = unless_missing(fs::read_to_string(path), path)?.unwrap_or_default();
    let lines = text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'));
    Ok(lines.map(str::to_owned).collect())
}

fn unless_missing<T>(read: io::Result<T>, path: &Path) -> anyhow::Result<Option<T>> {
    match read {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .with_context(|| format!("cannot read {}", path.display())),
    }
}
