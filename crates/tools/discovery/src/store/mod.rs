//! The copy of the list on disk: read at the start, and written after changes.
//!
//! The *list* has the endpoints that the masters publish, and a *table* is its form in memory. With the copy, a
//! restarted process can answer while no master is reachable.

mod file;

use std::pin::pin;
use std::sync::Arc;

use anyhow::Context as _;
use metrics::counter;
use tokio::time::{Instant, sleep_until};

pub(crate) use self::file::ListFile;
use crate::metrics::STORE_FAILURES;
use crate::state::State;
use crate::table::Table;

pub(crate) struct Store {
    file: Arc<ListFile>,
    state: Arc<State>,
    /// The revision of the table on disk. Each change of the list raises the revision.
    saved_revision: Option<u64>,
}

impl Store {
    /// Publishes the saved list. An unusable one is reported, and later replaced by that of a master.
    pub(crate) fn load(file: ListFile, state: Arc<State>) -> Self {
        match file.load() {
            Ok(Some(table)) => {
                tracing::info!(
                    index = table.index,
                    n_endpoints = table.tasks.n_endpoints,
                    "loaded saved list"
                );
                state.publish(table);
            }
            Ok(None) => {}
            Err(error) => report_failure(
                &state,
                "load",
                format!("cannot load {}: {error}", file.path().display()),
            ),
        }
        let saved_revision = state.table().map(|table| table.revision);
        Self {
            file: Arc::new(file),
            state,
            saved_revision,
        }
    }

    /// Saves changes, at most once in `--save-interval` and a last time after `stop`.
    pub(crate) async fn run(mut self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let mut stop = pin!(stop);
        let mut due_at = Instant::now();
        loop {
            let unsaved = async {
                sleep_until(due_at).await;
                self.state
                    .wait_for_table(|table| self.is_unsaved(table))
                    .await
            };
            let table = tokio::select! {
                table = unsaved => table,
                () = &mut stop => break,
            };
            match self.save(table).await {
                Ok(()) => self.state.health().store_problem = None,
                Err(error) => report_failure(&self.state, "save", format!("{error:#}")),
            }
            due_at = Instant::now() + self.state.flags.save_interval;
        }
        match self.state.table().filter(|table| self.is_unsaved(table)) {
            Some(table) => self.save(table).await,
            None => Ok(()),
        }
    }

    fn is_unsaved(&self, table: &Table) -> bool {
        self.saved_revision != Some(table.revision)
    }

    async fn save(&mut self, table: Arc<Table>) -> anyhow::Result<()> {
        let revision = table.revision;
        let file = Arc::clone(&self.file);
        let saved = tokio::task::spawn_blocking(move || file.save(&table)).await?;
        saved.with_context(|| format!("cannot save {}", self.file.path().display()))?;
        self.saved_revision = Some(revision);
        Ok(())
    }
}

/// Counts a failure and records it for `/health`. It is logged unless it repeats the current problem.
fn report_failure(state: &State, operation: &'static str, problem: String) {
    counter!(STORE_FAILURES, "operation" => operation).increment(1);
    let previous = state.health().store_problem.replace(problem.clone());
    if previous.as_ref() != Some(&problem) {
        tracing::error!("{problem}");
    }
}
