//! `GET /regency/status`: one master's view of the cluster, for tools and people.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use regency_api::status::{
    self as api, ClusterCounts, DiskSpace, Leader, MemberSummary, Security, SnapshotTransfer,
    StateHash, Status, Timing,
};
use regency_raft_store::{Role, SnapshotProgress};

use super::leader_history::leader_history;
use crate::context::MasterContext;

pub(crate) async fn status(State(cx): State<MasterContext>) -> Json<Status<regency_tls::Status>> {
    let status = cx.consensus.status();
    let leadership = cx.consensus.leadership().borrow().clone();
    let applied = cx.consensus.state().get();
    let state = &applied.state;
    let outage = cx.consensus.write_outage();
    let timing = cx.consensus.timing_in_force();
    let members = status
        .members
        .into_iter()
        .map(|member| MemberSummary {
            id: member.node.0,
            incarnation: member.incarnation.to_string(),
            raft: member.raft,
            http: member.http,
            agent: member.agent,
            voter: member.voter,
            lag_entries: member.lag_entries,
            feature_level_max: member
                .build_version
                .as_ref()
                .map(|build| build.feature_level_max),
            version: member.build_version.map(|build| build.version),
        })
        .collect();
    Json(Status {
        node_id: status.node.0,
        cluster_id: status.cluster.map(|c| c.to_string()),
        incarnation: status.incarnation.to_string(),
        process: cx.identity.process.clone(),
        version: cx.identity.version.clone(),
        wall_ms: cx.clock.wall().0,
        term: leadership.term.0,
        role: match leadership.role {
            Role::Leader => api::Role::Leader,
            Role::Follower => api::Role::Follower,
            Role::Candidate => api::Role::Candidate,
        },
        leader: leadership.leader.map(|leader| Leader {
            id: leader.node.0,
            http: leader.http,
            agent: leader.agent,
        }),
        serving: cx.serving_leader().is_some(),
        // This master leads, but holds its responses until it is sure that it still does.
        in_doubt: cx.gate.is_in_doubt(),
        overload: cx
            .leader_for_reads()
            .and_then(|leader| Some(leader.overload()?.overload.name().to_owned())),
        timing: timing_status(&cx, timing),
        writable: outage.is_none(),
        write_outage: outage,
        newest_entry_age_ms: ms(cx.consensus.newest_entry_age()),
        applied_index: applied.index,
        committed_index: status.committed_index,
        last_log_index: status.last_log_index,
        snapshot_index: status.snapshot_index,
        last_quorum_ack_ms: status.last_quorum_ack.map(ms),
        last_leader_contact_ms: status.last_leader_contact.map(ms),
        history: leader_history(state),
        counts: cluster_counts(&cx),
        state_hash: cx
            .consensus
            .last_state_agreement()
            .map(|agreement| StateHash {
                index: agreement.index,
                digest: format!("{:032x}", agreement.digest),
                agree: agreement.n_agree,
            }),
        feature_level: state.feature_level(),
        feature_level_max: cx.consensus.feature_level_max(),
        disk: disk_space(status.disk_room),
        snapshot_receiving: status.snapshot_receiving.map(snapshot_transfer),
        halted: status.halted,
        security: security(&cx),
        members,
    })
}

fn timing_status(cx: &MasterContext, timing: regency_raft_store::Timing) -> Timing {
    Timing {
        heartbeat_ms: ms(timing.heartbeat),
        election_timeout_min_ms: ms(timing.election_min),
        election_timeout_max_ms: ms(timing.election_max),
        // The reason why the timing in force is longer than configured, if it is.
        stretched_by: cx
            .consensus
            .stretch_cause()
            .map(|cause| cause.name().to_owned()),
        silence_timeout_ms: cx.consensus.silence_timeout().map(ms),
        vote_timeout_ms: ms(cx.consensus.vote_timing().election_max),
        votes_stretched_by: cx
            .consensus
            .vote_stretch_cause()
            .map(|cause| cause.name().to_owned()),
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Counts agents, frameworks, offers and tasks. Only the leader has their connections, so other masters report 0
/// attached agents and connected frameworks.
pub(super) fn cluster_counts(cx: &MasterContext) -> ClusterCounts {
    let leader = cx.leader_for_reads();
    let leader = leader.as_deref();
    let stats = cx.stats.get();
    let frameworks = stats.frameworks();
    ClusterCounts {
        serving_ms: cx.serving_leader().map(|leader| leader.serving_ms()),
        agents_attached: leader.map_or(0, |leader| leader.attachments.n_attached() as u64),
        agents_registered: stats.agents_registered(),
        agents_unreachable: stats.agents(regency_stats::AgentState::Unreachable),
        agent_faults: stats.agent_faults().clone(),
        frameworks_connected: leader.map_or(0, |leader| leader.streams.all().len() as u64),
        frameworks: frameworks.subscribed + frameworks.disconnected,
        offers_outstanding: stats.offers(),
        tasks_active: stats.tasks_active(),
        tasks_unreachable: stats.tasks(regency_types::TaskState::Unreachable),
        updates_unacknowledged: stats.updates_unacknowledged(),
    }
}

pub(super) fn disk_space(space: regency_raft_store::DiskSpace) -> DiskSpace {
    DiskSpace {
        level: space.level.name().to_owned(),
        free_bytes: space.free_bytes,
        reserve_bytes: space.reserve_bytes,
        missing_bytes: space.missing_bytes(),
    }
}

pub(super) fn snapshot_transfer(progress: SnapshotProgress) -> SnapshotTransfer {
    SnapshotTransfer {
        percent: progress.percent(),
        done_bytes: progress.done_bytes,
        bytes: progress.bytes,
    }
}

fn security(cx: &MasterContext) -> Security<regency_tls::Status> {
    let access = cx.access.status();
    Security {
        tls: cx.tls.status(),
        insecure: access.insecure,
        acls_digest: access.acls_digest,
        authorization: Some(access.authorization.to_owned()),
    }
}
