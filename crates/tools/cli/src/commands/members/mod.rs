//! The `regency members` commands, which show and change the Raft membership of a running cluster.
//!
//! All requests go to the leader, which decides what is allowed. This command only waits where that helps,
//! and prints the result.

mod table;

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Subcommand;
use regency_api::members::{AddMember, Health, MemberChange, MemberIds, Membership, ReplaceMember};
use regency_master::Peer;
use regency_operator::{MembersError, OperatorClient, Parsed};

use super::QueryFlags;
use super::execute::block_on_status;
use crate::commands::clusters::with_cluster_flag;

/// Maximum wait for a new master that does not respond yet; it may just have been started.
const START_WAIT: Duration = Duration::from_secs(5);
/// Default wait for a master that is to get a vote.
const CATCH_UP_WAIT: Duration = Duration::from_secs(60);
/// Pause before the progress of a new master is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    action: Action,
}

/// Flags of the commands that change the set of voters.
#[derive(Debug, Clone, clap::Args)]
struct VoterChangeFlags {
    /// Allow a change that results in an even number of voters. To confirm, repeat the ids that are changed, separated
    /// by commas.
    #[arg(
        long,
        value_name = "ID",
        value_delimiter = ',',
        require_equals = true,
        num_args = 1..
    )]
    force: Vec<u64>,

    /// Maximum time to wait for the masters that the change needs to respond and catch up with the log. Default: `1m`,
    /// and no wait for `remove`.
    // Scripts for earlier releases call it `--wait`, which is a switch in other commands.
    #[arg(long, alias = "wait", value_name = "TIME", value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,
}

impl VoterChangeFlags {
    fn member_ids(&self, ids: &[u64]) -> MemberIds {
        MemberIds {
            ids: ids.iter().copied().collect(),
            force: self.force.iter().copied().collect(),
        }
    }
}

#[derive(Debug, Clone, Subcommand)]
enum Action {
    /// List the masters with their roles, replication lag and addresses.
    List {
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Show which masters respond, and how many more may fail.
    ///
    /// Exits with 0 only if the cluster is healthy.
    Health {
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Add a master as a learner (without a vote). It must already be running, waiting to be added.
    Add {
        /// Id and address of the new master, as others reach it: `ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT`.
        #[arg(value_name = "MASTER")]
        master: Peer,
        /// Promote the master to a voter automatically once it has been healthy for a while. It replaces a dead voter
        /// if there is one, and is promoted only if the number of voters stays odd.
        #[arg(long)]
        promote: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Promote learners to voters. Promote several together to keep the number of voters odd.
    Promote {
        /// Node ids of the masters.
        #[arg(value_name = "ID", required = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        change: VoterChangeFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Remove masters, whether running or not. A leader transfers leadership first.
    Remove {
        /// Node ids of the masters.
        #[arg(value_name = "ID", required = true)]
        ids: Vec<u64>,
        #[command(flatten)]
        change: VoterChangeFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Replace a master: add the new one, wait until it has caught up, then promote it and remove the old one.
    Replace {
        /// Node id of the master to remove.
        #[arg(value_name = "OLD_ID")]
        old: u64,
        /// Id and address of the new master, as others reach it: `ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT`.
        #[arg(value_name = "MASTER")]
        new: Peer,
        #[command(flatten)]
        change: VoterChangeFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Transfer leadership to another master.
    TransferLeader {
        /// Node id of the new leader. Default: the most up-to-date voter.
        #[arg(value_name = "ID")]
        to: Option<u64>,
        #[command(flatten)]
        common: QueryFlags,
    },
}

/// Runs the action. A refusal is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on_status(run_action(flags.action))
}

async fn run_action(action: Action) -> anyhow::Result<ExitCode> {
    match action {
        Action::List { common } => {
            let operator = common.masters.client()?;
            print_members(&common, &operator.members().await?, "")
        }
        Action::Health { common } => {
            let operator = common.masters.client()?;
            show_health(&common, &operator.health().await?)
        }
        Action::Add {
            master,
            promote,
            common,
        } => {
            let operator = common.masters.client()?;
            let members = add_learner(&operator, &master, promote).await?;
            let id = master.id;
            let outcome = if promote {
                format!(
                    "master {id} is a learner and will be promoted automatically; see 'regency \
                         members health'"
                )
            } else {
                learner_hint(id, &members.body)
            };
            print_members(&common, &members, &outcome)
        }
        Action::Promote {
            ids,
            change,
            common,
        } => {
            let operator = common.masters.client()?;
            let promote = MemberChange::Promote(change.member_ids(&ids));
            let members =
                change_when_ready(&operator, &promote, change.timeout.unwrap_or(CATCH_UP_WAIT))
                    .await?;
            print_members(
                &common,
                &members,
                &format!("promoted {} to voter", master_list(&ids)),
            )
        }
        Action::Remove {
            ids,
            change,
            common,
        } => {
            let operator = common.masters.client()?;
            let remove = MemberChange::Remove(change.member_ids(&ids));
            let members =
                change_when_ready(&operator, &remove, change.timeout.unwrap_or_default()).await?;
            let outcome = format!(
                "removed {}; the process exits automatically",
                master_list(&ids)
            );
            print_members(&common, &members, &outcome)
        }
        Action::Replace {
            old,
            new,
            change,
            common,
        } => {
            let operator = common.masters.client()?;
            replace(&operator, old, &new, &change)
                .await
                .and_then(|members| {
                    let outcome = format!("replaced master {old} by master {}", new.id);
                    print_members(&common, &members, &outcome)
                })
        }
        Action::TransferLeader { to, common } => {
            let operator = common.masters.client()?;
            let members = operator.transfer_leader(to).await?;
            print_members(&common, &members, "leadership transferred")
        }
    }
}

/// The hint after adding a learner. It depends on the number of voters, because an even number is refused.
fn learner_hint(id: u64, members: &Membership) -> String {
    let n_voters = members.members.iter().filter(|member| member.voter).count();
    if n_voters % 2 == 0 {
        return format!("master {id} is a learner; promote it with 'regency members promote {id}'");
    }
    let mut learners = members.members.iter().filter(|member| !member.voter);
    if let Some(other) = learners.find(|member| member.id != id) {
        return format!(
            "master {id} is a learner, like master {0}; 'regency members promote {0} {id}' gives both a vote",
            other.id
        );
    }
    format!(
        "master {id} is a learner. Add one more, ID, and 'regency members promote {id} ID' gives both a \
         vote; or 'regency members replace' puts it in the place of a voter"
    )
}

async fn add_learner(
    operator: &OperatorClient,
    master: &Peer,
    promote: bool,
) -> Result<Parsed<Membership>, MembersError> {
    let spec = master.spec();
    let add = MemberChange::Add(AddMember {
        id: master.id,
        raft: spec.raft,
        http: spec.http,
        agent: spec.agent,
        promote,
    });
    change_when_ready(operator, &add, START_WAIT).await
}

async fn replace(
    operator: &OperatorClient,
    old: u64,
    new: &Peer,
    change: &VoterChangeFlags,
) -> anyhow::Result<Parsed<Membership>> {
    // Only the leader's list shows that a master is missing.
    let members = operator.health().await?.body.membership;
    anyhow::ensure!(
        members.members.iter().any(|member| member.id == old),
        "master {old} is not a member of this cluster, nothing was changed; see 'regency members \
         list'"
    );
    let promote = false;
    let members = add_learner(operator, new, promote).await?;
    let is_voter = |id| members.body.members.iter().any(|m| m.id == id && m.voter);
    let is_member = |id| members.body.members.iter().any(|m| m.id == id);
    if is_voter(new.id) && !is_member(old) {
        // An earlier `replace` was interrupted while it changed the voters. The leader finishes such a change before it
        // adds a learner, so nothing is left to do.
        return Ok(members);
    }
    let replace = MemberChange::Replace(ReplaceMember {
        old,
        new: new.id,
        force: change.force.iter().copied().collect(),
    });
    change_when_ready(operator, &replace, change.timeout.unwrap_or(CATCH_UP_WAIT))
        .await
        .with_context(|| {
            format!(
                "master {} was added as a learner, and {old} is still a member",
                new.id
            )
        })
}

/// Retries a change until all masters concerned respond and have caught up, for at most `timeout`.
async fn change_when_ready(
    operator: &OperatorClient,
    change: &MemberChange,
    timeout: Duration,
) -> Result<Parsed<Membership>, MembersError> {
    let start = tokio::time::Instant::now();
    loop {
        match operator.change_members(change).await {
            Err(failure) if failure.is_temporary() && start.elapsed() < timeout => {}
            result => return result,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn master_list(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    let masters = if ids.len() == 1 { "master" } else { "masters" };
    format!("{masters} {}", ids.join(", "))
}

fn print_members(
    common: &QueryFlags,
    members: &Parsed<Membership>,
    outcome: &str,
) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    if common.json {
        writeln!(out, "{}", members.json)?;
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "{}", table::members(&members.body))?;
    if !outcome.is_empty() {
        writeln!(out, "{}", with_cluster_flag(outcome))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn show_health(common: &QueryFlags, health: &Parsed<Health>) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    if common.json {
        writeln!(out, "{}", health.json)?;
    } else {
        writeln!(out, "{}", table::members(&health.body.membership))?;
        writeln!(
            out,
            "{}",
            with_cluster_flag(table::health_summary(&health.body))
        )?;
    }
    Ok(if health.body.healthy {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use regency_api::members::Member;

    use super::*;

    #[test]
    fn wait_is_a_synonym_of_timeout() {
        for flag in ["--timeout", "--wait"] {
            let command = Flags::augment_args(clap::Command::new("members"));
            let matches = command.get_matches_from(["members", "promote", flag, "5s", "4"]);
            let Action::Promote { ids, change, .. } =
                Flags::from_arg_matches(&matches).unwrap().action
            else {
                panic!("{flag} selects another action");
            };
            assert_eq!(ids, [4], "{flag}");
            assert_eq!(change.timeout, Some(Duration::from_secs(5)), "{flag}");
        }
    }

    #[test]
    fn the_hint_for_a_learner_leads_to_an_odd_number_of_voters() {
        for (n_voters, added, command) in [
            (1, 2, "promote 2 ID'"),
            (1, 3, "promote 2 3'"),
            (2, 3, "promote 3'"),
        ] {
            let member = |id| Member {
                id,
                voter: id <= n_voters,
                ..Member::default()
            };
            let members = Membership {
                members: (1..=added).map(member).collect(),
                ..Membership::default()
            };
            let hint = learner_hint(added, &members);
            assert!(hint.contains(command), "{hint}");
        }
    }
}
