//! The `regency store` commands, which show and set capacities through `/regency/stores`.
//!
//! A *store* is the part of the replicated state that holds the documents of services, of jobs or of secrets. Its
//! *capacity* limits their number and total size.

use std::process::ExitCode;

use http::Method;
use regency_api::routes::STORES;
use regency_api::stores::{StoreList, StoreSettings, StoreStatus};
use serde_json::json;

use super::QueryFlags;
use super::execute::block_on;
use super::request::{path_below, send_and_print};
use super::table::table;

const NAMES: [&str; 3] = ["services", "jobs", "secrets"];
const MIB: usize = 1 << 20;

#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum StoreCommand {
    /// List the stores with their use, capacity and largest users.
    List(QueryFlags),
    /// Set the capacity of a store for all masters. Above three quarters of it, history is removed.
    Set {
        /// The store.
        #[arg(value_parser = NAMES)]
        name: String,
        /// Its size, in MiB.
        #[arg(long, value_name = "N", required_unless_present = "documents")]
        mib: Option<u16>,
        /// The number of its documents.
        #[arg(long, value_name = "N")]
        documents: Option<usize>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Leave the capacity of a store to the leader's flags again.
    Reset {
        /// The store.
        #[arg(value_parser = NAMES)]
        name: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

pub(crate) fn run(command: StoreCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            StoreCommand::List(common) => {
                send_and_print(&common, Method::GET, STORES, None, report).await
            }
            StoreCommand::Set {
                name,
                mib,
                documents,
                common,
            } => {
                let bytes = mib.map(|it| usize::from(it) * MIB);
                let body = json!(StoreSettings { documents, bytes });
                send_and_print(
                    &common,
                    Method::PUT,
                    &path_below(STORES, &name)?,
                    Some(body),
                    report,
                )
                .await
            }
            StoreCommand::Reset { name, common } => {
                send_and_print(
                    &common,
                    Method::DELETE,
                    &path_below(STORES, &name)?,
                    None,
                    report,
                )
                .await
            }
        }
    })
}

fn report(list: &StoreList) -> String {
    let header = [
        "store",
        "used",
        "MiB",
        "documents",
        "capacity by",
        "largest users",
    ];
    table(header, list.stores.iter().map(row))
}

fn row(store: &StoreStatus) -> [String; 6] {
    let mib = |bytes: usize| bytes as f64 / MIB as f64;
    let users = store
        .users
        .iter()
        .map(|it| it.principal.as_deref().unwrap_or("(no principal)"));
    [
        store.name.clone(),
        format!("{:.0} %", 100.0 * store.used_ratio),
        format!(
            "{:.1} of {:.1}",
            mib(store.used.bytes),
            mib(store.capacity.bytes)
        ),
        format!("{} of {}", store.used.documents, store.capacity.documents),
        if store.is_set { "setting" } else { "flags" }.to_owned(),
        users.collect::<Vec<_>>().join(", "),
    ]
}
