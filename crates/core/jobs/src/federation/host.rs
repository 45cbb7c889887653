//! The receiving side of federation: a cluster's response to a request of a *home* cluster, which
//! places runs here as *guests*.
//!
//! A request has job definitions (`templates`), orders for the runs that are placed here, and *probes*, which ask how
//! many runs of a job would start now.
//!
//! An *inbox* records which placements of that home have arrived. It is valid for one pair of the
//! two clusters' epochs, and a restore from a backup changes a cluster's epoch.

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
        let view = View::new(&catalog, self.reader);
        let mut patterns = PatternBudget::default();
        let read = |template| {
            GuestJob::read(
                self.with_local_principals(template),
                self.home,
                &view,
                self.cx,
                &mut patterns,
            )
        };
        let jobs: Vec<_> = request.templates.iter().map(read).collect();

        let pair = ClusterPair {
            peer_epoch: catalog.restore_epoch(),
            ..request.pair.clone()
        };
        let mut inboxes = catalog.inboxes.get(self.home).cloned().unwrap_or_default();
        let existing = inboxes.extract_if(.., |it| it.pair == pair).next();
        // What is left in `inboxes` belongs to other epochs. Their guests count as abandoned by the home once a newer
        // inbox is stored, so the first request after a restore stores one even if it is empty.
        let is_first_after_restore = existing.is_none() && !inboxes.is_empty();
        let stored = existing.unwrap_or(Inbox {
            pair,
            ..Inbox::default()
        });
        let mut session = RequestSession {
            view: View::new(&catalog, self.reader),
            jobs: &jobs,
            planner: RequestPlanner::new(&catalog, self.cx, None),
            inbox: stored.clone(),
            guests_max: self.guests_max,
            n_abandoned: inboxes
                .iter()
                .map(|inbox| n_unfinished(&catalog, inbox))
                .sum(),
            accepted: Vec::new(),
        };
        // A home that has not heard of this cluster's restore learns the new epoch from the response.
        let home_knows_current_epoch = stored.pair == request.pair;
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
        if session.inbox != stored || is_first_after_restore {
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
        let name = self.cx.clusters.home.unwrap_or_default();
        if request.peer != name || request.pair.home != self.home {
            return Err(Error::Conflict(format!(
                "the request has gone from '{}' to '{name}', and names other clusters; check --peer-clusters",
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

fn n_unfinished(catalog: &Catalog, inbox: &Inbox) -> usize {
    let ids = inbox.open.iter().map(|number| PlacementId {
        pair: inbox.pair.clone(),
        number: *number,
    });
    ids.filter_map(|id| catalog.runs.get(catalog.guests.get(&id)?))
        .filter(|run| run.end.is_none())
        .count()
}
