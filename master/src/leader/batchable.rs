//! The kinds of commands that can share a log entry, and the form of that entry.

use regency_leader_core::batching::BatchRoom;
use regency_raft_store::ProposeError;
use regency_state::{
    AtomicBatch, Batch, BatchedCommand, Command, Outcome, RegisterAgent, State, Verdict,
};

/// A command that may share an entry with others of its type.
pub(super) trait Batchable: Clone + Send + Sync + 'static {
    /// The command for an entry of its own.
    fn into_command(self) -> Command;

    /// Subtracts this command from the remaining capacity of a batch, and returns whether it fits.
    fn try_reserve_room(&self, capacity: &mut BatchRoom) -> bool;

    /// The command for a shared entry.
    fn batch(commands: Vec<Self>) -> Command;

    /// The result of each command, from the batch's outcome and a state in which the batch is applied.
    ///
    /// A `Verdict` is itself a `Result`: the outcome of an applied command, or its refusal. The outer error means that
    /// the verdict is unknown.
    fn results(
        commands: &[Self],
        outcome: Outcome,
        state: &State,
    ) -> Vec<Result<Verdict, ProposeError>>;
}

impl Batchable for BatchedCommand {
    fn into_command(self) -> Command {
        self.into()
    }

    fn try_reserve_room(&self, capacity: &mut BatchRoom) -> bool {
        capacity.take(self)
    }

    fn batch(commands: Vec<Self>) -> Command {
        Command::Batch(Batch { commands })
    }

    fn results(
        commands: &[Self],
        outcome: Outcome,
        _: &State,
    ) -> Vec<Result<Verdict, ProposeError>> {
        match outcome {
            Outcome::Batch(verdicts) => verdicts.into_iter().map(Ok).collect(),
            _ => vec![Err(ProposeError::Unknown); commands.len()],
        }
    }
}

impl Batchable for RegisterAgent {
    fn into_command(self) -> Command {
        Command::RegisterAgent(self)
    }

    fn try_reserve_room(&self, capacity: &mut BatchRoom) -> bool {
        capacity.take_registration(self)
    }

    fn batch(commands: Vec<Self>) -> Command {
        let commands = commands.into_iter().map(Command::RegisterAgent).collect();
        Command::AtomicBatch(AtomicBatch { commands })
    }

    /// An atomic batch has no outcome for each command, so each agent's id is looked up by the epoch in its
    /// registration, which identifies the agent's checkpoint directory. The lookup fails if another agent has since
    /// registered at the same address and replaced it. The result is then unknown, and the agent tries again.
    fn results(commands: &[Self], _: Outcome, state: &State) -> Vec<Result<Verdict, ProposeError>> {
        let result = |registration: &Self| {
            let agent = state.agent_of_epoch(registration.epoch);
            let agent = agent.ok_or(ProposeError::Unknown)?.id.clone();
            Ok(Ok(Outcome::AgentRegistered { agent }))
        };
        commands.iter().map(result).collect()
    }
}
