//! The values of the flags that are in force, as `/flags` reports them.

use std::collections::BTreeMap;

use regency_raft_store::Timing;

use crate::flags::{AbortTimeout, MasterFlags};
use crate::leader::OFFER_TIMEOUT;

/// The content of `/flags`: each flag with its given or default value, unless the effective value differs or is
/// formatted differently.
pub(super) fn effective_flags(flags: &MasterFlags, timing: &Timing) -> BTreeMap<String, String> {
    let duration = |d| humantime::format_duration(d).to_string();
    let abort = |after: AbortTimeout| after.0.map_or_else(|| "off".to_owned(), duration);
    let on_off = |is_on| if is_on { "on" } else { "off" }.to_owned();
    let domain = flags.domain.as_ref().map(|domain| {
        let json = regency_wire::encode(regency_wire::ContentType::Json, domain);
        String::from_utf8_lossy(&json).into_owned()
    });
    let in_force = [
        // Under the name that Mesos gives it, too.
        ("work_dir", Some(flags.data_dir.display().to_string())),
        ("heartbeat_interval", Some(duration(timing.heartbeat))),
        ("election_timeout_min", Some(duration(timing.election_min))),
        ("election_timeout_max", Some(duration(timing.election_max))),
        ("fast_election", Some(on_off(timing.fast_election))),
        ("adaptive_timing", Some(on_off(timing.adaptive))),
        (
            "allocation_interval",
            Some(duration(flags.allocation_interval)),
        ),
        (
            "agent_ping_timeout",
            Some(duration(flags.agent_ping_timeout)),
        ),
        (
            "disk_stall_timeout",
            Some(duration(flags.disk_stall_timeout)),
        ),
        (
            "stall_abort_timeout",
            Some(abort(flags.stall_abort_timeout)),
        ),
        (
            "start_abort_timeout",
            Some(abort(flags.start_abort_timeout)),
        ),
        ("port", flags.port.map(|port| port.to_string())),
        ("raft_port", flags.raft_port.map(|port| port.to_string())),
        ("agent_port", flags.agent_port.map(|port| port.to_string())),
        (
            "offer_timeout",
            Some(duration(flags.offer_timeout.unwrap_or(OFFER_TIMEOUT))),
        ),
        ("domain", domain),
    ];
    let mut values = flags.effective.0.clone();
    for (name, value) in in_force {
        if let Some(value) = value {
            values.insert(name.to_owned(), value);
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser};

    use super::*;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        master: MasterFlags,
    }

    fn flags_for(args: &[&str]) -> BTreeMap<String, String> {
        let required = ["master", "--id=1", "--peers=1=a:1:2:3", "--data-dir=/d"];
        let program = Cli::try_parse_from(required.iter().chain(args));
        let flags = program.expect("good flags").master;
        effective_flags(&flags, &flags.timing.timing().expect("it fits"))
    }

    #[test]
    fn the_effective_flags_include_every_flag() {
        // All that are not shown unless they are given.
        let values = flags_for(&[
            "--port=1",
            "--agent-port=2",
            "--raft-port=3",
            "--advertise-ip=127.0.0.1",
            "--hostname=h",
            "--cluster=c",
            "--peer-clusters=/p",
            r#"--domain={"fault_domain":{"region":{"name":"eu"},"zone":{"name":"a"}}}"#,
            "--offer-timeout=90secs",
            "--weights=a=2",
            "--fair-sharing-excluded-resource-names=gpus",
            "--autopilot-last-contact-threshold=2secs",
            "--external-log-file=/l",
            "--zk-facade-port=2181",
            "--credentials=/c",
            "--tokens=/t",
            "--acls=/a",
            "--sign-on=/s",
            "--tls=offer",
            "--tls-cert=/c",
            "--tls-key=/k",
            "--tls-ca=/a",
            "--tls-crl=/r",
            "--tls-require-client-cert",
            "--default-network-name=blue",
            "--prometheus-url=http://localhost:9090",
            "--prometheus-authorization-file=/p",
            "--prometheus-headers-file=/h",
            "--machine-program=/m",
            "--secrets-key-file=/s",
            "--agent-ca-dir=/a",
            "--adopt-agents-of=0e1d2c3b-4a59-4867-9a8b-7c6d5e4f3a2b",
        ]);
        for flag in Cli::command().get_arguments() {
            let name = flag.get_id().as_str();
            assert!(values.contains_key(name), "--{name} is not shown");
        }
        assert_eq!(values["offer_timeout"], "1m 30s");
    }

    #[test]
    fn the_effective_flags_have_values_in_force_not_only_given_ones() {
        let values = flags_for(&["--timing=fast", "--election-timeout-max=1secs"]);
        for (name, value) in [
            ("work_dir", "/d"),
            ("heartbeat_interval", "20ms"),
            ("election_timeout_max", "1s"),
            ("fast_election", "on"),
            ("stall_abort_timeout", "30s"),
            ("offer_grace", "30secs"),
        ] {
            assert_eq!(values[name], value, "{name}");
        }
    }
}
