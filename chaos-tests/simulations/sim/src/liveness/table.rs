//! The runs of many cases, each in a process of its own, and the table of their outcomes.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::case::Case;
use super::class::Class;
use crate::Flags;
use crate::run::{self, Outcome};
use crate::world::Options;

/// The totals of a class.
#[derive(Default)]
struct Totals {
    n_cases: usize,
    n_resumed: usize,
    n_failed: usize,
}

/// Runs the selected cases and prints a row for each. Fails if one violates a rule, or is left out for lack of time.
pub(crate) fn campaign(flags: &Flags, options: Options) -> anyhow::Result<ExitCode> {
    let begun = Instant::now();
    let cases = selected(flags)?;
    let mut totals = BTreeMap::<Class, Totals>::new();
    let mut first_failed = None;
    print_row([
        "",
        "class",
        "first write",
        "resumed",
        "new leaders",
        "top level",
        "case",
    ]);
    run_cases(&cases, flags, options, begun, |case, outcome| {
        print_outcome(case, &outcome);
        let totals = totals.entry(case.class()).or_default();
        totals.n_cases += 1;
        totals.n_resumed += usize::from(outcome.recovery.is_some_and(|it| it.resumed_ms.is_some()));
        if outcome.violation.is_some() {
            totals.n_failed += 1;
            first_failed.get_or_insert_with(|| case.clone());
        }
        ControlFlow::Continue(())
    })?;
    println!();
    for (class, totals) in &totals {
        let Totals {
            n_cases,
            n_resumed,
            n_failed,
        } = totals;
        let promise = if class.is_promised() {
            "promised"
        } else {
            "not promised"
        };
        let class = class.name();
        println!(
            "{class} ({promise}): writes resumed in {n_resumed} of {n_cases} cases; {n_failed} failed"
        );
    }
    let n_run: usize = totals.values().map(|totals| totals.n_cases).sum();
    let seconds = begun.elapsed().as_secs_f64();
    println!("{n_run} of {} cases ran, in {seconds:.1} s", cases.len());
    if let Some(case) = &first_failed {
        let mutant = options
            .mutant
            .map(|mutant| format!(" --mutant {}", mutant.name()));
        let mutant = mutant.unwrap_or_default();
        println!(
            "again: cargo run -p regency-sim -- --world liveness --trace --case '{case}'{mutant}"
        );
    }
    let has_passed = first_failed.is_none() && n_run == cases.len();
    Ok(if has_passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Runs the selected cases until one violates a rule. Returns the number of runs, and the rule with a description.
pub(crate) fn first_violation(
    flags: &Flags,
    options: Options,
    begun: Instant,
) -> anyhow::Result<(u64, Option<(String, String)>)> {
    let mut n_runs = 0;
    let mut violation = None;
    run_cases(&selected(flags)?, flags, options, begun, |_, outcome| {
        n_runs += 1;
        violation = outcome.violation;
        match violation {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })?;
    Ok((n_runs, violation))
}

fn selected(flags: &Flags) -> anyhow::Result<Vec<Case>> {
    let seeds = flags.from..flags.from.saturating_add(flags.seeds);
    let cases = flags.cases.cases(seeds);
    anyhow::ensure!(!cases.is_empty(), "no case matches all of --only");
    Ok(cases)
}

/// The outcomes of parallel runs on their way to a consumer that gets them in order.
struct OrderedOutcomes<F> {
    waiting: BTreeMap<usize, anyhow::Result<Outcome>>,
    n_consumed: usize,
    consume: F,
    /// Set when the consumer has had enough, or a run gave no outcome.
    result: Option<anyhow::Result<()>>,
}

/// Runs cases in parallel, and passes their outcomes to `consume` in the order of the cases until it breaks.
fn run_cases(
    cases: &[Case],
    flags: &Flags,
    options: Options,
    begun: Instant,
    consume: impl FnMut(&Case, Outcome) -> ControlFlow<()> + Send,
) -> anyhow::Result<()> {
    let outcomes = Mutex::new(OrderedOutcomes {
        waiting: BTreeMap::new(),
        n_consumed: 0,
        consume,
        result: None,
    });
    run::in_parallel(
        0..cases.len() as u64,
        flags.threads,
        flags.deadline(begun),
        |nth| {
            let nth = nth as usize;
            let outcome = run::child_outcome(&[format!("--case={}", cases[nth])], options);
            let outcomes = &mut *outcomes.lock().unwrap_or_else(PoisonError::into_inner);
            outcomes.waiting.insert(nth, outcome);
            while outcomes.result.is_none() {
                let Some(outcome) = outcomes.waiting.remove(&outcomes.n_consumed) else {
                    return ControlFlow::Continue(());
                };
                let case = &cases[outcomes.n_consumed];
                outcomes.n_consumed += 1;
                let flow = outcome.map(|outcome| (outcomes.consume)(case, outcome));
                outcomes.result = flow.map(ControlFlow::break_value).transpose();
            }
            ControlFlow::Break(())
        },
    );
    let outcomes = outcomes
        .into_inner()
        .unwrap_or_else(PoisonError::into_inner);
    outcomes.result.unwrap_or(Ok(()))
}

fn print_outcome(case: &Case, outcome: &Outcome) {
    let seconds = |ms: Option<u64>| {
        ms.map_or("never".to_owned(), |ms| {
            format!("{:.2} s", ms as f64 / 1000.0)
        })
    };
    let [first_write, resumed, leader_changes, level] = match &outcome.recovery {
        Some(recovery) => [
            seconds(recovery.first_write_ms),
            seconds(recovery.resumed_ms),
            recovery.leader_changes.to_string(),
            recovery.level_reached.to_string(),
        ],
        None => Default::default(),
    };
    let class = case.class();
    let (verdict, text) = match &outcome.violation {
        Some((rule, what)) => ("FAIL", format!("{case}  ({rule}: {what})")),
        None if class.is_promised() => ("ok", case.to_string()),
        None => ("", case.to_string()),
    };
    print_row([
        verdict,
        class.name(),
        &first_write,
        &resumed,
        &leader_changes,
        &level,
        &text,
    ]);
}

fn print_row(
    [
        verdict,
        class,
        first_write,
        resumed,
        leader_changes,
        level,
        case,
    ]: [&str; 7],
) {
    println!(
        "{verdict:<4}  {class:<9}  {first_write:>11}  {resumed:>8}  {leader_changes:>11}  {level:>9}  {case}"
    );
}
