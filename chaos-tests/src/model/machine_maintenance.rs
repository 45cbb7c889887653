//! Machine maintenance in the model test: schedules, machines that go down and up, inverse offers, and the removal of
//! long-absent agents from the registry.

use std::collections::BTreeSet;

use regency_leader_core::maintenance;
use regency_leader_core::registry::{self, RegistryLimits};
use regency_state::model::{MachineId, MaintenanceWindow, Unavailability};
use regency_state::{
    AnswerInverseOffers, Command, StartMaintenance, State, StopMaintenance, UpdateMaintenance,
};
use regency_types::DurationMs;

use super::World;
use super::log::Caller;
use super::op::Kind;
use crate::invariants::CheckResult;

/// Small enough for histories to reach.
const LIMITS: RegistryLimits = RegistryLimits {
    max_age: DurationMs::from_secs(60),
    max_count: 2,
};
/// The longest filter that a framework sets on inverse offers.
const REFUSE_MAX_MS: u64 = 20_000;

/// The machines of the schedule that are down, or those that are not.
fn machines(state: &State, down: bool) -> Vec<MachineId> {
    let those = state.machines().filter(|(_, machine)| machine.down == down);
    those.map(|(name, _)| name.clone()).collect()
}

impl World {
    /// An operator makes a maintenance call, not always a valid one.
    pub(super) fn maintenance_call(&mut self, kind: Kind, a: u32, b: u32) -> CheckResult {
        let Some(term) = self.leader.as_ref().map(|leader| leader.term) else {
            return Ok(());
        };
        let state = &self.log.state;
        let command = match kind {
            Kind::Schedule => Command::UpdateMaintenance(UpdateMaintenance {
                windows: self.windows(a, b),
            }),
            Kind::MachineDown => {
                // Sometimes one of which there is no plan.
                let all = if b.is_multiple_of(8) {
                    vec![self.machine(a)]
                } else {
                    machines(state, false)
                };
                Command::StartMaintenance(StartMaintenance {
                    machines: one_or_all(all, a),
                })
            }
            _ => Command::StopMaintenance(StopMaintenance {
                machines: one_or_all(machines(state, true), a),
            }),
        };
        self.propose(term, command, Caller::Operator)
    }

    /// The machine of some agent.
    fn machine(&self, a: u32) -> MachineId {
        let agent = a as usize % self.agents.len().max(1);
        let n = self.agents.get(agent).map_or(0, |agent| agent.n);
        MachineId {
            hostname: Some(format!("host{n}")),
            // Parts that are left out do not matter.
            ip: a.is_multiple_of(2).then(|| format!("10.0.0.{n}")),
        }
    }

    /// Windows for some machines. Those that are down mostly stay in the schedule, as they must.
    fn windows(&self, a: u32, b: u32) -> Vec<MaintenanceWindow> {
        let mut named = BTreeSet::new();
        if !b.is_multiple_of(8) {
            named.extend(machines(&self.log.state, true));
        }
        for n in 0..b >> 4 & 3 {
            named.insert(self.machine(a.wrapping_add(n)));
        }
        let unavailability = Unavailability {
            start_ns: i64::from(b >> 16),
            duration_ns: (b & 1 == 0).then_some(1_000_000_000),
        };
        let windows = named.into_iter().map(|machine| MaintenanceWindow {
            machines: vec![machine],
            unavailability,
        });
        windows.collect()
    }

    /// The leader sends inverse offers.
    pub(super) fn issue_inverse_offers(&mut self, b: u32) -> CheckResult {
        let now_ms = self.now_ms;
        let Some(leader) = &self.leader else {
            return Ok(());
        };
        let timeout = (b & 1 == 0).then(|| DurationMs(u64::from(b >> 8) % 40_000));
        let commands = maintenance::inverse_offer_commands(
            &leader.state,
            leader.cluster_time(now_ms),
            &leader.attached.keys().cloned().collect(),
            &leader.streams.keys().cloned().collect(),
            timeout,
        );
        self.duty(leader.term, commands)
    }

    /// A framework answers some inverse offer, its own or not.
    pub(super) fn answer_inverse_offer(&mut self, a: u32, b: u32) -> CheckResult {
        let Some(leader) = &self.leader else {
            return Ok(());
        };
        let asked: Vec<_> = self.log.state.inverse_offers().collect();
        let Some(offer) = asked.get(a as usize % asked.len().max(1)) else {
            return Ok(());
        };
        let mut framework = offer.framework.clone();
        if b.is_multiple_of(8)
            && let Some(other) = self.log.state.frameworks().next()
        {
            framework = other.id.clone();
        }
        let command = Command::AnswerInverseOffers(AnswerInverseOffers {
            framework,
            offers: vec![offer.id],
            accepted: b & 1 == 0,
            refuse_for: DurationMs(u64::from(b >> 8) % REFUSE_MAX_MS),
        });
        self.propose(leader.term, command, Caller::Operator)
    }

    /// The leader looks for agents that have been away for too long, or are too many.
    pub(super) fn forget_agents(&mut self) -> CheckResult {
        let now_ms = self.now_ms;
        let Some(leader) = &self.leader else {
            return Ok(());
        };
        let now = leader.cluster_time(now_ms);
        let commands = registry::forget_commands(&leader.state, now, LIMITS);
        let commands = commands.into_iter().map(Command::ForgetAgents).collect();
        self.duty(leader.term, commands)
    }

    /// Machines are up again, and nothing is planned any more.
    pub(super) fn end_all_maintenance(&mut self) -> CheckResult {
        let Some(term) = self.leader.as_ref().map(|leader| leader.term) else {
            return Ok(());
        };
        let down = machines(&self.log.state, true);
        let command = if !down.is_empty() {
            Command::StopMaintenance(StopMaintenance { machines: down })
        } else if self.log.state.machines().next().is_some() {
            Command::UpdateMaintenance(UpdateMaintenance {
                windows: Vec::new(),
            })
        } else {
            return Ok(());
        };
        self.propose(term, command, Caller::Operator)
    }
}

/// One of them, or all.
fn one_or_all(mut all: Vec<MachineId>, a: u32) -> Vec<MachineId> {
    if a & 1 == 0 && !all.is_empty() {
        let at = (a >> 1) as usize % all.len();
        all = vec![all.swap_remove(at)];
    }
    all
}
