//! The commands of the replicated state machine and their fields, in one file per subject. The handlers are in
//! `commands/`.
//!
//! To add one, see the list in this crate's README.

mod accept;
mod access;
mod adoption;
mod agent;
mod batch;
mod cluster;
mod document;
mod executor;
mod framework;
mod maintenance;
mod offer;
mod operation;
mod role;
mod task;
mod transaction;

use regency_types::{ClusterTime, FrameworkId, WallTime};

pub use self::accept::*;
pub use self::access::*;
pub use self::adoption::*;
pub use self::agent::*;
pub use self::batch::*;
pub use self::cluster::*;
pub use self::document::*;
pub use self::executor::*;
pub use self::framework::*;
pub use self::maintenance::*;
pub use self::offer::*;
pub use self::operation::*;
pub use self::role::*;
pub use self::task::*;
pub use self::transaction::*;

/// One entry of the log: a command, and the leader's clocks when it was proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Cluster time: time at the term's beginning plus the leader's monotonic elapsed time.
    pub proposed_at: ClusterTime,
    /// The leader's wall clock, for display only.
    pub wall: WallTime,
    /// The command.
    pub command: Command,
}

/// A request to change the state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    missing_docs,
    reason = "each variant is documented at the struct it holds"
)]
pub enum Command {
    BeginTerm(BeginTerm),
    RecordLeaderChange(RecordLeaderChange),
    RegisterAgent(RegisterAgent),
    ReregisterAgent(ReregisterAgent),
    SuspectAgents(SuspectAgents),
    ClearSuspicion(ClearSuspicion),
    MarkAgentUnreachable(MarkAgentUnreachable),
    UpdateMaintenance(UpdateMaintenance),
    StartMaintenance(StartMaintenance),
    StopMaintenance(StopMaintenance),
    IssueInverseOffers(IssueInverseOffers),
    AnswerInverseOffers(AnswerInverseOffers),
    DrainAgent(DrainAgent),
    AgentDrained(AgentDrained),
    SetEvacuation(SetEvacuation),
    DeactivateAgent(DeactivateAgent),
    ReactivateAgent(ReactivateAgent),
    MarkAgentGone(MarkAgentGone),
    /// See [`ForgetAgents`].
    ForgetAgents(ForgetAgents),
    ApplyReports(ApplyReports),
    ResyncAgent(ResyncAgent),
    SubscribeFramework(SubscribeFramework),
    UpdateFramework(UpdateFramework),
    FrameworkDisconnected(FrameworkDisconnected),
    ExpireFramework(ExpireFramework),
    TeardownFramework(TeardownFramework),
    IssueOffers(IssueOffers),
    AcceptOffers(AcceptOffers),
    DeclineOffers(DeclineOffers),
    RescindOffers(RescindOffers),
    ExpireOffers(ExpireOffers),
    ExpireFilters(ExpireFilters),
    ReviveOffers(ReviveOffers),
    SuppressOffers(SuppressOffers),
    KillTask(KillTask),
    AcknowledgeUpdate(AcknowledgeUpdate),
    ReportStateHash(ReportStateHash),
    ChangeCluster(ChangeCluster),
    AdoptAgent(AdoptAgent),
    PrepareInventory(PrepareInventory),
    TakeInventory(TakeInventory),
    RaiseFeatureLevel(RaiseFeatureLevel),
    ApplyOperation(ApplyOperation),
    AcknowledgeOperation(AcknowledgeOperation),
    UpdateQuota(UpdateQuota),
    SetQuota(SetQuota),
    RemoveQuota(RemoveQuota),
    UpdateWeights(UpdateWeights),
    EndExecutors(EndExecutors),
    ResyncExecutors(ResyncExecutors),
    ShutdownExecutor(ShutdownExecutor),
    Audited(Audited),
    SetOwner(SetOwner),
    RemoveSecrets(RemoveSecrets),
    WriteDocuments(WriteDocuments),
    Transaction(Transaction),
    UpdatePool(UpdatePool),
    Batch(Batch),
    AtomicBatch(AtomicBatch),
}

impl Command {
    /// Name for logs and metric labels.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::BeginTerm(_) => "begin_term",
            Self::RecordLeaderChange(_) => "record_leader_change",
            Self::RegisterAgent(_) => "register_agent",
            Self::ReregisterAgent(_) => "reregister_agent",
            Self::SuspectAgents(_) => "suspect_agents",
            Self::ClearSuspicion(_) => "clear_suspicion",
            Self::MarkAgentUnreachable(_) => "mark_agent_unreachable",
            Self::UpdateMaintenance(_) => "update_maintenance",
            Self::StartMaintenance(_) => "start_maintenance",
            Self::StopMaintenance(_) => "stop_maintenance",
            Self::IssueInverseOffers(_) => "issue_inverse_offers",
            Self::AnswerInverseOffers(_) => "answer_inverse_offers",
            Self::DrainAgent(_) => "drain_agent",
            Self::AgentDrained(_) => "agent_drained",
            Self::SetEvacuation(_) => "set_evacuation",
            Self::DeactivateAgent(_) => "deactivate_agent",
            Self::ReactivateAgent(_) => "reactivate_agent",
            Self::MarkAgentGone(_) => "mark_agent_gone",
            Self::ForgetAgents(_) => "forget_agents",
            Self::ApplyReports(_) => "apply_reports",
            Self::ResyncAgent(_) => "resync_agent",
            Self::SubscribeFramework(_) => "subscribe_framework",
            Self::UpdateFramework(_) => "update_framework",
            Self::FrameworkDisconnected(_) => "framework_disconnected",
            Self::ExpireFramework(_) => "expire_framework",
            Self::TeardownFramework(_) => "teardown_framework",
            Self::IssueOffers(_) => "issue_offers",
            Self::AcceptOffers(_) => "accept_offers",
            Self::DeclineOffers(_) => "decline_offers",
            Self::RescindOffers(_) => "rescind_offers",
            Self::ExpireOffers(_) => "expire_offers",
            Self::ExpireFilters(_) => "expire_filters",
            Self::ReviveOffers(_) => "revive_offers",
            Self::SuppressOffers(_) => "suppress_offers",
            Self::KillTask(_) => "kill_task",
            Self::AcknowledgeUpdate(_) => "acknowledge_update",
            Self::ReportStateHash(_) => "report_state_hash",
            Self::ChangeCluster(_) => "change_cluster",
            Self::AdoptAgent(_) => "adopt_agent",
            Self::PrepareInventory(_) => "prepare_inventory",
            Self::TakeInventory(_) => "take_inventory",
            Self::RaiseFeatureLevel(_) => "raise_feature_level",
            Self::ApplyOperation(_) => "apply_operation",
            Self::AcknowledgeOperation(_) => "acknowledge_operation",
            Self::UpdateQuota(_) => "update_quota",
            Self::SetQuota(_) => "set_quota",
            Self::RemoveQuota(_) => "remove_quota",
            Self::UpdateWeights(_) => "update_weights",
            Self::EndExecutors(_) => "end_executors",
            Self::ResyncExecutors(_) => "resync_executors",
            Self::ShutdownExecutor(_) => "shutdown_executor",
            Self::Audited(_) => "audited",
            Self::SetOwner(_) => "set_owner",
            Self::RemoveSecrets(_) => "remove_secrets",
            Self::WriteDocuments(_) => "write_documents",
            Self::Transaction(_) => "transaction",
            Self::UpdatePool(_) => "update_pool",
            Self::Batch(_) => "batch",
            Self::AtomicBatch(_) => "atomic_batch",
        }
    }

    /// The framework that made this call, if the call proves that the framework has learnt its id; otherwise `None`.
    pub(crate) fn calling_framework(&self) -> Option<&FrameworkId> {
        match self {
            Self::AcceptOffers(c) => Some(&c.framework),
            Self::DeclineOffers(c) => Some(&c.framework),
            Self::UpdateFramework(c) => Some(&c.framework),
            Self::AnswerInverseOffers(c) => Some(&c.framework),
            Self::ReviveOffers(c) => Some(&c.framework),
            Self::SuppressOffers(c) => Some(&c.framework),
            Self::KillTask(c) => Some(&c.task.framework),
            Self::AcknowledgeUpdate(c) => Some(&c.task.framework),
            Self::AcknowledgeOperation(c) => Some(&c.operation.framework),
            Self::ShutdownExecutor(c) => Some(&c.executor.framework),
            Self::Transaction(c) => c.accepts.first().map(|accept| &accept.framework),
            _ => None,
        }
    }
}
