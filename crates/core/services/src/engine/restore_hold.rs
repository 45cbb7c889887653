//! The rule for an app that is *held* after a restore from a backup: its definition may be outdated, so it is not
//! rolled out.
//!
//! A `Demand` is an app's request to launch instances. With `LaunchHold::Refused` it launches nothing, and only shows
//! users the reason.

use std::sync::Arc;

use super::reconcile::{Reconciler, n_lacking};
use super::{Demand, LaunchHold};
use crate::restore::Contradiction;
use crate::{Definition, Instance};

impl Reconciler<'_, '_> {
    /// The reason why the app is left as it is, if any: agents have yet to report after a restore, or they report
    /// instances that contradict its definition.
    pub(super) fn restore_hold(&self) -> Option<String> {
        if self.directives.awaits_agents_after_restore {
            let reason =
                "the restored cluster waits for the reports of its agents; see 'regency status'";
            return Some(reason.to_owned());
        }
        self.service.hold_reason()
    }

    /// If the agents report more instances than the backup has, the app is kept at the reported number: instances that
    /// end are replaced. Any other held app launches nothing.
    ///
    /// `instances` are those that need no replacement: they are not ending, and were not given up as unreachable.
    pub(super) fn demand_during_restore_hold(
        &self,
        newest: &Arc<Definition>,
        instances: &[&Instance],
        reason: String,
    ) -> Option<Demand> {
        // The reported number is incomplete while agents have yet to report. It does not apply to an app with
        // `everyAgent`, whose number of instances follows from its agents.
        let may_keep_reported_count =
            !self.directives.awaits_agents_after_restore && !newest.app.every_agent;
        let n_reported = match self.service.backup_contradiction() {
            Some(Contradiction::MoreInstances(n_reported)) if may_keep_reported_count => n_reported,
            _ => {
                let hold = Some(LaunchHold::Refused(reason));
                return self.demand_if_any(newest, n_lacking(newest, instances), hold);
            }
        };
        // A single-instance app must never run twice, however many instances the agents have reported.
        let n_wanted = if newest.app.is_single_instance() {
            1
        } else {
            n_reported
        };
        let definition = newest.with_instances(n_wanted);
        let n_ended = (n_wanted as usize).saturating_sub(instances.len());
        // The upgrade strategy limits how many instances may exist at a time, and each takes one of these *slots*. An
        // instance that is being killed keeps its slot until it ends, so its replacement may have to wait.
        let n_free_slots = self.free_slots(&definition, instances);
        self.demand_if_any(
            &definition,
            n_ended.min(n_free_slots),
            self.launch_refusal(newest),
        )
    }
}
