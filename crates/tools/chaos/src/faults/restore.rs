//! The `snapshot-restore` fault: loses all masters, and restores a new cluster from a backup.
//!
//! A restored cluster is cautious, because its backup may be outdated. It first waits for its agents, and it
//! *holds* (does not act on) outdated apps and the maintenance schedule until the operator confirms them. The fault
//! also plays that operator.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_api::members::{MemberChange, MemberIds};
use regency_api::problems::ProblemReport;
use regency_api::routes::PROBLEMS;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind};
use crate::history::{OperationOutcome, SampleContent};
use crate::recorder::Recorder;
use crate::schedule::Step;
use crate::stateful_ledger::StatefulLedger;
use crate::workload::operator;
use crate::workload::stateful::StatefulClient;

/// Timeout for a `regency snapshot` command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of each wait for the cluster: for a read, a write, deployments, or the return of all masters and agents.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for a response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of backup attempts; a backup is repeated if something changed during it.
const BACKUPS_MAX: usize = 5;
/// Paths of the operator settings that a backup must preserve.
const SETTINGS_PATHS: [&str; 3] = ["/weights", "/quota", "/maintenance/schedule"];
/// A role whose weight is set after the backup, and so must be missing after the restore.
const ROLE_AFTER_BACKUP: &str = "chaos-too-late";

/// The content of a cluster that a backup must preserve.
#[derive(Debug, Clone, PartialEq)]
struct ClusterContent {
    settings: Vec<Value>,
    /// Id and address of each agent.
    agents: BTreeSet<(String, String)>,
}

impl<D: Driver> FaultInjector<'_, D> {
    /// Makes a backup, stops all masters permanently, and restores the cluster from it. Later writes are lost by
    /// design, so no other client may be active. The fault makes such writes itself, to outdate the backup. The restored
    /// cluster is left alone for the duration of the step.
    pub(super) async fn restore(&mut self, step: &Step) -> anyhow::Result<FaultEffect> {
        let file = self.scratch.join(format!("{}.backup", step.at_ms));
        let backed_up = self.backup(&file).await?;
        self.write_after_backup().await?;
        if let Some(mut apps) = self.stateful_client(&format!("backup-{}", step.at_ms))? {
            let changed = tokio::time::timeout(
                WAIT_TIMEOUT,
                apps.change_apps_after_backup(step.random_bits),
            )
            .await;
            changed.context("the deployments after the backup timed out")??;
        }
        let n_masters = self.members_of_kind(Kind::Master).len();
        let old_addresses = self.record.addresses();

        let voters = self.start_restored_masters(&file, n_masters).await?;
        self.wait_until_restored(&backed_up).await?;
        sleep(Duration::from_millis(step.lasts_ms)).await;
        self.confirm_apps_and_maintenance(step).await?;
        let restored = self.read_content().await?;
        anyhow::ensure!(
            restored == backed_up,
            "the restored cluster has {restored:?}, but the backup was made of {backed_up:?}"
        );
        std::fs::remove_file(&file).with_context(|| format!("cannot access {}", file.display()))?;
        Ok(FaultEffect {
            targets: old_addresses,
            n_observed_effects: 1,
            evidence: format!(
                "masters {voters:?} run on the backup, with {} agents and all settings",
                backed_up.agents.len()
            ),
        })
    }

    /// Replaces all masters: the first new master starts from the backup, and the others join it. Returns their ids.
    async fn start_restored_masters(
        &mut self,
        backup: &Path,
        n_masters: usize,
    ) -> anyhow::Result<Vec<u64>> {
        let first = self.driver.restore_cluster(backup).await?;
        self.record = Arc::new(Recorder::new([(first.id, first.http)]));
        let mut voters = vec![first.id];
        let mut others = Vec::new();
        for _ in 1..n_masters {
            let new = self.driver.start_new_master().await?;
            self.change_members(&new.add_request()).await?;
            others.push(new.id);
            self.record.add_master(new.id, new.http);
        }
        if !others.is_empty() {
            let learners = MemberIds {
                ids: others.iter().copied().collect(),
                force: [].into(),
            };
            self.change_members(&MemberChange::Promote(learners))
                .await?;
        }
        voters.extend(others);
        Ok(voters)
    }

    /// Saves a snapshot; returns the content of the cluster, which was the same right before and after.
    async fn backup(&self, file: &Path) -> anyhow::Result<ClusterContent> {
        let mut before = self.read_content().await?;
        for _ in 0..BACKUPS_MAX {
            // Saving never replaces a file.
            if file.exists() {
                std::fs::remove_file(file)?;
            }
            self.snapshot_command("save", &[OsStr::new("--consistent"), file.as_os_str()])
                .await?;
            let after = self.read_content().await?;
            if after == before {
                return Ok(after);
            }
            before = after;
        }
        anyhow::bail!("settings changed during the backup")
    }

    async fn snapshot_command(&self, verb: &str, args: &[&OsStr]) -> anyhow::Result<()> {
        let masters = self.record.addresses().join(",");
        let mut command = tokio::process::Command::new(&self.program);
        command
            .args(["snapshot", verb, "--masters", &masters])
            .args(args)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = tokio::time::timeout(COMMAND_TIMEOUT, command.output()).await;
        let output = output.with_context(|| format!("'snapshot {verb}' timed out"))??;
        let error = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(
            output.status.success(),
            "'snapshot {verb}' failed: {}",
            error.trim()
        );
        Ok(())
    }

    /// Commits a write that the backup does not contain.
    async fn write_after_backup(&self) -> anyhow::Result<()> {
        let call = json!({
            "type": "UPDATE_WEIGHTS",
            "update_weights": {"weight_infos": [{"role": ROLE_AFTER_BACKUP, "weight": 7}]},
        });
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            let Some(leader) = self.wait_for_leader().await else {
                continue;
            };
            let (outcome, _master) =
                operator::write(&self.http, &self.record, leader.node_id, &call).await;
            if outcome == OperationOutcome::Written {
                return Ok(());
            }
        }
        anyhow::bail!("no write succeeded after the backup")
    }

    /// A client at the current masters, if the scenario has apps that outlive a restore.
    fn stateful_client(&self, name: &str) -> anyhow::Result<Option<StatefulClient>> {
        let Some(dir) = self.driver.ledger_dir() else {
            return Ok(None);
        };
        let ledger = StatefulLedger::in_dir(&dir);
        let has_apps = !ledger.events()?.is_empty();
        Ok(has_apps.then(|| StatefulClient::new(&self.record, name, ledger)))
    }

    /// Follows the runbook: applies the current definitions, and then releases the maintenance schedule.
    async fn confirm_apps_and_maintenance(&self, step: &Step) -> anyhow::Result<()> {
        if let Some(mut apps) = self.stateful_client(&format!("restore-{}", step.at_ms))? {
            let applied = tokio::time::timeout(WAIT_TIMEOUT, apps.apply_again()).await;
            applied.context("applying the apps after the restore timed out")??;
        }
        if !self.subjects_awaited_by_restore().await?.is_empty() {
            self.snapshot_command("release", &[]).await?;
        }
        Ok(())
    }

    /// What the restored cluster still waits for, according to its problem report: `"cluster"` while it awaits agents,
    /// and each machine whose maintenance is held.
    async fn subjects_awaited_by_restore(&self) -> anyhow::Result<Vec<String>> {
        let report: ProblemReport = serde_json::from_value(self.consistent_get(PROBLEMS).await?)?;
        let waits = report
            .problems
            .into_iter()
            .filter(|problem| problem.runbook == "restore-waits");
        Ok(waits.map(|problem| problem.subject).collect())
    }

    async fn restore_awaits_agents(&self) -> anyhow::Result<bool> {
        let subjects = self.subjects_awaited_by_restore().await?;
        Ok(subjects.iter().any(|subject| subject == "cluster"))
    }

    /// Reads the content of the cluster from any master.
    async fn read_content(&self) -> anyhow::Result<ClusterContent> {
        let mut settings = Vec::new();
        for path in SETTINGS_PATHS {
            settings.push(self.consistent_get(path).await?);
        }
        let SampleContent::Agents(agents) = self.sample_agents().await?.content else {
            anyhow::bail!("unexpected list of agents");
        };
        let agents = agents.into_iter().map(|agent| (agent.id, agent.address));
        Ok(ClusterContent {
            settings,
            agents: agents.collect(),
        })
    }

    async fn consistent_get(&self, path: &str) -> anyhow::Result<Value> {
        let path = format!("{path}?consistent=true");
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            for address in self.record.addresses() {
                let answer = self.http.get(&address, &path, ANSWER_TIMEOUT).await;
                if let Ok(answer) = answer
                    && answer.status.is_success()
                {
                    return Ok(serde_json::from_slice(&answer.body)?);
                }
            }
            sleep(super::POLL_INTERVAL).await;
        }
        anyhow::bail!("no master responds to {path}")
    }

    /// Waits until all masters follow one leader with all agents, and the cluster acts again.
    async fn wait_until_restored(&self, backed_up: &ClusterContent) -> anyhow::Result<()> {
        let n_masters = self.record.masters().len();
        let n_agents = backed_up.agents.len() as u64;
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let statuses = self.statuses().await;
            let leader = crate::status::leader(&statuses);
            let are_all_connected = leader.is_some_and(|leader| {
                leader.counts.agents_attached >= n_agents
                    && statuses.len() == n_masters
                    && statuses.iter().all(|status| status.term == leader.term)
            });
            if are_all_connected && !self.restore_awaits_agents().await? {
                return Ok(());
            }
            anyhow::ensure!(
                Instant::now() < deadline,
                "the restored cluster is incomplete after {WAIT_TIMEOUT:?}"
            );
            sleep(super::POLL_INTERVAL).await;
        }
    }
}
