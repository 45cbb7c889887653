//! The leader's duties after the cluster was restored from a backup. The decisions are made in
//! [`regency_workload::restore`].
//!
//! The backup may be outdated. So before it serves, the leader commits *holds*, which keep the engines of apps and jobs
//! from acting on that data until an operator releases them. It then advances the restore through its phases.

use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::{Consensus, ProposeError};
use regency_services::Catalog;
use regency_services::restore::{release_writes, review_writes};
use regency_state::model::RestoreKind;
use regency_state::{Command, State};
use regency_workload::restore;

use super::Leader;

/// The interval between steps, and between attempts at the preparation.
pub(super) const PERIOD: Duration = Duration::from_millis(250);

/// Commits the holds of a cluster that was just restored. If they are refused, the leader serves all the same, and its
/// engines wait for a release.
///
/// # Errors
/// If an entry was neither applied nor refused, as when leadership is lost. The leader must not serve, and may try again.
pub(super) async fn prepare(consensus: &Consensus) -> Result<(), ProposeError> {
    let applied = consensus.state().get();
    if !restore::needs_preparation(&applied.state) {
        return Ok(());
    }
    let kind = consensus.restore_kind();
    let bytes_max = consensus.proposal_bytes_max();
    let planning = regency_runtime::spawn_blocking(move || {
        preparation_commands(&applied.state, kind, bytes_max)
    });
    let commands = match planning.await {
        Ok(commands) => commands,
        Err(error) => return abandon_preparation(consensus, error.to_string()).await,
    };
    for command in commands {
        match consensus.propose(command).await {
            Ok(Ok(_)) => {}
            Ok(Err(refusal)) => return abandon_preparation(consensus, refusal.to_string()).await,
            Err(error @ ProposeError::TooLarge { .. }) => {
                return abandon_preparation(consensus, error.to_string()).await;
            }
            Err(error) => return Err(error),
        }
    }
    tracing::info!(?kind, "restored cluster prepared; waiting for agents");
    Ok(())
}

/// The commands that prepare a restored cluster, one for each log entry.
fn preparation_commands(state: &State, kind: RestoreKind, bytes_max: usize) -> Vec<Command> {
    let app_writes = match kind {
        // Each app is marked to be checked against what the agents really run.
        RestoreKind::Restore => review_writes(&Catalog::from_state(state)),
        // `--no-hold`: the empty list releases all apps.
        RestoreKind::RestoreWithoutHold => release_writes(&Catalog::from_state(state), &[])
            .expect("it names no app that could be unknown"),
        // `regency recover` continues from a master's own data, not from a backup.
        RestoreKind::Recover => Vec::new(),
    };
    restore::preparation(state, kind, app_writes, bytes_max)
}

/// Gives up a preparation that cannot be committed, and tries to record that in the state.
async fn abandon_preparation(consensus: &Consensus, error: String) -> Result<(), ProposeError> {
    tracing::error!(%error, "cannot store holds of restored cluster; waiting for 'regency snapshot release'");
    let command =
        restore::abandon_preparation(&consensus.state().get().state, consensus.restore_kind());
    if let Err(refusal) = consensus.propose(command).await? {
        tracing::error!(%refusal, "cannot store record of restore; the cluster acts once its agents have reported");
    }
    Ok(())
}

/// Proposes each step of a restore when it is due. Never returns; it is dropped when the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let was_restored = leader.state().state.ancestors().next().is_some();
    if !was_restored {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(PERIOD).await;
        let now = leader.consensus.cluster_time();
        if let Some(command) = now.and_then(|now| restore::next_step(&leader.state().state, now)) {
            // Refused or without a verdict: the next period decides again.
            let verdict = leader.propose(command).await;
            tracing::debug!(?verdict, "proposed step after restore");
        }
    }
}
