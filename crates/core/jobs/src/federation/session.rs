//! The handling of one request from another cluster, the *home*, which sends runs of its jobs to this cluster.
//!
//! The home numbers each *placement*, that is, each handover of a run. The run that this cluster creates for it is a
//! *guest*. A request has three parts:
//!
//! - An *order* for each placement: to start it, report on it, stop it, or *recall* it (give it back unless it has
//!   started).
//! - *Probes*, which query how many runs of a job could start here now.
//! - *Templates*, the job definitions to which start orders and probes refer by index.
//!
//! This cluster stores an *inbox* for the home, with the highest number seen and the *open* numbers: those that were
//! accepted, and whose end the home has not recorded yet. If the highest is 7, a start order for 8 creates a guest. A
//! repeated order for 7 gets a report on the existing guest. A late order for 6, which never arrived before, is refused.
//!
//! Each report on a guest's progress has a *revision*. An order carries the revision of the last report that the home
//! has stored, so that the same report is not sent again.

use std::collections::BTreeMap;

use regency_workload::Error;

use super::guest::GuestJob;
use super::guest_report;
use super::message::{
    BYTES_MAX, OrderAction, PROBED_RUNS_MAX, PeerRequest, PlacementOrder, PlacementReport, Probe,
    ProbeAnswer, StartOrder, json_bytes,
};
use super::record::{Inbox, PlacementId};
use super::trial::RoomTrial;
use crate::request::RequestPlanner;
use crate::run::{Outcome, Run, short_message};
use crate::view::View;

/// The reason why a run is not accepted. The home stores and displays its text.
#[derive(Debug, thiserror::Error)]
enum GuestRefusal {
    #[error("it was restored, and waits for its agents")]
    AgentsAwaited,
    #[error("it takes {0} runs of this cluster at a time (--peer-runs-max)")]
    TooManyGuests(usize),
    #[error("the request lacks its definition")]
    TemplateMissing,
    #[error("{}", describe(.0))]
    Rejected(Error),
}

/// One request while it is answered.
pub(super) struct RequestSession<'a> {
    pub(super) view: View<'a>,
    /// The checked job for each template of the request.
    pub(super) jobs: &'a [Result<GuestJob, Error>],
    /// Prepares the log entry for this request, whose writes it collects in its `draft`. It assigns no resources.
    pub(super) planner: RequestPlanner<'a>,
    pub(super) inbox: Inbox,
    pub(super) guests_max: usize,
    /// The unfinished guests that this home placed before either cluster was restored from a backup.
    /// They belong to earlier inboxes, and still count against `guests_max`.
    pub(super) n_abandoned: usize,
    /// The job of each run that it has accepted.
    pub(super) accepted: Vec<&'a GuestJob>,
}

impl<'a> RequestSession<'a> {
    /// Executes the orders in ascending number until the log entry is full. The home repeats the
    /// rest.
    pub(super) fn execute_orders(
        &mut self,
        request: &PeerRequest,
    ) -> BTreeMap<u64, PlacementReport> {
        self.close_ended_at_home(request);
        let mut reports = BTreeMap::new();
        let mut bytes = 0;
        for (number, order) in &request.orders {
            if self.planner.draft.is_full() {
                break;
            }
            // The order is executed even if the response has no room for its report.
            let report = self.execute_order(*number, order);
            if let Some(report) = report
                && bytes < BYTES_MAX
            {
                bytes += json_bytes(&report);
                reports.insert(*number, report);
            }
        }
        reports
    }

    /// Closes the open numbers that the home has issued and no longer sends an order for.
    fn close_ended_at_home(&mut self, request: &PeerRequest) {
        let ended = self
            .inbox
            .open
            .range(..=request.last_issued_number)
            .filter(|it| !request.orders.contains_key(it));
        for number in ended.copied().collect::<Vec<_>>() {
            if !self.planner.draft.is_full() {
                self.close(number, Outcome::Stopped, "its home has given it up");
            }
        }
    }

    /// Executes one order, and returns the report on it if the home needs one.
    fn execute_order(&mut self, number: u64, order: &PlacementOrder) -> Option<PlacementReport> {
        let guest = self.guest(number);
        // An existing guest is served even if the inbox does not list it: an operator may have removed the inbox.
        if let Some(run) = guest
            && !is_recalled(run)
        {
            return self.update_guest(number, order, run);
        }
        // There is no guest, or the home has recalled it: taken it back before its start. The inbox shows whether this
        // cluster has lost data, has already closed the number, or sees the order for the first time.
        let is_new_number = number > self.inbox.highest_seen_number;
        // An open number should have a guest.
        let has_lost_run = self.inbox.open.contains(&number);
        // An order has a revision only if this cluster has reported on it before, so the inbox should know its number.
        let has_lost_inbox = is_new_number && order.revision.is_some();
        if has_lost_run || has_lost_inbox {
            return Some(PlacementReport::Lost);
        }
        // The texts are displayed at the home, so "there" is this cluster.
        if !is_new_number {
            return Some(PlacementReport::Refused(
                "it did not start there".to_owned(),
            ));
        }
        self.execute_first_order(number, &order.action)
    }

    /// Executes an order with a new number. Only a refusal is reported; a later response reports on an accepted run.
    fn execute_first_order(
        &mut self,
        number: u64,
        action: &OrderAction,
    ) -> Option<PlacementReport> {
        let refusal = match action {
            // The home sends `Report` in place of `Start` if its request has no space left for the start order. The
            // number stays unseen, so that a later request can start it.
            OrderAction::Report => return None,
            OrderAction::Recall | OrderAction::Stop => Some("it did not arrive there".to_owned()),
            OrderAction::Start(start) => self
                .accept(number, start)
                .err()
                .map(|refusal| refusal.to_string()),
        };
        self.inbox.highest_seen_number = self.inbox.highest_seen_number.max(number);
        refusal.map(PlacementReport::Refused)
    }

    fn accept(&mut self, number: u64, start: &StartOrder) -> Result<(), GuestRefusal> {
        let job = self.job(start.template)?;
        let n_promised = 0;
        self.check_admission(n_promised)?;
        let id = self.id(number);
        job.start(&mut self.planner, id, start)
            .map_err(GuestRefusal::Rejected)?;
        self.inbox.open.insert(number);
        self.accepted.push(job);
        Ok(())
    }

    /// Applies an order to an existing guest. Its progress is reported only if the home lacks it.
    fn update_guest(
        &mut self,
        number: u64,
        order: &PlacementOrder,
        run: &Run,
    ) -> Option<PlacementReport> {
        self.inbox.highest_seen_number = self.inbox.highest_seen_number.max(number);
        let awaits_first_launch =
            run.launches == 0 && run.stop_request.is_none() && run.end.is_none();
        match order.action {
            OrderAction::Recall if awaits_first_launch => {
                self.close(number, Outcome::Skipped, "its home has taken it back");
                return Some(PlacementReport::Refused(
                    "it did not start there within a minute".to_owned(),
                ));
            }
            OrderAction::Stop => self.stop(run, Outcome::Stopped, "its home requested it"),
            _ => self.set_hold(run, order.is_held),
        }
        // Even a stopped guest stays open until the home has recorded its end. The number is normally in the set
        // already, unless the inbox was removed.
        self.inbox.open.insert(number);
        guest_report::progress(&self.view, run)
            .filter(|it| Some(it.revision) != order.revision)
            .map(PlacementReport::Progress)
    }

    fn set_hold(&mut self, stored: &Run, is_held: Option<bool>) {
        if let Some(is_held_by_home) = is_held
            && is_held_by_home != stored.is_held_by_home
            && stored.end.is_none()
        {
            self.planner.draft.put_run(Run {
                is_held_by_home,
                ..stored.clone()
            });
        }
    }

    /// Closes a placement and stops its guest. From this entry on, the number launches nothing.
    fn close(&mut self, number: u64, outcome: Outcome, reason: &str) {
        self.inbox.open.remove(&number);
        if let Some(run) = self.guest(number) {
            self.stop(run, outcome, reason);
        }
    }

    fn stop(&mut self, stored: &Run, outcome: Outcome, reason: &str) {
        if stored.end.is_none() && stored.stop_request.is_none() {
            let mut run = stored.clone();
            run.request_stop(outcome, reason);
            self.planner.draft.put_run(run);
        }
    }

    /// Counts for each probe the runs that would fit, after all runs that wait here or were just
    /// accepted.
    pub(super) fn answer_probes(&self, request: &PeerRequest) -> Vec<ProbeAnswer> {
        if request.probes.is_empty() {
            return Vec::new();
        }
        // The trial is a what-if copy of this cluster, in which all runs that already wait here take their room first.
        let goes_before_probes = |_: &Run| true;
        let mut trial = RoomTrial::new(&self.view, &goes_before_probes);
        for job in &self.accepted {
            trial.try_take_room(&job.definition);
        }
        let mut n_promised = 0;
        let mut answers = Vec::with_capacity(request.probes.len());
        for probe in &request.probes {
            let answer = self.answer_probe(probe, &mut trial, n_promised);
            n_promised += answer.count;
            answers.push(answer);
        }
        answers
    }

    /// Takes room in `trial` for the runs of one probe. The earlier probes have found room for
    /// `n_promised` runs.
    fn answer_probe(
        &self,
        probe: &Probe,
        trial: &mut RoomTrial<'_, 'a>,
        n_promised: usize,
    ) -> ProbeAnswer {
        let mut answer = ProbeAnswer::default();
        while answer.count < probe.count && n_promised + answer.count < PROBED_RUNS_MAX {
            let admission = self.check_admission(n_promised + answer.count);
            let job = match admission.and(self.job(probe.template)) {
                Ok(job) => job,
                Err(refusal) => {
                    answer.obstacle = Some(refusal.to_string());
                    // `is_refusal` means that an operator must act. That holds for a rejected job, whereas a failed
                    // admission is temporary. If both have failed, `refusal` has only the admission's error, so the job
                    // is tested separately.
                    answer.is_refusal = self.job(probe.template).is_err();
                    break;
                }
            };
            let fits = trial.try_take_room(&job.definition);
            if !fits {
                answer.obstacle = Some(trial.obstacle(&job.definition));
                break;
            }
            answer.count += 1;
        }
        answer
    }

    /// Checks that one more guest is allowed, beside the `n_promised` that this response has found
    /// room for.
    fn check_admission(&self, n_promised: usize) -> Result<(), GuestRefusal> {
        if self.view.catalog.awaits_agents_after_restore {
            Err(GuestRefusal::AgentsAwaited)
        } else if self.inbox.open.len() + self.n_abandoned + n_promised >= self.guests_max {
            Err(GuestRefusal::TooManyGuests(self.guests_max))
        } else {
            Ok(())
        }
    }

    fn job(&self, template: usize) -> Result<&'a GuestJob, GuestRefusal> {
        let job = self
            .jobs
            .get(template)
            .ok_or(GuestRefusal::TemplateMissing)?;
        job.as_ref()
            .map_err(|error| GuestRefusal::Rejected(error.clone()))
    }

    fn id(&self, number: u64) -> PlacementId {
        PlacementId {
            pair: self.inbox.pair.clone(),
            number,
        }
    }

    fn guest(&self, number: u64) -> Option<&'a Run> {
        let catalog = self.view.catalog;
        Some(catalog.runs.get(catalog.guests.get(&self.id(number))?)?)
    }
}

/// Whether the home has taken the guest back before its start, which marks it as skipped.
fn is_recalled(guest: &Run) -> bool {
    let stop = guest.stop_request.as_ref();
    stop.is_some_and(|stop| stop.outcome == Outcome::Skipped)
}

fn describe(error: &Error) -> String {
    match error {
        Error::Invalid(fields) => {
            let messages: Vec<_> = fields
                .iter()
                .map(|it| format!("{} {}", it.path, it.message))
                .collect();
            short_message(&format!(
                "it refuses the definition: {}",
                messages.join("; ")
            ))
        }
        other => short_message(&other.to_string()),
    }
}
