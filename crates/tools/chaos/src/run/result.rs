//! The result of a run, from the verdicts of the invariants and the coverage of the faults.
//!
//! A run *fails* if the cluster violates an invariant; ids such as `I8` are those of [`crate::invariants`]. A
//! *harness error* is a failure of this tool itself. A run is *inconclusive* if it did not test all that it should.

use std::collections::BTreeMap;

use super::{LOCAL, RunPlan};
use crate::history::LeaderObservation;
use crate::invariants::Verdict;
use crate::report::{FaultCoverage, RunResult, terms_led};
use crate::scenario::Nemesis;

/// Invariants that only some scenarios test; all others must be tested by every run with the necessary
/// clients.
const OPTIONAL_INVARIANTS: [&str; 8] = ["I8", "I17", "I19", "S1", "S4", "S5", "S6", "holds"];
/// Invariants that only a run on a local cluster must test. On a user's own cluster, state comparisons
/// depend on its flags, and its processes cannot be observed.
const LOCAL_INVARIANTS: [&str; 3] = ["I13", "I18", "crashes"];
/// Invariants with time limits, which a harness error or a busy machine can violate too.
const TIME_LIMIT_INVARIANTS: [&str; 2] = ["I16", "J2"];
/// Invariants that need a framework.
const NEED_TASKS: [&str; 5] = ["I1", "I2", "I4", "I5", "I9"];
/// Invariants that need any framework with offers.
const NEED_OFFERS: [&str; 1] = ["I3"];
/// Invariants that need watchers: operators that read event streams.
const NEED_WATCHERS: [&str; 1] = ["I12"];
/// Invariants that need an operator who changes a quota and the maintenance schedule.
const NEED_SETTINGS: [&str; 1] = ["I14"];
/// Invariants that need visitors: frameworks that disconnect without TEARDOWN, and may return.
const NEED_VISITORS: [&str; 1] = ["I15"];

/// The result of the run, and its reasons. A violated invariant takes precedence over harness errors, except for a
/// missed time limit, which a harness error may have caused.
pub(crate) fn decide_result(
    plan: &RunPlan,
    verdicts: &[Verdict],
    coverage: &BTreeMap<Nemesis, FaultCoverage>,
    leaders: &[LeaderObservation],
    n_kills: u64,
    mut harness_errors: Vec<String>,
) -> (RunResult, Vec<String>) {
    let undecided = verdicts.iter().filter_map(|verdict| {
        let why = verdict.undecided.as_ref()?;
        Some(format!("{}: {why}", verdict.title()))
    });
    harness_errors.extend(undecided);
    let summaries: Vec<String> = verdicts
        .iter()
        .filter(|verdict| verdict.n_violations > 0)
        .map(|verdict| format!("{}: {} violations", verdict.title(), verdict.n_violations))
        .collect();
    let has_violations = !summaries.is_empty();
    let may_be_caused_by_harness =
        !harness_errors.is_empty() && only_time_limits_violated(verdicts);
    if has_violations && !may_be_caused_by_harness {
        let harness_errors = harness_errors
            .into_iter()
            .map(|what| format!("harness error: {what}"));
        return (
            RunResult::Failed,
            summaries.into_iter().chain(harness_errors).collect(),
        );
    }
    if !harness_errors.is_empty() {
        harness_errors.extend(summaries);
        return (RunResult::HarnessError, harness_errors);
    }
    let gaps = coverage_gaps(plan, verdicts, coverage, leaders, n_kills);
    if gaps.is_empty() {
        (RunResult::Passed, Vec::new())
    } else {
        (RunResult::Inconclusive, gaps)
    }
}

/// The result of a run that ended early because commands of the cluster file failed, hung or had no effect. They may
/// be why time limits were missed, and are why something was not tested.
pub(super) fn after_failed_commands(
    result: RunResult,
    reasons: Vec<String>,
    verdicts: &[Verdict],
    failed_commands: &[String],
) -> (RunResult, Vec<String>) {
    if result == RunResult::HarnessError || !only_time_limits_violated(verdicts) {
        return (result, [failed_commands, &reasons].concat());
    }
    (RunResult::Inconclusive, failed_commands.to_vec())
}

/// Describes everything that the run should have tested, and did not.
fn coverage_gaps(
    plan: &RunPlan,
    verdicts: &[Verdict],
    coverage: &BTreeMap<Nemesis, FaultCoverage>,
    leaders: &[LeaderObservation],
    n_kills: u64,
) -> Vec<String> {
    let mut gaps: Vec<String> = coverage
        .iter()
        .filter(|(_, counts)| counts.demanded && counts.struck == 0)
        .map(|(nemesis, counts)| match &counts.unavailable {
            Some(why) => format!("{} is not available: {why}", nemesis.name()),
            None if counts.tried == 0 => {
                format!("{} was not injected; increase --for", nemesis.name())
            }
            None => format!("{} never took effect", nemesis.name()),
        })
        .collect();
    if let Some(kills) = plan.kills.filter(|kills| n_kills < *kills) {
        gaps.push(format!(
            "only {n_kills} of {kills} masters were killed; increase --for"
        ));
    }
    let mixes_two_releases = plan.old.is_some();
    if mixes_two_releases {
        let [old_terms, new_terms] = terms_led(leaders);
        for (name, n_terms) in [("old", old_terms), ("new", new_terms)] {
            if n_terms == 0 {
                gaps.push(format!(
                    "no master of the {name} program was leader; increase --for"
                ));
            }
        }
    }
    for verdict in verdicts {
        if must_be_tested(plan, &verdict.id) && verdict.checked == 0 {
            gaps.push(format!("{} was not tested", verdict.title()));
        }
    }
    gaps
}

/// Whether the plan has the driver and the clients that test an invariant.
fn must_be_tested(plan: &RunPlan, id: &str) -> bool {
    let workload = &plan.scenario.workload;
    match id {
        _ if LOCAL_INVARIANTS.contains(&id) => plan.driver == LOCAL,
        _ if NEED_TASKS.contains(&id) => workload.tasks,
        _ if NEED_OFFERS.contains(&id) => workload.tasks || workload.visitors > 0,
        _ if NEED_WATCHERS.contains(&id) => workload.watchers > 0,
        _ if NEED_SETTINGS.contains(&id) => workload.settings,
        _ if NEED_VISITORS.contains(&id) => workload.visitors > 0,
        _ => !OPTIONAL_INVARIANTS.contains(&id),
    }
}

/// Whether all violations are of time limits.
pub(super) fn only_time_limits_violated(verdicts: &[Verdict]) -> bool {
    let mut violated = verdicts.iter().filter(|verdict| verdict.n_violations > 0);
    violated.all(|verdict| TIME_LIMIT_INVARIANTS.contains(&verdict.id.as_str()))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;
    use crate::history::History;
    use crate::invariants::check_all;
    use crate::report::OldRelease;
    use crate::scenario::Scenario;

    fn plan() -> RunPlan {
        RunPlan {
            scenario: Scenario::find("leader-kill").expect("a scenario"),
            seed: 1,
            run_for: Duration::from_secs(1),
            schedule: Vec::new(),
            kills: Some(3),
            master_flags: Vec::new(),
            old: None,
            program: PathBuf::new(),
            scratch: PathBuf::new(),
            driver: LOCAL,
        }
    }

    fn passing_verdicts() -> Vec<Verdict> {
        let mut verdicts = check_all(&History::default());
        for verdict in &mut verdicts {
            (verdict.checked, verdict.n_violations) = (1, 0);
        }
        verdicts
    }

    fn coverage_with(struck: u64) -> BTreeMap<Nemesis, FaultCoverage> {
        let counts = FaultCoverage {
            demanded: true,
            tried: 1,
            struck,
            unavailable: None,
        };
        [(Nemesis::LeaderKill, counts)].into()
    }

    #[test]
    fn a_failed_command_excuses_only_a_missed_time_limit() {
        let failed = ["'end' failed".to_owned()];
        for (id, expected) in [("I16", RunResult::Inconclusive), ("I10", RunResult::Failed)] {
            let mut verdicts = passing_verdicts();
            let violated = verdicts.iter_mut().find(|verdict| verdict.id == id);
            violated.expect("a promise").n_violations = 1;
            let after = after_failed_commands(RunResult::Failed, Vec::new(), &verdicts, &failed);
            assert_eq!(after, (expected, failed.to_vec()));
        }
    }

    #[test]
    fn a_run_passes_only_if_its_faults_took_effect_and_all_invariants_were_tested() {
        let of_kills = |verdicts: &[Verdict], struck, n_kills, trouble: &[&str]| {
            let trouble = trouble.iter().map(|text| (*text).to_owned()).collect();
            decide_result(
                &plan(),
                verdicts,
                &coverage_with(struck),
                &[],
                n_kills,
                trouble,
            )
            .0
        };
        let of =
            |verdicts: &[Verdict], struck, trouble: &[&str]| of_kills(verdicts, struck, 3, trouble);
        assert_eq!(of(&passing_verdicts(), 1, &[]), RunResult::Passed);
        assert_eq!(of(&passing_verdicts(), 0, &[]), RunResult::Inconclusive);
        assert_eq!(
            of_kills(&passing_verdicts(), 1, 2, &[]),
            RunResult::Inconclusive,
            "2 of 3 kills"
        );
        assert_eq!(
            of(&passing_verdicts(), 1, &["no process"]),
            RunResult::HarnessError
        );
        let mut unseen = passing_verdicts();
        unseen[0].checked = 0;
        assert_eq!(of(&unseen, 1, &[]), RunResult::Inconclusive);
        let mut quiet = plan();
        (
            quiet.scenario.workload.tasks,
            quiet.scenario.workload.visitors,
        ) = (false, 0);
        let mut offered = passing_verdicts();
        let resources = offered.iter_mut().find(|verdict| verdict.id == "I3");
        resources.expect("a promise").checked = 0;
        let of_plan =
            |plan: &RunPlan| decide_result(plan, &offered, &coverage_with(1), &[], 3, Vec::new()).0;
        assert_eq!(of_plan(&plan()), RunResult::Inconclusive);
        assert_eq!(
            of_plan(&quiet),
            RunResult::Passed,
            "nobody to offer anything to"
        );
        let mut broken = passing_verdicts();
        broken[0].n_violations = 1;
        assert_eq!(of(&broken, 1, &[]), RunResult::Failed);
        assert_eq!(of(&broken, 0, &[]), RunResult::Failed, "found is found");
        assert_eq!(
            of(&broken, 1, &["no process"]),
            RunResult::Failed,
            "and still is"
        );
        let mut late = passing_verdicts();
        let healing = late.iter_mut().find(|verdict| verdict.id == "I16");
        healing.expect("a promise").n_violations = 1;
        assert_eq!(of(&late, 1, &[]), RunResult::Failed);
        assert_eq!(of(&late, 1, &["no process"]), RunResult::HarnessError);
        let mut undecided = passing_verdicts();
        undecided[4].undecided = Some("too long".to_owned());
        assert_eq!(of(&undecided, 1, &[]), RunResult::HarnessError);
        let mut mixed = plan();
        mixed.old = Some(OldRelease {
            program: PathBuf::new(),
            masters: 1,
        });
        let led = [true, false].map(|old| LeaderObservation {
            at_us: 0,
            master: Some(1),
            term: u64::from(old),
            old,
        });
        let of_led = |led| {
            decide_result(
                &mixed,
                &passing_verdicts(),
                &coverage_with(1),
                led,
                3,
                Vec::new(),
            )
            .0
        };
        assert_eq!(of_led(&led[..]), RunResult::Passed);
        assert_eq!(
            of_led(&led[..1]),
            RunResult::Inconclusive,
            "the new program never led"
        );
        let statuses = [
            RunResult::Passed,
            RunResult::Failed,
            RunResult::Inconclusive,
            RunResult::HarnessError,
        ];
        assert_eq!(statuses.map(RunResult::exit_status), [0, 1, 3, 4]);
    }
}
