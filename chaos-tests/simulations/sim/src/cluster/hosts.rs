//! The hosts of the simulated cluster: addresses, command lines and startup of its masters and agents.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Parser;
use regency_agent::AgentFlags;
use regency_agent::simulation::SimulatedMachine;
use regency_chaos::driver::{Kind, Member, MemberAddress};
use regency_chaos::scenario::Scenario;
use regency_master::MasterFlags;
use turmoil::Sim;

use super::driver::Crashes;

/// The command line of a master.
#[derive(Debug, Parser)]
struct MasterCommandLine {
    #[command(flatten)]
    flags: MasterFlags,
}

/// The command line of an agent.
#[derive(Debug, Parser)]
struct AgentCommandLine {
    #[command(flatten)]
    flags: AgentFlags,
}

/// Small logs, so that they are purged and followers need snapshots; no checks of the real disk.
const MASTER_FLAGS: [&str; 13] = [
    "--bootstrap",
    "--log-engine=segment",
    "--snapshot-every-entries=60",
    "--log-keep-entries=20",
    "--state-hash-every-entries=20",
    "--disk-reserve-bytes=0",
    "--stall-abort-timeout=off",
    "--start-abort-timeout=off",
    "--agent-ping-timeout=2secs",
    "--propose-timeout=3secs",
    "--read-timeout=1secs",
    "--allocation-interval=500ms",
    "--ip=0.0.0.0",
];

/// Returns a member's IP address. Names are not used, because they would be resolved on the real host.
pub(super) fn address(member: Member) -> IpAddr {
    let subnet = match member.kind {
        Kind::Master => 1,
        Kind::Agent => 2,
    };
    // There are a handful of each.
    let last = u8::try_from(member.id).unwrap_or(u8::MAX);
    Ipv4Addr::new(192, 168, subnet, last).into()
}

/// Its directory.
pub(super) fn name(member: Member) -> String {
    member.to_string().replace(' ', "-")
}

/// All members.
pub(super) fn places(scenario: &Scenario) -> Vec<MemberAddress> {
    let masters = (1..=u64::from(scenario.masters)).map(Member::master);
    let agents = (1..=u64::from(scenario.agents)).map(Member::agent);
    let place = |member: Member| {
        let port = match member.kind {
            Kind::Master => 5050,
            Kind::Agent => 5051,
        };
        MemberAddress {
            member,
            http: format!("{}:{port}", address(member)),
        }
    };
    masters.chain(agents).map(place).collect()
}

fn master_flags(scenario: &Scenario, id: u64, dir: &Path) -> anyhow::Result<MasterFlags> {
    let peers: Vec<String> = (1..=u64::from(scenario.masters))
        .map(|id| format!("{id}={}:5060:5050:5061", address(Member::master(id))))
        .collect();
    let own = [
        "master".to_owned(),
        format!("--id={id}"),
        format!("--data-dir={}", dir.display()),
        format!("--peers={}", peers.join(",")),
    ];
    let all = own.into_iter().chain(MASTER_FLAGS.map(str::to_owned));
    let parsed = MasterCommandLine::try_parse_from(all).context("flags of a simulated master")?;
    Ok(parsed.flags)
}

fn agent_flags(scenario: &Scenario, member: Member, dir: &Path) -> anyhow::Result<AgentFlags> {
    let masters: Vec<String> = (1..=u64::from(scenario.masters))
        .map(|id| format!("{}:5061", address(Member::master(id))))
        .collect();
    let own = [
        "agent".to_owned(),
        format!("--master={}", masters.join(",")),
        format!("--work-dir={}", dir.display()),
        format!("--ip={}", address(member)),
        format!("--hostname={}", name(member)),
        "--resources=cpus:4;mem:4096;disk:4096;ports:[31000-32000]".to_owned(),
    ];
    let parsed = AgentCommandLine::try_parse_from(own).context("flags of a simulated agent")?;
    Ok(parsed.flags)
}

/// A machine whose tasks sign in the ledger, and run as long as they would sleep.
fn machine(agent: Member, ledger: PathBuf, crashes: Crashes) -> SimulatedMachine {
    SimulatedMachine::new(move |task| {
        let signed = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&ledger)
            .and_then(|mut file| writeln!(file, "{}", task.task_id.value));
        if let Err(error) = signed {
            let why = anyhow::Error::from(error).context("the harness has no ledger");
            crashes.add(agent, &Err(why));
        }
        let command = task.command.as_ref();
        let line = command.and_then(|command| command.value.as_deref());
        let seconds = line.and_then(|line| line.rsplit_once("sleep ")?.1.parse().ok());
        Duration::from_secs_f64(seconds.unwrap_or_default())
    })
}

/// Adds the host of a member, which runs from the first step on.
pub(super) fn add(
    sim: &mut Sim<'static>,
    scenario: &Scenario,
    member: Member,
    dir: &Path,
    ledger: &Path,
    crashes: &Crashes,
) -> anyhow::Result<()> {
    let crashes = crashes.clone();
    match member.kind {
        Kind::Master => {
            let flags = master_flags(scenario, member.id, dir)?;
            sim.host(address(member), move || {
                let flags = flags.clone();
                let crashes = crashes.clone();
                async move {
                    crashes.add(member, &regency_master::run(flags).await);
                    std::future::pending().await
                }
            });
        }
        Kind::Agent => {
            let flags = agent_flags(scenario, member, dir)?;
            let machine = machine(member, ledger.to_owned(), crashes.clone());
            sim.host(address(member), move || {
                let flags = flags.clone();
                let machine = machine.clone();
                let crashes = crashes.clone();
                async move {
                    crashes.add(
                        member,
                        &regency_agent::simulation::run(flags, machine).await,
                    );
                    std::future::pending().await
                }
            });
        }
    }
    Ok(())
}
