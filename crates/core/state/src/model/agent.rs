//! The record of an agent, with its outbox: the durable stream of commands for it.
//!
//! Commands are numbered, and stay in the outbox until the agent *confirms* that it has checkpointed them (written them
//! to its disk). With `confirmed_seq` 4 and `command_seq` 6, the outbox holds commands 5 and 6.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use regency_resources::Resources;
use regency_types::{
    AgentEpoch, AgentId, BootId, ClusterTime, DurationMs, FrameworkId, OfferId, TaskKey, WallTime,
};

use super::agent_command::AgentCommand;
use super::agent_spec::AgentSpec;
use super::executor::{Executor, ExecutorKey};
use super::maintenance::InverseAnswer;

/// The registration state of an agent.
///
/// Whether it is attached, that is, has an open stream, is known only to the leader and is not replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentPhase {
    /// The agent is a member of the cluster: neither unreachable nor down.
    Registered,
    /// It was silent for too long and its tasks were reported unreachable. It may come back.
    Unreachable {
        /// The time at which the agent entered this phase.
        since: ClusterTime,
        /// The same time on the leader's wall clock, as shown to frameworks.
        wall: WallTime,
    },
    /// Its machine was taken down for maintenance: what it ran has ended. It may come back when the
    /// machine does, with what is reserved and kept on it.
    Down {
        /// The time at which the agent entered this phase.
        since: ClusterTime,
    },
}

/// The progress of an agent's draining.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainProgress {
    /// Its tasks are being killed, or their ends are not acknowledged yet.
    Draining,
    /// Nothing of any framework is left on it.
    Drained,
}

/// An operator's order to drain an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Drain {
    /// The progress of the drain.
    pub progress: DrainProgress,
    /// The longest grace of a task that is killed for it; `None`: the task's own.
    pub max_grace: Option<DurationMs>,
    /// Whether the agent is marked gone once it is empty.
    pub mark_gone: bool,
    /// The time of the drain request, for display.
    pub since: WallTime,
}

/// The reason why an agent is emptied without kills: services move their instances away, and other tasks are awaited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evacuation {
    /// An operator wants the agent emptied without kills.
    Drain,
    /// As `Drain`, and the agent is marked gone once it is empty.
    Decommission,
    /// The agent's group is scaled in.
    ScaleIn,
    /// Its maintenance window is near. Only in this case the agent is not deactivated, because Mesos frameworks
    /// expect offers for an agent that is scheduled for maintenance.
    Maintenance,
}

/// A registered agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    /// Its id, stable for the life of its checkpoint directory.
    pub id: AgentId,
    /// Identity of that directory.
    pub epoch: AgentEpoch,
    /// The machine's boot at the last (re-)registration.
    pub boot: BootId,
    /// The agent's description of itself.
    pub spec: AgentSpec,
    /// Dynamic reservations and persistent volumes, which Mesos calls checkpointed resources.
    pub checkpointed: Resources,
    /// All of the agent's resources: those it declares, with the checkpointed resources applied.
    pub total: Resources,
    /// Whether it is registered, unreachable or down.
    pub phase: AgentPhase,
    /// The time since which the agent has been silent, as recent leaders observed; `None` while it is in contact.
    pub suspect_since: Option<ClusterTime>,
    /// Whether the agent has yet to send its inventory, the list of all that it runs, since the cluster id changed (as
    /// in a restore). Until it does, its resources are not offered and its reports wait.
    pub awaits_inventory: bool,
    /// Whether an operator took it out of use: nothing is offered on it.
    pub deactivated: bool,
    /// Whether its machine is down, and tasks of the built-in frameworks have yet to end. Nothing is offered on it.
    pub is_going_down: bool,
    /// Set while it is draining or drained. Such an agent is also deactivated.
    pub drain: Option<Drain>,
    /// Set while it is evacuated, and after that until it is put to use again. Never together with `drain`.
    pub evacuation: Option<Evacuation>,
    /// The frameworks' answers to inverse offers for the agent since its unavailability last changed.
    pub inverse_offer_answers: OrdMap<FrameworkId, InverseAnswer>,
    /// The time of registration, for display.
    pub registered: WallTime,
    /// The time of the last re-registration, for display.
    pub reregistered: Option<WallTime>,
    /// The number of the last report that was applied. The agent numbers its reports of task changes.
    pub report_seq: u64,
    /// Highest command number issued.
    pub command_seq: u64,
    /// Highest command number that the agent confirmed as checkpointed.
    pub confirmed_seq: u64,
    /// Commands above `confirmed_seq`, without gaps.
    pub outbox: OrdMap<u64, AgentCommand>,
    /// The executors on the agent, until it reports that they are gone.
    pub executors: OrdMap<ExecutorKey, Arc<Executor>>,
    /// Sum over its executors and its tasks that have not ended.
    pub allocated: Resources,
    /// Sum over its outstanding offers.
    pub offered: Resources,
    /// Tasks placed here that are not completed (ended ones stay until acknowledged).
    pub tasks: OrdSet<TaskKey>,
    /// Offers outstanding on it.
    pub offers: OrdSet<OfferId>,
    /// Inverse offers outstanding for it.
    pub inverse_offers: OrdSet<OfferId>,
}

impl Agent {
    /// The time since which it is suspected or unreachable.
    #[must_use]
    pub fn out_of_contact_since(&self) -> Option<ClusterTime> {
        match self.phase {
            AgentPhase::Unreachable { since, .. } => self.suspect_since.or(Some(since)),
            _ => self.suspect_since,
        }
    }

    /// The progress of its drain or evacuation, for display.
    #[must_use]
    pub fn drain_progress(&self) -> Option<DrainProgress> {
        if let Some(drain) = &self.drain {
            return Some(drain.progress);
        }
        match self.evacuation {
            None => None,
            Some(_) if self.tasks.is_empty() => Some(DrainProgress::Drained),
            Some(_) => Some(DrainProgress::Draining),
        }
    }

    /// An agent that has just registered.
    #[must_use]
    pub fn new(id: AgentId, epoch: AgentEpoch, boot: BootId, spec: AgentSpec) -> Self {
        Self {
            id,
            epoch,
            boot,
            checkpointed: Resources::default(),
            total: spec.total.clone(),
            spec,
            phase: AgentPhase::Registered,
            suspect_since: None,
            awaits_inventory: false,
            deactivated: false,
            is_going_down: false,
            drain: None,
            evacuation: None,
            inverse_offer_answers: OrdMap::new(),
            registered: WallTime::default(),
            reregistered: None,
            report_seq: 0,
            command_seq: 0,
            confirmed_seq: 0,
            outbox: OrdMap::new(),
            executors: OrdMap::new(),
            allocated: Resources::default(),
            offered: Resources::default(),
            tasks: OrdSet::new(),
            offers: OrdSet::new(),
            inverse_offers: OrdSet::new(),
        }
    }

    /// Whether offers may be made on it as far as the replicated state knows.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.is_registered() && !self.deactivated && !self.is_going_down
    }

    /// Whether its `drain` is in progress. An evacuation does not count.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        let drain = self.drain.as_ref();
        drain.is_some_and(|drain| drain.progress == DrainProgress::Draining)
    }

    /// Whether it is neither unreachable nor down.
    #[must_use]
    pub fn is_registered(&self) -> bool {
        matches!(self.phase, AgentPhase::Registered)
    }

    /// Returns the resources known to be neither used nor offered, including all shared resources.
    ///
    /// Nothing is available if the agent is overcommitted, which no sequence of commands can cause (see the
    /// invariants).
    #[must_use]
    pub fn available(&self) -> Resources {
        if self.awaits_inventory {
            return Resources::default();
        }
        self.unused_and_unoffered()
    }

    /// Returns the resources that are neither used nor offered.
    pub(crate) fn unused_and_unoffered(&self) -> Resources {
        self.total
            .without_used(&self.allocated)
            .and_then(|rest| rest.without_used(&self.offered))
            .unwrap_or_default()
    }

    /// Appends a command and returns its number.
    pub(crate) fn queue_command(&mut self, command: AgentCommand) -> u64 {
        self.command_seq += 1;
        self.outbox.insert(self.command_seq, command);
        self.command_seq
    }

    /// Puts a withdrawal in the place of a launch that the agent has not confirmed.
    pub(crate) fn withdraw_launch(&mut self, seq: u64) {
        if let Some(withdrawal) = self.outbox.get(&seq).and_then(AgentCommand::withdrawal) {
            self.outbox.insert(seq, withdrawal);
        }
    }

    /// Records that the agent has checkpointed all commands up to `seq`. A number that was never issued is clamped to
    /// the highest issued one.
    pub(crate) fn confirm_commands_up_to(&mut self, seq: u64) {
        let seq = seq.min(self.command_seq);
        if seq > self.confirmed_seq {
            self.confirmed_seq = seq;
            self.outbox = self.outbox.split(&seq).1;
        }
    }
}
