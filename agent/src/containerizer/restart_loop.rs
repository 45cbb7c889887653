//! The fault of an agent that keeps restarting, and so completes no kill and no check.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::state::faults::{Fault, Faults};

/// A run that ends sooner is *short*.
const SHORT_RUN: Duration = Duration::from_secs(15);
/// Short runs in a row that make the fault.
const SHORT_RUNS_MAX: u64 = 8;

/// Counts this run as a short one in `file`, until it has lasted. Runs until the agent exits.
pub(crate) async fn watch(file: PathBuf, faults: Arc<Faults>) {
    let counted_file = file.clone();
    let counting = tokio::task::spawn_blocking(move || count_run(&counted_file));
    match counting.await.map_err(io::Error::other).flatten() {
        Ok(n_before) if n_before >= SHORT_RUNS_MAX => {
            let cause =
                format!("the last {n_before} runs of the agent each ended within {SHORT_RUN:?}");
            faults.set(Fault::Restarting, Some(cause));
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot count the restarts of the agent"),
    }
    tokio::time::sleep(SHORT_RUN).await;
    faults.set(Fault::Restarting, None);
    if let Err(error) = tokio::fs::write(&file, "").await {
        tracing::warn!(%error, "cannot reset the count of restarts");
    }
    std::future::pending().await
}

/// Returns the number of short runs before this one. It is the length of the file, which needs no space on a full disk.
fn count_run(file: &Path) -> io::Result<u64> {
    let file = std::fs::File::options()
        .append(true)
        .create(true)
        .open(file)?;
    let n_before = file.metadata()?.len();
    file.set_len(n_before + 1)?;
    Ok(n_before)
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_many_short_runs_in_a_row_are_a_fault() {
        let dir = tempfile::tempdir().expect("a directory");
        let has_fault_after = async |run_time| {
            let faults = Arc::new(Faults::default());
            let watching = watch(dir.path().join("short-runs"), Arc::clone(&faults));
            timeout(run_time, watching)
                .await
                .expect_err("it never ends");
            faults.has(Fault::Restarting)
        };
        for _ in 0..SHORT_RUNS_MAX {
            assert!(!has_fault_after(SHORT_RUN / 2).await);
        }
        assert!(has_fault_after(SHORT_RUN / 2).await);
        assert!(!has_fault_after(SHORT_RUN * 2).await);
        assert!(!has_fault_after(SHORT_RUN / 2).await);
    }
}
