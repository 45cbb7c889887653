//! The `regency agents drain --gently` command, and the progress of such drains.

use std::io::Write as _;

use anyhow::ensure;
use http::Method;
use regency_api::routes::DRAINS;
use regency_api::scaling::{DrainList, DrainRequest, DrainStatus};
use regency_operator::{CallError, OperatorClient};
use regency_telemetry::printable;
use serde_json::json;

use super::{AgentArgs, POLL_INTERVAL};
use crate::commands::request::{below, send};

/// The gentle drains of all agents.
pub(super) async fn list(operator: &OperatorClient) -> anyhow::Result<Vec<DrainStatus>> {
    match operator.request(&Method::GET, DRAINS, None).await {
        // Masters of an earlier release have none.
        Err(CallError::UnexpectedResponse(_)) => Ok(Vec::new()),
        answer => Ok(serde_json::from_value::<DrainList>(answer?)?.drains),
    }
}

/// The state of a drain, for the list of agents.
pub(super) fn summary(drain: &DrainStatus) -> String {
    match drain.waits_for.is_empty() {
        true => format!("drained ({})", drain.cause),
        false => format!(
            "draining ({}); waits for {}",
            drain.cause,
            drain.waits_for.join("; ")
        ),
    }
}

pub(super) async fn run(mut one: AgentArgs, mark_gone: bool, wait: bool) -> anyhow::Result<()> {
    let operator = one.resolve().await?.with_all_members().await?;
    let mut all: DrainList = send(
        &operator,
        Method::PUT,
        &below(DRAINS, &one.agent)?,
        Some(json!(DrainRequest { mark_gone })),
    )
    .await?;
    if !wait {
        return one
            .print_result(&operator, "is draining; see 'regency agents list'")
            .await;
    }
    let mut printed = Vec::new();
    while let Some(drain) = all.drains.into_iter().find(|it| it.agent == one.agent) {
        if drain.waits_for.is_empty() && !mark_gone {
            return one.print_result(&operator, "is drained").await;
        }
        for work in drain.waits_for.iter().filter(|it| !printed.contains(*it)) {
            writeln!(std::io::stderr(), "waiting for {}", printable(work))?;
        }
        printed = drain.waits_for;
        tokio::time::sleep(POLL_INTERVAL).await;
        all = send(&operator, Method::GET, DRAINS, None).await?;
    }
    ensure!(
        one.fetch(&operator).await?.is_none(),
        "the gentle drain of agent {} was ended by another command",
        one.agent
    );
    one.print_result(&operator, "is marked gone").await
}
