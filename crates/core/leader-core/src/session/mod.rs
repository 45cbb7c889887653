//! The state machine of one agent's session on the leader, from its first message to the end of its stream.
//!
//! The driver (the master's I/O code) reads the stream, passes each event as an [`Input`] with the newest applied
//! state, and carries out the [`Action`]s in order. A *signal* is an input from the rest of the leader: `Sync`,
//! `Superseded` or `Removed`. Some actions are requests: the next input is the response, and until then nothing is read
//! from the agent and no signal is passed in. So an agent is sent only committed data, and its messages are committed
//! in the order in which it sent them.
//!
//! An *entry* is a [`Command`] that the session proposes to the Raft log, and a *verdict* is its result once it is
//! committed. An *agent command* is different: it is an instruction to the agent, such as a launch, and is numbered by
//! a `command_seq`.
//!
//! An agent's *cursors* are the highest numbers of the agent commands that it has stored and of the reports that it has
//! made. A *resync* is the full list of its tasks and executors. A cluster that was restored from a backup *adopts* the
//! agents of the former one, and each sends an *inventory*: a resync with launch descriptions.
//!
//! * [`message`]: the messages in both directions, as plain data.
//! * `admission`: admission or refusal of the agent.
//! * `opening`: the first messages to an admitted agent.
//! * `entries`: the agent's messages, committed entry by entry. `resync`: the entries for a resync.
//! * `inventory`: the entries that prepare the adoption of what it runs.
//! * `faults`: the offers of an agent that cannot run new tasks.
//! * `commands`: the agent commands sent when the agent's part of the state changes.

mod admission;
mod commands;
mod entries;
mod faults;
mod inventory;
pub mod message;
mod opening;
mod resync;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use regency_resources::Resources;
use regency_state::{Command, Outcome, State, Verdict};
use regency_types::AgentId;

use crate::agent_conflict::{AddressConflict, ConflictingAgent};
use crate::outboxes::head_command_seq;

use entries::PendingEntries;
use message::{AttachRefusal, Drain, InboundMessage, OutboundMessage, Reason};

pub(crate) use admission::find_known_agent;
pub use admission::{Admission, AdmissionDecision, AttachRequest, LeaderContext, admit};
pub use commands::outstanding;
pub use opening::digest;

/// Everything that can happen to a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// Answers [`Action::Confirm`]: whether this master certainly leads.
    Confirmed(bool),
    /// Answers [`Action::ProbeConflict`]: whether the conflicting agent may be replaced.
    ConflictResolved(AddressConflict),
    /// Answers [`Action::Propose`].
    Verdict(Result<Verdict, ProposalFailure>),
    /// Answers [`Action::Join`].
    Joined,
    /// Any message arrived from the agent. Precedes the input with its content.
    Contact,
    /// A message from the agent.
    Message(InboundMessage),
    /// The agent sent a disallowed or unreadable message; carries a human-readable description.
    Invalid(String),
    /// The agent's part of the state has changed.
    Sync,
    /// A newer session of the agent took over.
    Superseded,
    /// The agent was removed.
    Removed,
}

/// The failure of a proposal to get a verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposalFailure {
    /// The cause, as far as it is known.
    pub cause: ProposalFailureCause,
    /// The human-readable explanation.
    pub message: String,
}

/// The cause of a [`ProposalFailure`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposalFailureCause {
    /// This master does not lead.
    NotLeader {
        /// "host:port" of the leader's listener for agents, when it is known.
        leader: Option<String>,
    },
    /// The log does not take entries of this size, now or later.
    TooLarge,
    /// Anything else; it may have been committed.
    Other,
}

/// An action for the driver to carry out, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Make certain that this master leads, by a read barrier that begins now.
    Confirm,
    /// Find out whether this agent may be replaced.
    ProbeConflict(ConflictingAgent),
    /// Propose this.
    Propose(Command),
    /// Enter the session into the leader's table of attached agents as the agent's newest, so that it gets signals. The
    /// answer comes with a state that was read after that: later changes arrive as signals.
    Join(AgentId),
    /// Send this to the agent.
    Send(OutboundMessage),
    /// Report an event to operators.
    Note(Notice),
    /// Refuse the agent. The session is over.
    Refuse(AttachRefusal),
    /// End the stream. The session is over.
    End,
}

/// An event for operators, reported in logs and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The agent is attached.
    Attached(Attachment),
    /// Its cursors agree with the state, and its tasks do not.
    DigestsDiffer,
    /// It was refused because a running agent has its id or address.
    PlaceTaken(ConflictingAgent),
    /// Its registration got an outcome that registrations do not have.
    UnexpectedOutcome(Outcome),
    /// The agent's message is too large for the log.
    TooLarge {
        /// Name of the entry's [`Command`].
        command: &'static str,
        /// The log's error message.
        message: String,
    },
    /// An agent command refers to something that is not in the state, which an invariant excludes.
    CommandUnknown {
        /// Its number.
        command_seq: u64,
    },
}

/// The way in which an agent was attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attachment {
    /// Its cursors agree with the state.
    Agreed,
    /// The agent is asked for a full resync.
    Resynced,
    /// It comes from a former cluster.
    Adopted,
}

/// One agent's session.
#[derive(Debug)]
pub struct Session {
    leader: LeaderContext,
    attach: AttachRequest,
    phase: Phase,
    /// The number of the command at which the agent's outbox is stalled. The agent is unfit until it confirms that.
    stalled_command_seq: Option<u64>,
}

/// The stage of a session.
#[derive(Debug)]
enum Phase {
    /// The driver is confirming that this master still leads. If it does, the decision is carried out.
    ConfirmingLeadership(AdmissionDecision),
    /// A conflicting agent is being probed; the entry is proposed if that agent may be replaced.
    ProbingConflict(ConflictingAgent, Command),
    /// The agent's registration was proposed.
    Registering,
    /// The agent is admitted, and its session is being entered into the leader's table of attached agents.
    Joining(AgentId),
    /// The agent is attached.
    Attached(AttachedSession),
    /// The session has ended.
    Over,
}

/// The state of a session whose agent is attached.
#[derive(Debug)]
struct AttachedSession {
    agent: AgentId,
    /// The number of the last agent command sent. It is `None` until the agent has reported which numbers it has used,
    /// and no agent command is sent before that.
    sent_command_seq: Option<u64>,
    last_drain_notice: LastDrainNotice,
    /// The reservations last sent, if any.
    sent_reservations: Option<Resources>,
    /// The uncommitted entries of the agent's message.
    pending_entries: Option<PendingEntries>,
}

/// The drain notice that was last sent on a stream.
#[derive(Debug, PartialEq, Eq)]
enum LastDrainNotice {
    NotSent,
    /// With `None`, the notice said that the agent is not being drained.
    Sent(Option<Drain>),
}

/// The actions that one step requests.
#[derive(Debug, Default)]
struct Step(Vec<Action>);

impl Step {
    fn act(&mut self, action: Action) {
        self.0.push(action);
    }

    fn send(&mut self, message: OutboundMessage) {
        self.act(Action::Send(message));
    }

    fn note(&mut self, notice: Notice) {
        self.act(Action::Note(notice));
    }

    fn refuse(&mut self, reason: Reason, message: impl ToString) -> Phase {
        self.act(Action::Refuse(AttachRefusal::new(reason, message)));
        Phase::Over
    }

    fn end(&mut self) -> Phase {
        self.act(Action::End);
        Phase::Over
    }
}

impl Session {
    /// Starts the session of an agent that requests to attach, and returns it with the first actions.
    #[must_use]
    pub fn begin(
        leader: LeaderContext,
        mut attach: AttachRequest,
        state: &State,
    ) -> (Self, Vec<Action>) {
        // The verdict outlasts attachments and leaders.
        let stalled_command_seq = state
            .agent_of_epoch(attach.epoch)
            .filter(|it| it.spec.is_outbox_stalled())
            .and_then(|it| head_command_seq(it));
        attach
            .spec
            .set_outbox_stalled(stalled_command_seq.is_some());
        let mut step = Step::default();
        let phase = admission::begin(leader, &attach, state, &mut step);
        let session = Self {
            leader,
            attach,
            phase,
            stalled_command_seq,
        };
        (session, step.0)
    }

    /// Returns the agent's attach request.
    #[must_use]
    pub fn attach(&self) -> &AttachRequest {
        &self.attach
    }

    /// Sets the agent's current faults, for which it cannot run new tasks. The next [`Input::Contact`] commits them.
    pub fn set_faults(&mut self, faults: &[String]) {
        self.attach.spec.set_faults(faults);
    }

    /// Makes the agent unfit until it confirms this command. The next [`Input::Contact`] commits that.
    pub fn set_stalled_at(&mut self, command_seq: u64) {
        self.stalled_command_seq = Some(command_seq);
    }

    fn update_stall_fault(&mut self, state: &State) {
        if self.stalled_command_seq.is_some() {
            let agent = state.agent_of_epoch(self.attach.epoch);
            let head = agent.and_then(|it| head_command_seq(it));
            self.stalled_command_seq.take_if(|it| Some(*it) != head);
        }
        self.attach
            .spec
            .set_outbox_stalled(self.stalled_command_seq.is_some());
    }

    /// Sets the ports that `regency discovery` cannot bind on the agent's machine; `None` if it does not run there. The
    /// next [`Input::Contact`] commits a change.
    pub fn set_discovery(&mut self, unbound_ports: Option<&[u16]>) {
        self.attach.spec.set_discovery(unbound_ports);
    }

    /// Sets the Docker networks of the agent's machine. The next [`Input::Contact`] commits a change.
    pub fn set_docker_networks(&mut self, names: &[String]) {
        self.attach.spec.set_docker_networks(names);
    }

    /// Returns the agent's id while it is attached.
    #[must_use]
    pub fn agent(&self) -> Option<&AgentId> {
        match &self.phase {
            Phase::Attached(attached) => Some(&attached.agent),
            _ => None,
        }
    }

    /// Whether the next input must be an answer.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        match &self.phase {
            Phase::Attached(attached) => attached.pending_entries.is_some(),
            Phase::Over => false,
            _ => true,
        }
    }

    /// Handles one input, and returns the actions to carry out.
    pub fn handle(&mut self, input: Input, state: &State) -> Vec<Action> {
        if matches!(input, Input::Contact) {
            self.update_stall_fault(state);
        }
        let mut step = Step::default();
        let phase = std::mem::replace(&mut self.phase, Phase::Over);
        let leader = self.leader;
        let attach = &self.attach;
        self.phase = match (phase, input) {
            (Phase::ConfirmingLeadership(decision), Input::Confirmed(true)) => {
                admission::carry_out_decision(decision, leader, attach, state, &mut step)
            }
            (Phase::ConfirmingLeadership(_), Input::Confirmed(false)) => {
                step.refuse(Reason::Retry, "leadership is not certain")
            }
            (
                Phase::ProbingConflict(conflicting_agent, command),
                Input::ConflictResolved(conflict),
            ) => admission::on_conflict_resolved(conflicting_agent, conflict, command, &mut step),
            (Phase::Registering, Input::Verdict(verdict)) => {
                admission::on_registration_result(verdict, &mut step)
            }
            (Phase::Joining(agent), Input::Joined) => {
                opening::open(agent, leader, attach, state, &mut step)
            }
            (Phase::Attached(attached), input) => {
                attached.handle(input, leader, attach, state, &mut step)
            }
            // A late input is ignored.
            (phase, _) => phase,
        };
        step.0
    }
}

impl AttachedSession {
    fn handle(
        mut self,
        input: Input,
        leader: LeaderContext,
        attach: &AttachRequest,
        state: &State,
        step: &mut Step,
    ) -> Phase {
        match input {
            Input::Verdict(verdict) => return self.on_verdict(verdict, state, step),
            Input::Contact => return self.on_contact(attach, state, step),
            Input::Message(message) => self.on_message(message, leader, attach.epoch, state, step),
            Input::Invalid(message) => return step.refuse(Reason::BadInfo, message),
            Input::Sync => self.send_changes(state, step),
            Input::Superseded => {
                return step.refuse(Reason::Superseded, "a newer attachment took over");
            }
            Input::Removed => {
                step.send(OutboundMessage::Shutdown(
                    "the agent was removed".to_owned(),
                ));
                return step.end();
            }
            // These answer requests of earlier phases.
            Input::Confirmed(_) | Input::ConflictResolved(_) | Input::Joined => {}
        }
        Phase::Attached(self)
    }

    /// Ends the session if the agent has been marked unreachable or owes an inventory, so that it attaches again.
    /// Otherwise commits changes of the agent's abilities and faults.
    fn on_contact(mut self, attach: &AttachRequest, state: &State, step: &mut Step) -> Phase {
        if opening::must_attach_again(state, &self.agent) {
            return step.refuse(Reason::Retry, "the agent was given up while it was silent");
        }
        // Agent commands are being sent, yet the state awaits an inventory: an earlier session's adoption was committed
        // after this session began. The agent must attach again to be asked for the inventory.
        if self.sent_command_seq.is_some()
            && state
                .agent(&self.agent)
                .is_some_and(|agent| agent.awaits_inventory)
        {
            return step.refuse(Reason::Retry, "the agent's inventory is due");
        }
        let mut entries: VecDeque<Command> = VecDeque::new();
        entries.extend(admission::update_abilities_if_changed(
            state,
            &self.agent,
            attach,
        ));
        entries.extend(faults::rescind_offers_if_faulty(
            state,
            &self.agent,
            &attach.spec,
        ));
        if !entries.is_empty() {
            // Only the entries of a resync come with a number after which the sending of agent commands resumes.
            let resync_command_seq = None;
            self.propose_first(entries, resync_command_seq, step);
        }
        Phase::Attached(self)
    }
}
