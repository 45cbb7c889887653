//! Merging of the reports of epochs into that of the whole run.
//!
//! Each epoch counts time from its own start: a fault at 2 s of an epoch that began at 30 s is reported at 32 s.

use crate::history::History;
use crate::invariants::Verdict;
use crate::report::{BUCKET_MS, FaultCoverage, InjectedFault, Report};

/// Adds a fault whose times count from `at_us` of the whole run.
pub(super) fn add_injected_fault(merged: &mut Report, mut fault: InjectedFault, at_us: u64) {
    (fault.from_us, fault.to_us) = (fault.from_us + at_us, fault.to_us + at_us);
    merged
        .coverage
        .entry(fault.nemesis)
        .or_default()
        .count(&fault);
    merged.strikes.push(fault);
}

/// Merges the report of a later epoch, which began at step `first_step` and time `at_us` of the whole run.
pub(super) fn append_report(merged: &mut Report, mut later: Report, first_step: usize, at_us: u64) {
    for mut fault in later.strikes {
        fault.step += first_step;
        (fault.from_us, fault.to_us) = (fault.from_us + at_us, fault.to_us + at_us);
        merged.strikes.push(fault);
    }
    for phase in &mut later.history.phases {
        phase.step += first_step;
    }
    for (nemesis, FaultCoverage { tried, struck, .. }) in later.coverage {
        let coverage = merged.coverage.entry(nemesis).or_default();
        coverage.tried += tried;
        coverage.struck += struck;
    }
    for (verdict, later) in merged.verdicts.iter_mut().zip(later.verdicts) {
        add_verdict(verdict, later, at_us);
    }
    merged.kills += later.kills;
    merged.ran_ms = at_us / 1000 + later.ran_ms;
    if later.longest_outage_ms > merged.longest_outage_ms {
        merged.longest_outage_ms = later.longest_outage_ms;
        merged.longest_outage_at_ms = later.longest_outage_at_ms + at_us / 1000;
    }
    // Buckets count responses per interval. Those of the later epoch begin at the interval of its start.
    let first_bucket = usize::try_from(at_us / 1000 / BUCKET_MS).unwrap_or_default();
    merged.buckets.resize_with(first_bucket, Default::default);
    merged.buckets.extend(later.buckets);
    add_history(&mut merged.history, later.history, at_us);
    (merged.result, merged.reasons) = (later.result, later.reasons);
}

fn add_verdict(verdict: &mut Verdict, mut later: Verdict, at_us: u64) {
    verdict.checked += later.checked;
    verdict.n_violations += later.n_violations;
    verdict.violations.extend(later.violations);
    for event in later.histories.iter_mut().flatten() {
        event.at_us += at_us;
    }
    verdict.histories.extend(later.histories);
    verdict.undecided = verdict.undecided.take().or(later.undecided);
}

/// Makes the times of an epoch that began at `at_us` count from the start of the whole run.
fn shift_times(later: &mut History, at_us: u64) {
    for operation in &mut later.operations {
        operation.from_us += at_us;
        operation.to_us += at_us;
    }
    for event in &mut later.framework_events {
        event.at_us += at_us;
    }
    for leader in &mut later.leaders {
        leader.at_us += at_us;
    }
    for sample in &mut later.state_samples {
        sample.from_us += at_us;
        sample.to_us += at_us;
    }
    for setting in &mut later.settings {
        setting.from_us += at_us;
        setting.to_us = setting.to_us.map(|to| to + at_us);
    }
    for visit in &mut later.visits {
        visit.from_us += at_us;
        visit.left_us = visit.left_us.map(|left| left + at_us);
    }
    for memory in &mut later.memory {
        memory.at_us += at_us;
    }
    for outage in &mut later.outages {
        outage.since_us += at_us;
        outage.from_us += at_us;
    }
    for phase in &mut later.phases {
        phase.at_us += at_us;
        phase.promised_since_us = phase.promised_since_us.map(|since| since + at_us);
    }
    let corruptions = later.corruptions.iter_mut().map(|it| &mut it.at_us);
    let overloads = later.overloads.iter_mut().map(|it| &mut it.at_us);
    for time_us in corruptions
        .chain(overloads)
        .chain(later.noticed_at_us.values_mut())
    {
        *time_us += at_us;
    }
}

/// Adds later observations, for display. They are not checked again.
fn add_history(history: &mut History, mut later: History, at_us: u64) {
    shift_times(&mut later, at_us);
    history.outages.append(&mut later.outages);
    history.phases.append(&mut later.phases);
    history.noticed_at_us.append(&mut later.noticed_at_us);
    history.findings.append(&mut later.findings);
    history.overloads.append(&mut later.overloads);
    history.operations.append(&mut later.operations);
    history.framework_events.append(&mut later.framework_events);
    history.streams.append(&mut later.streams);
    history.digests.append(&mut later.digests);
    history.leaders.append(&mut later.leaders);
    history.state_samples.append(&mut later.state_samples);
    history.settings.append(&mut later.settings);
    history.visits.append(&mut later.visits);
    history.memory.append(&mut later.memory);
    history.crashes.append(&mut later.crashes);
    history.corruptions.append(&mut later.corruptions);
    history.gone_agents.append(&mut later.gone_agents);
    // Only the ledger of the last epoch is kept, because task names repeat.
    history.ledger = later.ledger;
    if let (Some(jobs), Some(later)) = (&mut history.jobs, later.jobs) {
        jobs.triggers.extend(later.triggers);
        (jobs.ledger, jobs.slow_succeeded) = (later.ledger, later.slow_succeeded);
    }
    // The ledger of stateful apps continues through all epochs, so the last history is complete.
    history.stateful = later.stateful;
    history.healed_after_ms = later.healed_after_ms;
    history.unrecovered_parts = later.unrecovered_parts;
}
