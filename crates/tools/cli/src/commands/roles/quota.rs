//! The `regency quota` commands, which list, set and remove the resource guarantees and limits of roles.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{QueryFlags, block_on, parse_name_and_amount, print, table};

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, Subcommand)]
enum Action {
    /// List the quota of each role, with its current consumption.
    List {
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Set the quota of a top-level role, replacing its current quota.
    Set {
        /// Name of the role. The quota also covers its subroles.
        #[arg(value_name = "ROLE")]
        role: String,
        /// Guaranteed resources, such as `cpus:4,mem:1024`; memory and disk are in megabytes.
        #[arg(long, value_name = "AMOUNTS", value_delimiter = ',', value_parser = parse_amount)]
        guarantee: Vec<(String, f64)>,
        /// Resource limits, such as `cpus:8`. Resources that are not listed are unlimited.
        #[arg(
            long,
            value_name = "AMOUNTS",
            value_delimiter = ',',
            value_parser = parse_amount,
            required_unless_present = "guarantee"
        )]
        limit: Vec<(String, f64)>,
        /// Set the quota even if the sum of all guarantees exceeds the cluster's capacity, or the role already consumes
        /// more than the limit.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Remove the quota of a role.
    Remove {
        /// Name of the role.
        #[arg(value_name = "ROLE")]
        role: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

fn parse_amount(text: &str) -> anyhow::Result<(String, f64)> {
    parse_name_and_amount(text, ':')
}

/// Runs the action. A refusal is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(run_action(flags.action))
}

async fn run_action(action: Action) -> anyhow::Result<()> {
    match action {
        Action::List { common } => show(&common).await,
        Action::Set {
            role,
            guarantee,
            limit,
            force,
            common,
        } => {
            let config = json!({
                "role": role,
                "guarantees": amounts_json("guarantee", &guarantee)?,
                "limits": amounts_json("limit", &limit)?,
            });
            update_quota(&common, &config, force).await
        }
        Action::Remove { role, common } => {
            let roles: Roles = fetch_roles(&common).await?;
            anyhow::ensure!(
                roles.with_quota().any(|it| it.name == role),
                "role '{role}' has no quota; see 'regency quota list'"
            );
            // A configuration without guarantees and limits removes the quota.
            let force = false;
            update_quota(&common, &json!({ "role": role }), force).await
        }
    }
}

/// Converts amounts to the JSON of the API. A repeated name is an error.
fn amounts_json(flag: &str, pairs: &[(String, f64)]) -> anyhow::Result<Value> {
    let mut map = serde_json::Map::new();
    for (name, amount) in pairs {
        let before = map.insert(name.clone(), json!({ "value": amount }));
        anyhow::ensure!(before.is_none(), "--{flag} names '{name}' twice");
    }
    Ok(Value::Object(map))
}

async fn update_quota(common: &QueryFlags, config: &Value, force: bool) -> anyhow::Result<()> {
    let call = json!({
        "type": "UPDATE_QUOTA",
        "update_quota": {"force": force, "quota_configs": [config]},
    });
    common.masters.client()?.write_call(&call).await?;
    show(common).await
}

async fn fetch_roles(common: &QueryFlags) -> anyhow::Result<Roles> {
    let roles = common.masters.client()?.get_consistent("/roles").await?;
    Ok(serde_json::from_value(roles)?)
}

async fn show(common: &QueryFlags) -> anyhow::Result<()> {
    if common.json {
        let client = common.masters.client()?;
        if client.is_for_peer() {
            // The request is for a peer, another cluster. Without quotas `/quota` returns `{}`, which a broken peer
            // may send too. So `/roles` is read first, which fails for such a peer.
            fetch_roles(common).await?;
        }
        return print(client.get_consistent("/quota").await?);
    }
    let roles: Roles = fetch_roles(common).await?;

    if roles.with_quota().next().is_none() {
        return print("no role has a quota");
    }
    print(quota_table(&roles))
}

/// The fields of the `/roles` response that these commands use.
#[derive(Debug, Deserialize)]
struct Roles {
    roles: Vec<Role>,
}

#[derive(Debug, Deserialize)]
struct Role {
    name: String,
    quota: Quota,
    offered: BTreeMap<String, f64>,
}

#[derive(Debug, Deserialize)]
struct Quota {
    guarantee: BTreeMap<String, f64>,
    limit: BTreeMap<String, f64>,
    consumed: BTreeMap<String, f64>,
}

impl Roles {
    fn with_quota(&self) -> impl Iterator<Item = &Role> {
        let has_quota =
            |role: &&Role| !role.quota.guarantee.is_empty() || !role.quota.limit.is_empty();
        self.roles.iter().filter(has_quota)
    }
}

fn quota_table(roles: &Roles) -> String {
    let mut rows = Vec::new();
    for role in roles.with_quota() {
        let quota = &role.quota;
        let names: BTreeSet<&String> = quota.guarantee.keys().chain(quota.limit.keys()).collect();
        for (n, name) in names.into_iter().enumerate() {
            let cell = |amounts: &BTreeMap<String, f64>, none: &str| {
                amounts
                    .get(name)
                    .map_or_else(|| none.to_owned(), f64::to_string)
            };
            rows.push([
                if n == 0 {
                    role.name.clone()
                } else {
                    String::new()
                },
                name.clone(),
                cell(&quota.guarantee, "-"),
                cell(&quota.limit, "-"),
                cell(&quota.consumed, "0"),
                cell(&role.offered, "0"),
            ]);
        }
    }
    let header = [
        "role",
        "resource",
        "guarantee",
        "limit",
        "consumed",
        "offered",
    ];
    table(header, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_with_a_quota_are_listed_with_their_consumption() {
        let roles: Roles = serde_json::from_value(json!({"roles": [
            {"name": "eng", "quota": {"role": "eng", "guarantee": {"cpus": 1.5},
                "limit": {"cpus": 4.0, "mem": 0.0}, "consumed": {"cpus": 2.0, "ports": 3.0}},
                "offered": {"cpus": 0.5}, "weight": 1.0},
            {"name": "other", "quota": {"role": "other", "guarantee": {}, "limit": {},
                "consumed": {"cpus": 1.0}}, "offered": {}},
        ]}))
        .expect("an answer");
        let text = quota_table(&roles);
        let rows: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(
            rows[1..],
            [
                vec!["eng", "cpus", "1.5", "4", "2", "0.5"],
                vec!["mem", "-", "0", "0", "0"]
            ]
        );
        let long = "a-role-with-a-rather-long-name-and-more".repeat(3);
        let wide = quota_table(&Roles {
            roles: vec![Role {
                name: long,
                ..roles.roles.into_iter().next().expect("two")
            }],
        });
        for line in wide.lines() {
            assert!(
                line.chars().count() <= usize::from(crate::commands::table::WIDTH),
                "{line}"
            );
        }
    }

    #[test]
    fn a_resource_named_twice_is_refused() {
        let twice = [("cpus".to_owned(), 1.0), ("cpus".to_owned(), 2.0)];
        let error = amounts_json("limit", &twice).expect_err("twice");
        assert_eq!(error.to_string(), "--limit names 'cpus' twice");
    }
}
