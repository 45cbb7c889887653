//! The handler of `Transaction`: applies its parts to a copy of the state, which is kept only if none is refused.

use std::collections::BTreeSet;

use crate::applied::ApplyResult;
use crate::command::{AcceptOffers, Transaction};
use crate::commands::{accept, claim, document, task};
use crate::effect::Effect;
use crate::outcome::{Outcome, Refusal};
use crate::state::State;

pub(crate) fn commit(state: &mut State, command: &Transaction) -> ApplyResult {
    let mut draft = state.clone();
    match apply_parts(&mut draft, command) {
        Ok(applied) => {
            *state = draft;
            applied
        }
        Err(refusal) => refusal.into(),
    }
}

fn apply_parts(state: &mut State, command: &Transaction) -> Result<ApplyResult, Refusal> {
    if !command.writes.is_empty() {
        document::write_all(state, &command.writes)?;
    }
    let mut all = ApplyResult::done(Vec::new());
    for accept in &command.accepts {
        let applied = accept_whole(state, accept)?;
        all.effects.extend(applied.effects);
        all.operations.extend(applied.operations);
    }
    for kill in &command.kills {
        let applied = task::kill(state, kill);
        applied.verdict?;
        all.effects.extend(applied.effects);
    }
    for withdrawal in &command.withdrawals {
        task::mark_for_delayed_kill(state, withdrawal);
    }
    for acknowledgement in &command.acknowledgements {
        let applied = task::acknowledge(state, acknowledgement);
        match applied.verdict {
            // A status update that no longer waits, such as one acknowledged before, does not fail the other parts.
            Ok(_) | Err(Refusal::UpdateUnknown) => all.effects.extend(applied.effects),
            Err(refusal) => return Err(refusal),
        }
    }
    claim::change_all(state, &command.claims, &mut all.effects)?;
    // One `SyncAgent` for each agent is enough.
    let mut synced = BTreeSet::new();
    all.effects.retain(|effect| match effect {
        Effect::SyncAgent { agent } => synced.insert(agent.clone()),
        _ => true,
    });
    Ok(all)
}

/// Applies an ACCEPT, and fails if any of its launches or operations is refused. A retry of an earlier ACCEPT fails
/// too, because its offers are consumed.
fn accept_whole(state: &mut State, command: &AcceptOffers) -> Result<ApplyResult, Refusal> {
    let mut offers = command.offers.iter();
    let are_outstanding = offers.all(|id| id.is_some_and(|id| state.offer(id).is_some()));
    if !are_outstanding {
        return Err(Refusal::OffersInvalid(
            "an offer is no longer valid".to_owned(),
        ));
    }
    let applied = accept::accept(state, command);
    let outcome = applied.verdict.clone()?;
    let has_refused_launch = matches!(outcome, Outcome::Accepted { n_refused: 1.., .. });
    let has_refused_operation = applied
        .operations
        .iter()
        .any(|operation| !operation.finished);
    if !has_refused_launch && !has_refused_operation {
        return Ok(applied);
    }
    // The reason for a refused launch is in the status that the framework would have been sent.
    let reason = applied.effects.into_iter().find_map(|effect| match effect {
        Effect::SendStatus { status, .. } => {
            Some(format!("task {}: {}", status.task_id, status.message))
        }
        Effect::SendTaskState { task, message } => Some(format!("task {}: {message}", task.task)),
        _ => None,
    });
    Err(Refusal::OperationInvalid(
        reason.unwrap_or_else(|| "an operation was refused".to_owned()),
    ))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use regency_types::{AgentId, FrameworkId, OfferId, TaskState};

    use super::*;
    use crate::command::{Command, DocumentWrite, KillTask};
    use crate::commands::fixture::TestCluster;

    /// Creates the document `run`, and launches tasks of one cpu each.
    fn launch(
        framework: &FrameworkId,
        agent: &AgentId,
        offer: OfferId,
        tasks: &[&str],
    ) -> Transaction {
        let tasks = tasks
            .iter()
            .map(|id| TestCluster::task(id, agent, "cpus:1"));
        let Command::AcceptOffers(accept) =
            TestCluster::accept(framework, &[offer], tasks.collect())
        else {
            unreachable!("it builds an ACCEPT");
        };
        Transaction {
            writes: vec![DocumentWrite {
                key: "run".to_owned(),
                expected_version: None,
                value: Some(Bytes::from_static(b"started")),
                principal: None,
            }],
            accepts: vec![accept],
            ..Transaction::default()
        }
    }

    #[test]
    fn a_launch_and_its_record_are_committed_together() {
        let (mut given, agent, framework) = TestCluster::with_framework();
        let offer = given.offer(&framework, &agent, "cpus:2");
        let (_, effects) = given.ok(Command::Transaction(launch(
            &framework,
            &agent,
            offer,
            &["a", "b"],
        )));
        assert_eq!(effects, [Effect::SyncAgent { agent }]);
        assert_eq!(
            given.task_state(&TestCluster::key(&framework, "b")),
            Some(TaskState::Staging)
        );
        assert!(given.state.document("run").is_some());
    }

    #[test]
    fn one_refused_task_refuses_everything_and_leaves_no_status() {
        let (mut given, agent, framework) = TestCluster::with_framework();
        let offer = given.offer(&framework, &agent, "cpus:1");
        let refusal = given.refused(Command::Transaction(launch(
            &framework,
            &agent,
            offer,
            &["a", "b"],
        )));
        assert!(
            refusal
                .to_string()
                .starts_with("task b: Task uses more resources"),
            "{refusal}"
        );
        assert!(given.state.offer(offer).is_some() && given.state.document("run").is_none());
        assert!(
            given
                .state
                .framework(&framework)
                .expect("it is subscribed")
                .statuses_to_resend
                .is_empty()
        );
    }

    #[test]
    fn a_changed_document_prevents_the_launch() {
        let (mut given, agent, framework) = TestCluster::with_framework();
        let offer = given.offer(&framework, &agent, "cpus:1");
        let mut transaction = launch(&framework, &agent, offer, &["a"]);
        transaction.writes[0].expected_version = Some(7);
        let refusal = given.refused(Command::Transaction(transaction));
        assert_eq!(refusal, Refusal::DocumentChanged("run".to_owned()));
    }

    #[test]
    fn a_repeated_accept_does_not_count_as_a_launch() {
        let (mut given, agent, framework) = TestCluster::with_framework();
        let offer = given.offer(&framework, &agent, "cpus:1");
        let transaction = launch(&framework, &agent, offer, &["a"]);
        given.ok(Command::AcceptOffers(transaction.accepts[0].clone()));
        let refusal = given.refused(Command::Transaction(transaction));
        assert!(matches!(refusal, Refusal::OffersInvalid(_)), "{refusal}");
    }

    #[test]
    fn a_kill_of_an_unknown_task_does_not_prevent_the_others() {
        let (mut given, _, framework, key) = TestCluster::with_task();
        let kill = |task| KillTask {
            task,
            agent: None,
            grace: None,
        };
        given.ok(Command::Transaction(Transaction {
            kills: vec![
                kill(TestCluster::key(&framework, "ended")),
                kill(key.clone()),
            ],
            ..Transaction::default()
        }));
        assert!(given.state.task(&key).expect("it runs").kill.is_some());
    }
}
