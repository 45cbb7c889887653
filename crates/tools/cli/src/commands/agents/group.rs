//! The `regency agents group` commands, which manage agent groups through `/regency/agent-groups`.
//!
//! An *agent group* is a set of machines made from one *template* of resources and attributes. The leader creates and
//! destroys them by calling the *machine program*. An *orphan* is a machine that belongs to no group.

use http::Method;
use regency_api::routes::{AGENT_GROUPS, ORPHAN_MACHINES};
use regency_api::scaling::{GroupList, GroupSettings};
use serde_json::json;

use crate::commands::clusters::with_cluster_flag;
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::request::{path_below, send_and_print};
use crate::commands::snapshot::release::send_until_complete;
use crate::commands::table::table;
use crate::commands::{QueryFlags, parse_seconds};

#[derive(Debug, Clone, clap::Subcommand)]
pub(super) enum GroupCommand {
    /// Create or change a group. Settings that are left out stay; a new group needs --resources and --max.
    Set {
        /// Name of the group.
        name: String,
        /// Resources of one agent, such as `cpus:8;mem:16384;disk:50000`.
        #[arg(long, value_name = "RESOURCES")]
        resources: Option<String>,
        /// Attributes of its agents, such as `zone:a;ssd:true`.
        #[arg(long, value_name = "ATTRIBUTES")]
        attributes: Option<String>,
        /// Least number of machines [default: 0].
        #[arg(long, value_name = "N")]
        min: Option<u32>,
        /// Greatest number of machines.
        #[arg(long, value_name = "N")]
        max: Option<u32>,
        /// Number of agents that are kept empty, for other frameworks and for quick starts [default: 0].
        #[arg(long, value_name = "N")]
        spare: Option<u32>,
        /// An agent leaves when it was less than half used for this long [default: 10m].
        #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
        idle: Option<u32>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List groups with their machines, why each stays, and the work that gets none.
    List(QueryFlags),
    /// Destroy a machine that belongs to no group, with all its data.
    DestroyOrphan {
        /// Name of the machine.
        machine: String,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Remove a group that has no machines.
    Remove {
        /// Name of the group.
        name: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

pub(super) async fn run(command: GroupCommand) -> anyhow::Result<()> {
    match command {
        GroupCommand::Set {
            name,
            resources,
            attributes,
            min,
            max,
            spare,
            idle,
            common,
        } => {
            let body = json!(GroupSettings {
                resources,
                attributes,
                min,
                max,
                spare,
                idle_seconds: idle
            });
            send_and_print(
                &common,
                Method::PUT,
                &path_below(AGENT_GROUPS, &name)?,
                Some(body),
                report,
            )
            .await
        }
        GroupCommand::List(common) => {
            send_and_print(&common, Method::GET, AGENT_GROUPS, None, report).await
        }
        GroupCommand::DestroyOrphan {
            machine,
            confirmation,
            common,
        } => {
            let path = path_below(ORPHAN_MACHINES, &machine)?;
            confirmation.confirm(&format!("Destroy machine {machine} with all its data?"))?;
            send_until_complete(&common, Method::DELETE, &path, None).await
        }
        GroupCommand::Remove { name, common } => {
            send_and_print(
                &common,
                Method::DELETE,
                &path_below(AGENT_GROUPS, &name)?,
                None,
                |_: &GroupList| format!("removed agent group {name}"),
            )
            .await
        }
    }
}

fn report(list: &GroupList) -> String {
    let mut sections = vec![group_table(list)];
    let machines = machine_rows(list);
    let notes = notes(list);
    if !machines.is_empty() {
        sections.push(table(
            ["machine", "group", "state", "tasks", "remark"],
            machines,
        ));
    }
    if !notes.is_empty() {
        let rows = notes.into_iter().map(|note| [with_cluster_flag(note)]);
        sections.push(table(["notes"], rows));
    }
    sections.join("\n\n")
}

fn group_table(list: &GroupList) -> String {
    if list.groups.is_empty() {
        return with_cluster_flag("no agent groups; create one with 'regency agents group set'");
    }
    let groups = list.groups.iter().map(|group| {
        let [wanted, min, max, spare] =
            [group.wanted, group.min, group.max, group.spare].map(|n| n.to_string());
        [
            group.name.clone(),
            group.machines.len().to_string(),
            wanted,
            min,
            max,
            spare,
            format!("{} s", group.idle_seconds),
            format!("{} {}", group.resources, group.attributes),
        ]
    });
    table(
        [
            "group", "machines", "wanted", "min", "max", "spare", "idle", "template",
        ],
        groups,
    )
}

fn machine_rows(list: &GroupList) -> Vec<[String; 5]> {
    let mut machines = Vec::new();
    for group in &list.groups {
        for machine in &group.machines {
            let mut remarks = Vec::new();
            if let Some(reason) = machine.reason.as_deref() {
                remarks.push(reason);
            } else if machine.removable {
                remarks.push("not needed");
            }
            if machine.outdated {
                remarks.push("of an older template");
            }
            machines.push([
                machine.name.clone(),
                group.name.clone(),
                machine.state.clone(),
                machine.tasks.to_string(),
                remarks.join("; "),
            ]);
        }
    }
    machines
}

/// Failures, orphans, and the work that gets no machine.
fn notes(list: &GroupList) -> Vec<String> {
    let mut notes = Vec::new();
    for group in &list.groups {
        notes.extend(
            group
                .failure
                .iter()
                .map(|error| format!("group {}: {error}", group.name)),
        );
    }
    notes.extend(
        list.program_failures
            .iter()
            .map(|error| format!("the machine program fails: {error}")),
    );
    notes.extend(list.strays.iter().map(|name| {
        format!("{name} is an orphan; 'regency agents group destroy-orphan' removes it")
    }));
    notes.extend(list.unserved.iter().cloned());
    if !list.has_program {
        notes.push("the leader has no --machine-program, so groups only report".to_owned());
    }
    notes
}
