//! Invariants J1 to J4: the rules of jobs, checked on the ledger that their tasks write.
//!
//! The *ledger* is a file with a line for each start of a task, and for the ends that other jobs wait for. A
//! *trigger* is a due time or a submission, and starts this workflow: `CHILD` and `SLOW` follow both indexes of
//! `ROOT`. `SLOW` always times out, so `CLEANUP` must run after it, and `NEVER_RUN` must not.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use super::Verdict;
use crate::history::History;
use crate::job_history::{
    CHILD, CLEANUP, JobHistory, LedgerLine, NEVER_RUN, ROOT, SLOW, TASKS_PER_TRIGGER,
};

/// The difference of clocks that the masters tolerate.
const EARLY_MAX: Duration = Duration::from_secs(30);

/// Checks all four; returns no verdicts for a run without jobs.
pub(super) fn check(history: &History) -> Vec<Verdict> {
    let Some(jobs) = &history.jobs else {
        return Vec::new();
    };
    vec![
        check_not_doubled(jobs),
        check_not_missed(jobs),
        check_order(jobs),
        check_timeouts(jobs),
    ]
}

fn starts(jobs: &JobHistory) -> impl Iterator<Item = &LedgerLine> {
    jobs.ledger.iter().filter(|line| !line.is_end)
}

fn describe((trigger, job, index, attempt): (&str, &str, u32, u32)) -> String {
    format!("attempt {attempt} of {job}[{index}] for {trigger}")
}

fn check_not_doubled(jobs: &JobHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "J1",
        "no run is doubled",
        "No due time or submission of a job starts a task twice, also across a restore",
    );
    let mut started = BTreeSet::new();
    for line in starts(jobs).filter(|line| line.job != NEVER_RUN) {
        let is_expected =
            TASKS_PER_TRIGGER.contains(&(line.job.as_str(), line.index, line.attempt));
        let is_first_start = started.insert(line.task());
        verdict.require(is_expected && is_first_start, || {
            format!("{} is one too many", describe(line.task()))
        });
    }
    verdict
}

fn check_not_missed(jobs: &JobHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "J2",
        "no run is missed",
        "Each due time and each acknowledged submission starts all its tasks",
    );
    verdict.checked = (jobs.triggers.len() * TASKS_PER_TRIGGER.len()) as u64;
    for task in jobs.unstarted_tasks() {
        verdict.add_violation(format!("{} never started", describe(task)));
    }
    verdict
}

fn check_order(jobs: &JobHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "J3",
        "no run starts early",
        "No run starts before its due time, or before its dependencies have ended",
    );
    let mut ended = BTreeSet::new();
    for line in &jobs.ledger {
        let trigger = line.trigger.as_str();
        if line.is_end {
            ended.insert((trigger, line.job.as_str(), line.index));
            continue;
        }
        // The job and the array index of each task that must have ended before this one.
        let parents: &[_] = match line.job.as_str() {
            CHILD | SLOW => &[(ROOT, 0), (ROOT, 1)],
            CLEANUP => &[(SLOW, 0)],
            _ => &[],
        };
        let now = UNIX_EPOCH + Duration::from_secs(line.at_secs);
        let is_early = humantime::parse_rfc3339(trigger).is_ok_and(|due| now + EARLY_MAX < due);
        let has_waited = parents
            .iter()
            .all(|(job, index)| ended.contains(&(trigger, *job, *index)));
        verdict.require(has_waited && !is_early, || {
            format!("{} started early", describe(line.task()))
        });
    }
    verdict
}

fn check_timeouts(jobs: &JobHistory) -> Verdict {
    let mut verdict = Verdict::new(
        "J4",
        "a timeout is no success",
        "A run that timed out is no success, even if it exits with 0",
    );
    for line in starts(jobs).filter(|line| [CLEANUP, NEVER_RUN].contains(&line.job.as_str())) {
        verdict.require(line.job == CLEANUP, || {
            format!("{SLOW} succeeded for {}", line.trigger)
        });
    }
    if jobs.slow_succeeded > 0 {
        verdict.add_violation(format!(
            "the masters count {} successes of {SLOW}",
            jobs.slow_succeeded
        ));
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUE: &str = "1970-01-01T01:00:00.000Z";
    const LEDGER: &str = "start root 0 1, start root 1 1, end root 0 1, start root 1 2, end root 1 2, start child 0 1, \
                          start slow 0 1, end slow 0 1, start cleanup 0 1";

    fn violated(ledger: &str, at_secs: u64) -> Vec<String> {
        let lines = ledger
            .split(", ")
            .map(|line| line.replacen(' ', &format!(" {DUE} chaos-"), 1));
        let jobs = JobHistory {
            triggers: vec![DUE.to_owned()],
            ledger: lines
                .map(|line| LedgerLine::parse(&format!("{line} {at_secs}")).expect("a line"))
                .collect(),
            slow_succeeded: 0,
        };
        let verdicts = check(&History {
            jobs: Some(jobs),
            ..History::default()
        });
        verdicts
            .into_iter()
            .filter(|it| !it.holds())
            .map(|it| it.id)
            .collect()
    }

    #[test]
    fn each_rule_is_violated_by_its_own_ledger() {
        assert_eq!(violated(LEDGER, 3600), [""; 0]);
        assert_eq!(violated(&format!("{LEDGER}, start root 0 1"), 3600), ["J1"]);
        assert_eq!(
            violated(&format!("{LEDGER}, start child 0 2"), 3600),
            ["J1"]
        );
        assert_eq!(
            violated(&LEDGER.replace("start child 0 1, ", ""), 3600),
            ["J2"]
        );
        let swapped = LEDGER.replace(
            "end root 1 2, start child 0 1",
            "start child 0 1, end root 1 2",
        );
        assert_eq!(violated(&swapped, 3600), ["J3"]);
        assert_eq!(violated(LEDGER, 0), ["J3"]);
        assert_eq!(
            violated(&format!("{LEDGER}, start unreachable 0 1"), 3600),
            ["J4"]
        );
    }
}
