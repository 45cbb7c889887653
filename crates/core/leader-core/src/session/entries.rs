//! Conversion of an agent's messages into log entries, which are committed one at a time.
//!
//! The next entry is proposed when the previous one has a verdict, and after each the agent is sent how far its reports
//! are committed. It resends uncommitted reports when it attaches again.
//!
//! A *verdict* is the outcome or refusal of an applied entry. A *resync* lists all tasks and executors of the
//! agent. Each message carries `command_seq`, the number of the leader's last command to the agent (a launch or kill,
//! say) that the agent has written to its disk. The type `Command`, in contrast, is the content of a log entry.

use std::collections::VecDeque;

use regency_state::{ApplyReports, Command, EndExecutors, Outcome, Refusal, State, Verdict};
use regency_types::AgentEpoch;

use super::message::{AttachRefusal, InboundMessage, OutboundMessage, Reason};
use super::resync::ReceivedResync;
use super::{
    Action, AttachedSession, LeaderContext, Notice, Phase, ProposalFailure, ProposalFailureCause,
    Step,
};
use crate::reports;

/// The uncommitted entries of one message.
#[derive(Debug)]
pub(super) struct PendingEntries {
    /// The name of the command that was proposed, for messages.
    proposed_name: &'static str,
    /// The entries that follow the proposed one.
    rest: VecDeque<Command>,
    /// The `command_seq` of the message, if that is a resync. Once all its entries are committed, the leader sends the
    /// agent the commands after this number.
    resync_command_seq: Option<u64>,
}

impl AttachedSession {
    /// Converts a message into log entries, and proposes the first.
    pub(super) fn on_message(
        &mut self,
        message: InboundMessage,
        leader: LeaderContext,
        epoch: AgentEpoch,
        state: &State,
        step: &mut Step,
    ) {
        let agent = self.agent.clone();
        let record = state.agent(&agent);
        let resync_command_seq = match &message {
            InboundMessage::Resync { command_seq, .. } => Some(*command_seq),
            _ => None,
        };
        let entries = match message {
            InboundMessage::Pong { command_seq } => {
                // A pong needs an entry only if it confirms further commands.
                if record.is_none_or(|record| record.confirmed_seq >= command_seq) {
                    return;
                }
                let command = ApplyReports {
                    agent,
                    epoch,
                    command_seq,
                    reports: Vec::new(),
                };
                vec![Command::ApplyReports(command)]
            }
            InboundMessage::Reports {
                reports,
                command_seq,
            } => {
                let command = ApplyReports {
                    agent,
                    epoch,
                    command_seq,
                    reports,
                };
                let entries = reports::split_reports(command, leader.entry_bytes_max).into_iter();
                entries.map(Command::ApplyReports).collect()
            }
            InboundMessage::ExecutorExits { exits, command_seq } => {
                let command = EndExecutors {
                    agent,
                    epoch,
                    command_seq,
                    exits,
                };
                vec![Command::EndExecutors(command)]
            }
            InboundMessage::Resync {
                report_seq,
                command_seq,
                executors,
                tasks,
            } => {
                let resync = ReceivedResync {
                    agent,
                    epoch,
                    report_seq,
                    command_seq,
                    executors,
                    tasks,
                };
                resync.into_entries(state, leader.entry_bytes_max)
            }
        };
        self.propose_first(VecDeque::from(entries), resync_command_seq, step);
    }

    /// Proposes the first entry, if there is one, and keeps the rest until it has a verdict.
    pub(super) fn propose_first(
        &mut self,
        mut entries: VecDeque<Command>,
        resync_command_seq: Option<u64>,
        step: &mut Step,
    ) {
        let Some(command) = entries.pop_front() else {
            self.pending_entries = None;
            return;
        };
        self.pending_entries = Some(PendingEntries {
            proposed_name: command.name(),
            rest: entries,
            resync_command_seq,
        });
        step.act(Action::Propose(command));
    }

    /// Handles the result of the proposed entry: proposes the next one, or ends the session if it was not accepted.
    pub(super) fn on_verdict(
        mut self,
        verdict: Result<Verdict, ProposalFailure>,
        state: &State,
        step: &mut Step,
    ) -> Phase {
        let Some(entries) = self.pending_entries.take() else {
            return Phase::Attached(self);
        };
        match verdict {
            Ok(Ok(Outcome::ReportsApplied { report_seq })) => {
                step.send(OutboundMessage::ReportsCommitted(report_seq));
            }
            Ok(Ok(_)) => {}
            // The agent declares fewer resources than are in use on it, which no retry changes.
            Ok(Err(refusal @ Refusal::TotalBelowUsed(_))) => {
                return step.refuse(Reason::BadInfo, refusal);
            }
            Ok(Err(refusal)) => return step.refuse(Reason::Retry, refusal),
            Err(failure) => return on_proposal_failure(failure, entries.proposed_name, step),
        }
        self.propose_first(entries.rest, entries.resync_command_seq, step);
        let is_resync_committed =
            self.pending_entries.is_none() && entries.resync_command_seq.is_some();
        if is_resync_committed {
            self.sent_command_seq = entries.resync_command_seq;
            self.send_commands(state, step);
        }
        Phase::Attached(self)
    }
}

fn on_proposal_failure(failure: ProposalFailure, command: &'static str, step: &mut Step) -> Phase {
    let ProposalFailure { cause, message } = failure;
    match cause {
        ProposalFailureCause::NotLeader { leader } => {
            step.act(Action::Refuse(AttachRefusal {
                leader,
                ..AttachRefusal::new(Reason::NotLeader, message)
            }));
            return Phase::Over;
        }
        ProposalFailureCause::TooLarge => step.note(Notice::TooLarge {
            command,
            message: message.clone(),
        }),
        ProposalFailureCause::Other => {}
    }
    step.refuse(Reason::Retry, message)
}
