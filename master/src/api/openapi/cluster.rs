//! The operations of `/regency` on masters, agents, tasks and credentials.

use regency_api::audit::AuditLog;
use regency_api::exec::{ExecExit, ExecInput, ExecRequest, Session};
use regency_api::explain::Explanation;
use regency_api::members::{
    AddMember, Health, MemberIds, Membership, ReplaceMember, TransferLeader,
};
use regency_api::problems::ProblemReport;
use regency_api::scaling::{DrainList, DrainRequest, GroupList, GroupSettings};
use regency_api::secrets::{SecretList, SecretValue};
use regency_api::status::Status;
use regency_api::targets::Target;
use regency_api::tokens::{
    CallerIdentity, CertificateRequest, CreatedToken, IssuedCertificate, TokenList, TokenRequest,
    TokenStatus,
};
use regency_api::usage::Usage;
use serde_json::{Map, Value};

use super::builder::OpenApiBuilder;

const BYTES: &str = "application/octet-stream";
const FILE: &str = "The path on the agent.";

pub(super) fn describe(api: &mut OpenApiBuilder) {
    masters(api);
    agents(api);
    credentials(api);
}

fn masters(api: &mut OpenApiBuilder) {
    api.tag("masters", "Health, membership and backups.");
    api.add(
        "GET /regency/status",
        "get_status",
        "Get this master's view of the cluster",
    )
    .returns::<Status<regency_tls::Status>>(200);
    api.add(
        "GET /regency/problems",
        "list_problems",
        "List what is wrong",
    )
    .returns::<ProblemReport>(200);
    api.add(
        "GET /regency/explain",
        "explain",
        "Explain missing offers, or where a task is",
    )
    .query::<String>("role", "A role.")
    .query::<String>("framework", "An id or name.")
    .query::<String>("task", "An id or a prefix.")
    .returns::<Explanation>(200);
    api.add(
        "GET /regency/targets",
        "list_targets",
        "List what Prometheus is to scrape",
    )
    .query::<String>("kind", "master or agent.")
    .returns::<Vec<Target>>(200);
    api.add(
        "GET /regency/snapshot",
        "save_snapshot",
        "Download a backup",
    )
    .query::<bool>("consistent", "Include every acknowledged write.")
    .returns_media(200, BYTES);
    api.add(
        "GET /regency/audit",
        "get_audit",
        "List changes and refusals",
    )
    .query::<i64>("after", "A log index.")
    .returns::<AuditLog>(200);
    api.add(
        "POST /regency/audit/log-level",
        "record_log_level",
        "Internal: record a follower's change of its log level",
    )
    .returns_nothing(202);
    api.add("GET /regency/members", "list_members", "List masters")
        .returns::<Membership>(200);
    api.add(
        "GET /regency/members/health",
        "get_health",
        "Get the leader's assessment",
    )
    .returns::<Health>(200);
    api.add("POST /regency/members", "add_member", "Add a learner")
        .takes::<AddMember>()
        .returns::<Membership>(200);
    api.add(
        "POST /regency/members/promote",
        "promote_members",
        "Make learners voters",
    )
    .takes::<MemberIds>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/remove",
        "remove_members",
        "Remove masters",
    )
    .takes::<MemberIds>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/replace",
        "replace_member",
        "Replace a voter by a learner",
    )
    .takes::<ReplaceMember>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/transfer-leader",
        "transfer_leader",
        "Transfer leadership",
    )
    .takes::<TransferLeader>()
    .returns::<Membership>(200);
}

fn agents(api: &mut OpenApiBuilder) {
    api.tag("agents", "Agents, and the tasks on them.");
    api.add("GET /regency/usage", "get_usage", "Measure cpu and memory")
        .query::<String>("agent", "An id or host name.")
        .returns::<Usage>(200);
    api.add(
        "POST /regency/exec",
        "start_exec",
        "Run a command inside a task",
    )
    .takes::<ExecRequest>()
    .returns_media(200, "application/recordio");
    api.add(
        "POST /regency/exec/input",
        "send_exec_input",
        "Send it input",
    )
    .takes::<ExecInput>()
    .returns::<Map<String, Value>>(200);
    api.add(
        "POST /regency/exec/wait",
        "wait_for_exec",
        "Get its exit status",
    )
    .takes::<Session>()
    .returns::<ExecExit>(200);
    api.add(
        "GET /regency/agents/{agent_id}/files/browse",
        "browse_files",
        "List a directory, as in Mesos",
    )
    .query::<String>("path", FILE)
    .returns::<Vec<Map<String, Value>>>(200);
    api.add(
        "GET /regency/agents/{agent_id}/files/read",
        "read_file",
        "Read a part of a file, as in Mesos",
    )
    .query::<String>("path", FILE)
    .query::<i64>("offset", "Its first byte.")
    .query::<i64>("length", "Its size.")
    .returns_field::<String>("data");
    api.add(
        "GET /regency/agents/{agent_id}/files/download",
        "download_file",
        "Download a file",
    )
    .query::<String>("path", FILE)
    .returns_media(200, BYTES)
    .returns_media(206, BYTES);
    api.add("GET /regency/drains", "list_drains", "List gentle drains")
        .returns::<DrainList>(200);
    api.add(
        "PUT /regency/drains/{agent_id}",
        "drain_agent",
        "Drain an agent gently",
    )
    .takes::<DrainRequest>()
    .returns::<DrainList>(200);
    api.add(
        "GET /regency/agent-groups",
        "list_agent_groups",
        "List agent groups",
    )
    .returns::<GroupList>(200);
    api.add(
        "PUT /regency/agent-groups/{name}",
        "set_agent_group",
        "Create or change an agent group",
    )
    .takes::<GroupSettings>()
    .returns::<GroupList>(200);
    api.add(
        "DELETE /regency/agent-groups/{name}",
        "remove_agent_group",
        "Remove an agent group",
    )
    .returns::<GroupList>(200);
}

fn credentials(api: &mut OpenApiBuilder) {
    api.tag("credentials", "Secrets, tokens and certificates.");
    api.add(
        "GET /regency/secrets",
        "list_secrets",
        "List secrets, without their values",
    )
    .returns::<SecretList>(200);
    api.add(
        "PUT /regency/secrets/{name}",
        "set_secret",
        "Create or change a secret",
    )
    .takes::<SecretValue>()
    .returns::<SecretList>(200);
    api.add(
        "DELETE /regency/secrets/{name}",
        "remove_secret",
        "Remove a secret",
    )
    .query::<bool>("force", "Even if it is in use.")
    .returns::<SecretList>(200);
    api.add(
        "POST /regency/reencrypt-secrets",
        "reencrypt_secrets",
        "Encrypt all secrets with the first key",
    )
    .returns::<SecretList>(200);
    api.add(
        "GET /regency/identity",
        "get_identity",
        "Show the caller's principal and token",
    )
    .returns::<CallerIdentity>(200);
    api.add("GET /regency/tokens", "list_tokens", "List tokens")
        .returns::<TokenList>(200);
    api.add("POST /regency/tokens", "create_token", "Create a token")
        .takes::<TokenRequest>()
        .returns::<CreatedToken>(200);
    api.add(
        "DELETE /regency/tokens/{id}",
        "revoke_token",
        "Revoke a token",
    )
    .returns::<TokenStatus>(200);
    api.add(
        "POST /regency/agent-certificates",
        "issue_certificate",
        "Sign the certificate of an agent",
    )
    .takes::<CertificateRequest>()
    .returns::<IssuedCertificate>(200);
}
