//! The `regency volume` commands, which list, destroy and release volumes through `/regency/volumes`.

use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use http::Method;
use regency_api::routes::VOLUMES;
use regency_api::volumes::{ExternalVolume, Volume, VolumeList, VolumeState};
use serde::de::IgnoredAny;
use serde_json::json;

use super::QueryFlags;
use super::clusters::with_cluster_flag;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on, print};
use super::request::{path_below, send, send_and_print};
use super::table::unwrapped_table;
use super::terminal::task_name;

#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum VolumeCommand {
    /// List volumes with agent, size, app and whether they are orphans.
    List(QueryFlags),
    /// Destroy an idle volume of an app with its data, or forget a lost one.
    Destroy {
        /// Its whole name, as `regency volume list` prints it.
        name: String,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Free the name of an external volume, so that another app can have it with its data.
    Release {
        /// Its name in Docker.
        name: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

pub(crate) fn run(command: VolumeCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            VolumeCommand::List(common) => {
                send_and_print(&common, Method::GET, VOLUMES, None, report).await
            }
            VolumeCommand::Destroy {
                name,
                confirmation,
                common,
            } => destroy(&name, confirmation, &common).await,
            VolumeCommand::Release { name, common } => release(&name, &common).await,
        }
    })
}

async fn destroy(
    name: &str,
    confirmation: ConfirmationFlags,
    common: &QueryFlags,
) -> anyhow::Result<()> {
    let client = common.masters.client()?.with_all_members().await?;
    let list: VolumeList = send(&client, Method::GET, VOLUMES, None).await?;
    let volume = list.volumes.iter().find(|it| it.has_name(name));
    ensure!(
        volume.is_some() || list.external.iter().all(|it| it.name != name),
        "{name} is an external volume, which only its driver destroys; 'regency volume release' frees its name"
    );
    let volume = volume
        .with_context(|| format!("no volume has the name '{name}'; see 'regency volume list'"))?;
    ensure!(
        volume.app.is_some(),
        "{name} is a volume of another framework; destroy it there, or with the operator call DESTROY_VOLUMES"
    );
    // A lost volume has disappeared from its agent. Only its record is deleted, which needs no confirmation.
    let is_lost = volume.state == VolumeState::Lost;
    let path = path_below(VOLUMES, name)?;
    if confirmation.is_interactive() && !is_lost {
        // The dry run fails if the masters would refuse, which spares the user the question.
        send::<IgnoredAny>(
            &client,
            Method::DELETE,
            &format!("{path}?dryRun=true"),
            None,
        )
        .await?;
        confirmation.confirm(&format!(
            "Destroy {name} on {}, with its data?",
            volume.hostname
        ))?;
    }
    send::<IgnoredAny>(&client, Method::DELETE, &path, None).await?;
    if common.json {
        return print(json!({"name": volume.name}));
    }
    print(if is_lost {
        format!("the lost volume {name} is forgotten")
    } else {
        with_cluster_flag(format!(
            "{name} is being destroyed; 'regency volume list' shows it until then"
        ))
    })
}

async fn release(name: &str, common: &QueryFlags) -> anyhow::Result<()> {
    let client = common.masters.client()?.with_all_members().await?;
    let path = format!("{}/release", path_below(VOLUMES, name)?);
    send::<IgnoredAny>(&client, Method::POST, &path, None).await?;
    if common.json {
        return print(json!({"name": name}));
    }
    print(format!(
        "{name} is released; the next app that names it gets its data"
    ))
}

fn report(list: &VolumeList) -> String {
    let mut tables = Vec::new();
    if !list.volumes.is_empty() || list.external.is_empty() {
        let header = ["volume", "agent", "MiB", "app", "role", "state"];
        tables.push(unwrapped_table(header, list.volumes.iter().map(row)));
    }
    if !list.external.is_empty() {
        let header = ["external volume", "agent", "app", "role", "state"];
        tables.push(unwrapped_table(
            header,
            list.external.iter().map(external_row),
        ));
    }
    tables.join("\n\n")
}

fn external_row(volume: &ExternalVolume) -> [String; 5] {
    let text = |value: &Option<String>| value.as_deref().unwrap_or("-").to_owned();
    let state = match (&volume.hostname, volume.is_defined) {
        (Some(_), _) => "in use",
        (None, true) => "idle",
        (None, false) => "left behind",
    };
    [
        volume.name.clone(),
        text(&volume.hostname),
        text(&volume.app),
        text(&volume.role),
        state.to_owned(),
    ]
}

fn row(volume: &Volume) -> [String; 6] {
    let state = match (volume.state, volume.is_in_use) {
        (VolumeState::Owned, true) => "in use",
        (VolumeState::Owned, false) => "idle",
        (VolumeState::Orphan, true) => "orphan, in use",
        (VolumeState::Orphan, false) => "orphan",
        (VolumeState::Destroying, _) => "being destroyed",
        (VolumeState::Lost, _) => "lost",
        (VolumeState::Other, _) => "unknown",
    };
    [
        task_name(&volume.name),
        volume.hostname.clone(),
        volume.size_mib.to_string(),
        volume.app.as_deref().unwrap_or("-").to_owned(),
        volume.role.clone(),
        state.to_owned(),
    ]
}
