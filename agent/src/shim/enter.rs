//! The second stage of a confined command (a fork of the shim, or `task-shim --enter`): it enters cgroups and
//! namespaces, sets limits, drops privileges, and executes the command.
//!
//! It has all privileges of the agent until it switches user, so it uses nothing of the command before that: neither
//! its environment nor anything in its namespaces.
//!
//! The *shim* is the first stage: the process that the agent starts to supervise a command.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::Context;
use nix::sched::{CloneFlags, setns, unshare};
use rustix::process::{Resource, fchdir, setrlimit};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, capability_is_in_bounding_set,
    configure_capability_in_ambient_set, remove_capability_from_bounding_set, set_capabilities,
    set_keep_capabilities, set_no_new_privs,
};

use super::exec_spec::{ExecReply, ExecSpec, ExecTarget, InheritedSpec, own_pid};
use super::protocol::command_file;
use super::protocol::confinement::{Capabilities, Confinement, Rlimit};
use super::protocol::spec::Program;
use super::{mounts, output};
use crate::os::process::{Identity, start_ticks};

/// The kernel's resource for each of Mesos' rlimit names.
const RLIMITS: [(&str, Resource); 16] = [
    ("RLMT_AS", Resource::As),
    ("RLMT_CORE", Resource::Core),
    ("RLMT_CPU", Resource::Cpu),
    ("RLMT_DATA", Resource::Data),
    ("RLMT_FSIZE", Resource::Fsize),
    ("RLMT_LOCKS", Resource::Locks),
    ("RLMT_MEMLOCK", Resource::Memlock),
    ("RLMT_MSGQUEUE", Resource::Msgqueue),
    ("RLMT_NICE", Resource::Nice),
    ("RLMT_NOFILE", Resource::Nofile),
    ("RLMT_NPROC", Resource::Nproc),
    ("RLMT_RSS", Resource::Rss),
    ("RLMT_RTPRIO", Resource::Rtprio),
    ("RLMT_RTTIME", Resource::Rttime),
    ("RLMT_SIGPENDING", Resource::Sigpending),
    ("RLMT_STACK", Resource::Stack),
];

/// Runs the [`ExecSpec`](super::exec_spec::ExecSpec) at the descriptor of that number. Returns only if the command
/// could not be executed.
pub(super) fn run(descriptor: &str) -> anyhow::Result<ExitCode> {
    let mut inherited = InheritedSpec::read(descriptor)?;
    inherited.close_descriptors()?;
    let pid = own_pid()?;
    if let Err(error) = enter(&inherited.spec.destination) {
        inherited.answer(&ExecReply::Refused(format!("{error:#}")))?;
        return Ok(ExitCode::FAILURE);
    }
    inherited.answer(&ExecReply::Entered(pid.as_raw()))?;
    let ExecSpec {
        program,
        environment,
        ..
    } = &inherited.spec;
    let error = program_command(program, environment)?.exec();
    // This is the command's own standard error.
    writeln!(
        std::io::stderr(),
        "{}",
        output::start_failure_text(program, &error)
    )?;
    Ok(ExitCode::FAILURE)
}

/// The command that executes `program` with only these variables.
///
/// # Errors
/// When it has no name.
pub(super) fn program_command(
    program: &Program,
    environment: &[(String, String)],
) -> std::io::Result<Command> {
    let (name, arguments) = program
        .argv
        .split_first()
        .ok_or(std::io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(name);
    command
        .args(arguments)
        .env_clear()
        .envs(environment.iter().map(|(name, value)| (name, value)));
    if let Some(name) = &program.arg0 {
        command.arg0(name);
    }
    Ok(command)
}

/// Moves this process, which must have one thread, into a container.
///
/// # Errors
/// When a step fails; the command must not run then.
pub(super) fn enter(destination: &ExecTarget) -> anyhow::Result<()> {
    let ExecTarget {
        confinement,
        directory,
        owner,
    } = destination;
    let identity = owner.map(Identity::look_up).transpose()?;
    for group in &confinement.groups {
        enter_cgroup(group)
            .with_context(|| format!("cannot enter the control group {}", group.display()))?;
    }
    // The agent's own OOM protection must not be inherited: at -1000 the kernel never OOM-kills a process (proc(5)).
    raise_oom_score(confinement.oom_score.unwrap_or(0)).context("cannot set oom_score_adj")?;
    // A command that joins a running container finds that container's namespaces through the folder of its shim.
    if let Some(shim_folder) = &confinement.joins {
        join_namespaces(shim_folder).context("cannot enter the namespaces of its container")?;
    }
    if confinement.ipc_namespace {
        unshare(CloneFlags::CLONE_NEWIPC).context("cannot make an ipc namespace")?;
    }
    if confinement.has_mounts() {
        mounts::set_up_namespace(confinement, &directory.base, identity.as_ref())?;
    }
    (directory.open().and_then(|dir| Ok(fchdir(dir)?)))
        .with_context(|| format!("cannot use the directory {}", directory.joined().display()))?;
    drop_privileges(confinement, identity)
}

/// Sets the rlimits and capabilities, and switches to the command's user.
fn drop_privileges(confinement: &Confinement, identity: Option<Identity>) -> anyhow::Result<()> {
    // Before the switch of user, hard limits can still be raised. After it, the kernel refuses that.
    if !confinement.sets_rlimits_as_user {
        confinement.rlimits.iter().try_for_each(set_rlimit)?;
    }
    if let Some(sets) = &confinement.capabilities {
        restrict_bounding_set(sets.bounding).context("cannot bound capabilities")?;
        // The switch of user would otherwise clear the capabilities that are granted after it.
        set_keep_capabilities(sets.effective.is_some())?;
    }
    if let Some(identity) = identity {
        identity.assume().context("cannot become the task's user")?;
    }
    if let Some(sets) = &confinement.capabilities {
        grant_capabilities(sets).context("cannot set capabilities")?;
    }
    if confinement.sets_rlimits_as_user {
        let limits = confinement.rlimits.iter().try_for_each(set_rlimit);
        limits.context(
            "limits above the agent's own need SYS_RESOURCE in its --allowed-capabilities",
        )?;
    }
    if confinement.no_new_privileges {
        set_no_new_privs(true).context("cannot set no_new_privs")?;
    }
    Ok(())
}

/// Raises `oom_score_adj` to at least `score`. Lowering it would need CAP_SYS_RESOURCE.
fn raise_oom_score(score: u64) -> std::io::Result<()> {
    const FILE: &str = "/proc/self/oom_score_adj";
    let current = std::fs::read_to_string(FILE)?;
    match current.trim().parse::<i64>() {
        Ok(current) if current >= score.cast_signed() => Ok(()),
        _ => std::fs::write(FILE, score.to_string()),
    }
}

fn enter_cgroup(group: &Path) -> std::io::Result<()> {
    let open = |name| File::options().write(true).open(group.join(name));
    // `tasks` exists only in cgroups v1, and moves one thread, which is all that this process has. It is preferred
    // because a thread that moves itself takes no machine-wide lock: `cgroup_procs_write_start` in Linux'
    // `kernel/cgroup/cgroup.c`.
    let mut processes = open("tasks").or_else(|_| open("cgroup.procs"))?;
    // Pid 0 means the writing process, whatever its pid in other namespaces.
    processes.write_all(b"0")
}

/// Opens a namespace of the command that the shim in `shim_folder` runs.
///
/// # Errors
/// When it has ended.
pub(super) fn open_namespace(shim_folder: &Path, kind: &str) -> anyhow::Result<File> {
    let (pid, start) = command_file::read(shim_folder).context("it does not run")?;
    let path: PathBuf = format!("/proc/{pid}/ns/{kind}").into();
    let namespace = File::open(path)?;
    // Checked after opening, to rule out a reused pid.
    anyhow::ensure!(start_ticks(pid)? == Some(start), "it has ended");
    Ok(namespace)
}

fn join_namespaces(shim_folder: &Path) -> anyhow::Result<()> {
    let ipc = open_namespace(shim_folder, "ipc")?;
    // Both are opened first, since the other mount namespace may have another `/proc`.
    let mounts = open_namespace(shim_folder, "mnt")?;
    setns(ipc, CloneFlags::CLONE_NEWIPC)?;
    setns(mounts, CloneFlags::CLONE_NEWNS)?;
    Ok(())
}

fn set_rlimit(limit: &Rlimit) -> anyhow::Result<()> {
    let Rlimit { name, soft, hard } = limit;
    let resource = RLIMITS.iter().find(|(rlimit_name, _)| rlimit_name == name);
    let (_, resource) = resource.with_context(|| format!("unknown rlimit '{name}'"))?;
    let value = rustix::process::Rlimit {
        current: *soft,
        maximum: *hard,
    };
    let text = |limit: Option<u64>| limit.map_or("unlimited".to_owned(), |limit| limit.to_string());
    setrlimit(*resource, value).with_context(|| {
        format!(
            "cannot set {name} to {} (hard: {})",
            text(*soft),
            text(*hard)
        )
    })
}

/// The capabilities whose bits are set in `mask`, one by one.
fn capabilities_in(mask: u64) -> impl Iterator<Item = CapabilitySet> {
    let bits = (0..u64::BITS).map(|number| 1_u64 << number);
    bits.filter(move |bit| mask & bit != 0)
        .map(CapabilitySet::from_bits_retain)
}

/// Takes everything out of the bounding set that is not in `bounding`.
fn restrict_bounding_set(bounding: u64) -> rustix::io::Result<()> {
    for capability in capabilities_in(!bounding) {
        // The query fails for a capability that the kernel does not know.
        if capability_is_in_bounding_set(capability).unwrap_or(false) {
            remove_capability_from_bounding_set(capability)?;
        }
    }
    Ok(())
}

/// Cuts the inheritable set to `bounding`, which a program with file capabilities could otherwise exceed.
fn restrict_inheritable_set(bounding: u64) -> rustix::io::Result<()> {
    let mut sets = capabilities(None)?;
    sets.inheritable &= CapabilitySet::from_bits_retain(bounding);
    set_capabilities(None, sets)
}

/// Gives the command its effective capabilities. They are ambient, so that they survive the exec of a non-root user.
fn grant_capabilities(sets: &Capabilities) -> rustix::io::Result<()> {
    let Some(effective) = sets.effective else {
        return restrict_inheritable_set(sets.bounding);
    };
    let effective = CapabilitySet::from_bits_retain(effective);
    // Switching user cleared the effective set, and the next steps need CAP_SETPCAP.
    let current = capabilities(None)?;
    let with_setpcap = CapabilitySets {
        effective: current.effective | (current.permitted & CapabilitySet::SETPCAP),
        ..current
    };
    set_capabilities(None, with_setpcap)?;
    let target = CapabilitySets {
        effective,
        permitted: effective,
        inheritable: effective,
    };
    set_capabilities(None, target)?;
    for capability in capabilities_in(effective.bits()) {
        configure_capability_in_ambient_set(capability, true)?;
    }
    Ok(())
}
