//! The flags that all masters must share, because the cluster would otherwise behave differently under each leader.

use std::collections::{BTreeMap, BTreeSet};

use regency_tls::Mode;

use super::MasterFlags;

const UNSET: &str = "not set";

/// Flags whose values are compared and displayed.
const BY_VALUE: &[&str] = &[
    "cluster",
    "fast_election",
    "adaptive_timing",
    "autopilot_cleanup_dead_servers",
    "autopilot_max_trailing_entries",
    "autopilot_min_quorum",
    "max_proposal_bytes",
    "min_allocatable_resources",
    "allocator",
    "max_remembered_declines",
    "filter_gpu_resources",
    "fair_sharing_excluded_resource_names",
    "offer_constraints_re2_max_mem",
    "offer_constraints_re2_max_program_size",
    "domain",
    "max_agent_ping_timeouts",
    "registry_max_agent_count",
    "adopt_agents_of",
    "max_request_bytes",
    "service_role",
    "accepted_resource_roles_default_behavior",
    "default_network_name",
    "service_versions_kept",
    "max_running_deployments",
    "stable_ports",
    "job_role",
    "job_runs_kept",
    "job_output_bytes_max",
    "job_store_bytes_max",
    "job_store_documents_max",
    "peer_runs_max",
    "machine_program_calls_max",
    "machines_max",
    "no_maintenance_drain",
    "secret_bytes_max",
    "secrets_max",
    "secret_store_bytes_max",
    "tokens_max",
    "zk_facade_path",
    "tls",
    "tls_require_client_cert",
    "authorization",
    "authenticate_http_readonly",
    "authenticate_http_readwrite",
    "authenticate_http_metrics",
    "authenticate_http_frameworks",
    "authenticate_frameworks",
    "authenticate_agents",
    "http_framework_authenticators",
    "request_rate_max",
    "request_burst_max",
];

/// Flags that are compared as durations, which have many spellings.
const BY_DURATION: &[&str] = &[
    "autopilot_last_contact_threshold",
    "autopilot_server_stabilization_time",
    "allocation_interval",
    "offer_timeout",
    "agent_ping_timeout",
    "offer_grace",
    "framework_grace",
    "recovered_framework_timeout",
    "registry_gc_interval",
    "registry_max_agent_age",
    "peer_timeout",
    "autoscale_interval",
    "machine_program_timeout",
    "machine_boot_timeout",
    "agent_group_interval",
    "maintenance_drain_lead",
    "token_ttl_max",
    "backup_age_max",
    "agent_certificate_validity",
];

/// Flags that all masters or none must have. Their values are local paths or may hold secrets, and are never sent.
const BY_PRESENCE: &[&str] = &[
    "prometheus_url",
    "prometheus_authorization_file",
    "prometheus_headers_file",
    "machine_program",
    "peer_clusters",
    "secrets_key_file",
    "agent_ca_dir",
    "tls_crl",
    "credentials",
    "tokens",
    "sign_on",
];

/// The comparable value of each shared flag, by its name on the command line.
pub(crate) type SharedFlags = BTreeMap<String, String>;

/// Normalizes the shared flags for comparison. `effective` is the content of `/flags`.
pub(crate) fn shared_flags(
    flags: &MasterFlags,
    effective: &BTreeMap<String, String>,
    tls: Mode,
) -> SharedFlags {
    let mut shared = SharedFlags::new();
    for name in [BY_VALUE, BY_DURATION, BY_PRESENCE].concat() {
        let value =
            comparable_value(name, flags, effective, tls).unwrap_or_else(|| UNSET.to_owned());
        shared.insert(name.replace('_', "-"), value);
    }
    shared
}

/// The value of one flag in a canonical spelling, so that `60secs` equals `1mins`, and `a,b` equals `b,a`. Returns
/// `None` if the flag is not set.
fn comparable_value(
    name: &str,
    flags: &MasterFlags,
    effective: &BTreeMap<String, String>,
    tls: Mode,
) -> Option<String> {
    let text = effective
        .get(name)
        .map(|it| it.trim())
        .filter(|it| !it.is_empty());
    Some(match name {
        "tls" => tls.to_string(),
        "tls_require_client_cert" => flags
            .security
            .tls
            .tls_require_client_cert
            .unwrap_or_default()
            .to_string(),
        // Masters may be in different zones, so only the region is compared.
        "domain" => format!(
            "region {}",
            flags.domain.as_ref()?.fault_domain.as_ref()?.region.name
        ),
        "offer_constraints_re2_max_mem" => flags.offers.offer_constraints_re2_max_mem.to_string(),
        "fair_sharing_excluded_resource_names" | "adopt_agents_of" => sorted_list(text?, ","),
        "min_allocatable_resources" => {
            let sets: Vec<_> = text?.split('|').map(|set| sorted_list(set, ";")).collect();
            sorted_list(&sets.join("|"), "|")
        }
        _ if BY_PRESENCE.contains(&name) => text.map(|_| "set".to_owned())?,
        _ if BY_DURATION.contains(&name) => canonical_duration(text?),
        _ => text?.to_owned(),
    })
}

fn canonical_duration(text: &str) -> String {
    match humantime::parse_duration(text) {
        Ok(duration) => humantime::format_duration(duration).to_string(),
        Err(_) => text.to_owned(),
    }
}

fn sorted_list(list: &str, separator: &str) -> String {
    let items: BTreeSet<_> = list.split(separator).map(str::trim).collect();
    Vec::from_iter(items).join(separator)
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser};

    use super::*;

    /// Shared flags whose difference is another kind of problem.
    const COMPARED_ELSEWHERE: &[&str] = &[
        "timing",
        "heartbeat_interval",
        "election_timeout_min",
        "election_timeout_max",
        "state_hash_every_entries",
        "acls",
    ];

    /// Flags that may differ: a master's identity, disk, capacity and listeners, and those whose effect is replicated.
    const LOCAL: &str = "
        id data_dir peers bootstrap ip port raft_port agent_port hostname advertise_ip log_engine log_rebuild_factor
        log_rebuild_min_bytes disk_stall_timeout stall_abort_timeout start_abort_timeout raft_nice
        disk_reserve_bytes max_in_flight_bytes propose_timeout lease_wait read_timeout log_cache_bytes
        max_append_bytes snapshot_every_entries snapshots_kept log_keep_entries log_max_bytes feature_level_max
        max_effect_batches weights max_attaching_agents max_reporting_agents max_stream_buffer_bytes
        agent_handshake_timeout agent_outbox_stall_timeout
        http_request_timeout http_idle_timeout http_unread_timeout http_connections_max http_header_bytes_max
        http_unread_bytes_max
        agent_file_requests_max agent_file_bytes_max exec_sessions_max external_log_file
        max_operator_event_stream_subscribers operator_events_kept operator_events_kept_bytes
        operator_event_stream_buffer_bytes max_service_event_streams service_events_kept_bytes ui ui_live_pages_max
        max_endpoint_streams endpoint_changes_kept_bytes workload_series_max
        ui_streams_max ui_search_timeout zk_facade_port zk_facade_max_connections zk_facade_max_watches
        zk_facade_max_request_bytes tls_cert tls_key tls_ca tls_handshake_timeout agent_handshakes_max
        access_file_bytes_max request_memory_bytes_max term_watches_max peer_requests_max insecure";

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        master: MasterFlags,
    }

    fn shared(args: &[&str]) -> SharedFlags {
        let required = ["master", "--id=1", "--peers=1=a:1:2:3", "--data-dir=/d"];
        let flags = Cli::try_parse_from(required.iter().chain(args))
            .expect("good flags")
            .master;
        shared_flags(&flags, &flags.effective.0, Mode::Off)
    }

    #[test]
    fn every_flag_is_either_shared_or_local() {
        let mut classified = [BY_VALUE, BY_DURATION, BY_PRESENCE, COMPARED_ELSEWHERE].concat();
        classified.extend(LOCAL.split_whitespace());
        for flag in Cli::command().get_arguments() {
            let name = flag.get_id().as_str();
            let at = classified.iter().position(|it| *it == name);
            classified.swap_remove(
                at.unwrap_or_else(|| panic!("add {name} to one of the lists in this file")),
            );
        }
        assert!(
            classified.is_empty(),
            "listed twice, or no flags: {classified:?}"
        );
    }

    #[test]
    fn other_spellings_and_zones_are_no_difference() {
        let domain = |zone: &str| {
            r#"--domain={"fault_domain":{"region":{"name":"eu"},"zone":{"name":"Z"}}}"#
                .replace('Z', zone)
        };
        let other = shared(&[
            &domain("a"),
            "--framework-grace=1m 15s",
            "--offer-constraints-re2-max-mem=4096",
            "--min-allocatable-resources=mem:32|cpus:0.01",
            "--cluster=",
        ]);
        assert_eq!(other, shared(&[&domain("b")]));
        assert_eq!(other["domain"], "region eu");
        assert_eq!(other["framework-grace"], "1m 15s");
    }

    #[test]
    fn values_that_may_be_secret_are_not_sent() {
        let flags = shared(&[
            "--credentials=hunter2",
            "--tokens=hunter2",
            "--acls=hunter2",
            "--prometheus-url=http://localhost/hunter2",
        ]);
        assert!(!format!("{flags:?}").contains("hunter2"), "{flags:?}");
        assert_ne!(flags["credentials"], shared(&[])["credentials"]);
    }
}
