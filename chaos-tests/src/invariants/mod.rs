//! The invariants of the model test, one file for each. The numbers are those of `docs/contributing/invariants.md`.
//!
//! The model test ([`crate::model`]) feeds them every committed entry with the state before and after it, the messages
//! of leaders to agents and frameworks, and the final state after recovery. Checks that need only entries are in
//! [`regency_state_testkit::rules`], which the replay test of the state uses as well. I16 is checked in the model's `heal`;
//! I10, I11 and I17 need processes.

pub mod filters;
pub mod i01_launches;
pub mod i02_offers;
pub mod i03_resources;
pub mod i04_updates;
pub mod i05_states;
pub mod i06_ids;
pub mod i07_terms;
pub mod i08_removed;
pub mod i09_silence;
pub mod i12_streams;
pub mod i13_replicas;
pub mod i14_failover;
pub mod i15_frameworks;

use std::collections::BTreeSet;

use regency_agent_core::message::Report;
use regency_resources::Resources;
use regency_state::model::StatusReason;
use regency_state::{Command, State};
use regency_state_testkit::agent::AgentHarness;
use regency_state_testkit::rules::Step;
use regency_types::{
    AgentId, ClusterTime, FrameworkId, Generation, OfferId, TaskId, TaskKey, Term, UpdateUuid,
};

use crate::model::framework::SimFramework;

pub use regency_scripted::{CheckResult, Violation};

fn broken(invariant: &'static str) -> impl Fn(String) -> Violation {
    move |what| Violation { invariant, what }
}

/// A leader's observations of an agent when it proposed to mark it unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evidence {
    /// The observed agent.
    pub agent: AgentId,
    /// The time since this leader's last contact with it.
    pub silent_ms: u64,
    /// The part of that time in which this leader turned agents away.
    pub overloaded_ms: u64,
    /// The time since its last contact with any serving leader, without the time in which none served.
    pub unheard_ms: u64,
}

/// A committed entry.
pub struct Entry<'a> {
    /// The entry, with the state on either side of it.
    pub step: Step<'a>,
    /// The term it was proposed under.
    pub term: Term,
    /// The newest term before it.
    pub newest_term: Term,
    /// The proposer's observations, if the entry marks an agent unreachable.
    pub evidence: Option<&'a Evidence>,
}

/// All rules of one history, with what they have seen.
#[derive(Debug, Default)]
pub struct Invariants {
    launches: i01_launches::Launches,
    offers: i02_offers::Offers,
    updates: i04_updates::Updates,
    ids: i06_ids::Ids,
    terms: i07_terms::Terms,
    silence: i09_silence::Silence,
}

impl Invariants {
    /// An entry was committed.
    ///
    /// # Errors
    /// The first rule found broken.
    pub fn entry(&mut self, entry: &Entry<'_>) -> CheckResult {
        i07_terms::check(entry)?;
        i03_resources::check(entry)?;
        regency_state_testkit::rules::refused_changes_nothing(&entry.step)
            .map_err(broken("refusal"))?;
        i14_failover::check(entry)?;
        i05_states::check(entry)?;
        self.updates.follow(entry)?;
        i15_frameworks::check(entry)?;
        i09_silence::check(entry)?;
        filters::check(entry)?;
        self.ids.follow(entry)?;
        self.launches.follow(entry)?;
        self.offers.follow(entry)?;
        self.terms.follow(entry);
        Ok(())
    }

    /// A leader planned offers.
    ///
    /// # Errors
    /// When a filter is not heeded, or an agent is not there.
    pub fn planned(
        &self,
        state: &State,
        attached: &[AgentId],
        commands: &[Command],
        now: ClusterTime,
    ) -> CheckResult {
        filters::check_plans(state, attached, commands, now)
    }

    /// Records that a machine is permanently gone.
    pub fn machine_is_gone(&mut self, machine: &AgentHarness) {
        self.launches.machine_is_gone(machine);
    }

    /// Records a serving leader's contact with an agent, at a total serving time of `served_ms`.
    pub fn record_contact(&mut self, agent: &AgentId, served_ms: u64) {
        self.silence.record_contact(agent, served_ms);
    }

    /// The serving time since the last contact with an agent.
    #[must_use]
    pub fn ms_since_contact(&self, agent: &AgentId, served_ms: u64) -> u64 {
        self.silence.ms_since_contact(agent, served_ms)
    }

    /// Checks the reports that an agent sent.
    ///
    /// # Errors
    /// When it was not durable.
    pub fn reported(&self, machine: &AgentHarness, reports: &[Report]) -> CheckResult {
        i04_updates::reported(machine, reports)
    }

    /// A leader lets an agent in.
    ///
    /// # Errors
    /// When its id is not committed, or a serving leader lets in who was removed.
    pub fn attached(&self, state: &State, id: &AgentId, deposed: bool) -> CheckResult {
        self.terms.attached(id)?;
        i08_removed::attached(state, id, deposed)
    }

    /// A leader sends an agent commands up to this one.
    ///
    /// # Errors
    /// When they are not committed.
    pub fn commands_sent(&self, state: &State, id: &AgentId, last: u64) -> CheckResult {
        i07_terms::commands_sent(state, id, last)
    }

    /// A leader sends offers.
    ///
    /// # Errors
    /// When they are not committed.
    pub fn offers_sent(
        &self,
        state: &State,
        offers: &[(OfferId, AgentId, Resources)],
    ) -> CheckResult {
        i07_terms::offers_sent(state, offers)
    }

    /// A leader sends an update.
    ///
    /// # Errors
    /// When it is not committed.
    pub fn update_sent(&self, task: &TaskKey, uuid: UpdateUuid) -> CheckResult {
        self.terms.update_sent(task, uuid)
    }

    /// Returns the launch that a master-generated status refers to, if any.
    #[must_use]
    pub fn launch_for_status(
        &self,
        framework: &FrameworkId,
        task: &TaskId,
        reason: StatusReason,
    ) -> Option<Generation> {
        self.launches.launch_for_status(framework, task, reason)
    }

    /// Checks an offer that a framework received.
    ///
    /// # Errors
    /// When the offer was already sent on the same stream.
    pub fn offer_received(&self, on_stream: &mut BTreeSet<OfferId>, offer: OfferId) -> CheckResult {
        i12_streams::offer_received(on_stream, offer)
    }

    /// Faults have ended and nothing is left to do.
    ///
    /// # Errors
    /// The first rule found broken.
    pub fn healed(
        &self,
        state: &State,
        machines: &[&AgentHarness],
        frameworks: &[SimFramework],
    ) -> CheckResult {
        self.updates.healed(state, machines, frameworks)?;
        self.launches.healed(state, machines, frameworks)
    }
}
