//! The outcome of a simulated cluster run: the verdicts of `regency chaos`, and counts of the injected faults.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use regency_chaos::history::{History, OperationOutcome, RegisterCall};
use regency_chaos::report::{Report, RunResult};

use crate::run::Outcome;

/// Counts of the faults that the simulation itself injects.
#[derive(Debug, Default)]
pub(super) struct FaultCounts {
    pub(super) killed: u64,
    pub(super) power_cuts: u64,
    /// Files and directory entries that power cuts lost.
    pub(super) unsynced_lost: u64,
    /// Times that a log writer waited for a slow disk.
    pub(super) disk_waits: u64,
    /// Times that a log was synced within the call that wrote it.
    pub(super) inline_syncs: u64,
    /// Times that a link stalled between a master and an agent, and between a master and the clients.
    pub(super) agents_silenced: u64,
    pub(super) clients_silenced: u64,
    /// A failure of the simulation itself.
    pub(super) trouble: Option<String>,
}

/// Invariants that the simulator cannot test.
const NOT_TRIED: [&str; 6] = ["I8", "I14", "I15", "I17", "I18", "I19"];

pub(super) fn from_report(report: &Report, counts: &FaultCounts, simulated_ms: u64) -> Outcome {
    let violation = match report.result {
        RunResult::Passed | RunResult::Inconclusive => None,
        RunResult::Failed => report
            .verdicts
            .iter()
            .find(|verdict| verdict.n_violations > 0)
            .map(|verdict| (verdict.id.clone(), verdict.violations.join("; "))),
        RunResult::HarnessError => Some(("harness".to_owned(), report.reasons.join("; "))),
    };
    let trouble = counts.trouble.clone();
    let violation = trouble
        .map(|trouble| ("harness".to_owned(), trouble))
        .or(violation);
    let in_doubt = regency_raft_store::simulation::take_sent_in_doubt();
    let in_doubt = in_doubt.map(|what| ("I7".to_owned(), format!("a leader in doubt sent {what}")));
    let violation = violation.or(in_doubt);
    let history = &report.history;
    Outcome {
        violation,
        fingerprint: fingerprint(history),
        trace: trace(report),
        counts: Vec::new(),
        seen: event_counts(report, counts),
        simulated_ms,
        answered: written(history),
        recovery: None,
    }
}

fn written(history: &History) -> u64 {
    let written = history.operations.iter().filter(|operation| {
        matches!(operation.call, RegisterCall::Write(_))
            && operation.outcome == OperationOutcome::Written
    });
    written.count() as u64
}

/// A number that equal runs have in common.
fn fingerprint(history: &History) -> u64 {
    let mut hash = DefaultHasher::new();
    format!("{history:?}").hash(&mut hash);
    hash.finish()
}

fn trace(report: &Report) -> Vec<String> {
    let mut lines: Vec<(u64, String)> = report
        .history
        .leaders
        .iter()
        .map(|at| match at.master {
            Some(master) => (
                at.at_us,
                format!("master {master} leads term {} as far as is seen", at.term),
            ),
            None => (at.at_us, "nobody leads as far as is seen".to_owned()),
        })
        .collect();
    for strike in &report.strikes {
        let name = strike.nemesis.name();
        lines.push((strike.from_us, format!("{name}: {}", strike.evidence)));
        lines.push((strike.to_us, format!("{name} is over")));
    }
    lines.sort_by_key(|(at_us, _)| *at_us);
    let mut trace: Vec<String> = lines
        .into_iter()
        .map(|(at_us, what)| format!("{:>7} {what}", at_us / 1000))
        .collect();
    if let Some(ms) = report.history.healed_after_ms {
        trace.push(format!("        healed {ms} ms after the faults ended"));
    }
    for verdict in &report.verdicts {
        for violation in &verdict.violations {
            trace.push(format!("    !!! {}: {violation}", verdict.id));
        }
    }
    trace
}

/// Counts of events by name. A campaign in which one of them never occurred is void.
fn event_counts(report: &Report, counts: &FaultCounts) -> BTreeMap<String, u64> {
    let history = &report.history;
    let mut seen: BTreeMap<String, u64> = BTreeMap::new();
    for (nemesis, coverage) in &report.coverage {
        seen.insert(format!("{} struck", nemesis.name()), coverage.struck);
    }
    for verdict in &report.verdicts {
        if !NOT_TRIED.contains(&verdict.id.as_str()) {
            let what = format!("facts that could break {}", verdict.id);
            seen.insert(what, verdict.checked);
        }
    }
    let of = |wanted: fn(&OperationOutcome) -> bool| {
        let outcomes = history.operations.iter().map(|operation| operation.outcome);
        outcomes.filter(wanted).count() as u64
    };
    let own = [
        ("a process was killed", counts.killed),
        ("a machine lost its power", counts.power_cuts),
        ("a power cut took what was not synced", counts.unsynced_lost),
        ("a disk let the log writer wait", counts.disk_waits),
        ("a disk synced inline", counts.inline_syncs),
        (
            "an agent's link to a master was silent",
            counts.agents_silenced,
        ),
        (
            "clients' link to a master was silent",
            counts.clients_silenced,
        ),
        ("another leader was seen", history.leaders.len() as u64),
        ("a write was answered", written(history)),
        (
            "the outcome of a write was unknown",
            of(|outcome| *outcome == OperationOutcome::Unknown),
        ),
        (
            "a call was turned away",
            of(|outcome| *outcome == OperationOutcome::Failed),
        ),
    ];
    seen.extend(own.map(|(what, n)| (what.to_owned(), n)));
    seen
}
