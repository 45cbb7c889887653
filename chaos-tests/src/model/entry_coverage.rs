//! Classification of committed entries for the fault coverage of the model test.

use regency_state::{Command, Effect, Outcome, Refusal, State};

use super::World;
use super::coverage::Fault;
use super::log::{PendingProposal, short};
use super::world::note;

impl World {
    pub(super) fn count_entry_coverage(
        &mut self,
        entry: &PendingProposal,
        before: &State,
        applied: &regency_state::ApplyResult,
    ) {
        use regency_types::TaskState;
        let refused = |refusal: &Refusal| matches!(refusal, Refusal::OffersInvalid(_));
        match (&entry.proposal.command, &applied.verdict) {
            (Command::AcceptOffers(c), Ok(Outcome::Accepted { n_refused, .. })) => {
                let mut named = c.offers.iter().flatten();
                if named.clone().any(|id| before.consumed_offer(*id).is_some()) {
                    self.count_fault(Fault::CallRepeated);
                    return;
                }
                if *n_refused > 0 {
                    self.count_fault(Fault::LaunchRefused);
                }
                let began = before.term().map_or(0, |t| t.wall.0);
                let old = |id: &regency_types::OfferId| {
                    before.offer(*id).is_some_and(|o| o.created_at.0 < began)
                };
                if named.any(old) {
                    self.count_fault(Fault::OffersCarriedOver);
                }
            }
            (Command::AcceptOffers(_), Err(refusal)) if refused(refusal) => {
                self.count_fault(Fault::InvalidOffersUsed);
            }
            (Command::RecordLeaderChange(c), Ok(_)) => {
                let all = c.agents_returned == c.agents_expected;
                self.count_fault(match all {
                    true => Fault::LeaderChangeRecorded,
                    false => Fault::AgentsNotBack,
                });
            }
            (Command::DeclineOffers(_), Ok(Outcome::Affected { n: 1.. })) => {
                self.count_fault(Fault::OfferDeclined);
            }
            (Command::RescindOffers(_), Ok(Outcome::Affected { n: 1.. })) => {
                self.count_fault(Fault::OfferRescinded);
            }
            (Command::ExpireOffers(_), Ok(Outcome::Affected { n: 1.. })) => {
                self.count_fault(Fault::OfferExpired);
            }
            (Command::SuspectAgents(_), Ok(_)) => self.count_fault(Fault::AgentSuspected),
            (Command::MarkAgentUnreachable(c), Ok(_)) => {
                self.count_fault(Fault::AgentUnreachable);
                let outbox = before.agent(&c.agent).map(|a| a.outbox.clone());
                let launch = |c: &regency_state::model::AgentCommand| c.launches().next().is_some();
                if outbox.is_some_and(|o| o.values().any(launch)) {
                    self.count_fault(Fault::LaunchWithdrawn);
                }
            }
            (Command::ReregisterAgent(c), Ok(_)) => {
                let known = before.agent(&c.agent);
                if known.is_some_and(|a| !a.is_registered()) {
                    self.count_fault(Fault::AgentReturned);
                }
                if known.is_some_and(|a| a.spec != c.spec) {
                    self.count_fault(Fault::ResourcesChanged);
                }
            }
            (Command::KillTask(c), Ok(Outcome::Done)) => {
                let task = before.task(&c.task);
                let away = task
                    .and_then(|t| before.agent(&t.agent))
                    .is_some_and(|a| !a.is_registered());
                if away {
                    self.count_fault(Fault::KillWaited);
                }
                match task.map(|t| t.state) {
                    Some(TaskState::Running) => self.count_fault(Fault::KilledWhileRunning),
                    Some(TaskState::Staging) => self.count_fault(Fault::KilledBeforeStart),
                    _ => {}
                }
            }
            (Command::FrameworkDisconnected(_), Ok(_)) => {
                self.count_fault(Fault::FrameworkDisconnected)
            }
            (Command::ExpireFramework(_), Ok(_)) => self.count_fault(Fault::FrameworkExpired),
            (Command::TeardownFramework(_), Ok(_)) => self.count_fault(Fault::FrameworkTornDown),
            (Command::SubscribeFramework(_), Ok(_)) => {
                let again = |e: &Effect| matches!(e, Effect::CloseStream { .. });
                if applied.effects.iter().any(again) {
                    self.count_fault(Fault::FrameworkFailedOver);
                }
            }
            (Command::EndExecutors(_), Ok(_)) => self.count_fault(Fault::ExecutorEnded),
            (Command::DrainAgent(c), Ok(_)) => {
                let busy = before.agent(&c.agent).filter(|a| !a.tasks.is_empty());
                if busy.is_some_and(|a| !a.is_registered()) {
                    self.count_fault(Fault::DrainWaited);
                }
            }
            (Command::AgentDrained(_), Ok(_)) => self.count_fault(Fault::AgentDrained),
            (Command::ReactivateAgent(_), Ok(_)) => self.count_fault(Fault::AgentReactivated),
            (Command::MarkAgentGone(_), Ok(_)) => self.count_fault(Fault::AgentGone),
            (Command::UpdateMaintenance(c), Ok(_)) if !c.windows.is_empty() => {
                self.count_fault(Fault::MaintenancePlanned);
            }
            (Command::StartMaintenance(_), Ok(_)) => {
                let down = |e: &Effect| matches!(e, Effect::DetachAgent { .. });
                if applied.effects.iter().any(down) {
                    self.count_fault(Fault::MachineDown);
                }
            }
            (Command::StopMaintenance(_), Ok(_)) => self.count_fault(Fault::MachineUp),
            (Command::IssueInverseOffers(_), Ok(Outcome::OffersIssued { offers, .. }))
                if !offers.is_empty() =>
            {
                self.count_fault(Fault::AskedToLeave);
            }
            (Command::AnswerInverseOffers(_), Ok(Outcome::Affected { n: 1.. })) => {
                self.count_fault(Fault::InverseOfferAnswered);
            }
            (Command::ForgetAgents(c), Ok(_)) => {
                let gone = |id| before.gone_agents().any(|(gone, _)| gone == id);
                for id in &c.agents {
                    if gone(id) {
                        self.count_fault(Fault::GoneForgotten);
                    } else if before.agent(id).is_some_and(|a| !a.is_registered()) {
                        self.count_fault(Fault::UnreachableForgotten);
                    }
                }
            }
            _ => {}
        }
        let detaches = |e: &Effect| matches!(e, Effect::DetachAgent { .. });
        if matches!(entry.proposal.command, Command::RegisterAgent(_))
            && applied.effects.iter().any(detaches)
        {
            self.count_fault(Fault::AgentSuperseded);
        }
        for effect in &applied.effects {
            if let Effect::SendStatus { status, .. } = effect
                && status.state == TaskState::Gone
            {
                self.coverage.hit(Fault::TaskGone);
            }
        }
        if let Command::ApplyReports(c) = &entry.proposal.command {
            let dropped = |r: &regency_state::TaskReport| r.latest_state == TaskState::Dropped;
            if c.reports.iter().any(dropped) {
                self.count_fault(Fault::TaskDropped);
            }
        }
        if let Command::RegisterAgent(_) = &entry.proposal.command
            && let Ok(Outcome::AgentRegistered { agent }) = &applied.verdict
        {
            note!(self, "         an agent is {}", short(agent));
        }
    }
}
