//! The receiving side of federation, in which one cluster lets another execute runs of its jobs.
//!
//! The cluster that owns a run is its *home*. The home sends a request to this cluster, the *peer*, which executes the
//! run as a *guest*. Each handover of a run is a *placement*, and the home numbers its placements. A request has job
//! definitions (`templates`), an *order* for each placement, and *probes*, which ask how many runs of a job would start
//! now. This file checks such a request and builds the response.
//!
//! The peer records in an *inbox* which placement numbers have arrived, so that a repeated request starts no run twice.
//! A cluster's *epoch* changes when it is restored from a backup, and placement numbers are unique only while the
//! epochs of both clusters stay the same. The peer therefore keeps one inbox for each pair of epochs. The home no
//! longer follows the guests in older inboxes: they are *abandoned*.

use std::collections::BTreeMap;

use regency_state::{DocumentWrite, FEATURE_LEVEL_CLUSTERS};
use regency_workload::Error;
use regency_workload::pattern::PatternBudget;

use super::guest::GuestJob;
use super::message::{JobTemplate, PROBES_MAX, PeerRequest, PeerResponse};
use super::record::{ClusterPair, Inbox, PlacementId};
use super::session::RequestSession;
use crate::Catalog;
use crate::document::DocumentKey;
use crate::request::{Context, RequestPlanner};
use crate::view::{Reader, View};

/// The inboxes that are kept of one home. Each restore of either cluster adds one.
const INBOXES_MAX: usize = 32;
/// The maximum number of job definitions in a request. A regular home stays below it.
const TEMPLATES_MAX: usize = 2_000;

/// A cluster as the peer of one home.
#[derive(Clone, Copy)]
pub struct GuestHost<'a> {
    /// The authenticated name of the home.
    pub home: &'a str,
    /// The principal that a caller of the home has here.
    pub principal_of: &'a dyn Fn(Option<&str>) -> Option<String>,
    /// The number of its guests beyond which none is accepted.
    pub guests_max: usize,
    /// The state, the time and the masters' settings.
    pub cx: Context<'a>,
    /// The context for checking rights and room.
    pub reader: Reader<'a>,
}

impl GuestHost<'_> {
    /// The response to a request, which may be sent only once the writes are committed.
    ///
    /// # Errors
    /// If the request is for another cluster or invalid, or the record of its home cannot be read.
    pub fn answer(
        self,
        catalog: &Catalog,
        request: &PeerRequest,
    ) -> Result<(PeerResponse, Vec<DocumentWrite>), Error> {
        let mut catalog = catalog.clone();
        // Probes need the agents indexed, even in a cluster without jobs.
        catalog.advance_even_without_jobs(self.cx.state);
        self.check(&catalog, request)?;

        // Validate the job definitions. Each has its own result, so an invalid one does not fail the whole request.
        let view = View::new(&catalog, self.reader);
        let mut patterns = PatternBudget::default();
        let read_job = |template| {
            GuestJob::read(
                self.with_local_principals(template),
                self.home,
                &view,
                self.cx,
                &mut patterns,
            )
        };
        let jobs: Vec<_> = request.templates.iter().map(read_job).collect();

        // Take the inbox of the current epochs out of this home's list, which then holds only those of other epochs.
        let current_epochs = ClusterPair {
            peer_epoch: catalog.restore_epoch(),
            ..request.pair.clone()
        };
        let mut inboxes = catalog.inboxes.get(self.home).cloned().unwrap_or_default();
        let existing_inbox = inboxes
            .extract_if(.., |it| it.pair == current_epochs)
            .next();
        // The first request after a restore stores its inbox even if that is empty. Otherwise the guests of a restored
        // home would not be reported as abandoned, since they are recognized by the existence of a newer inbox.
        let is_first_after_restore = existing_inbox.is_none() && !inboxes.is_empty();
        let inbox_before = existing_inbox.unwrap_or(Inbox {
            pair: current_epochs,
            ..Inbox::default()
        });

        // Execute the orders and answer the probes.
        let mut session = RequestSession {
            view: View::new(&catalog, self.reader),
            jobs: &jobs,
            planner: RequestPlanner::new(&catalog, self.cx, None),
            inbox: inbox_before.clone(),
            guests_max: self.guests_max,
            n_abandoned: inboxes
                .iter()
                .map(|inbox| n_unfinished(&catalog, inbox))
                .sum(),
            accepted: Vec::new(),
        };
        // The two pairs can differ only in this cluster's epoch. If they do, the orders were meant for this cluster as
        // it was before a restore, so they are ignored. The home learns the new epoch from the response.
        let home_knows_current_epoch = inbox_before.pair == request.pair;
        let reports = if home_knows_current_epoch {
            session.execute_orders(request)
        } else {
            BTreeMap::new()
        };
        let response = PeerResponse {
            epoch: catalog.restore_epoch(),
            highest_seen_number: session.inbox.highest_seen_number,
            reports,
            probe_answers: session.answer_probes(request),
        };

        // Put the inbox back as the newest of the list, drop the oldest beyond the limit, and store the list.
        if session.inbox != inbox_before || is_first_after_restore {
            inboxes.push(session.inbox);
            inboxes.drain(..inboxes.len().saturating_sub(INBOXES_MAX));
            session
                .planner
                .draft
                .put(DocumentKey::Inbox(self.home.to_owned()), &inboxes, None);
        }
        Ok((response, session.planner.into_writes()))
    }

    fn check(&self, catalog: &Catalog, request: &PeerRequest) -> Result<(), Error> {
        Error::require_level(
            "a run of a peer",
            FEATURE_LEVEL_CLUSTERS,
            catalog.state.feature_level(),
        )?;
        // `clusters.home` names this cluster, as the home of its own jobs. `self.home` names the sender.
        let own_name = self.cx.clusters.home.unwrap_or_default();
        if request.peer != own_name || request.pair.home != self.home {
            return Err(Error::Conflict(format!(
                "the request has gone from '{}' to '{own_name}', and names other clusters; check --peer-clusters",
                self.home
            )));
        }
        if request.probes.len() > PROBES_MAX || request.templates.len() > TEMPLATES_MAX {
            return Err(Error::invalid(
                "/",
                format!("has more than {PROBES_MAX} probes or {TEMPLATES_MAX} templates"),
            ));
        }
        let key = DocumentKey::Inbox(self.home.to_owned());
        if catalog.is_unreadable(&key) {
            Err(Error::Conflict(format!(
                "its document {key} cannot be read"
            )))
        } else {
            Ok(())
        }
    }

    fn with_local_principals(&self, template: &JobTemplate) -> JobTemplate {
        JobTemplate {
            job: template.job.clone(),
            author: (self.principal_of)(template.author.as_deref()),
            submitter: (self.principal_of)(template.submitter.as_deref()),
        }
    }
}

/// The number of guests in an inbox that have not ended.
fn n_unfinished(catalog: &Catalog, inbox: &Inbox) -> usize {
    let ids = inbox.open.iter().map(|number| PlacementId {
        pair: inbox.pair.clone(),
        number: *number,
    });
    ids.filter_map(|id| catalog.runs.get(catalog.guests.get(&id)?))
        .filter(|run| run.end.is_none())
        .count()
}
