//! The mirroring of a peer cluster's reports into the runs that this cluster has handed to that peer.
//!
//! A *placement* is the numbered record of such a handover, and the peer's copy of the run is the *guest*. When the
//! peer responds with reports about its guests, the leader copies their progress, outputs, end and stderr into its own
//! runs. The placement keeps a digest of the last report, called its *revision*. A report that cannot be true marks the
//! placement as lost.

use regency_types::ClusterTime;
use regency_workload::store::StoreSize;
use regency_workload::template::Labels;

use super::message::{GuestEnd, GuestProgress, PeerRequest, PeerResponse, PlacementReport};
use super::plausibility::is_plausible;
use super::record::Placement;
use crate::document::DocumentKey;
use crate::draft::{Admission, Draft};
use crate::engine::STDERR_BYTES;
use crate::run::{EndedAttempt, Outcome, Run, RunEnd, StopRequest, short_message};
use crate::{Limits, outputs};

/// Applies the reports of a response to `draft`, the log entry that is being prepared. Once that entry is full, the
/// remaining reports are skipped; the peer sends them again.
pub(super) fn apply_reports(
    draft: &mut Draft<'_>,
    request: &PeerRequest,
    response: &PeerResponse,
    limits: Limits,
    now: ClusterTime,
) {
    for (stored, placement) in draft.catalog.placed_runs(&request.peer) {
        let number = placement.id.number;
        if !is_unchanged_since(request, placement) || draft.is_full() {
            continue;
        }
        let Some(report) = response.reports.get(&number) else {
            continue;
        };
        let mut run = stored.clone();
        let next_placement = match report {
            // The peer has not taken the run, so the placement is removed.
            PlacementReport::Refused(reason) if run.started.is_none() => {
                let peer_route = run.peer_route.get_or_insert_default();
                peer_route.refusals.insert(request.peer.clone(), now);
                peer_route.last_refusal = Some(short_message(reason));
                None
            }
            PlacementReport::Progress(progress) if is_plausible(&run, progress) => {
                keep_stderr(draft, &run, progress, limits);
                Some(copy_progress(&mut run, placement, progress.clone(), now))
            }
            // The peer refuses a run that has already started, reports impossible progress, or has lost the run.
            PlacementReport::Refused(_) | PlacementReport::Progress(_) | PlacementReport::Lost => {
                Some(Placement {
                    is_lost: true,
                    ..placement.clone()
                })
            }
        };
        run.peer_route.get_or_insert_default().placement = next_placement;
        if run != *stored {
            draft.put_run(run);
        }
    }
}

/// Whether a placement is still as it was when `request` was sent. Otherwise the report about it may be outdated.
fn is_unchanged_since(request: &PeerRequest, placement: &Placement) -> bool {
    let as_sent = request.orders.get(&placement.id.number);
    let has_same_revision = as_sent.is_some_and(|sent| sent.revision == placement.revision);
    // `pair` has a number for each of the two clusters, which changes when that cluster is restored from a backup.
    let was_either_cluster_restored = placement.id.pair != request.pair;
    has_same_revision && !was_either_cluster_restored
}

/// Copies a checked report into the run, and returns its new placement. Invalid outputs fail the run.
fn copy_progress(
    run: &mut Run,
    placement: &Placement,
    progress: GuestProgress,
    now: ClusterTime,
) -> Placement {
    let shortened = |attempt: EndedAttempt| EndedAttempt {
        message: short_message(&attempt.message),
        ..attempt
    };
    run.started = run.started.or(progress.started);
    run.launches = run.launches.max(progress.launches);
    run.first_failure = progress.first_failure.map(shortened);
    run.recent_attempts.clear();
    for attempt in progress.recent_attempts {
        run.add_to_history(shortened(attempt));
    }
    let mut end = progress.end;
    if let Err(error) = record_outputs(run, &progress.outputs) {
        // A guest that is still running must be stopped. One that has ended counts as failed, whatever it reported.
        let error = error.to_string();
        run.request_stop(Outcome::Failed, &error);
        end = end.map(|end| GuestEnd {
            outcome: Outcome::Failed,
            stop_reason: Some(error),
            ..end
        });
    } else {
        // A task that is neither pending nor failed counts as succeeded. These sets are therefore copied only if the
        // outputs are valid; otherwise a task would count as succeeded although its outputs were rejected.
        run.pending = progress.unfinished;
        run.failed = progress.failed;
    }
    if let Some(end) = end {
        finish(run, &placement.cluster, end, now);
    }
    Placement {
        revision: Some(progress.revision),
        guest: Some(progress.guest),
        is_lost: false,
        obstacle: progress.obstacle.as_deref().map(short_message),
        shortage: progress.shortage.as_deref().map(short_message),
        n_running: progress.n_running,
        running: progress.running,
        ..placement.clone()
    }
}

/// Stores the values that a run passes to the runs that depend on it. They are put into the form in which a local task
/// writes them to the file `$REGENCY_OUTPUT`, so that they pass the same checks.
fn record_outputs(run: &mut Run, values: &Labels) -> Result<(), outputs::OutputError> {
    let lines: String = values
        .iter()
        .map(|(name, value)| format!("{name}={value}\n"))
        .collect();
    outputs::record(run, lines.as_bytes())
}

/// Ends a run whose guest has ended.
///
/// If the guest was stopped at this cluster's request, the run gets the outcome and reason of that request. Otherwise
/// the peer's outcome and reason apply, and replace any request that came too late.
fn finish(run: &mut Run, peer: &str, end: GuestEnd, now: ClusterTime) {
    let is_stopped_from_here = run.stop_request.is_some() && end.outcome == Outcome::Stopped;
    if !is_stopped_from_here {
        run.stop_request = end.stop_reason.map(|reason| StopRequest {
            outcome: end.outcome,
            reason: crate::run::reason_in_peer(peer, &reason),
            is_provisional: false,
            deadline_wall: None,
        });
    }
    let outcome = match &run.stop_request {
        Some(stop_request) => stop_request.outcome,
        None => end.outcome,
    };
    run.end = Some(RunEnd {
        outcome,
        at: now,
        wall: end.wall,
    });
}

/// Stores the reported stderr of an ended run, unless it is too long or the store has no room.
fn keep_stderr(draft: &mut Draft<'_>, run: &Run, progress: &GuestProgress, limits: Limits) {
    let submitter = run.submitter.as_deref();
    if let Some(stderr) = progress.end.as_ref().and_then(|it| it.stderr.as_ref())
        && stderr.text.len() <= STDERR_BYTES
        && draft.has_room(
            limits,
            Admission::Dispensable,
            submitter,
            StoreSize::from_document(Some(stderr.text.len())),
        )
    {
        draft.put(DocumentKey::Stderr(run.key.clone()), stderr, submitter);
    }
}
