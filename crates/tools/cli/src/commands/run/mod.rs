//! The `regency run` command, which runs a command as tasks in the cluster and streams its output.
//!
//! It subscribes as an ordinary framework through the public API. [`launches`] makes the decisions, [`driver`] does the
//! I/O, and `tasks::sandbox` copies the output.

mod constraint;
mod container;
mod driver;
mod launches;
mod ports;
mod resources;
mod spec;
mod stdin;

use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use regency_client::v1::Volume;

use self::constraint::Constraint;
use self::spec::{TaskSpec, default_name};
use super::ClusterFlags;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    masters: ClusterFlags,

    /// CPUs for each instance; fractions are allowed.
    #[arg(long, default_value_t = 1.0, value_name = "N", value_parser = parse_amount)]
    cpus: f64,

    /// Memory for each instance, in megabytes.
    #[arg(long, default_value_t = 128.0, value_name = "MB", value_parser = parse_amount)]
    mem: f64,

    /// Disk space for each instance, in megabytes; 0 requests none.
    #[arg(long, default_value_t = 0.0, value_name = "MB", value_parser = parse_amount)]
    disk: f64,

    /// Role to which the resources are allocated.
    #[arg(long, default_value = "*")]
    role: String,

    /// Name of the tasks, and prefix of their ids. Default: the name of the program or image.
    #[arg(long, value_parser = parse_name)]
    name: Option<String>,

    /// User that the command runs as, on agents that run as root. Default: the current user.
    #[arg(long)]
    user: Option<String>,

    /// Environment variable for the command: `NAME=VALUE`, or `NAME` to pass on its current value. May be repeated.
    #[arg(short, long, value_name = "NAME[=VALUE]", value_parser = parse_variable)]
    env: Vec<(String, String)>,

    /// File or archive that the agent fetches into the sandbox before the start: a URL, or a path on the agent's
    /// machine. May be repeated.
    #[arg(long, value_name = "URI", value_parser = parse_uri)]
    uri: Vec<String>,

    /// Placement constraint: `FIELD:IS:VALUE`, `FIELD:LIKE:REGEX` or `FIELD:UNLIKE:REGEX`, where FIELD is an agent
    /// attribute or `hostname`; or `hostname:UNIQUE` for at most one instance per machine. May be repeated.
    #[arg(long, value_name = "CONSTRAINT", value_parser = constraint::parse)]
    constraint: Vec<Constraint>,

    /// Docker image to run the command in. Requires agents with Docker in their `--containerizers`. Without COMMAND,
    /// the image's default command runs.
    #[arg(long)]
    image: Option<String>,

    /// Network of the Docker container: `host`, `bridge`, `none`, or the name of a Docker network on the agents.
    /// Default: `bridge` with `--publish`, else `host`.
    #[arg(long, value_name = "NETWORK", requires = "image")]
    network: Option<String>,

    /// Directory of the agent's machine to mount: `HOST-PATH:PATH`, or `HOST-PATH:PATH:ro` for read-only. Without
    /// `--image`, requires agents with `filesystem/linux` in their `--isolation`. May be repeated.
    #[arg(long, value_name = "VOLUME", value_parser = container::volume)]
    volume: Vec<Volume>,

    /// Number of instances to run in parallel, from 1 to 1000. The first instance that fails sets the exit status.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    instances: u32,

    /// Exit once all instances are running, and print their task ids. `regency logs` shows their output, and
    /// `regency kill` ends them.
    #[arg(long)]
    detach: bool,

    /// Port on which the command listens, as `PORT` or `HOST-PORT:PORT`, optionally with `/udp`; 0 takes any. The ports on
    /// the agent are printed, and are in `PORT0`, `PORT1` and so on. May be repeated.
    #[arg(short, long, value_name = "PORT", value_parser = ports::parse)]
    publish: Vec<ports::PublishedPort>,

    /// Pass standard input on, which is otherwise empty. Needs the rights of `regency exec`, and a shell in the image.
    #[arg(short = 'i', long, visible_alias = "interactive", requires = "command", conflicts_with_all = ["detach", "instances"])]
    stdin: bool,

    /// The program and its arguments. No shell is involved; for shell syntax use `sh -c '...'`.
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        required_unless_present = "image",
        value_name = "COMMAND"
    )]
    command: Vec<String>,
}

/// Runs the command. Its exit status is that of what it ran.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    let stdin = flags.stdin.then_some(stdin::InputPipe {
        is_in_docker: flags.image.is_some(),
    });
    let needs_bridge = flags.image.is_some() && !flags.publish.is_empty();
    let default_network = needs_bridge.then_some("bridge");
    let network = flags.network.as_deref().or(default_network);
    anyhow::ensure!(
        network != Some("none") || flags.publish.is_empty(),
        "--publish needs a network other than none"
    );
    let maps_ports = network.is_some_and(|it| it != "host");
    let ports = flags.publish.into_iter().map(|it| {
        if maps_ports {
            Ok(it)
        } else {
            it.in_host_network()
        }
    });
    let spec = TaskSpec {
        ports: ports.collect::<anyhow::Result<_>>()?,
        maps_ports,
        name: flags
            .name
            .unwrap_or_else(|| default_name(&flags.command, flags.image.as_deref())),
        container: container::container(flags.image, network, flags.volume),
        command: match stdin {
            Some(pipe) => pipe.wrap_command(flags.command),
            None => flags.command,
        },
        env: flags.env,
        uris: flags.uri,
        cpus: flags.cpus,
        mem_mb: flags.mem,
        disk_mb: flags.disk,
        one_per_host: flags.constraint.contains(&Constraint::OnePerHost),
    };
    let user = match flags.user {
        Some(user) => user,
        None => own_user()?,
    };
    let request = driver::RunRequest {
        constraints: constraint::offer_constraints(&flags.role, &flags.constraint),
        role: flags.role,
        user,
        instances: flags.instances,
        detach: flags.detach,
        stdin,
        spec,
    };
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?
        .block_on(driver::run(flags.masters.client()?, request))
}

fn own_user() -> anyhow::Result<String> {
    let uid = nix::unistd::Uid::effective();
    let user = nix::unistd::User::from_uid(uid).context("cannot look up your user")?;
    let user = user.with_context(|| format!("user {uid} has no name; give one with --user"))?;
    Ok(user.name)
}

fn parse_amount(text: &str) -> anyhow::Result<f64> {
    let amount = text.parse::<f64>().ok();
    let amount = amount.filter(|amount| amount.is_finite() && *amount >= 0.0);
    amount.context("expecting a number that is not negative")
}

/// Resolves a relative path against the current directory.
fn parse_uri(text: &str) -> anyhow::Result<String> {
    if text.contains("://") || text.starts_with('/') {
        return Ok(text.to_owned());
    }
    let path = std::path::absolute(text)?;
    Ok(path.display().to_string())
}

fn parse_name(text: &str) -> anyhow::Result<String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || ['-', '_', '.'].contains(&c);
    if text.is_empty() || text.len() > 64 || text.starts_with('.') || !text.chars().all(plain) {
        bail!("expecting 1 to 64 letters, digits, '-', '_' and '.', not '.' first");
    }
    Ok(text.to_owned())
}

fn parse_variable(text: &str) -> anyhow::Result<(String, String)> {
    match text.split_once('=') {
        Some(("", _)) => Err(anyhow!("expecting a name before the '='")),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => std::env::var(text)
            .map(|value| (text.to_owned(), value))
            .map_err(|error| anyhow!("{error} here; give NAME=VALUE")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_flag_values_are_refused() {
        for bad in ["", "-1", "NaN", "inf", "1,5"] {
            assert!(parse_amount(bad).is_err(), "{bad}");
        }
        for bad in ["", "..", "a b", "a/b"] {
            assert!(parse_name(bad).is_err(), "{bad}");
        }
        assert_eq!(
            parse_variable("A=b=c").ok(),
            Some(("A".to_owned(), "b=c".to_owned()))
        );
        assert_eq!(
            parse_variable("A=").ok(),
            Some(("A".to_owned(), String::new()))
        );
        assert!(parse_variable("=b").is_err());
        assert!(parse_variable("NOBODY_SETS_THIS").is_err());
    }
}
