//! The `bit-flip` fault: corrupts one bit in a follower's data directory, and observes its reaction after a restart.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use regency_api::status::Status;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member, ProcessExit, ProcessState};
use crate::finding::ensure_or_finding;
use crate::history::{Corruption, CorruptionReaction};

/// Timeout for a corrupted master to report the corruption or become a follower.
const REACTS_WITHIN: Duration = Duration::from_secs(30);

impl<D: Driver> FaultInjector<'_, D> {
    /// Kills a follower for `duration`, flips a bit in one of its files, and observes its reaction.
    /// `random_bits` chooses follower and bit. The follower is replaced in any case: damage in data that it has not
    /// read yet would be found during another fault.
    pub(super) async fn corrupt_follower(
        &mut self,
        random_bits: u64,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let Some(leader) = self.wait_for_leader().await else {
            return Ok(FaultEffect::none("no leader"));
        };
        // All masters, in random order.
        let masters = self.choose_members(Kind::Master, random_bits, usize::MAX);
        let victim = masters
            .into_iter()
            .find(|master| master.id != leader.node_id);
        let Some(victim) = victim else {
            return Ok(FaultEffect::none("no master besides the leader"));
        };
        let dir = self.driver.data_dir(victim).context("no data directory")?;
        self.begin_absence(&[victim], "corruption");
        self.driver.kill(victim).await?;
        anyhow::ensure!(
            self.wait_for_state(victim, ProcessState::Gone).await?,
            "{victim} is still running"
        );
        self.hold(duration).await?;
        let description = flip_bit(&dir, random_bits)?;
        self.record.count_restart(victim.id);
        self.driver.start(victim).await?;
        let reaction = self.wait_for_reaction(victim).await?;
        let evidence = format!("{description}: {reaction}");
        self.record.history().corruptions.push(Corruption {
            at_us: self.record.now_us(),
            master: victim.id,
            description,
            reaction,
        });
        if self.driver.observe(victim).await? != ProcessState::Gone {
            self.driver.kill(victim).await?;
        }
        self.replace_master(victim.id).await?;
        Ok(FaultEffect {
            targets: vec![victim.to_string()],
            n_observed_effects: 1,
            evidence,
        })
    }

    /// Waits until a damaged master exits, or follows with a state that can be compared.
    pub(super) async fn wait_for_reaction(
        &mut self,
        victim: Member,
    ) -> anyhow::Result<CorruptionReaction> {
        let deadline = Instant::now() + REACTS_WITHIN;
        // The leader's applied index when the victim first responds. Only later digests count: the victim may have
        // computed earlier ones before it read the damaged data.
        let mut newer_than = None;
        let mut is_following = false;
        while Instant::now() < deadline {
            if self.driver.observe(victim).await? == ProcessState::Gone {
                return self.reaction_from_exit(victim);
            }
            let statuses = self.statuses().await;
            let leader = crate::status::leader(&statuses);
            let victim_status = statuses.iter().find(|status| status.node_id == victim.id);
            if let (Some(leader), Some(victim_status)) = (leader, victim_status) {
                if victim_status.halted.is_some() {
                    let is_gone = self.wait_for_state(victim, ProcessState::Gone).await?;
                    ensure_or_finding(is_gone, || format!("{victim} halted, but did not exit"))?;
                    return self.reaction_from_exit(victim);
                }
                let newer_than = *newer_than.get_or_insert(leader.applied_index);
                is_following |= victim_status.applied_index >= leader.applied_index;
                if let Some(reaction) = compare_digests(&statuses, victim_status, newer_than) {
                    return Ok(reaction);
                }
            }
            sleep(super::POLL_INTERVAL).await;
        }
        // No digest could be compared in time. Either the victim follows the leader with a state that could not be
        // verified (`Unseen`), or it has neither caught up nor exited (`Silent`).
        Ok(if is_following {
            CorruptionReaction::Unseen
        } else {
            CorruptionReaction::Silent
        })
    }

    /// Classifies the expected exit of a master. Exits of other members are recorded as crashes.
    fn reaction_from_exit(&mut self, victim: Member) -> anyhow::Result<CorruptionReaction> {
        let exits = self.driver.crashes()?.into_iter();
        let (victim_exits, others): (Vec<_>, Vec<_>) =
            exits.partition(|exit| exit.member == victim);
        self.record.add_crashes(&others);
        let message: Vec<String> = victim_exits.iter().map(ProcessExit::to_string).collect();
        let message = message.join("; ");
        Ok(if victim_exits.iter().all(ProcessExit::is_orderly) {
            CorruptionReaction::Refused { message }
        } else {
            CorruptionReaction::Crashed { message }
        })
    }
}

/// Compares the victim's state digest with that of another master at the same log index. Returns `None`
/// unless both have a digest at an index after `newer_than`.
fn compare_digests(
    statuses: &[Status],
    victim_status: &Status,
    newer_than: u64,
) -> Option<CorruptionReaction> {
    let own_hash = victim_status.state_hash.as_ref();
    let own_hash = own_hash.filter(|hash| hash.index > newer_than)?;
    let others = statuses
        .iter()
        .filter(|status| status.node_id != victim_status.node_id);
    let mut hashes = others.filter_map(|status| status.state_hash.as_ref());
    let other = hashes.find(|hash| hash.index == own_hash.index)?;
    Some(if other.digest == own_hash.digest {
        CorruptionReaction::Repaired
    } else {
        CorruptionReaction::Differs {
            digests: format!(
                "{} at index {}; other masters have {}",
                own_hash.digest, own_hash.index, other.digest
            ),
        }
    })
}

/// Flips a bit in a file below `dir`, and describes which. `random_bits` chooses file and bit.
fn flip_bit(dir: &Path, random_bits: u64) -> anyhow::Result<String> {
    let mut files = Vec::new();
    collect_files(dir, &mut files)?;
    files.sort();
    anyhow::ensure!(
        !files.is_empty(),
        "{} has no files with data",
        dir.display()
    );
    let path = &files[usize::try_from(random_bits % files.len() as u64)?];
    let mut bytes =
        std::fs::read(path).with_context(|| format!("cannot access {}", path.display()))?;
    // Space that was reserved and never written holds nothing that could be damaged.
    let n_used = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(1, |last| last + 1);
    // The remainder of this division has chosen the file, and the quotient chooses the bit.
    let remaining_randomness = random_bits / files.len() as u64;
    let n_used_bits = n_used as u64 * 8;
    let bit = remaining_randomness % n_used_bits;
    let offset = usize::try_from(bit / 8)?;
    bytes[offset] ^= 1 << (bit % 8);
    std::fs::write(path, &bytes).with_context(|| format!("cannot write {}", path.display()))?;
    let name = path.strip_prefix(dir).unwrap_or(path).display();
    Ok(format!(
        "bit {} of byte {offset} of {n_used} flipped in {name}",
        bit % 8
    ))
}

fn collect_files(dir: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in
        std::fs::read_dir(dir).with_context(|| format!("cannot access {}", dir.display()))?
    {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let path = entry.path();
        if metadata.is_dir() {
            collect_files(&path, files)?;
        } else if metadata.is_file() && metadata.len() > 0 {
            files.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_repaired_only_if_its_digest_matches_another_at_a_new_entry() {
        let status = |node_id: u64, index: u64, digest: &str| -> Status {
            let status = serde_json::json!({
                "node_id": node_id, "term": 1, "role": "follower", "serving": false,
                "applied_index": 99, "agents_attached": 0, "updates_unacknowledged": 0,
                "state_hash": {"index": index, "digest": digest}, "halted": null, "leader": null,
            });
            serde_json::from_value(status).expect("a status")
        };
        let of = |victim_status: Status| {
            compare_digests(
                &[status(1, 50, "a"), victim_status.clone()],
                &victim_status,
                40,
            )
        };
        assert_eq!(of(status(2, 50, "a")), Some(CorruptionReaction::Repaired));
        assert!(matches!(
            of(status(2, 50, "b")),
            Some(CorruptionReaction::Differs { .. })
        ));
        assert_eq!(of(status(2, 100, "a")), None, "nobody else is there yet");
        let old = status(2, 50, "a");
        assert_eq!(
            compare_digests(&[status(1, 50, "a"), old.clone()], &old, 50),
            None
        );
    }

    #[test]
    fn one_bit_of_one_file_differs() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("below")).expect("a directory");
        let path = dir.path().join("below/log");
        let before = vec![7_u8; 1000];
        std::fs::write(&path, &before).expect("a file");
        for random_bits in [0, 1, 77_777, u64::MAX] {
            let message = flip_bit(dir.path(), random_bits).expect("a file to damage");
            assert!(message.contains("below/log"), "{message}");
            let now = std::fs::read(&path).expect("a file");
            let differ = now.iter().zip(&before).map(|(a, b)| (a ^ b).count_ones());
            assert_eq!(differ.sum::<u32>(), 1);
            std::fs::write(&path, &before).expect("a file");
        }
    }
}
