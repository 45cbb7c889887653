//! Admission of an attaching agent: checks of cluster, term and identity, then registration or refusal.
//!
//! An agent's *epoch* identifies its checkpoint directory. A restore from a backup gives a cluster a new id, and
//! makes the old one its *ancestor*. An agent that comes from such a *former* cluster is *adopted*, and must then
//! send an *inventory* of all that it runs. A *read barrier* confirms with a majority that this master still leads.
//!
//! Nothing here does I/O: functions add actions to a `Step` for the caller to carry out, and return the session's next
//! `Phase`.

use regency_state::model::{Agent, AgentSpec};
use regency_state::{
    AdoptAgent, Command, Outcome, Refusal, RegisterAgent, ReregisterAgent, State, Verdict,
};
use regency_types::digest::Digest;
use regency_types::{AgentEpoch, AgentId, BootId, ClusterId, Term};

use super::message::Reason;
use super::{Action, Notice, Phase, ProposalFailure, ProposalFailureCause, Step};
use crate::agent_conflict::{AddressConflict, ConflictingAgent};

/// The major and minor number of the oldest release whose agents are admitted.
const AGENT_RELEASE_MIN: (u32, u32) = (0, 5);

/// An agent's request to attach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachRequest {
    /// The cluster it belongs to, once it attached to one.
    pub cluster: Option<ClusterId>,
    /// Its id, once it has one.
    pub agent: Option<AgentId>,
    /// The identity of its checkpoint directory.
    pub epoch: AgentEpoch,
    /// Its machine's boot.
    pub boot: BootId,
    /// Highest term it ever attached under.
    pub highest_term: Term,
    /// Its description of itself.
    pub spec: AgentSpec,
    /// Whether it has a fault domain.
    pub has_domain: bool,
    /// Highest report number it assigned.
    pub report_seq: u64,
    /// Highest command number that the agent checkpointed.
    pub command_seq: u64,
    /// The digest of its tasks and executors.
    pub digest: Option<Digest>,
}

impl AttachRequest {
    /// The cluster it belongs to, when that is not `cluster`.
    #[must_use]
    pub fn former_cluster(&self, cluster: ClusterId) -> Option<ClusterId> {
        self.cluster.filter(|own| *own != cluster)
    }

    fn registration(&self) -> Command {
        Command::RegisterAgent(RegisterAgent {
            epoch: self.epoch,
            boot: self.boot,
            spec: self.spec.clone(),
        })
    }

    fn reregistration(&self, agent: &AgentId) -> ReregisterAgent {
        ReregisterAgent {
            agent: agent.clone(),
            epoch: self.epoch,
            boot: self.boot,
            spec: self.spec.clone(),
        }
    }

    fn adoption(&self, agent: &AgentId) -> Command {
        Command::AdoptAgent(AdoptAgent(self.reregistration(agent)))
    }

    /// Whether its version names a release before [`AGENT_RELEASE_MIN`]. Agents of 0.2.0 call themselves 0.1.0.
    fn is_outdated(&self) -> bool {
        let mut numbers = self.spec.version.split('.').map(|it| it.parse().ok());
        let release = numbers.next().flatten().zip(numbers.next().flatten());
        release.is_some_and(|release| release < AGENT_RELEASE_MIN)
    }
}

/// The identity and settings of the leader that an agent attaches to.
#[derive(Debug, Clone, Copy)]
pub struct LeaderContext {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its term.
    pub term: Term,
    /// Whether the masters are configured with a fault domain.
    pub has_domain: bool,
    /// Maximum bytes of an agent's reports per entry; see [`crate::reports::entry_bytes_max`].
    pub entry_bytes_max: usize,
    /// A cluster besides the ancestors whose agents it takes over, by the operator's order.
    pub adopts_agents_of: Option<ClusterId>,
}

/// The decision on an agent's request to attach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// The agent is admitted, and its record is up to date.
    Known(AgentId),
    /// The agent is admitted once this command is committed.
    Propose(Command),
    /// The agent is refused, with this message.
    Refuse(Reason, String),
}

/// The decision on an [`AttachRequest`], and whether it needs a read barrier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admission {
    /// Whether the leader must be certain that it leads, by a read barrier that begins now, before it
    /// gives the answer.
    pub needs_barrier: bool,
    /// The answer.
    pub answer: AdmissionDecision,
}

/// Begins a session.
pub(super) fn begin(
    leader: LeaderContext,
    attach: &AttachRequest,
    state: &State,
    step: &mut Step,
) -> Phase {
    let admission = admit(state, leader, attach);
    if admission.needs_barrier {
        step.act(Action::Confirm);
        return Phase::ConfirmingLeadership(admission.answer);
    }
    carry_out_decision(admission.answer, leader, attach, state, step)
}

/// Carries out an admission decision that needs no further confirmation.
pub(super) fn carry_out_decision(
    answer: AdmissionDecision,
    leader: LeaderContext,
    attach: &AttachRequest,
    state: &State,
    step: &mut Step,
) -> Phase {
    match answer {
        AdmissionDecision::Known(agent) => join(agent, step),
        AdmissionDecision::Refuse(reason, message) => step.refuse(reason, message),
        AdmissionDecision::Propose(command) => {
            // Another agent's record may be in the way, for example at the same address. A probe then decides whether
            // that agent may be replaced, and the admission continues in `on_conflict_resolved`.
            let is_from_former_cluster = attach.former_cluster(leader.cluster).is_some();
            match ConflictingAgent::find(state, attach, is_from_former_cluster) {
                Some(conflicting_agent) => {
                    step.act(Action::ProbeConflict(conflicting_agent.clone()));
                    Phase::ProbingConflict(conflicting_agent, command)
                }
                None => register(command, step),
            }
        }
    }
}

/// Continues the admission once it is known whether the conflicting agent may be replaced.
pub(super) fn on_conflict_resolved(
    conflicting_agent: ConflictingAgent,
    conflict: AddressConflict,
    command: Command,
    step: &mut Step,
) -> Phase {
    let Some((reason, message)) = conflicting_agent.refusal(conflict) else {
        return register(command, step);
    };
    if conflict == AddressConflict::Taken {
        step.note(Notice::PlaceTaken(conflicting_agent));
    }
    step.refuse(reason, message)
}

fn register(command: Command, step: &mut Step) -> Phase {
    step.act(Action::Propose(command));
    Phase::Registering
}

/// Continues the admission with the result of the registration.
pub(super) fn on_registration_result(
    verdict: Result<Verdict, ProposalFailure>,
    step: &mut Step,
) -> Phase {
    match verdict {
        Ok(Ok(Outcome::AgentRegistered { agent })) => join(agent, step),
        Ok(Ok(other)) => {
            step.note(Notice::UnexpectedOutcome(other));
            step.end()
        }
        Ok(Err(refusal @ Refusal::TotalBelowUsed(_))) => step.refuse(Reason::BadInfo, refusal),
        Ok(Err(refusal)) => step.refuse(Reason::Retry, refusal),
        // A retry would be too large as well.
        Err(ProposalFailure {
            cause: ProposalFailureCause::TooLarge,
            message,
        }) => step.refuse(Reason::BadInfo, message),
        Err(ProposalFailure { message, .. }) => step.refuse(Reason::Retry, message),
    }
}

fn join(agent: AgentId, step: &mut Step) -> Phase {
    step.act(Action::Join(agent.clone()));
    Phase::Joining(agent)
}

/// Decides about an agent, with a log entry only when something about it is new.
#[must_use]
pub fn admit(state: &State, leader: LeaderContext, attach: &AttachRequest) -> Admission {
    let refuse = |reason, message| Admission {
        needs_barrier: false,
        answer: AdmissionDecision::Refuse(reason, message),
    };
    // This comes first, because `Gone` would make the agent kill its tasks, and `BadInfo` would make it exit.
    if attach.is_outdated() {
        let (major, minor) = AGENT_RELEASE_MIN;
        let message = format!(
            "this agent is {}; install {major}.{minor}.0 or later and restart it; its tasks keep running",
            attach.spec.version
        );
        return refuse(Reason::Retry, message);
    }
    if attach.has_domain && !leader.has_domain {
        let message = "the agent has a --domain, and the masters have none";
        return refuse(Reason::Retry, message.to_owned());
    }
    let former = attach.former_cluster(leader.cluster);
    if let Some(cluster) = former
        && let Some(message) = reason_against_adoption(state, leader, attach, cluster)
    {
        return refuse(Reason::WrongCluster, message);
    }
    // An agent that knows a later term shows that this master no longer leads. Terms of different clusters are not
    // comparable, so for an agent of a former cluster a read barrier checks the leadership instead.
    let is_ahead = attach.highest_term > leader.term;
    if former.is_none() && is_ahead {
        let message = format!("the agent knows of term {}", attach.highest_term);
        return refuse(Reason::NotLeader, message);
    }
    if let Some(id) = attach.agent.as_ref().filter(|id| state.is_gone(id)) {
        return refuse_permanently(format!(
            "agent {id} was marked gone by an operator; give it an empty --work-dir to come back, without its persistent volumes"
        ));
    }
    let machine = state.scheduled_machine_of(&attach.spec);
    let is_going_down = state
        .agent_of_epoch(attach.epoch)
        .is_some_and(|it| it.is_going_down);
    if let Some((name, _)) = machine.filter(|(_, machine)| machine.down && !is_going_down) {
        return refuse_permanently(format!(
            "machine {name} is down for maintenance; start the agent again, as it is, when it is up"
        ));
    }
    admit_by_record(state, attach, former)
}

/// Refuses an agent so that it kills all its tasks. Only a master with confirmed leadership may order that.
fn refuse_permanently(message: String) -> Admission {
    Admission {
        needs_barrier: true,
        answer: AdmissionDecision::Refuse(Reason::Gone, message),
    }
}

/// Compares the request with the agent's record, if there is one, to decide whether the agent is registered, adopted,
/// updated, admitted as it is, or refused.
fn admit_by_record(state: &State, attach: &AttachRequest, former: Option<ClusterId>) -> Admission {
    let admission = |answer| Admission {
        needs_barrier: former.is_some(),
        answer,
    };
    let propose = |command| admission(AdmissionDecision::Propose(command));
    let Some(agent) = find_known_agent(state, attach, former.is_some()) else {
        return match &attach.agent {
            // The agent registered after the snapshot from which this cluster was restored.
            Some(id) if former.is_some() => propose(attach.adoption(id)),
            None => propose(attach.registration()),
            Some(id) => refuse_permanently(format!(
                "agent {id} was removed; give it an empty --work-dir to come back, without its persistent volumes"
            )),
        };
    };
    if agent.epoch != attach.epoch {
        let message = format!("agent {} has other checkpoints than these", agent.id);
        return admission(AdmissionDecision::Refuse(Reason::WrongEpoch, message));
    }
    if former.is_some() && !agent.awaits_inventory {
        // The agent has been in the other cluster since its last inventory here, so its record is outdated. Adoption
        // makes it send a new inventory, which is needless if one is still due.
        return propose(attach.adoption(&agent.id));
    }
    if agent.is_registered() && agent.boot == attach.boot && agent.spec == attach.spec {
        // Nothing about it is new, so that its attachment needs no log entry.
        return admission(AdmissionDecision::Known(agent.id.clone()));
    }
    propose(Command::ReregisterAgent(attach.reregistration(&agent.id)))
}

/// Why an agent of the cluster `former` may not move here, and what to do about it.
fn reason_against_adoption(
    state: &State,
    leader: LeaderContext,
    attach: &AttachRequest,
    former: ClusterId,
) -> Option<String> {
    let is_ancestor = state.ancestors().any(|ancestor| ancestor.cluster == former);
    if is_ancestor || leader.adopts_agents_of == Some(former) {
        return None;
    }
    let relation = match state.agent_of_epoch(attach.epoch) {
        Some(_) => "a relative of it by a restore",
        None => "which was not restored from it",
    };
    Some(format!(
        "the agent's checkpoints belong to cluster {former}, this is cluster {}, {relation}; give the agent the \
         masters of its own cluster, or move it here with its tasks and volumes: start these masters with \
         --adopt-agents-of {former}",
        leader.cluster
    ))
}

/// Returns the command that updates an attached agent's record, if its `abilities` are outdated. That list has the
/// agent's features and its current faults.
pub(super) fn update_abilities_if_changed(
    state: &State,
    agent: &AgentId,
    attach: &AttachRequest,
) -> Option<Command> {
    let record = state.agent(agent)?;
    (record.spec.abilities != attach.spec.abilities)
        .then(|| Command::ReregisterAgent(attach.reregistration(agent)))
}

/// The record of the attaching agent, if the state has one.
pub(crate) fn find_known_agent<'a>(
    state: &'a State,
    attach: &AttachRequest,
    is_from_former_cluster: bool,
) -> Option<&'a Agent> {
    let of_epoch = || state.agent_of_epoch(attach.epoch);
    let known = match &attach.agent {
        // This cluster may have registered the agent under a new id, and the response was lost. The agent then still
        // names its id of the former cluster.
        Some(id) if is_from_former_cluster => state.agent(id).or_else(of_epoch),
        Some(id) => state.agent(id),
        None => of_epoch(),
    };
    known.map(AsRef::as_ref)
}
