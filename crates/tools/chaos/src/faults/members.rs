//! Membership faults: leadership transfers, replaced masters, and lost data directories.
//!
//! A `Finding` is an error that blames the cluster, not this tool.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use regency_api::members::{MemberChange, ReplaceMember, TransferLeader};
use regency_operator::Request;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member, NewMaster, ProcessState};
use crate::finding::Finding;

/// Timeout of one request to change the members.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of a membership change, including all retries.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause before a change is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl<D: Driver> FaultInjector<'_, D> {
    /// Transfers leadership to any other master.
    pub(super) async fn transfer_leadership(&mut self) -> anyhow::Result<FaultEffect> {
        let Some(old_leader) = self.wait_for_leader().await else {
            return Ok(FaultEffect::none("no leader"));
        };
        let transfer = MemberChange::TransferLeader(TransferLeader { to: None });
        let result = self.send_member_change(&transfer).await;
        let deadline = Instant::now() + super::STATE_CHANGE_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(leader) = self.wait_for_leader().await
                && leader.term > old_leader.term
            {
                let has_moved = leader.node_id != old_leader.node_id;
                return Ok(FaultEffect {
                    targets: vec![format!("master {}", old_leader.node_id)],
                    n_observed_effects: u64::from(has_moved),
                    evidence: format!(
                        "from master {} in term {} to master {} in term {}",
                        old_leader.node_id, old_leader.term, leader.node_id, leader.term
                    ),
                });
            }
            sleep(super::POLL_INTERVAL).await;
        }
        Ok(FaultEffect::none(match result {
            Ok(()) => "the term did not change".to_owned(),
            Err(error) => error.to_string(),
        }))
    }

    /// Sends a membership change to the leader; returns the reason of a refusal.
    async fn send_member_change(&self, change: &MemberChange) -> anyhow::Result<()> {
        let leader = self.wait_for_leader().await.context("no leader")?;
        let masters = self.record.masters();
        let master = masters.get(&leader.node_id).context("unknown leader")?;
        let request = Request::member_change(change, CALL_TIMEOUT);
        match request.send(&self.http, &master.http).await {
            Ok(answer) if answer.status.is_success() => Ok(()),
            Ok(answer) => anyhow::bail!("{}: {}", answer.status, answer.text()),
            Err(error) => Err(error.into()),
        }
    }

    /// Retries a membership change until it succeeds. A change that is refused for too long is a finding.
    pub(super) async fn change_members(&self, change: &MemberChange) -> anyhow::Result<()> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        loop {
            match self.send_member_change(change).await {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() >= deadline => {
                    let message = format!("POST {} with {}", change.route(), json!(change));
                    let message =
                        format!("{message} was still refused after {CHANGE_TIMEOUT:?}: {error}");
                    return Err(Finding(message).into());
                }
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Replaces a master, dead or alive, by a new one.
    pub(super) async fn replace_master(&mut self, old: u64) -> anyhow::Result<NewMaster> {
        let result = self.add_and_swap(old).await;
        let member = Member::master(old);
        if result.is_err() && self.driver.observe(member).await? == ProcessState::Gone {
            // Its data may be missing or damaged, so it must not be restarted.
            self.driver.forget(member).await?;
        }
        result
    }

    async fn add_and_swap(&mut self, old: u64) -> anyhow::Result<NewMaster> {
        let new = self.driver.start_new_master().await?;
        self.change_members(&new.add_request()).await?;
        let replace = ReplaceMember {
            old,
            new: new.id,
            force: BTreeSet::new(),
        };
        self.change_members(&MemberChange::Replace(replace)).await?;
        self.record.replace_master(old, new.id, new.http.clone());
        self.driver.forget(Member::master(old)).await?;
        Ok(new)
    }

    /// Replaces a healthy master.
    pub(super) async fn churn_membership(
        &mut self,
        random_bits: u64,
    ) -> anyhow::Result<FaultEffect> {
        let old = self.choose_members(Kind::Master, random_bits, 1);
        let Some(old) = old.first() else {
            return Ok(FaultEffect::none("no master"));
        };
        let new = self.replace_master(old.id).await?;
        Ok(FaultEffect {
            targets: vec![old.to_string()],
            n_observed_effects: 1,
            evidence: format!("master {} replaced {old}", new.id),
        })
    }

    /// Kills a master, deletes its data, and replaces it by a new one.
    pub(super) async fn delete_data_dir(
        &mut self,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let old = self.choose_members(Kind::Master, random_bits, 1);
        let Some(old) = old.first().copied() else {
            return Ok(FaultEffect::none("no master"));
        };
        let dir = self.driver.data_dir(old).context("no data directory")?;
        self.begin_absence(&[old], "loss");
        self.driver.kill(old).await?;
        let is_gone = self.wait_for_state(old, ProcessState::Gone).await?;
        let is_deleted = if is_gone {
            remove_all_below(&dir)?
        } else {
            false
        };
        self.hold(duration).await?;
        let new = self.replace_master(old.id).await?;
        Ok(FaultEffect {
            targets: vec![old.to_string()],
            n_observed_effects: u64::from(is_deleted),
            evidence: format!("data directory deleted; replaced by master {}", new.id),
        })
    }
}

/// Empties a directory, which may be a mount point; returns whether it is empty.
pub(super) fn remove_all_below(dir: &Path) -> anyhow::Result<bool> {
    let list =
        || std::fs::read_dir(dir).with_context(|| format!("cannot access {}", dir.display()));
    for entry in list()? {
        let path = entry?.path();
        let result = if path.is_dir() {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        result.with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(list()?.next().is_none())
}
