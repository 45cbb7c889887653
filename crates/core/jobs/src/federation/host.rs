//! The receiving side of federation, in which one cluster lets another execute runs of its jobs.
//!
//! The cluster that owns a run is its *home*. The home sends a request to this cluster, the *peer*, which executes the
//! run as a *guest*. Each handover of a run is a *placement*, and the home numbers its placements. A request has job
//! definitions (`templates`), an *order* for each placement, and *probes*, which ask how many runs of a job would start
//! now. This file checks such a request and builds the response.
//!
//! The peer records in an *inbox* which placement numbers have arrived, so that a repeated request starts no run twice.
//! A cluster's *epoch* changes when it is restored from a backup.

use std::collections::BTreeMap;

use regency_state::DocumentWrite;
use regency_workload::Error;
use regency_workload::pattern::PatternBudget;

use super::guest::GuestJob;
use super::inboxes::HomeInboxes;
use super::message::{JobTemplate, PROBES_MAX, PeerRequest, PeerResponse};
use super::record::ClusterPair;
use super::session::RequestSession;
use crate::Catalog;
use crate::document::DocumentKey;
use crate::request::{Context, RequestPlanner};
use crate::view::{Reader, View};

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
        let jobs = self.read_jobs(&catalog, &request.templates);
        let current_pair = ClusterPair {
            peer_epoch: catalog.restore_epoch(),
            ..request.pair.clone()
        };
        let inboxes = HomeInboxes::read(&catalog, self.home, current_pair);
        let mut session = RequestSession {
            view: View::new(&catalog, self.reader),
            jobs: &jobs,
            planner: RequestPlanner::new(&catalog, self.cx, None),
            inbox: inboxes.current(),
            guests_max: self.guests_max,
            n_abandoned: inboxes.n_abandoned_guests(&catalog),
            accepted: Vec::new(),
        };
        // Orders that were meant for this cluster as it was before a restore are ignored. The home learns the new epoch
        // from the response.
        let reports = if request.pair.peer_epoch == catalog.restore_epoch() {
            session.execute_orders(request)
        } else {
            BTreeMap::new()
        };
        let response = PeerResponse {
            epoch: catalog.restore_epoch(),
            highest_seen_number: session.inbox.highest_seen_number,
            reports,
            probe_answers: session.answer_probes(request),
            takes_holds: true,
        };
        inboxes.store(session.inbox, &mut session.planner.draft);
        Ok((response, session.planner.into_writes()))
    }

    fn check(&self, catalog: &Catalog, request: &PeerRequest) -> Result<(), Error> {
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

    /// Validates the job definitions. Each has its own result, so an invalid one does not fail the whole request.
    fn read_jobs(
        &self,
        catalog: &Catalog,
        templates: &[JobTemplate],
    ) -> Vec<Result<GuestJob, Error>> {
        let view = View::new(catalog, self.reader);
        let mut patterns = PatternBudget::default();
        templates
            .iter()
            .map(|template| self.with_local_principals(template))
            .map(|template| GuestJob::read(template, self.home, &view, self.cx, &mut patterns))
            .collect()
    }

    fn with_local_principals(&self, template: &JobTemplate) -> JobTemplate {
        JobTemplate {
            job: template.job.clone(),
            author: (self.principal_of)(template.author.as_deref()),
            submitter: (self.principal_of)(template.submitter.as_deref()),
        }
    }
}
