//! Translation of a `CommandInfo` into the program to run and its user, and the reasons why a task cannot be run.

use nix::unistd::User;
use regency_wire::{resources, v1};

use crate::containerizer::isolation::LimitError;
use crate::shim::protocol::spec::Program;

/// The shell of commands with `shell: true` (Mesos).
const SHELL: &str = "/bin/sh";

/// The reason that a command cannot be run as described.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpecError {
    #[error("invalid label '{label}'", label = regency_wire::upstreams::LABEL)]
    Upstreams(#[source] serde_json::Error),
    /// Its description cannot be read any more.
    #[error("the task's description cannot be read")]
    Unreadable(#[source] prost::DecodeError),
    /// Its resources cannot be read.
    #[error("the task's resources cannot be read")]
    Resources(#[source] resources::InvalidValue),
    /// Its limits cannot be read.
    #[error(transparent)]
    Limits(#[from] LimitError),
    /// It requests an isolation feature that its container cannot have.
    #[error("{0}")]
    Container(anyhow::Error),
    /// The limit of its output file is no number.
    #[error("the variable REGENCY_OUTPUT_BYTES_MAX is {0:?}; give a number of bytes")]
    OutputLimit(String),
    /// Its volumes are invalid.
    #[error("{0}")]
    Volumes(String),
    #[error(transparent)]
    Expansion(#[from] regency_wire::expansion::ExpansionError),
    #[error("the path of a config file is invalid")]
    FilePath(#[from] regency_wire::config_files::PathError),
    /// A sidecar could replace the source of this volume by a symlink to a forbidden host path before Docker mounts it.
    #[error("the volume '{}' shows a part of the sandbox or of a persistent volume; with an image and sidecars, --allowed-host-paths of this agent forbids that", .0.display())]
    ReplaceableVolume(std::path::PathBuf),
    /// Docker cannot run it.
    #[error("{0}")]
    Docker(anyhow::Error),
    /// Docker is off.
    #[error(
        "the task asks for a container image; start the agent with --containerizers=docker,mesos"
    )]
    NoDocker,
    /// A nested container was requested in a Docker container.
    #[error(
        "the task runs in a Docker container, which has no containers of this agent in it; use \
         'docker exec'"
    )]
    InDocker,
    /// It has no command.
    #[error("the task or executor has no command")]
    NoCommand,
    /// Its user is not known here.
    #[error("there is no user '{0}' on this machine")]
    NoUser(String),
    /// Only root can run it.
    #[error(
        "the task asks for user '{0}', which only an agent that runs as root can become; start \
         the agent as root, or with --switch-user=false to run all tasks as its own user"
    )]
    NotRoot(String),
    /// The users of this machine cannot be read.
    #[error("the users of this machine cannot be read")]
    Users(#[source] nix::Error),
}

/// User and group of that name; `None` for the user the agent runs as.
///
/// # Errors
/// When there is no such user, or only root could become it.
pub(crate) fn owner(name: &str) -> Result<Option<(u32, u32)>, SpecError> {
    let user = User::from_name(name)
        .map_err(SpecError::Users)?
        .ok_or_else(|| SpecError::NoUser(name.to_owned()))?;
    let is_other_user = user.uid != nix::unistd::geteuid();
    if is_other_user && !nix::unistd::geteuid().is_root() {
        return Err(SpecError::NotRoot(name.to_owned()));
    }
    Ok(is_other_user.then(|| (user.uid.as_raw(), user.gid.as_raw())))
}

/// The program of a command. With a shell the value is a script and arguments are ignored. Without one the
/// value is the program, and the arguments are all of its argument list, the name it sees itself under
/// included.
pub(crate) fn program(command: v1::CommandInfo) -> Option<Program> {
    if command.shell.unwrap_or(true) {
        return Some(Program {
            argv: vec![SHELL.to_owned(), "-c".to_owned(), command.value?],
            arg0: None,
        });
    }
    let mut arguments = command.arguments.into_iter();
    let name = arguments.next();
    let program = command.value.or_else(|| name.clone())?;
    let arg0 = name.filter(|name| *name != program);
    Some(Program {
        argv: std::iter::once(program).chain(arguments).collect(),
        arg0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(shell: Option<bool>, value: Option<&str>, arguments: &[&str]) -> v1::CommandInfo {
        v1::CommandInfo {
            shell,
            value: value.map(str::to_owned),
            arguments: arguments.iter().map(|a| (*a).to_owned()).collect(),
            ..v1::CommandInfo::default()
        }
    }

    #[test]
    fn commands_become_argument_lists() {
        let words = |command| program(command).map(|program| program.argv.join("|"));
        let script = command(None, Some("echo $A"), &["ignored"]);
        assert_eq!(words(script).as_deref(), Some("/bin/sh|-c|echo $A"));
        let named = command(Some(false), Some("/bin/echo"), &["echo", "a b"]);
        let arg0 = program(named.clone()).expect("a program").arg0;
        assert_eq!(arg0.as_deref(), Some("echo"));
        assert_eq!(words(named).as_deref(), Some("/bin/echo|a b"));
        let bare = command(Some(false), Some("/bin/true"), &[]);
        assert_eq!(words(bare).as_deref(), Some("/bin/true"));
        let list = command(Some(false), None, &["echo", "x"]);
        assert_eq!(words(list).as_deref(), Some("echo|x"));
        assert_eq!(words(command(None, None, &["x"])), None);
        assert_eq!(words(command(Some(false), None, &[])), None);
    }

    #[test]
    fn an_unknown_user_is_named() {
        let error = owner("no-such-user-here").expect_err("no user");
        assert_eq!(
            error.to_string(),
            "there is no user 'no-such-user-here' on this machine"
        );
    }
}
