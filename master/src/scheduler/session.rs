//! An in-process subscription, for a built-in framework in the leading master.
//!
//! Its calls are converted, validated and counted like those that come over HTTP. No ACL is checked here: the framework
//! acts for other principals, and checks their rights itself.
//!
//! A *verdict* is the result of applying a committed command: its outcome, or the state's refusal.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::{join, join_all};
use regency_raft_store::ProposeError;
use regency_runtime::IdGenerator;
use regency_state::{
    AcceptOffers, ClaimChange, Command, DocumentWrite, LaunchSpec, Operation, Outcome, Refusal,
    State, Transaction, Verdict,
};
use regency_types::FrameworkId;
use regency_wire::ContentType;
use regency_wire::v1::FrameworkInfo;
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::Subscribe;
use regency_wire::v1::scheduler::call::Type as CallType;

use super::call_action::{CallAction, action_for_call};
use super::call_counters::CountedCommand;
use super::framework_info::{self, FrameworkRegistration, ParsedRegistration};
use super::{call_counters, calls, subscribe, update_framework};
use crate::leader::Leader;

/// Most calls with entries of their own that are in flight. It bounds how long other writes wait behind them.
const PROPOSALS_MAX: usize = 64;

/// The reason why a session cannot continue.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("a call was refused: {0}")]
    Refused(String),
    #[error(transparent)]
    NoVerdict(#[from] ProposeError),
    #[error("its subscription was closed")]
    Closed,
}

/// The reason why a transaction changed nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransactionFailure {
    #[error("task {task} is invalid: {message}")]
    InvalidTask { task: String, message: String },
    #[error(transparent)]
    Refused(Refusal),
}

#[derive(Debug)]
pub(crate) struct BuiltinSession {
    pub(crate) framework: FrameworkId,
    ids: Arc<dyn IdGenerator>,
    leader: Arc<Leader>,
}

impl BuiltinSession {
    /// Subscribes. The future discards the events, which contain nothing that is not in the state, and completes when
    /// the stream is closed. Dropping the future disconnects the framework.
    pub(crate) async fn subscribe(
        ids: &Arc<dyn IdGenerator>,
        leader: &Arc<Leader>,
        framework_info: FrameworkInfo,
        suppressed_roles: Vec<String>,
    ) -> Result<(Self, impl Future<Output = ()> + use<>), SessionError> {
        let call = Subscribe {
            framework_info,
            suppressed_roles,
            ..Subscribe::default()
        };
        let parsed = parse_registration(leader, FrameworkRegistration::from(&call))?;
        let stream = ids.stream_id();
        let command = subscribe::command(leader, parsed, call.suppressed_roles, stream);
        let framework = match leader.propose(command).await? {
            Ok(Outcome::Subscribed { framework }) => framework,
            other => return Err(SessionError::Refused(format!("{other:?}"))),
        };
        let events = subscribe::open_stream(leader, &framework, stream, ContentType::Protobuf)
            .map_err(|_| SessionError::Closed)?;
        let session = Self {
            framework,
            ids: Arc::clone(ids),
            leader: Arc::clone(leader),
        };
        Ok((session, events.for_each(|_| async {})))
    }

    /// Carries out a call that changes the state, and returns when it is applied.
    pub(crate) async fn call(&self, call: Call) -> Result<(), SessionError> {
        let Self {
            framework, leader, ..
        } = self;
        let applied = leader.state();
        let call_type = call.r#type();
        call_counters::count_call(framework, &applied.state, &call, call_type);
        if let Some(call) = &call.update_framework {
            let command = update_framework::command(
                leader,
                framework.clone(),
                parse_registration(leader, FrameworkRegistration::from(call))?,
                call,
            );
            let verdict = leader.propose(command).await?;
            return verdict
                .map(drop)
                .map_err(|refusal| SessionError::Refused(refusal.to_string()));
        }
        let command = self.command(&applied.state, call)?;
        Ok(calls::propose(leader, framework, command).await?)
    }

    /// Carries out calls that do not depend on each other. ACCEPTs, KILLs and acknowledgements share one log entry,
    /// unless one of them is refused.
    pub(crate) async fn call_all(&self, calls: Vec<Call>) -> Result<(), SessionError> {
        let (shared, others): (Vec<_>, Vec<_>) = calls.into_iter().partition(|it| {
            matches!(
                it.r#type(),
                CallType::Accept | CallType::Kill | CallType::Acknowledge
            )
        });
        let others = join_all(others.into_iter().map(|it| self.call(it)));
        let (other_results, shared_result) = join(others, self.call_together(shared)).await;
        for result in other_results {
            result?;
        }
        shared_result
    }

    /// Commits the calls as one transaction if possible, and otherwise separately.
    async fn call_together(&self, calls: Vec<Call>) -> Result<(), SessionError> {
        let state = self.leader.state().state.clone();
        let commands = self.count_and_convert(&state, calls)?;
        if commands.len() > 1 && self.try_as_transaction(&state, &commands).await? {
            return Ok(());
        }
        for chunk in commands.chunks(PROPOSALS_MAX) {
            let proposals = chunk
                .iter()
                .map(|it| calls::propose(&self.leader, &self.framework, it.clone()));
            join_all(proposals)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// Returns whether the commands took effect. A transaction that is refused or too large changes nothing.
    async fn try_as_transaction(
        &self,
        state: &State,
        commands: &[Command],
    ) -> Result<bool, SessionError> {
        let verdict = match self.commit(into_transaction(commands.to_vec())?).await {
            Ok(verdict) => verdict,
            Err(ProposeError::TooLarge { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        if verdict.is_err() {
            return Ok(false);
        }
        for command in commands {
            CountedCommand::from_command(command).count_verdict(&self.framework, state, &verdict);
        }
        Ok(true)
    }

    /// Commits ACCEPTs, KILLs, acknowledgements, writes of the framework's stored documents and changes of its claims
    /// (resources kept for waiting work) atomically. After the inner error the session can continue; after the outer
    /// one it cannot.
    pub(crate) async fn transact(
        &self,
        calls: Vec<Call>,
        writes: Vec<DocumentWrite>,
        claims: Vec<ClaimChange>,
    ) -> Result<Result<(), TransactionFailure>, SessionError> {
        let state = self.leader.state().state.clone();
        let commands = self.count_and_convert(&state, calls)?;
        let counted: Vec<_> = commands.iter().map(CountedCommand::from_command).collect();
        let transaction = Transaction {
            writes,
            claims,
            ..into_transaction(commands)?
        };
        if let Some(invalid) = first_invalid_task(&state, &transaction) {
            return Ok(Err(invalid));
        }
        let verdict = self.commit(transaction).await?;
        for command in counted {
            command.count_verdict(&self.framework, &state, &verdict);
        }
        Ok(verdict.map(drop).map_err(TransactionFailure::Refused))
    }

    /// Counts the calls in the metrics, and converts them to commands.
    fn count_and_convert(
        &self,
        state: &State,
        calls: Vec<Call>,
    ) -> Result<Vec<Command>, SessionError> {
        let commands = calls.into_iter().map(|call| {
            call_counters::count_call(&self.framework, state, &call, call.r#type());
            self.command(state, call)
        });
        commands.collect()
    }

    fn command(&self, state: &State, call: Call) -> Result<Command, SessionError> {
        let call_type = call.r#type();
        match action_for_call(state, &*self.ids, &self.framework, call, call_type) {
            CallAction::Propose(command) => Ok(command),
            _ => Err(SessionError::Refused(format!(
                "{} changes nothing",
                call_type.as_str_name()
            ))),
        }
    }

    /// Proposes a transaction. If it takes effect, the event stream stops tracking the offers that it has used.
    async fn commit(&self, transaction: Transaction) -> Result<Verdict, ProposeError> {
        let accepts = transaction.accepts.iter();
        let offers: Vec<_> = accepts
            .flat_map(|it| it.offers.iter().flatten().copied())
            .collect();
        let verdict = self
            .leader
            .propose(Command::Transaction(transaction))
            .await?;
        if verdict.is_ok()
            && let Some(stream) = self.leader.streams.get(&self.framework)
        {
            stream.forget_offers(offers);
        }
        Ok(verdict)
    }
}

fn into_transaction(commands: Vec<Command>) -> Result<Transaction, SessionError> {
    let mut transaction = Transaction::default();
    for command in commands {
        match command {
            Command::AcceptOffers(it) => transaction.accepts.push(it),
            Command::KillTask(it) => transaction.kills.push(it),
            Command::AcknowledgeUpdate(it) => transaction.acknowledgements.push(it),
            other => {
                let name = other.name();
                return Err(SessionError::Refused(format!(
                    "{name} is no part of a transaction"
                )));
            }
        }
    }
    Ok(transaction)
}

/// The first invalid task that a transaction would launch. An ACCEPT of an offer that has ended is skipped: its tasks
/// cannot be validated, and the state refuses it because of that offer.
fn first_invalid_task(state: &State, transaction: &Transaction) -> Option<TransactionFailure> {
    let has_outstanding_offers = |accept: &&AcceptOffers| {
        accept
            .offers
            .iter()
            .all(|id| id.is_some_and(|id| state.offer(id).is_some()))
    };
    let operations = transaction
        .accepts
        .iter()
        .filter(has_outstanding_offers)
        .flat_map(|it| &it.operations);
    let mut tasks = operations.flat_map(|operation| match operation {
        Operation::Launch(tasks) | Operation::LaunchGroup(tasks) => &tasks[..],
        Operation::Convert(_) => &[],
    });
    tasks.find_map(|task| match task {
        LaunchSpec::Invalid {
            task_id, message, ..
        } => Some(TransactionFailure::InvalidTask {
            task: task_id.clone(),
            message: message.clone(),
        }),
        LaunchSpec::Valid(_) | LaunchSpec::Unauthorized { .. } => None,
    })
}

fn parse_registration(
    leader: &Leader,
    registration: FrameworkRegistration<'_>,
) -> Result<ParsedRegistration, SessionError> {
    framework_info::read(registration, leader.config.pattern_limits)
        .map_err(|error| SessionError::Refused(error.to_string()))
}

#[cfg(test)]
mod tests {
    use regency_runtime::RandomIds;
    use regency_state::{IssueOffers, OfferPlan};
    use regency_workload::framework::JOBS;

    use super::*;
    use crate::api::testing::TestMaster;
    use crate::query::fixture::resources;

    #[tokio::test]
    async fn old_and_new_offers_are_declined_without_a_filter() {
        let master = TestMaster::start().await;
        let leader = &master.leader;
        let ids: Arc<dyn IdGenerator> = Arc::new(RandomIds);
        let id = FrameworkId::new(&master.ids.framework).unwrap();
        let framework = || leader.state().state.framework(&id).unwrap().clone();
        let mut info: FrameworkInfo =
            prost::Message::decode(framework().spec.info.clone()).unwrap();
        info.id = Some((&id).into());
        let (session, _open) = BuiltinSession::subscribe(&ids, leader, info, Vec::new())
            .await
            .unwrap();
        let send =
            |call: regency_workload::Call| session.call(call.into_wire(leader.cluster, JOBS, &id));
        let decline_all = || {
            assert_eq!(framework().offers.len(), 1);
            send(regency_workload::Call::Decline(
                framework().offers.iter().copied().collect(),
            ))
        };
        send(regency_workload::Call::Revive(Vec::new()))
            .await
            .unwrap();
        decline_all().await.unwrap();
        assert!(framework().filters.is_empty());

        let plan = OfferPlan {
            framework: id.clone(),
            role: "eng".into(),
            agent: regency_types::AgentId::new(&master.ids.agent).unwrap(),
            resources: resources("cpus:1"),
            description_version: 0,
        };
        let issue = Command::IssueOffers(IssueOffers {
            plans: vec![plan],
            timeout: None,
        });
        leader.propose(issue).await.unwrap().unwrap();
        decline_all().await.unwrap();
        assert!(framework().filters.is_empty());
    }
}
