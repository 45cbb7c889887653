//! The routes of `/regency` for masters, agents, tasks, credentials, stores and restores.
//!
//! `add` takes "METHOD PATH OPERATION_ID" and a summary. The calls chained to it set the handler, and describe the
//! parameters and bodies for the API reference. Among those calls:
//!
//! - `handler` takes a function of the request's context, and `axum_handler` a function of axum's extractors.
//! - `access` replaces the access rule that the route has from its section.
//! - `effect(Action)` marks a route that acts by other means than a change of stored documents or settings, for example
//!   on the Raft membership or inside a task.

use regency_api::audit::AuditLog;
use regency_api::exec::{ExecExit, ExecInput, ExecRequest, Session};
use regency_api::explain::Explanation;
use regency_api::login::{LoginOptions, LoginRequest};
use regency_api::members::{
    AddMember, Health, MemberIds, Membership, ReplaceMember, TransferLeader,
};
use regency_api::problems::ProblemReport;
use regency_api::restore::{ReleaseRequest, RestoreChanges};
use regency_api::scaling::{DrainList, DrainRequest, GroupList, GroupSettings};
use regency_api::secrets::{SecretList, SecretValue};
use regency_api::snapshot::BackupReport;
use regency_api::status::Status;
use regency_api::stores::{StoreList, StoreSettings};
use regency_api::targets::Target;
use regency_api::tokens::{
    CallerIdentity, CertificateRequest, CreatedToken, IssuedCertificate, TokenList, TokenRequest,
    TokenStatus,
};
use regency_api::usage::Usage;
use serde_json::{Map, Value, json};

use super::table::RouteEffect::Action;
use super::table::RouteTable;
use crate::access::route::RouteAccess::{
    AgentJoin, Confidential, Login, Operator, Secrets, Workload,
};
use crate::api::admin::{self, members};
use crate::api::{
    agent_certificates, agent_files, exec, explain, login, problems, restore, scaling, secrets,
    stores, term_watch, tokens, usage,
};

const OCTET_STREAM: &str = "application/octet-stream";
const PATH_DESCRIPTION: &str = "The path on the agent.";

pub(super) fn add_routes(api: &mut RouteTable) {
    add_master_routes(api);
    add_agent_routes(api);
    add_credential_routes(api);
    add_store_routes(api);
    add_restore_routes(api);
}

fn add_master_routes(api: &mut RouteTable) {
    api.section("masters", Operator, "Health, membership and backups.");
    api.add(
        "GET /regency/status get_status",
        "Get this master's view of the cluster",
    )
    .handler(term_watch::status_after_term)
    .query::<u64>(
        term_watch::AFTER_TERM,
        "Wait up to 20 s for a leader of a later term.",
    )
    .returns::<Status<regency_tls::Status>>(200);
    api.add("GET /regency/problems list_problems", "List what is wrong")
        .axum_handler(problems::list)
        .returns::<ProblemReport>(200);
    api.add(
        "GET /regency/explain explain",
        "Explain missing offers, or where a task is",
    )
    .axum_handler(explain::explain)
    .query::<String>("role", "A role.")
    .query::<String>("framework", "An id or name.")
    .query::<String>("task", "An id or a prefix.")
    .returns::<Explanation>(200);
    // Only described here: the module `targets` registers the handler.
    api.add(
        "GET /regency/targets list_targets",
        "List what Prometheus is to scrape",
    )
    .query::<String>("kind", "master, agent or task; by default the first two.")
    .returns::<Vec<Target>>(200);
    api.add("GET /regency/snapshot save_snapshot", "Download a backup")
        .axum_handler(admin::snapshot::get)
        .access(Confidential)
        .query::<bool>("consistent", "Include every acknowledged write.")
        .returns_media(200, OCTET_STREAM);
    api.add(
        "PUT /regency/last-backup record_backup",
        "Report that a backup was stored",
    )
    .handler(admin::last_backup::record)
    .example(json!({"saved_ms": 1_700_000_000_000_u64}))
    .takes::<BackupReport>()
    .returns::<BackupReport>(200);
    api.add("GET /regency/audit get_audit", "List changes and refusals")
        .axum_handler(admin::audit::get)
        .access(Confidential)
        .query::<i64>("after", "A log index.")
        .returns::<AuditLog>(200);
    api.add(
        "POST /regency/audit/log-level record_log_level",
        "Internal: record a follower's change of its log level",
    )
    .axum_handler(admin::log_level::record_for_follower)
    .effect(Action)
    .query::<u32>("master", "Its id.")
    .query::<u32>("level", "The new verbosity.")
    .query::<u32>("duration_ms", "For how long it applies.")
    .returns_nothing(202);
    api.add("GET /regency/members list_members", "List masters")
        .axum_handler(members::list)
        .returns::<Membership>(200);
    api.add(
        "GET /regency/members/health get_health",
        "Get the leader's assessment",
    )
    .axum_handler(members::health)
    .returns::<Health>(200);
    api.add("POST /regency/members add_member", "Add a learner")
        .axum_handler(members::add)
        .effect(Action)
        .takes::<AddMember>()
        .returns::<Membership>(200);
    api.add(
        "POST /regency/members/promote promote_members",
        "Make learners voters",
    )
    .axum_handler(members::promote)
    .effect(Action)
    .takes::<MemberIds>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/remove remove_members",
        "Remove masters",
    )
    .axum_handler(members::remove)
    .effect(Action)
    .takes::<MemberIds>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/replace replace_member",
        "Replace a voter by a learner",
    )
    .axum_handler(members::replace)
    .effect(Action)
    .takes::<ReplaceMember>()
    .returns::<Membership>(200);
    api.add(
        "POST /regency/members/transfer-leader transfer_leader",
        "Transfer leadership",
    )
    .axum_handler(members::transfer_leader)
    .effect(Action)
    .takes::<TransferLeader>()
    .returns::<Membership>(200);
}

fn add_agent_routes(api: &mut RouteTable) {
    api.section("agents", Operator, "Agents, and the tasks on them.");
    api.add("GET /regency/usage get_usage", "Measure cpu and memory")
        .handler(usage::measure)
        .query::<String>("agent", "An id or host name. It may be repeated.")
        .returns::<Usage>(200);
    api.add(
        "POST /regency/exec start_exec",
        "Run a command inside a task",
    )
    .handler(exec::start)
    .effect(Action)
    .access(Workload)
    .takes::<ExecRequest>()
    .returns_media(200, "application/recordio");
    api.add("POST /regency/exec/input send_exec_input", "Send it input")
        .handler(exec::input)
        .effect(Action)
        .access(Workload)
        .takes::<ExecInput>()
        .returns::<Map<String, Value>>(200);
    api.add(
        "POST /regency/exec/wait wait_for_exec",
        "Get its exit status",
    )
    .handler(exec::wait)
    .effect(Action)
    .access(Workload)
    .takes::<Session>()
    .returns::<ExecExit>(200);
    api.add(
        "GET /regency/agents/{agent_id}/files/browse browse_files",
        "List a directory, as in Mesos",
    )
    .handler(|request| agent_files::proxy(request, "browse"))
    .query::<String>("path", PATH_DESCRIPTION)
    .returns::<Vec<Map<String, Value>>>(200);
    api.add(
        "GET /regency/agents/{agent_id}/files/read read_file",
        "Read a part of a file, as in Mesos",
    )
    .handler(|request| agent_files::proxy(request, "read"))
    .query::<String>("path", PATH_DESCRIPTION)
    .query::<i64>("offset", "Its first byte.")
    .query::<i64>("length", "Its size.")
    .returns_field::<String>("data");
    api.add(
        "GET /regency/agents/{agent_id}/files/download download_file",
        "Download a file",
    )
    .handler(|request| agent_files::proxy(request, "download"))
    .query::<String>("path", PATH_DESCRIPTION)
    .returns_media(200, OCTET_STREAM)
    .returns_media(206, OCTET_STREAM);
    api.add("GET /regency/drains list_drains", "List gentle drains")
        .handler(scaling::list_drains)
        .returns::<DrainList>(200);
    api.add(
        "PUT /regency/drains/{agent_id} drain_agent",
        "Drain an agent gently",
    )
    .handler(scaling::drain)
    .example(json!({}))
    .takes::<DrainRequest>()
    .returns::<DrainList>(200);
    api.add(
        "GET /regency/agent-groups list_agent_groups",
        "List agent groups",
    )
    .handler(scaling::list_groups)
    .returns::<GroupList>(200);
    api.add(
        "PUT /regency/agent-groups/{name} set_agent_group",
        "Create or change an agent group",
    )
    .handler(scaling::set_group)
    .takes::<GroupSettings>()
    .returns::<GroupList>(200);
    api.add(
        "DELETE /regency/agent-groups/{name} remove_agent_group",
        "Remove an agent group",
    )
    .handler(scaling::remove_group)
    .returns::<GroupList>(200);
}

fn add_credential_routes(api: &mut RouteTable) {
    api.section("credentials", Operator, "Secrets, tokens and certificates.");
    api.add(
        "GET /regency/secrets list_secrets",
        "List secrets, without their values",
    )
    .handler(secrets::list)
    .returns::<SecretList>(200);
    api.add(
        "PUT /regency/secrets/{*name} set_secret",
        "Create or change a secret",
    )
    .handler(secrets::set)
    .access(Secrets)
    .takes::<SecretValue>()
    .returns::<SecretList>(200);
    api.add(
        "DELETE /regency/secrets/{*name} remove_secret",
        "Remove a secret",
    )
    .handler(secrets::remove)
    .access(Secrets)
    .query::<bool>("force", "Even if it is in use.")
    .returns::<SecretList>(200);
    api.add(
        "POST /regency/reencrypt-secrets reencrypt_secrets",
        "Encrypt all secrets with the first key",
    )
    .handler(secrets::reencrypt)
    .access(Workload)
    .returns::<SecretList>(200);
    api.add(
        "GET /regency/identity get_identity",
        "Show the caller's principal and token",
    )
    .handler(tokens::identity)
    .returns::<CallerIdentity>(200);
    api.add(
        "GET /regency/login get_login_options",
        "List the providers for logins from a terminal",
    )
    .handler(login::options)
    .access(Login)
    .returns::<LoginOptions>(200);
    api.add(
        "POST /regency/login log_in",
        "Exchange the JWT of a provider for a token",
    )
    .handler(login::log_in)
    .effect(Action)
    .access(Login)
    .example(json!({"jwt": "HEADER.CLAIMS.SIGNATURE"}))
    .takes::<LoginRequest>()
    .returns::<CreatedToken>(200);
    api.add(
        "DELETE /regency/login log_out",
        "Revoke the caller's token from a login",
    )
    .handler(login::log_out)
    .effect(Action)
    .returns::<TokenStatus>(200);
    api.add("GET /regency/tokens list_tokens", "List tokens")
        .handler(tokens::list)
        .returns::<TokenList>(200);
    api.add("POST /regency/tokens create_token", "Create a token")
        .handler(tokens::create)
        .takes::<TokenRequest>()
        .returns::<CreatedToken>(200);
    api.add("DELETE /regency/tokens/{id} revoke_token", "Revoke a token")
        .handler(tokens::revoke)
        .returns::<TokenStatus>(200);
    api.add(
        "POST /regency/agent-certificates issue_certificate",
        "Sign the certificate of an agent",
    )
    .handler(agent_certificates::issue)
    .effect(Action)
    .access(AgentJoin)
    .takes::<CertificateRequest>()
    .returns::<IssuedCertificate>(200);
}

fn add_store_routes(api: &mut RouteTable) {
    api.section(
        "stores",
        Operator,
        "The room for services, jobs and secrets.",
    );
    api.add("GET /regency/stores list_stores", "List use and capacity")
        .handler(stores::list)
        .returns::<StoreList>(200);
    api.add(
        "PUT /regency/stores/{store} set_capacity",
        "Set the capacity",
    )
    .handler(stores::set)
    .example(json!({"documents": 20000}))
    .takes::<StoreSettings>()
    .returns::<StoreList>(200);
    api.add(
        "DELETE /regency/stores/{store} reset_capacity",
        "Leave the capacity to the flags again",
    )
    .handler(stores::reset)
    .returns::<StoreList>(200);
    api.add(
        "DELETE /regency/documents/{*key} remove_document",
        "Remove a document that cannot be read",
    )
    .handler(stores::remove_document)
    .returns_nothing(204);
}

fn add_restore_routes(api: &mut RouteTable) {
    api.section("restores", Operator, "Holds and orphans after a restore.");
    api.add(
        "POST /regency/restore/release release_restore",
        "End the holds of apps, drains and maintenance",
    )
    .handler(restore::release)
    .query::<bool>("dryRun", "Change nothing.")
    .example(json!({}))
    .takes::<ReleaseRequest>()
    .returns::<RestoreChanges>(200);
    api.add(
        "DELETE /regency/orphans/runs/{job}/{run} stop_orphan_run",
        "Kill the tasks of a run that the backup lacks",
    )
    .handler(restore::stop_orphan_run)
    .effect(Action)
    .returns::<RestoreChanges>(200);
    api.add(
        "DELETE /regency/orphans/machines/{name} destroy_orphan_machine",
        "Destroy a machine that belongs to no agent group",
    )
    .handler(restore::destroy_orphan_machine)
    .effect(Action)
    .returns::<RestoreChanges>(200);
}
