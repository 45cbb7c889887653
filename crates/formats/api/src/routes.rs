//! Paths of the routes below `/regency`.

/// `GET`: a [`Status`](crate::status::Status), from any master.
pub const STATUS: &str = "/regency/status";

/// `GET`: the [`Membership`](crate::members::Membership), from any master. `POST`:
/// [`AddMember`](crate::members::AddMember).
pub const MEMBERS: &str = "/regency/members";
/// `GET`: the leader's [`Health`](crate::members::Health) report.
pub const MEMBERS_HEALTH: &str = "/regency/members/health";
/// `POST`: [`MemberIds`](crate::members::MemberIds) of learners that become voters.
pub const MEMBERS_PROMOTE: &str = "/regency/members/promote";
/// `POST`: [`MemberIds`](crate::members::MemberIds) of members that leave.
pub const MEMBERS_REMOVE: &str = "/regency/members/remove";
/// `POST`: [`ReplaceMember`](crate::members::ReplaceMember).
pub const MEMBERS_REPLACE: &str = "/regency/members/replace";
/// `POST`: [`TransferLeader`](crate::members::TransferLeader).
pub const MEMBERS_TRANSFER_LEADER: &str = "/regency/members/transfer-leader";

/// `GET`: the leader's [`ProblemReport`](crate::problems::ProblemReport).
pub const PROBLEMS: &str = "/regency/problems";
/// `GET`: the leader's [`Explanation`](crate::explain::Explanation) for an
/// [`ExplainQuery`](crate::explain::ExplainQuery).
pub const EXPLAIN: &str = "/regency/explain";

/// `GET`: the [`AuditLog`](crate::audit::AuditLog) for an [`AuditQuery`](crate::audit::AuditQuery), from any master.
pub const AUDIT: &str = "/regency/audit";
/// `POST` by a follower to the leader, with a [`LogLevelChange`](crate::audit::LogLevelChange) as the query.
pub const AUDIT_LOG_LEVEL: &str = "/regency/audit/log-level";

/// `GET`: a [`JobList`](crate::jobs::JobList). `PUT`: a list of definitions. [`jobs`](crate::jobs) has the routes below.
pub const JOBS: &str = "/regency/jobs";

/// `GET`: a [`StoreList`](crate::stores::StoreList). With a name appended, `PUT`:
/// [`StoreSettings`](crate::stores::StoreSettings), and `DELETE`.
pub const STORES: &str = "/regency/stores";

/// `GET`: a [`PoolList`](crate::pools::PoolList). [`pools`](crate::pools) has the routes below this and [`BUDGETS`].
pub const POOLS: &str = "/regency/pools";
/// `GET`: a [`BudgetList`](crate::pools::BudgetList).
pub const BUDGETS: &str = "/regency/budgets";

/// `GET` with the id of an app appended: its [`AutoscaleStatus`](crate::scaling::AutoscaleStatus).
pub const AUTOSCALE: &str = "/regency/autoscale";
/// `GET`: a [`GroupList`](crate::scaling::GroupList). With a name appended, `PUT`:
/// [`GroupSettings`](crate::scaling::GroupSettings), and `DELETE`.
pub const AGENT_GROUPS: &str = "/regency/agent-groups";
/// `GET`: a [`DrainList`](crate::scaling::DrainList). With the id of an agent appended, `PUT`: a
/// [`DrainRequest`](crate::scaling::DrainRequest).
pub const DRAINS: &str = "/regency/drains";

/// `POST`: an [`ExecRequest`](crate::exec::ExecRequest).
pub const EXEC: &str = "/regency/exec";
/// `POST`: an [`ExecInput`](crate::exec::ExecInput).
pub const EXEC_INPUT: &str = "/regency/exec/input";
/// `POST`: a [`Session`](crate::exec::Session), for its [`ExecExit`](crate::exec::ExecExit).
pub const EXEC_WAIT: &str = "/regency/exec/wait";
/// `GET`: the [`Usage`](crate::usage::Usage) of all agents, or with `?agent=ID` of one.
pub const USAGE: &str = "/regency/usage";
/// `GET` with the id of an app appended: its [`VersionList`](crate::plan::VersionList).
pub const VERSIONS: &str = "/regency/versions";
/// `GET`: a [`VolumeList`](crate::volumes::VolumeList). `DELETE` with a name appended destroys one, and
/// `POST` with `NAME/release` frees the name of an external one.
pub const VOLUMES: &str = "/regency/volumes";

/// `GET`: a [`SecretList`](crate::secrets::SecretList). With a name appended, `PUT`: a
/// [`SecretValue`](crate::secrets::SecretValue), and `DELETE`.
pub const SECRETS: &str = "/regency/secrets";
/// `POST`: encrypts all secrets with the leader's first key.
pub const REENCRYPT_SECRETS: &str = "/regency/reencrypt-secrets";
/// `GET`: a [`TokenList`](crate::tokens::TokenList). `POST`: a [`TokenRequest`](crate::tokens::TokenRequest). With an id
/// appended, `DELETE`.
pub const TOKENS: &str = "/regency/tokens";
/// `GET`: the [`LoginOptions`](crate::login::LoginOptions). `POST`: a [`LoginRequest`](crate::login::LoginRequest).
/// `DELETE` revokes the caller's token.
pub const LOGIN: &str = "/regency/login";
/// `POST`: the name of an application, and the apps that have left it.
pub const PRUNE: &str = "/regency/prune";
/// `GET`: the [`CallerIdentity`](crate::tokens::CallerIdentity).
pub const IDENTITY: &str = "/regency/identity";
/// `POST`: a [`CertificateRequest`](crate::tokens::CertificateRequest).
pub const AGENT_CERTIFICATES: &str = "/regency/agent-certificates";

/// `GET`: the whole state as a file, from any master; see [`snapshot`](crate::snapshot).
pub const SNAPSHOT: &str = "/regency/snapshot";
/// `PUT` a [`BackupReport`](crate::snapshot::BackupReport).
pub const LAST_BACKUP: &str = "/regency/last-backup";
/// `POST`: a [`ReleaseRequest`](crate::restore::ReleaseRequest).
pub const RESTORE_RELEASE: &str = "/regency/restore/release";
/// `DELETE` with the name of a machine appended.
pub const ORPHAN_MACHINES: &str = "/regency/orphans/machines";
/// `DELETE` with the ids of a job and of a run appended.
pub const ORPHAN_RUNS: &str = "/regency/orphans/runs";
/// `GET`: a list of [`Target`](crate::targets::Target)s, from any master.
pub const TARGETS: &str = "/regency/targets";
/// `GET`: an [`EndpointList`](crate::endpoints::EndpointList), or a stream of them.
pub const ENDPOINTS: &str = "/regency/endpoints";
/// `GET`: [`ClusterList`](crate::clusters::ClusterList).
pub const CLUSTERS: &str = "/regency/clusters";
/// `GET`: [`ClusterSummary`](crate::clusters::ClusterSummary).
pub const CLUSTER_SUMMARY: &str = "/regency/peer/summary";
/// `POST`: the orders of a peer cluster about the runs that it places here.
pub const PEER_RUNS: &str = "/regency/peer/runs";

/// The prefix under which any master proxies `/files` of an agent. `agent_id` must be percent-encoded.
#[must_use]
pub fn agent_files(agent_id: &str) -> String {
    format!("/regency/agents/{agent_id}/files")
}
