//! Transactions of the workload: some calls of schedulers are committed together with a write of documents, and
//! claims are made, offered and released.

use regency_state::{ClaimChange, ClaimRequest, Command, State, Transaction};

use super::Workload;

impl Workload {
    /// A framework claims the cpus of an agent, or what is unused of them; or it asks for or releases a claim.
    pub(super) fn change_claim(&mut self, state: &State) -> Option<Command> {
        let owner = format!("owner {}", self.rng.below(2));
        let framework = state
            .frameworks()
            .nth(self.rng.index(state.frameworks().count().max(1)))?;
        let agent = state
            .agents()
            .nth(self.rng.index(state.n_agents().max(1)))?;
        let all = if self.rng.chance(80) {
            agent.total.saturating_sub(&agent.allocated)
        } else {
            agent.total.clone()
        };
        let put = ClaimChange::Put(ClaimRequest {
            owner: owner.clone(),
            framework: framework.id.clone(),
            role: framework.spec.roles.first()?.clone(),
            is_assured: self.rng.chance(50),
            resources: [(agent.id.clone(), all.unreserved().named("cpus"))].into(),
        });
        let claims = match self.rng.below(5) {
            0 => vec![put],
            1 => vec![put, ClaimChange::Offer(owner)],
            2 => vec![ClaimChange::Offer(owner)],
            _ => vec![ClaimChange::Release(owner)],
        };
        Some(Command::Transaction(Transaction {
            claims,
            ..Transaction::default()
        }))
    }

    /// Returns the call, or now and then a transaction that contains it.
    pub(super) fn maybe_in_transaction(&mut self, call: Command) -> Command {
        if !self.rng.chance(5) {
            return call;
        }
        let mut transaction = Transaction::default();
        match call {
            Command::AcceptOffers(it) => transaction.accepts.push(it),
            Command::KillTask(it) => transaction.kills.push(it),
            Command::AcknowledgeUpdate(it) => transaction.acknowledgements.push(it),
            other => return other,
        }
        transaction.writes = self.document_writes("p0");
        Command::Transaction(transaction)
    }
}
