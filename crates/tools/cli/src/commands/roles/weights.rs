//! The `regency weights` commands, which list and set the weights of roles for fair sharing.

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
    /// List the configured weights. All other roles have weight 1.
    List {
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Set the weights of roles.
    Set {
        /// Roles with their weights, such as `eng=2`.
        #[arg(value_name = "ROLE=WEIGHT", required = true, value_parser = parse_weight)]
        weights: Vec<(String, f64)>,
        #[command(flatten)]
        common: QueryFlags,
    },
}

fn parse_weight(text: &str) -> anyhow::Result<(String, f64)> {
    parse_name_and_amount(text, '=')
}

/// Runs the action. A refusal is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(run_action(flags.action))
}

async fn run_action(action: Action) -> anyhow::Result<()> {
    match action {
        Action::List { common } => show(&common).await,
        Action::Set { weights, common } => {
            let infos: Vec<Value> = weights
                .iter()
                .map(|(role, weight)| json!({"role": role, "weight": weight}))
                .collect();
            let call = json!({
                "type": "UPDATE_WEIGHTS",
                "update_weights": {"weight_infos": infos},
            });
            common.masters.client()?.write_call(&call).await?;
            show(&common).await
        }
    }
}

async fn show(common: &QueryFlags) -> anyhow::Result<()> {
    let weights = common.masters.client()?.get_consistent("/weights").await?;
    if common.json {
        return print(weights);
    }
    let weights: Vec<Weight> = serde_json::from_value(weights)?;
    if weights.is_empty() {
        return print("no weights set; all roles have weight 1");
    }
    let rows = weights.into_iter();
    let rows = rows.map(|weight| [weight.role, weight.weight.to_string()]);
    print(table(["role", "weight"], rows))
}

#[derive(Debug, Deserialize)]
struct Weight {
    role: String,
    weight: f64,
}
