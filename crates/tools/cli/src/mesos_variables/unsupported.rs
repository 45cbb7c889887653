//! The settings of Mesos that prevent the start, because ignoring them would lift a restriction.

use anyhow::anyhow;

use super::{MASTER_AND_AGENT, spell_out_boolean};

/// A setting of Mesos that restricts something, and that Regency does not have.
pub(super) struct UnsupportedSetting {
    name: &'static str,
    /// The commands that have it in Mesos.
    commands: &'static [&'static str],
    /// The value with which it restricts nothing.
    harmless_value: &'static str,
    advice: &'static str,
}

impl UnsupportedSetting {
    pub(super) fn find(command: &str, name: &str) -> Option<Self> {
        UNSUPPORTED
            .into_iter()
            .find(|it| it.name == name && it.commands.contains(&command))
    }

    pub(super) fn check_is_harmless(&self, variable: &str, value: &str) -> anyhow::Result<()> {
        if value.is_empty() || spell_out_boolean(value) == self.harmless_value {
            Ok(())
        } else {
            Err(anyhow!(
                "{variable} is not supported: {}; then unset it",
                self.advice
            ))
        }
    }
}

const fn unsupported(
    name: &'static str,
    commands: &'static [&'static str],
    harmless_value: &'static str,
    advice: &'static str,
) -> UnsupportedSetting {
    UnsupportedSetting {
        name,
        commands,
        harmless_value,
        advice,
    }
}

const MASTER: &[&str] = &["master"];
const AGENT: &[&str] = &["agent"];
const NO_MODULES: &str =
    "there are no modules; use --acls, --credentials, --tokens or client certificates";
const UNSUPPORTED: [UnsupportedSetting; 18] = [
    unsupported("roles", MASTER, "", "use the ACL register_frameworks"),
    unsupported(
        "whitelist",
        MASTER,
        "*",
        "use --authenticate-agents and the ACL register_agents",
    ),
    unsupported(
        "root_submissions",
        MASTER,
        "true",
        "deny the user root in the ACL run_tasks",
    ),
    unsupported(
        "no_root_submissions",
        MASTER,
        "false",
        "deny the user root in the ACL run_tasks",
    ),
    unsupported("rate_limits", MASTER, "", "use --request-rate-max"),
    unsupported("authorizers", MASTER, "local", NO_MODULES),
    unsupported("authenticators", MASTER, "crammd5", NO_MODULES),
    unsupported("authorizer", AGENT, "local", NO_MODULES),
    unsupported("http_authenticators", MASTER_AND_AGENT, "basic", NO_MODULES),
    unsupported("hooks", MASTER_AND_AGENT, "", NO_MODULES),
    unsupported(
        "firewall_rules",
        MASTER_AND_AGENT,
        "",
        "use the --authenticate-http flags and ACLs",
    ),
    unsupported(
        "bounding_capabilities",
        AGENT,
        "",
        "--allowed-capabilities limits only other users than root",
    ),
    unsupported(
        "effective_capabilities",
        AGENT,
        "",
        "--allowed-capabilities limits only other users than root",
    ),
    unsupported(
        "allowed_capabilities",
        AGENT,
        "",
        "--allowed-capabilities limits only other users than root",
    ),
    unsupported(
        "seccomp_config_dir",
        AGENT,
        "",
        "there is no isolator linux/seccomp",
    ),
    unsupported(
        "seccomp_profile_name",
        AGENT,
        "",
        "there is no isolator linux/seccomp",
    ),
    unsupported(
        "disallow_sharing_agent_pid_namespace",
        AGENT,
        "false",
        "tasks may always share it",
    ),
    unsupported(
        "disallow_sharing_agent_ipc_namespace",
        AGENT,
        "false",
        "tasks may always share it",
    ),
];
