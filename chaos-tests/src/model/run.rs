//! Execution of one history of the model test, and its outcome.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use super::coverage::Coverage;
use super::op::{Op, history};
use super::world::World;
use crate::invariants::{CheckResult, Violation, i13_replicas};

/// Maximum number of steps in a history.
pub const N_STEPS_MAX: u64 = 160;
/// One in this many histories is replayed through its stored form and a snapshot.
const REPLAYED_EVERY: u64 = 16;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the violation.
    pub what: String,
}

/// The outcome of a history.
#[derive(Debug)]
pub struct Outcome {
    /// The first violation.
    pub failure: Option<Failure>,
    /// The number of times that each fault occurred.
    pub coverage: Coverage,
    /// Committed entries.
    pub n_entries: u64,
}

/// A seed whose history violates an invariant.
#[derive(Debug, Clone)]
pub struct FailingSeed {
    /// The seed.
    pub seed: u64,
    /// The failure that the seed causes.
    pub failure: Failure,
}

thread_local! {
    /// The message of a panic, captured while a history runs on this thread.
    static PANIC: RefCell<Option<Option<String>>> = const { RefCell::new(None) };
}

/// Captures panics in histories: they are findings, reported with their seed and not when they happen.
fn catch_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let default = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let ours = PANIC.with_borrow_mut(|said| {
                said.as_mut()
                    .map(|said| *said = Some(panic.to_string()))
                    .is_some()
            });
            if !ours {
                default(panic);
            }
        }));
    });
}

/// Runs the history of a seed.
#[must_use]
pub fn run_seed(seed: u64) -> Outcome {
    run_history(seed, &history(seed, N_STEPS_MAX)).0
}

/// Runs these steps in the world of this seed.
#[must_use]
pub fn run_history(seed: u64, ops: &[Op]) -> (Outcome, Vec<String>) {
    run(seed, ops, false)
}

/// Runs these steps and returns their trace, line by line.
#[must_use]
pub fn trace_of(seed: u64, ops: &[Op]) -> Vec<String> {
    run(seed, ops, true).1
}

/// Runs a history, and returns the rule that it breaks or its panic.
fn failure_of(history: impl FnOnce() -> CheckResult) -> Option<Failure> {
    catch_panics();
    PANIC.set(Some(None));
    let result = catch_unwind(AssertUnwindSafe(history));
    let said = PANIC.take().flatten();
    match result {
        Ok(Ok(())) => None,
        Ok(Err(broken)) => Some(Failure {
            invariant: broken.invariant,
            what: broken.what,
        }),
        Err(_) => {
            let said = said.unwrap_or_else(|| "without a text".to_owned());
            // Asserts of the agent's surroundings begin with the rule they are about.
            let invariant = if said.contains("I1: ") { "I1" } else { "panic" };
            Some(Failure {
                invariant,
                what: said,
            })
        }
    }
}

fn run(seed: u64, ops: &[Op], traced: bool) -> (Outcome, Vec<String>) {
    let mut world = World::new(seed, traced);
    let failure = failure_of(|| run_ops(&mut world, seed, ops));
    let mut trace = world.trace().to_vec();
    if let Some(failure) = &failure
        && traced
    {
        trace.push(format!("     !!! {}: {}", failure.invariant, failure.what));
    }
    let outcome = Outcome {
        failure,
        coverage: world.coverage().clone(),
        n_entries: world.n_entries() as u64,
    };
    (outcome, trace)
}

fn run_ops(world: &mut World, seed: u64, ops: &[Op]) -> CheckResult {
    for (n, op) in ops.iter().enumerate() {
        world.step(n, *op)?;
    }
    world.heal()?;
    if seed.is_multiple_of(REPLAYED_EVERY) {
        let restart_at = seed as usize % world.n_entries().max(1);
        i13_replicas::check(world.entries(), world.state(), restart_at)
            .map_err(|what| Violation::new("I13", what))?;
    }
    Ok(())
}
