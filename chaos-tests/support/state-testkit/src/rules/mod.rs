//! Invariant checks that span log entries, for every test that generates histories. Each checks a committed entry
//! against the state before and after it, and against earlier entries.

mod frameworks;
mod ids;
mod launches;
mod offers;
mod outcomes;
mod quota;
mod tasks;
mod updates;

use regency_state::{ApplyResult, Proposal, Refusal, State};

pub use ids::Ids;
pub use launches::Launches;
pub use offers::Offers;
pub use outcomes::{LaunchKey, LaunchOutcomes};

/// One entry, with the state before and after it.
pub struct Step<'a> {
    /// The state before it.
    pub before: &'a State,
    /// The entry.
    pub proposal: &'a Proposal,
    /// The result of applying it.
    pub applied: &'a ApplyResult,
    /// The state after it.
    pub after: &'a State,
}

/// I5: a task moves along the legal graph, each move is made by a command that may make it, and an
/// end is final.
///
/// # Errors
/// What the entry breaks.
pub fn tasks(step: &Step<'_>) -> Result<(), String> {
    tasks::check(step)
}

/// I4: an update that was applied waits for its framework until the framework acknowledges that
/// very one or ends.
///
/// # Errors
/// What the entry breaks.
pub fn updates(step: &Step<'_>) -> Result<(), String> {
    updates::check(step)
}

/// I15: a framework is removed by its own entry only, when it or an operator asked for it, or when
/// its own failover timeout ended in cluster time while a leader served.
///
/// # Errors
/// What the entry breaks.
pub fn frameworks(step: &Step<'_>) -> Result<(), String> {
    frameworks::check(step)
}

/// I14: quotas and weights change only by an explicit command, and neither an offer nor an operation on one ever takes
/// a role above its limit.
///
/// # Errors
/// The rule that the entry violates.
pub fn quotas(step: &Step<'_>) -> Result<(), String> {
    quota::check(step)
}

/// A refusal changes nothing but the time; only an ACCEPT gives up the offers it named.
///
/// # Errors
/// When it changed something.
pub fn refused_changes_nothing(step: &Step<'_>) -> Result<(), String> {
    let Step { before, after, .. } = step;
    if after.now() < before.now() {
        return Err(format!("time went back to {}", after.now()));
    }
    let is_transaction = matches!(
        step.proposal.command,
        regency_state::Command::Transaction(_)
    );
    if step.applied.verdict.is_ok()
        || (!is_transaction && matches!(step.applied.verdict, Err(Refusal::OffersInvalid(_))))
    {
        return Ok(());
    }
    let same = before.agents().eq(after.agents())
        && before.frameworks().eq(after.frameworks())
        && before
            .completed_frameworks()
            .eq(after.completed_frameworks())
        && before.tasks().eq(after.tasks())
        && before.offers().eq(after.offers())
        && before.operations().eq(after.operations())
        && before.inverse_offers().eq(after.inverse_offers())
        && before.maintenance_windows().eq(after.maintenance_windows())
        && before.machines().eq(after.machines())
        && before.gone_agents().eq(after.gone_agents())
        && before.role_configs().eq(after.role_configs())
        && before.claims().eq(after.claims())
        && before.n_consumed() == after.n_consumed()
        && before.counters() == after.counters()
        && before.term() == after.term()
        && before.cluster() == after.cluster();
    if !same {
        return Err("a refused command changed the state".to_owned());
    }
    if !step.applied.effects.is_empty() {
        return Err(format!(
            "a refused command has effects: {:?}",
            step.applied.effects
        ));
    }
    Ok(())
}
