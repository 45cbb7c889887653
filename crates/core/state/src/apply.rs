//! [`State::apply`], the only function that changes the replicated state: dispatches each command to its handler.

use crate::applied::ApplyResult;
use crate::command::{AtomicBatch, Audited, Batch, Command, Proposal};
use crate::commands::{
    accept, access, adoption, agent, ancestry, document, drain, executor, filter, framework,
    framework_update, inventory, inverse_offer, leader_change, level, maintenance, offer,
    operation, pool, report, role, state_hash, task, term, transaction,
};
use crate::outcome::Outcome;
use crate::state::State;

impl State {
    /// [`Self::apply_at`] with the index 0, for a proposal that is in no log.
    pub fn apply(&mut self, proposal: &Proposal) -> ApplyResult {
        self.apply_at(0, proposal)
    }

    /// Applies the proposal that was committed at `index`. The index is used only for the audit trail.
    ///
    /// A command that no longer fits gives a [`Refusal`](crate::Refusal) and changes nothing but the
    /// time.
    ///
    /// # Panics
    /// Only where an invariant of the state is broken. The caller applies to a clone and discards
    /// it then, on every master alike.
    pub fn apply_at(&mut self, index: u64, proposal: &Proposal) -> ApplyResult {
        self.now = self.now.max(proposal.proposed_at);
        self.wall = proposal.wall;
        self.apply_and_confirm(index, &proposal.command)
    }

    /// Applies a command. If it is an accepted call of a framework, records that the framework knows its id.
    fn apply_and_confirm(&mut self, index: u64, command: &Command) -> ApplyResult {
        let applied = self.apply_command(index, command);
        if let Some(framework) = command.calling_framework()
            && applied.verdict.is_ok()
        {
            self.confirm_framework(framework);
        }
        applied
    }

    /// Applies each command on its own: a refusal does not affect the others.
    fn apply_batch(&mut self, index: u64, batch: &Batch) -> ApplyResult {
        let mut verdicts = Vec::with_capacity(batch.commands.len());
        let mut all = ApplyResult::done(Vec::new());
        for command in &batch.commands {
            let applied = self.apply_and_confirm(index, command);
            verdicts.push(applied.verdict);
            all.effects.extend(applied.effects);
            all.operations.extend(applied.operations);
        }
        all.verdict = Ok(Outcome::Batch(verdicts));
        all
    }

    /// Applies all commands, or none if one is refused.
    fn apply_atomic_batch(&mut self, index: u64, batch: &AtomicBatch) -> ApplyResult {
        let mut draft = self.clone();
        let mut result = ApplyResult::done(Vec::new());
        for command in &batch.commands {
            let applied = draft.apply_command(index, command);
            if let Err(refusal) = applied.verdict {
                return refusal.into();
            }
            result.effects.extend(applied.effects);
            result.operations.extend(applied.operations);
        }
        *self = draft;
        result
    }

    /// Applies an operator's command, and adds it to the audit trail unless it is refused or its task is unknown.
    fn apply_audited(&mut self, index: u64, audited: &Audited) -> ApplyResult {
        let applied = match &audited.command {
            Some(command) => self.apply_command(index, command),
            None => ApplyResult::done(Vec::new()),
        };
        if !matches!(applied.verdict, Err(_) | Ok(Outcome::TaskUnknown)) {
            access::append_to_audit_trail(self, index, audited);
        }
        applied
    }

    fn apply_command(&mut self, index: u64, command: &Command) -> ApplyResult {
        match command {
            Command::BeginTerm(c) => term::begin(self, c),
            Command::RecordLeaderChange(c) => leader_change::record(self, c),
            Command::RegisterAgent(c) => agent::register(self, c),
            Command::ReregisterAgent(c) => agent::reregister(self, c),
            Command::SuspectAgents(c) => agent::suspect(self, c),
            Command::ClearSuspicion(c) => agent::clear_suspicion(self, c),
            Command::MarkAgentUnreachable(c) => agent::mark_unreachable(self, c),
            Command::UpdateMaintenance(c) => maintenance::update(self, c),
            Command::StartMaintenance(c) => maintenance::start(self, c),
            Command::StopMaintenance(c) => maintenance::stop(self, c),
            Command::IssueInverseOffers(c) => inverse_offer::issue(self, c),
            Command::AnswerInverseOffers(c) => inverse_offer::answer(self, c),
            Command::DrainAgent(c) => drain::drain(self, c),
            Command::AgentDrained(c) => drain::mark_drained(self, c),
            Command::SetEvacuation(c) => drain::set_evacuation(self, c),
            Command::DeactivateAgent(c) => drain::deactivate(self, c),
            Command::ReactivateAgent(c) => drain::reactivate(self, c),
            Command::MarkAgentGone(c) => drain::mark_gone(self, c),
            Command::ForgetAgents(c) => drain::forget(self, c),
            Command::ApplyReports(c) => report::apply_reports(self, c),
            Command::ResyncAgent(c) => report::resync(self, c),
            Command::SubscribeFramework(c) => framework::subscription::subscribe(self, c),
            Command::UpdateFramework(c) => framework_update::update(self, c),
            Command::FrameworkDisconnected(c) => framework::disconnected(self, c),
            Command::ExpireFramework(c) => framework::expire(self, c),
            Command::TeardownFramework(c) => framework::teardown(self, c),
            Command::IssueOffers(c) => offer::issue(self, c),
            Command::AcceptOffers(c) => accept::accept(self, c),
            Command::DeclineOffers(c) => offer::decline(self, c),
            Command::RescindOffers(c) => offer::rescind(self, c),
            Command::ExpireOffers(c) => offer::expire(self, c),
            Command::ExpireFilters(_) => filter::expire(self),
            Command::ReviveOffers(c) => framework::revive(self, c),
            Command::SuppressOffers(c) => framework::suppress(self, c),
            Command::KillTask(c) => task::kill(self, c),
            Command::AcknowledgeUpdate(c) => task::acknowledge(self, c),
            Command::ReportStateHash(c) => state_hash::report(self, c),
            Command::ChangeCluster(c) => ancestry::change_cluster(self, *c),
            Command::AdoptAgent(c) => adoption::adopt_agent(self, c),
            Command::PrepareInventory(c) => adoption::prepare_inventory(self, c),
            Command::TakeInventory(c) => inventory::take(self, c),
            Command::RaiseFeatureLevel(c) => level::raise(self, *c),
            Command::ApplyOperation(c) => operation::operator::apply(self, c),
            Command::AcknowledgeOperation(c) => operation::acknowledge(self, c),
            Command::UpdateQuota(c) => role::update_quota(self, c),
            Command::SetQuota(c) => role::set_quota(self, c),
            Command::RemoveQuota(c) => role::remove_quota(self, c),
            Command::UpdateWeights(c) => role::update_weights(self, c),
            Command::EndExecutors(c) => executor::end(self, c),
            Command::ResyncExecutors(c) => executor::resync::apply(self, c),
            Command::ShutdownExecutor(c) => executor::shutdown(self, c),
            Command::Audited(c) => self.apply_audited(index, c),
            Command::SetOwner(c) => access::set_owner(self, c),
            Command::RemoveSecrets(c) => access::remove_secrets(self, c),
            Command::WriteDocuments(c) => document::write(self, c),
            Command::Transaction(c) => transaction::commit(self, c),
            Command::UpdatePool(c) => pool::update(self, c),
            Command::Batch(c) => self.apply_batch(index, c),
            Command::AtomicBatch(c) => self.apply_atomic_batch(index, c),
        }
    }
}
