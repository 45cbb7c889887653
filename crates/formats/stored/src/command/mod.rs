//! Stored protobuf form of the commands in the Raft log: dispatch by variant, with one file per family of commands.

mod agent;
mod ancestry;
mod batch;
mod drain;
mod executor;
mod framework;
mod hash;
mod inventory;
mod level;
mod maintenance;
mod offer;
mod operation;
mod report;
mod role;
mod task;
mod transaction;

use regency_state::{
    AcceptOffers, AcknowledgeOperation, AcknowledgeUpdate, AdoptAgent, AgentDrained,
    AnswerInverseOffers, ApplyOperation, ApplyReports, Audited, Batch, BeginTerm, ChangeCluster,
    ClearSuspicion, Command, DeactivateAgent, DeclineOffers, DrainAgent, EndExecutors,
    ExpireFilters, ExpireFramework, ExpireOffers, ForgetAgents, FrameworkDisconnected,
    IssueInverseOffers, IssueOffers, KillTask, MarkAgentGone, MarkAgentUnreachable,
    PrepareInventory, RaiseFeatureLevel, ReactivateAgent, RecordLeaderChange, RegisterAgent,
    RemoveQuota, RemoveSecrets, ReportStateHash, ReregisterAgent, RescindOffers, ResyncAgent,
    ResyncExecutors, ReviveOffers, SetEvacuation, SetOwner, SetQuota, ShutdownExecutor,
    StartMaintenance, StopMaintenance, SubscribeFramework, SuppressOffers, SuspectAgents,
    TakeInventory, TeardownFramework, Transaction, UpdateFramework, UpdateMaintenance, UpdatePool,
    UpdateQuota, UpdateWeights, WriteDocuments,
};
use regency_stored_field::{Stored, StoredError};

use crate::proto;
use crate::proto::proposal::Command as Proto;

pub(crate) fn store(command: &Command) -> Proto {
    match command {
        Command::BeginTerm(c) => Proto::BeginTerm(c.store()),
        Command::RecordLeaderChange(c) => Proto::RecordLeaderChange(c.store()),
        Command::RegisterAgent(c) => Proto::RegisterAgent(c.store()),
        Command::ReregisterAgent(c) => Proto::ReregisterAgent(c.store()),
        Command::SuspectAgents(c) => Proto::SuspectAgents(c.store()),
        Command::ClearSuspicion(c) => Proto::ClearSuspicion(c.store()),
        Command::MarkAgentUnreachable(c) => Proto::MarkAgentUnreachable(c.store()),
        Command::UpdateMaintenance(c) => Proto::UpdateMaintenance(c.store()),
        Command::StartMaintenance(c) => Proto::StartMaintenance(c.store()),
        Command::StopMaintenance(c) => Proto::StopMaintenance(c.store()),
        Command::IssueInverseOffers(c) => Proto::IssueInverseOffers(c.store()),
        Command::AnswerInverseOffers(c) => Proto::AnswerInverseOffers(c.store()),
        Command::DrainAgent(c) => Proto::DrainAgent(c.store()),
        Command::AgentDrained(c) => Proto::AgentDrained(c.store()),
        Command::DeactivateAgent(c) => Proto::DeactivateAgent(c.store()),
        Command::ReactivateAgent(c) => Proto::ReactivateAgent(c.store()),
        Command::MarkAgentGone(c) => Proto::MarkAgentGone(c.store()),
        Command::ForgetAgents(c) => Proto::ForgetAgents(c.store()),
        Command::ApplyReports(c) => Proto::ApplyReports(c.store()),
        Command::ResyncAgent(c) => Proto::ResyncAgent(c.store()),
        Command::SubscribeFramework(c) => Proto::SubscribeFramework(c.store()),
        Command::UpdateFramework(c) => Proto::UpdateFramework(c.store()),
        Command::FrameworkDisconnected(c) => Proto::FrameworkDisconnected(c.store()),
        Command::ExpireFramework(c) => Proto::ExpireFramework(c.store()),
        Command::TeardownFramework(c) => Proto::TeardownFramework(c.store()),
        Command::IssueOffers(c) => Proto::IssueOffers(c.store()),
        Command::AcceptOffers(c) => Proto::AcceptOffers(c.store()),
        Command::DeclineOffers(c) => Proto::DeclineOffers(c.store()),
        Command::RescindOffers(c) => Proto::RescindOffers(c.store()),
        Command::ExpireOffers(c) => Proto::ExpireOffers(c.store()),
        Command::ExpireFilters(ExpireFilters) => Proto::ExpireFilters(proto::ExpireFilters {}),
        Command::ReviveOffers(c) => Proto::ReviveOffers(c.store()),
        Command::SuppressOffers(c) => Proto::SuppressOffers(c.store()),
        Command::KillTask(c) => Proto::KillTask(c.store()),
        Command::AcknowledgeUpdate(c) => Proto::AcknowledgeUpdate(c.store()),
        Command::ReportStateHash(c) => Proto::ReportStateHash(c.store()),
        Command::ChangeCluster(c) => Proto::ChangeCluster(c.store()),
        Command::AdoptAgent(AdoptAgent(c)) => Proto::AdoptAgent(c.store()),
        Command::PrepareInventory(c) => Proto::PrepareInventory(c.store()),
        Command::TakeInventory(c) => Proto::TakeInventory(c.store()),
        Command::RaiseFeatureLevel(c) => Proto::RaiseFeatureLevel(c.store()),
        Command::ApplyOperation(c) => Proto::ApplyOperation(c.store()),
        Command::AcknowledgeOperation(c) => Proto::AcknowledgeOperation(c.store()),
        Command::UpdateQuota(c) => Proto::UpdateQuota(c.store()),
        Command::SetQuota(c) => Proto::SetQuota(c.store()),
        Command::RemoveQuota(c) => Proto::RemoveQuota(c.store()),
        Command::UpdateWeights(c) => Proto::UpdateWeights(c.store()),
        Command::EndExecutors(c) => Proto::EndExecutors(c.store()),
        Command::ResyncExecutors(c) => Proto::ResyncExecutors(c.store()),
        Command::ShutdownExecutor(c) => Proto::ShutdownExecutor(c.store()),
        Command::Audited(c) => Proto::Audited(Box::new(c.store())),
        Command::SetOwner(c) => Proto::SetOwner(c.store()),
        Command::RemoveSecrets(c) => Proto::RemoveSecrets(c.store()),
        Command::WriteDocuments(c) => Proto::WriteDocuments(c.store()),
        Command::Transaction(c) => Proto::Transaction(c.store()),
        Command::UpdatePool(c) => Proto::UpdatePool(c.store()),
        Command::Batch(c) => Proto::Batch(c.store()),
        Command::AtomicBatch(c) => Proto::AtomicBatch(c.store()),
        Command::SetEvacuation(c) => Proto::SetEvacuation(c.store()),
    }
}

pub(crate) fn load(command: Proto) -> Result<Command, StoredError> {
    Ok(match command {
        Proto::BeginTerm(m) => Command::BeginTerm(BeginTerm::load(m)?),
        Proto::RecordLeaderChange(m) => Command::RecordLeaderChange(RecordLeaderChange::load(m)?),
        Proto::RegisterAgent(m) => Command::RegisterAgent(RegisterAgent::load(m)?),
        Proto::ReregisterAgent(m) => Command::ReregisterAgent(ReregisterAgent::load(m)?),
        Proto::SuspectAgents(m) => Command::SuspectAgents(SuspectAgents::load(m)?),
        Proto::ClearSuspicion(m) => Command::ClearSuspicion(ClearSuspicion::load(m)?),
        Proto::MarkAgentUnreachable(m) => {
            Command::MarkAgentUnreachable(MarkAgentUnreachable::load(m)?)
        }
        Proto::UpdateMaintenance(m) => Command::UpdateMaintenance(UpdateMaintenance::load(m)?),
        Proto::StartMaintenance(m) => Command::StartMaintenance(StartMaintenance::load(m)?),
        Proto::StopMaintenance(m) => Command::StopMaintenance(StopMaintenance::load(m)?),
        Proto::IssueInverseOffers(m) => Command::IssueInverseOffers(IssueInverseOffers::load(m)?),
        Proto::AnswerInverseOffers(m) => {
            Command::AnswerInverseOffers(AnswerInverseOffers::load(m)?)
        }
        Proto::DrainAgent(m) => Command::DrainAgent(DrainAgent::load(m)?),
        Proto::AgentDrained(m) => Command::AgentDrained(AgentDrained::load(m)?),
        Proto::DeactivateAgent(m) => Command::DeactivateAgent(DeactivateAgent::load(m)?),
        Proto::ReactivateAgent(m) => Command::ReactivateAgent(ReactivateAgent::load(m)?),
        Proto::MarkAgentGone(m) => Command::MarkAgentGone(MarkAgentGone::load(m)?),
        Proto::ForgetAgents(m) => Command::ForgetAgents(ForgetAgents::load(m)?),
        Proto::ApplyReports(m) => Command::ApplyReports(ApplyReports::load(m)?),
        Proto::ResyncAgent(m) => Command::ResyncAgent(ResyncAgent::load(m)?),
        Proto::SubscribeFramework(m) => Command::SubscribeFramework(SubscribeFramework::load(m)?),
        Proto::UpdateFramework(m) => Command::UpdateFramework(UpdateFramework::load(m)?),
        Proto::FrameworkDisconnected(m) => {
            Command::FrameworkDisconnected(FrameworkDisconnected::load(m)?)
        }
        Proto::ExpireFramework(m) => Command::ExpireFramework(ExpireFramework::load(m)?),
        Proto::TeardownFramework(m) => Command::TeardownFramework(TeardownFramework::load(m)?),
        Proto::IssueOffers(m) => Command::IssueOffers(IssueOffers::load(m)?),
        Proto::AcceptOffers(m) => Command::AcceptOffers(AcceptOffers::load(m)?),
        Proto::DeclineOffers(m) => Command::DeclineOffers(DeclineOffers::load(m)?),
        Proto::RescindOffers(m) => Command::RescindOffers(RescindOffers::load(m)?),
        Proto::ExpireOffers(m) => Command::ExpireOffers(ExpireOffers::load(m)?),
        Proto::ExpireFilters(proto::ExpireFilters {}) => Command::ExpireFilters(ExpireFilters),
        Proto::ReviveOffers(m) => Command::ReviveOffers(ReviveOffers::load(m)?),
        Proto::SuppressOffers(m) => Command::SuppressOffers(SuppressOffers::load(m)?),
        Proto::KillTask(m) => Command::KillTask(KillTask::load(m)?),
        Proto::AcknowledgeUpdate(m) => Command::AcknowledgeUpdate(AcknowledgeUpdate::load(m)?),
        Proto::ReportStateHash(m) => Command::ReportStateHash(ReportStateHash::load(m)?),
        Proto::ChangeCluster(m) => Command::ChangeCluster(ChangeCluster::load(m)?),
        Proto::AdoptAgent(m) => Command::AdoptAgent(AdoptAgent(ReregisterAgent::load(m)?)),
        Proto::PrepareInventory(m) => Command::PrepareInventory(PrepareInventory::load(m)?),
        Proto::TakeInventory(m) => Command::TakeInventory(TakeInventory::load(m)?),
        Proto::RaiseFeatureLevel(m) => Command::RaiseFeatureLevel(RaiseFeatureLevel::load(m)?),
        Proto::ApplyOperation(m) => Command::ApplyOperation(ApplyOperation::load(m)?),
        Proto::AcknowledgeOperation(m) => {
            Command::AcknowledgeOperation(AcknowledgeOperation::load(m)?)
        }
        Proto::UpdateQuota(m) => Command::UpdateQuota(UpdateQuota::load(m)?),
        Proto::SetQuota(m) => Command::SetQuota(SetQuota::load(m)?),
        Proto::RemoveQuota(m) => Command::RemoveQuota(RemoveQuota::load(m)?),
        Proto::UpdateWeights(m) => Command::UpdateWeights(UpdateWeights::load(m)?),
        Proto::EndExecutors(m) => Command::EndExecutors(EndExecutors::load(m)?),
        Proto::ResyncExecutors(m) => Command::ResyncExecutors(ResyncExecutors::load(m)?),
        Proto::ShutdownExecutor(m) => Command::ShutdownExecutor(ShutdownExecutor::load(m)?),
        Proto::Audited(m) => Command::Audited(Audited::load(*m)?),
        Proto::SetOwner(m) => Command::SetOwner(SetOwner::load(m)?),
        Proto::RemoveSecrets(m) => Command::RemoveSecrets(RemoveSecrets::load(m)?),
        Proto::WriteDocuments(m) => Command::WriteDocuments(WriteDocuments::load(m)?),
        Proto::Transaction(m) => Command::Transaction(Transaction::load(m)?),
        Proto::UpdatePool(m) => Command::UpdatePool(UpdatePool::load(m)?),
        Proto::Batch(m) => Command::Batch(Batch::load(m)?),
        Proto::AtomicBatch(m) => Command::AtomicBatch(Stored::load(m)?),
        Proto::SetEvacuation(m) => Command::SetEvacuation(SetEvacuation::load(m)?),
    })
}
