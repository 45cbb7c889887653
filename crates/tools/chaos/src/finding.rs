//! Findings: wrong behaviour of the cluster that is observed during a fault or by a client.
//!
//! They are returned as this error and recorded in the history. All other errors are harness errors, which
//! say nothing about the cluster.

use std::fmt;

/// Wrong behaviour of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding(pub String);

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Finding {}

/// Returns a finding unless the condition holds.
///
/// # Errors
/// When the condition does not hold.
pub fn ensure_or_finding(holds: bool, describe: impl FnOnce() -> String) -> anyhow::Result<()> {
    if holds {
        Ok(())
    } else {
        Err(Finding(describe()).into())
    }
}
