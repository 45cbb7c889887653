//! Tests of two shortcuts of the leader on random histories: batches, and REVIVE calls without an entry.

use regency_state::{Batch, Command, Outcome, Proposal, ReviveOffers, State};
use regency_state_testkit::Workload;

const N_HISTORIES: u64 = 40;

/// Calls `check` with each state of the histories, and the proposal that follows it.
fn for_each_step(mut check: impl FnMut(&State, &Proposal)) {
    for seed in 0..N_HISTORIES {
        let mut workload = Workload::new(seed);
        let mut state = State::default();
        for _ in 0..crate::N_ENTRIES {
            let proposal = workload.next(&state);
            check(&state, &proposal);
            let applied = state.apply(&proposal);
            workload.applied(&proposal, &applied);
        }
    }
}

#[test]
fn a_batch_does_what_its_commands_do_one_by_one() {
    let mut start = State::default();
    let mut commands = Vec::<Command>::new();
    let mut n_mixed = 0;
    for_each_step(|state, proposal| {
        if commands.is_empty() {
            start = state.clone();
        }
        commands.push(proposal.command.clone());
        if commands.len() < 4 {
            return;
        }
        let at_same_time = |command| Proposal {
            command,
            ..proposal.clone()
        };
        let mut single = start.clone();
        let mut verdicts = Vec::new();
        let mut effects = Vec::new();
        for command in &commands {
            let applied = single.apply(&at_same_time(command.clone()));
            verdicts.push(applied.verdict);
            effects.extend(applied.effects);
        }
        n_mixed +=
            u32::from(verdicts.iter().any(Result::is_ok) && verdicts.iter().any(Result::is_err));
        let commands = std::mem::take(&mut commands);
        let applied = start.apply(&at_same_time(Command::Batch(Batch { commands })));
        assert_eq!(applied.verdict, Ok(Outcome::Batch(verdicts)));
        assert_eq!(applied.effects, effects);
        assert_eq!(start, single);
    });
    assert!(n_mixed > 10, "{n_mixed} had accepted and refused commands");
}

#[test]
fn a_revive_changes_nothing_where_there_is_nothing_to_revive() {
    let mut n_checked = 0;
    for_each_step(|state, _| {
        for framework in state
            .frameworks()
            .filter(|it| state.has_nothing_to_revive(&it.id))
        {
            let mut revived = state.clone();
            revived.apply(&Proposal {
                proposed_at: state.now(),
                wall: state.wall(),
                command: Command::ReviveOffers(ReviveOffers {
                    framework: framework.id.clone(),
                    roles: Vec::new(),
                }),
            });
            assert_eq!(revived, *state);
            n_checked += 1;
        }
    });
    assert!(n_checked > 100, "{n_checked}");
}
