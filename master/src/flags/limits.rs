//! Flags for the memory, disk and time limits of Raft replication.

use std::time::Duration;

use regency_raft_store::{EngineKind, Limits, LogConfig};
use regency_state::{FEATURE_LEVEL, FEATURE_LEVEL_FLOOR};

use super::duration::duration;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// Limits of replication. The defaults suit nearly all clusters.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Limits of replication")]
pub struct LimitFlags {
    /// Free space to keep on the disk of the data directory. Below it, client writes are refused until space is freed;
    /// 0 disables the check.
    #[arg(long, default_value_t = 256 * MIB, value_name = "BYTES")]
    pub disk_reserve_bytes: u64,

    /// Maximum size of one write (Raft proposal); a larger call is refused with 413.
    #[arg(long, default_value_t = 4 * MIB, value_name = "BYTES", value_parser = bytes_between(4 * KIB, 16 * MIB))]
    pub max_proposal_bytes: u64,

    /// Maximum total size of the writes in flight; further ones wait, and are refused after `--lease-wait`.
    #[arg(long, default_value_t = 64 * MIB, value_name = "BYTES", value_parser = bytes_between(MIB, 4096 * MIB))]
    pub max_in_flight_bytes: u64,

    /// Time that a write may wait for its commit before its outcome is reported as unknown.
    #[arg(long, default_value = "10secs", value_parser = duration)]
    pub propose_timeout: Duration,

    /// Time that a write waits for a master that is about to lead, or for room under `--max-in-flight-bytes`.
    #[arg(long, default_value = "500ms", value_parser = duration)]
    pub lease_wait: Duration,

    /// Time that a consistent read may wait for its confirmation.
    #[arg(long, default_value = "5secs", value_parser = duration)]
    pub read_timeout: Duration,

    /// Size of the in-memory cache of log entries, from which followers are served without disk reads.
    #[arg(long, default_value_t = 32 * MIB, value_name = "BYTES", value_parser = bytes_between(MIB, 65536 * MIB))]
    pub log_cache_bytes: u64,

    /// Maximum size of the entries in one append message to a follower.
    #[arg(long, default_value_t = MIB, value_name = "BYTES", value_parser = bytes_between(4 * KIB, 32 * MIB))]
    pub max_append_bytes: u64,

    /// Number of log entries between snapshots. A snapshot of more than 1 MiB also waits until the log has grown by its
    /// size.
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_every_entries: u64,

    /// Number of snapshots kept on disk, including the newest. With 1, a master cannot recover by itself from a damaged
    /// snapshot file.
    #[arg(long, default_value_t = 2, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub snapshots_kept: u64,

    /// Age of the last backup above which a problem is listed, and its alert fires; `0s` turns that off.
    #[arg(long, default_value = "25h", value_name = "TIME", value_parser = humantime::parse_duration)]
    pub backup_age_max: Duration,

    /// Number of log entries kept although a snapshot contains them, so that a follower can catch up after a short
    /// outage without a snapshot transfer.
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub log_keep_entries: u64,

    /// Maximum size of the entries in the log. Above it, a snapshot is written and the oldest entries are purged,
    /// however few remain.
    #[arg(long, default_value_t = 1024 * MIB, value_name = "BYTES", value_parser = bytes_between(64 * MIB, u64::MAX))]
    pub log_max_bytes: u64,

    /// Number of log entries between comparisons of the masters' state hashes; use the same on all masters.
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub state_hash_every_entries: u64,

    /// Highest feature level that this master supports. For a staged upgrade, set it to the current level on all
    /// masters.
    #[arg(long, default_value_t = FEATURE_LEVEL, value_name = "N", value_parser = clap::value_parser!(u32).range(i64::from(FEATURE_LEVEL_FLOOR)..=i64::from(FEATURE_LEVEL)))]
    pub feature_level_max: u32,

    /// Maximum number of applied entries whose effects are queued for the leader; on overflow it resyncs from the full
    /// state.
    #[arg(long, default_value_t = 16 * 1024, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_048_576))]
    pub max_effect_batches: u64,
}

fn bytes_between(min: u64, max: u64) -> clap::builder::RangedU64ValueParser<u64> {
    clap::value_parser!(u64).range(min..=max)
}

impl LimitFlags {
    /// The log's configuration, for the given engine.
    #[must_use]
    pub fn log(&self, engine: EngineKind) -> LogConfig {
        LogConfig {
            engine,
            cache_bytes_max: saturating_usize(self.log_cache_bytes),
            snapshot_every_entries: self.snapshot_every_entries,
            keep_entries: self.log_keep_entries,
            bytes_max: self.log_max_bytes,
            append_bytes_max: saturating_usize(self.max_append_bytes),
            state_hash_every_entries: self.state_hash_every_entries,
            disk_reserve_bytes: self.disk_reserve_bytes,
            feature_level_max: self.feature_level_max,
            snapshots_kept: saturating_usize(self.snapshots_kept),
            ..LogConfig::default()
        }
    }

    /// The limits of proposals and reads.
    ///
    /// # Errors
    /// When they contradict each other.
    pub fn limits(&self) -> anyhow::Result<Limits> {
        anyhow::ensure!(
            self.max_proposal_bytes <= self.max_in_flight_bytes,
            "--max-proposal-bytes {} is more than --max-in-flight-bytes {}; raise the second one",
            self.max_proposal_bytes,
            self.max_in_flight_bytes
        );
        for (flag, time) in [
            ("--propose-timeout", self.propose_timeout),
            ("--lease-wait", self.lease_wait),
            ("--read-timeout", self.read_timeout),
        ] {
            anyhow::ensure!(!time.is_zero(), "{flag} is 0; give it a time such as 500ms");
        }
        Ok(Limits {
            proposal_bytes_max: saturating_usize(self.max_proposal_bytes),
            in_flight_bytes_max: saturating_usize(self.max_in_flight_bytes),
            propose_timeout: self.propose_timeout,
            lease_wait: self.lease_wait,
            read_timeout: self.read_timeout,
            effect_batches_max: saturating_usize(self.max_effect_batches),
            ..Limits::default()
        })
    }
}

fn saturating_usize(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        limits: LimitFlags,
    }

    fn parse(args: &[&str]) -> Result<LimitFlags, clap::Error> {
        let args = ["command"].iter().chain(args);
        Command::try_parse_from(args).map(|command| command.limits)
    }

    #[test]
    fn the_defaults_are_those_of_replication() {
        let flags = parse(&[]).expect("defaults");
        assert_eq!(flags.limits().expect("no contradiction"), Limits::default());
        assert_eq!(flags.log(EngineKind::Sled), LogConfig::default());
    }

    #[test]
    fn invalid_values_are_refused_with_the_name_of_the_flag() {
        for bad in [
            ["--max-proposal-bytes", "1"],
            ["--max-proposal-bytes", "999999999"],
            ["--snapshot-every-entries", "0"],
            ["--snapshots-kept", "0"],
            ["--max-append-bytes", "99999999999"],
            ["--log-max-bytes", "1000000"],
        ] {
            let error = parse(&bad).expect_err(bad[0]).to_string();
            assert!(error.contains(bad[0]), "{error}");
        }
        let flags = parse(&[
            "--max-proposal-bytes=8388608",
            "--max-in-flight-bytes=1048576",
        ]);
        let error = flags
            .expect("each is possible")
            .limits()
            .expect_err("not together");
        assert!(
            error.to_string().contains("--max-in-flight-bytes"),
            "{error}"
        );
        let flags = parse(&["--read-timeout", "0s"]).expect("a time");
        assert!(flags.limits().is_err());
    }
}
