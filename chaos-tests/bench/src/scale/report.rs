//! The report of `regency-bench cluster`: durations and counts for each phase, and violations.

use serde::Serialize;

use crate::raft::table;

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) agents: u32,
    pub(super) tasks: u64,
    pub(super) agents_per_connection: u32,
    pub(super) phases: Vec<Phase>,
    /// Seconds from killing agents until the first and the last was reported as lost.
    pub(super) killed_agents_lost_after_s: Option<[f64; 2]>,
    /// Violated guarantees; empty after a good run.
    pub(super) violations: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Phase {
    pub(super) name: &'static str,
    pub(super) seconds: f64,
    /// The increase of the term.
    pub(super) elections: u64,
    pub(super) attempts: u64,
    pub(super) deferred: u64,
    pub(super) detached: u64,
    pub(super) resubscriptions: u64,
    /// At its end.
    pub(super) tasks_running: u64,
    /// The greatest election timeout in force at the leader then.
    pub(super) election_timeout_ms: u64,
    /// The resident memory of the leader then.
    pub(super) leader_mib: u64,
    /// The increase of the log index.
    pub(super) entries: u64,
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "{} simulated agents, {} tasks", self.agents, self.tasks)?;
        if self.agents_per_connection > 1 {
            let n = self.agents_per_connection;
            writeln!(f, "{n} agents share a connection")?;
        }
        let mut table = table::new(&[
            "phase",
            "s",
            "elections",
            "attempts",
            "deferred",
            "detached",
            "resubscribed",
            "running",
            "timeout ms",
            "MiB",
            "entries",
        ]);
        for phase in &self.phases {
            let counts = [
                phase.elections,
                phase.attempts,
                phase.deferred,
                phase.detached,
                phase.resubscriptions,
                phase.tasks_running,
                phase.election_timeout_ms,
                phase.leader_mib,
                phase.entries,
            ];
            let first = [phase.name.to_owned(), format!("{:.1}", phase.seconds)];
            table.add_row(first.into_iter().chain(counts.map(|n| n.to_string())));
        }
        writeln!(f, "{table}")?;
        if let Some([first, last]) = self.killed_agents_lost_after_s {
            writeln!(
                f,
                "killed agents were marked unreachable after {first:.0} to {last:.0} s"
            )?;
        }
        match self.violations.is_empty() {
            true => write!(f, "nothing was lost"),
            false => write!(f, "FAILED: {}", self.violations.join("; ")),
        }
    }
}
