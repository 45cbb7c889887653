//! A limit for Docker's own copy of what a container writes.
//!
//! Its default log driver keeps everything. Others bound themselves or send it elsewhere, and refuse these options.

use crate::protocol::docker::DockerClient;
use crate::protocol::spec::OutputLimits;

const UNBOUNDED_DRIVER: &str = "json-file";

/// Options of `docker create` for a container whose parameters name this log driver, or none. They go before those
/// parameters, which may set other limits.
pub(super) async fn options(
    client: &DockerClient,
    named: Option<&str>,
    limits: OutputLimits,
) -> Vec<String> {
    let is_limited = limits.stdout > 0 && limits.stderr > 0;
    if !is_limited || !is_unbounded(client, named).await {
        return Vec::new();
    }
    // One file is emptied when it is full; after a restart of the daemon, the shim reads there what it has missed.
    let bytes = limits.stdout.max(limits.stderr);
    vec![
        format!("--log-opt=max-size={bytes}"),
        "--log-opt=max-file=2".to_owned(),
    ]
}

async fn is_unbounded(client: &DockerClient, named: Option<&str>) -> bool {
    if let Some(driver) = named {
        return driver == UNBOUNDED_DRIVER;
    }
    // Asked each time: the daemon may have been restarted with another one.
    match client
        .call(["info", "--format", "{{.LoggingDriver}}"])
        .await
    {
        Ok(said) => said.trim_ascii() == UNBOUNDED_DRIVER.as_bytes(),
        Err(error) => {
            tracing::warn!(%error, "cannot find out the log driver of Docker; its copy of the output is not limited");
            false
        }
    }
}
