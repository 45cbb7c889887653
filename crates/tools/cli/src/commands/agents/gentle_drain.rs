//! The `regency agents drain --gently` command, and the progress of such drains.
//!
//! A *gentle* drain kills no work. The masters replace the agent's app instances one by one, and wait for its other
//! tasks to end.

use std::io::Write as _;
use std::time::Duration;

use anyhow::ensure;
use http::Method;
use regency_api::routes::DRAINS;
use regency_api::scaling::{DrainList, DrainRequest, DrainStatus};
use regency_operator::OperatorClient;
use regency_telemetry::printable;
use serde_json::json;

use super::{AgentArgs, POLL_INTERVAL, with_drain_timeout};
use crate::commands::clusters::with_cluster_flag;
use crate::commands::request::{path_below, send};

/// The gentle drains of all agents.
pub(super) async fn list(operator: &OperatorClient) -> anyhow::Result<Vec<DrainStatus>> {
    let list: DrainList = send(operator, Method::GET, DRAINS, None).await?;
    Ok(list.drains)
}

/// The state of a drain, for the list of agents.
pub(super) fn summary(drain: &DrainStatus) -> String {
    if drain.waits_for.is_empty() {
        format!("drained ({})", drain.cause)
    } else {
        with_cluster_flag(format!(
            "draining ({}); waits for {}",
            drain.cause,
            drain.waits_for.join("; ")
        ))
    }
}

pub(super) async fn run(
    mut args: AgentArgs,
    mark_gone: bool,
    wait: bool,
    timeout: Option<Duration>,
) -> anyhow::Result<()> {
    let operator = args
        .connect_and_resolve_id()
        .await?
        .with_all_members()
        .await?;
    let list: DrainList = send(
        &operator,
        Method::PUT,
        &path_below(DRAINS, &args.agent)?,
        Some(json!(DrainRequest { mark_gone })),
    )
    .await?;
    if !wait {
        return args
            .print_result(&operator, "is draining; see 'regency agents list'")
            .await;
    }
    with_drain_timeout(timeout, follow(&operator, &args, list, mark_gone)).await
}

/// Reports the work that a drain waits for, until it has ended.
async fn follow(
    operator: &OperatorClient,
    args: &AgentArgs,
    mut list: DrainList,
    mark_gone: bool,
) -> anyhow::Result<()> {
    let mut printed = Vec::new();
    while let Some(drain) = list.drains.into_iter().find(|it| it.agent == args.agent) {
        // With `mark_gone`, the wait goes on until the masters have removed the drained agent.
        if drain.waits_for.is_empty() && !mark_gone {
            return args.print_result(operator, "is drained").await;
        }
        for work in drain.waits_for.iter().filter(|it| !printed.contains(*it)) {
            writeln!(
                std::io::stderr(),
                "waiting for {}",
                printable(&with_cluster_flag(work))
            )?;
        }
        printed = drain.waits_for;
        tokio::time::sleep(POLL_INTERVAL).await;
        list = send(operator, Method::GET, DRAINS, None).await?;
    }
    // The drain is no longer listed: either its agent was removed, or the drain was canceled.
    ensure!(
        args.fetch_agent(operator).await?.is_none(),
        "the gentle drain of agent {} was ended by another command",
        args.agent
    );
    args.print_result(operator, "is marked gone").await
}
