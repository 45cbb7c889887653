//! The `regency secret` commands, which manage the secrets of apps and jobs through `/regency/secrets`.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use regency_api::routes::{REENCRYPT_SECRETS, SECRETS};
use regency_api::secrets::{SecretList, SecretValue};
use regency_runtime::text;
use serde_json::json;

use super::QueryFlags;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on, print};
use super::job::format_time;
use super::request::{path_below, send_and_print};
use super::table::table;
use super::terminal::TerminalMode;

/// More than any master accepts.
const INPUT_BYTES_MAX: usize = 1 << 20;
/// Linux drops the rest of a longer line (termios(3), "Canonical and noncanonical mode").
const TERMINAL_LINE_BYTES: usize = 4095;

#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum SecretCommand {
    /// Create or change a secret, with the value from standard input. Running tasks keep the value that they have.
    Set {
        /// Name of the secret, such as `shop/db-password`.
        name: String,
        /// Store the input as it is, even if it is empty. Otherwise a single line of text is stored without its line end.
        #[arg(long)]
        raw: bool,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List secrets with the apps and jobs that use them. No command shows a value.
    List(QueryFlags),
    /// Remove a secret.
    Remove {
        /// Name of the secret.
        name: String,
        /// Remove it even if apps or jobs use it. They start no more tasks.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Print a new key for the masters' --secrets-key-file.
    Keygen,
    /// Encrypt all secrets with the first key of the leader's --secrets-key-file.
    Reencrypt(QueryFlags),
}

pub(crate) fn run(command: SecretCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            SecretCommand::Set { name, raw, common } => set(&name, raw, &common).await,
            SecretCommand::List(common) => {
                send_and_print(&common, Method::GET, SECRETS, None, report).await
            }
            SecretCommand::Remove {
                name,
                force,
                confirmation,
                common,
            } => {
                confirmation.confirm(&format!("Remove the secret {name}, with its value?"))?;
                send_and_print(
                    &common,
                    Method::DELETE,
                    &format!("{}?force={force}", path_below(SECRETS, &name)?),
                    None,
                    |_: &SecretList| format!("removed secret {name}"),
                )
                .await
            }
            SecretCommand::Keygen => print(BASE64_STANDARD.encode(rand::random::<[u8; 32]>())),
            SecretCommand::Reencrypt(common) => {
                send_and_print(&common, Method::POST, REENCRYPT_SECRETS, None, report).await
            }
        }
    })
}

async fn set(name: &str, raw: bool, common: &QueryFlags) -> anyhow::Result<()> {
    let input = if io::stdin().is_terminal() {
        prompt_without_echo().await?
    } else {
        read_input()?
    };
    let value = if raw { input } else { without_line_end(input) };
    ensure!(
        raw || !value.is_empty(),
        "standard input is empty; add --raw to store an empty value"
    );
    if name.contains("__dcos_base64__") {
        writeln!(
            io::stderr(),
            "warning: unlike DC/OS, Regency does not decode a secret of this name; if the value is base64, set it again through 'base64 -d'"
        )?;
    }
    let body = json!(SecretValue {
        data: BASE64_STANDARD.encode(&value)
    });
    send_and_print(
        common,
        Method::PUT,
        &path_below(SECRETS, name)?,
        Some(body),
        |list| describe_stored(list, value.len()),
    )
    .await
}

fn read_input() -> anyhow::Result<Vec<u8>> {
    let mut input = Vec::new();
    io::stdin()
        .take(INPUT_BYTES_MAX as u64)
        .read_to_end(&mut input)
        .context("cannot read standard input")?;
    ensure!(
        input.len() < INPUT_BYTES_MAX,
        "the value has {INPUT_BYTES_MAX} bytes or more, far above the masters' --secret-bytes-max"
    );
    Ok(input)
}

async fn prompt_without_echo() -> anyhow::Result<Vec<u8>> {
    let _hidden = TerminalMode::without_echo()?;
    let (sender, line) = tokio::sync::oneshot::channel();
    write!(io::stderr(), "value (one line, not shown): ")?;
    std::thread::spawn(move || sender.send(read_single_line()));
    tokio::select! {
        line = line => line?,
        signal = regency_runtime::stop_signal() => bail!("stopped by {}", signal?),
    }
}

/// Refuses a paste that a terminal cannot deliver as one line.
fn read_single_line() -> anyhow::Result<Vec<u8>> {
    const REMEDY: &str = "nothing was stored; use 'regency secret set NAME < FILE'";
    let line = io::stdin()
        .lock()
        .split(b'\n')
        .next()
        .transpose()?
        .unwrap_or_default();
    // Further lines of a paste arrive immediately, so they are read until the input pauses.
    let _until_pause = TerminalMode::until_pause()?;
    let rest = read_input()?;
    ensure!(
        rest.trim_ascii().is_empty(),
        "the value has several lines, so {REMEDY}"
    );
    ensure!(
        line.len() < TERMINAL_LINE_BYTES,
        "a terminal cuts a line at {TERMINAL_LINE_BYTES} bytes, so {REMEDY}"
    );
    Ok(line)
}

/// The text of a single line in UTF-8, without the line end that `echo` and editors add. Any other input is returned
/// unchanged, since a binary key may begin like UTF-16.
fn without_line_end(input: Vec<u8>) -> Vec<u8> {
    if str::from_utf8(&input).is_ok()
        && let Ok(text) = text::decode_text(&input)
        && let line = text.trim_end_matches(['\r', '\n'])
        && !line.contains(['\r', '\n', '\0'])
    {
        return line.into();
    }
    input
}

fn describe_stored(list: &SecretList, n_bytes: usize) -> String {
    let lines = list.secrets.iter().map(|it| match it.used_by.join(", ").as_str() {
        "" => format!("stored secret {}, {n_bytes} bytes", it.name),
        users => format!("stored secret {}, {n_bytes} bytes; running tasks of {users} get it when they are restarted", it.name),
    });
    lines.collect()
}

fn report(list: &SecretList) -> String {
    let rows = list.secrets.iter().map(|it| {
        let key = if it.readable {
            it.key.clone()
        } else {
            format!("{} MISSING", it.key)
        };
        [
            it.name.clone(),
            format_time(it.updated_ms),
            it.author.clone().unwrap_or_default(),
            key,
            it.used_by.join(", "),
        ]
    });
    if list.secrets.is_empty() {
        "no secrets that you may use or manage; create one with 'regency secret set'".to_owned()
    } else {
        table(["secret", "set at", "by", "key", "used by"], rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_of_text_loses_its_line_end() {
        for line in [" a ", " a \n", "\u{feff} a \r\n"] {
            assert_eq!(without_line_end(line.into()), b" a ");
        }
        for other in [&b"a\nb\n"[..], b"\xff\n", b"\0\n", b"\xff\xfea\0"] {
            assert_eq!(without_line_end(other.into()), other);
        }
    }
}
