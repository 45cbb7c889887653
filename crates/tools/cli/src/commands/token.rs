//! The `regency token` commands, which manage tokens that expire through `/regency/tokens`.

use std::io::Write as _;
use std::process::ExitCode;

use http::Method;
use regency_api::routes::{IDENTITY, TOKENS};
use regency_api::tokens::{CallerIdentity, CreatedToken, TokenList, TokenRequest, TokenStatus};
use serde_json::json;

use super::execute::{block_on, print};
use super::job::format_time;
use super::request::{path_below, send, send_and_print};
use super::table::table;
use super::{QueryFlags, parse_seconds};

#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token, and print it. It cannot be shown again.
    Create {
        /// Principal that it proves. With --join it is optional, and the name in the agent's certificate.
        #[arg(required_unless_present = "join")]
        principal: Option<String>,
        /// Make a token by which agents join, and which is good for nothing else.
        #[arg(long)]
        join: bool,
        /// Its lifetime.
        #[arg(long, default_value = "24h", value_name = "TIME", value_parser = parse_seconds)]
        ttl: u32,
        /// Its purpose, for the list.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// List the tokens that have not expired.
    List(QueryFlags),
    /// Show your principal, and when your token expires.
    #[command(name = "self")]
    Identity(QueryFlags),
    /// Withdraw a token, and close the streams that were opened with it.
    Revoke {
        /// Its id in the list, or a unique prefix of that.
        id: String,
        #[command(flatten)]
        common: QueryFlags,
    },
}

pub(crate) fn run(command: TokenCommand) -> anyhow::Result<ExitCode> {
    block_on(async {
        match command {
            TokenCommand::Create {
                principal,
                join,
                ttl,
                description,
                common,
            } => {
                let body = json!(TokenRequest {
                    principal,
                    join,
                    ttl_seconds: ttl,
                    description: description.unwrap_or_default()
                });
                let created: CreatedToken = send(
                    &common.masters.client()?.with_all_members().await?,
                    Method::POST,
                    TOKENS,
                    Some(body),
                )
                .await?;
                if let Some(warning) = &created.warning {
                    writeln!(
                        std::io::stderr(),
                        "warning: {}",
                        regency_telemetry::printable(warning)
                    )?;
                }
                if common.json {
                    return print(json!(created));
                }
                writeln!(
                    std::io::stderr(),
                    "token {} expires at {}",
                    created.status.id,
                    format_time(created.status.expires_ms)
                )?;
                print(created.token)
            }
            TokenCommand::List(common) => {
                send_and_print(&common, Method::GET, TOKENS, None, report).await
            }
            TokenCommand::Identity(common) => {
                send_and_print(&common, Method::GET, IDENTITY, None, identity).await
            }
            TokenCommand::Revoke { id, common } => {
                send_and_print(
                    &common,
                    Method::DELETE,
                    &path_below(TOKENS, &id)?,
                    None,
                    |it: &TokenStatus| format!("revoked token {}", it.id),
                )
                .await
            }
        }
    })
}

fn identity(caller: &CallerIdentity) -> String {
    match (&caller.principal, &caller.token) {
        (_, Some(token)) => report(&TokenList {
            tokens: vec![token.clone()],
        }),
        (Some(principal), None) => format!(
            "{}, by a certificate or an entry of the masters' --credentials or --tokens",
            regency_telemetry::printable(principal)
        ),
        (None, None) => "anonymous: the request had no valid credentials".to_owned(),
    }
}

fn report(list: &TokenList) -> String {
    let rows = list.tokens.iter().cloned().map(|it| {
        let kind = if it.join { "join" } else { "client" };
        [
            it.id,
            kind.to_owned(),
            it.principal.unwrap_or_default(),
            format_time(it.expires_ms),
            it.author.unwrap_or_default(),
            it.description,
        ]
    });
    if list.tokens.is_empty() {
        "no tokens; create one with 'regency token create'".to_owned()
    } else {
        table(
            ["id", "kind", "principal", "expires", "by", "description"],
            rows,
        )
    }
}
