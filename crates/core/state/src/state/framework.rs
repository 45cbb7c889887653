//! Accessors of [`State`] for frameworks and their ids, and the statuses retained for their next subscription.
//!
//! An id has the form `<cluster id>-<number>`. The *ancestors* are the clusters that this state was restored from.
//! A framework is *confirmed* once it has made a call with its id, which shows that it received the id.

use std::sync::Arc;

use imbl::Vector;
use regency_types::{ClusterId, ClusterTime, FrameworkId};

use crate::bounds;
use crate::model::{Ancestor, CompletedFramework, Framework, MasterStatus, RefusedOperation};
use crate::state::State;

impl State {
    /// One framework that has not ended.
    #[must_use]
    pub fn framework(&self, id: &FrameworkId) -> Option<&Arc<Framework>> {
        self.frameworks.get(id)
    }

    /// All frameworks that have not ended, in the order of their ids.
    pub fn frameworks(&self) -> impl DoubleEndedIterator<Item = &Arc<Framework>> {
        self.frameworks.values()
    }

    /// Frameworks that ended, oldest first, bounded.
    pub fn completed_frameworks(
        &self,
    ) -> impl DoubleEndedIterator<Item = &Arc<CompletedFramework>> {
        self.completed_frameworks.iter()
    }

    /// Whether a REVIVE of this framework would change nothing, whichever roles it names.
    #[must_use]
    pub fn has_nothing_to_revive(&self, id: &FrameworkId) -> bool {
        // A REVIVE also expires answers to inverse offers, which exist only while maintenance is scheduled.
        self.scheduled_machines.is_empty()
            && self.frameworks.get(id).is_some_and(|framework| {
                framework.has_used_its_id
                    && framework.suppressed.is_empty()
                    && framework.filters.is_empty()
            })
    }

    /// Whether this cluster issued a framework id and its framework has been permanently removed.
    #[must_use]
    pub fn is_framework_removed(&self, id: &FrameworkId) -> bool {
        if self.frameworks.contains_key(id) || self.resumable_completed_framework(id).is_some() {
            return false;
        }
        self.was_framework_id_issued(id)
            || self
                .completed_frameworks
                .iter()
                .any(|ended| &ended.framework.id == id)
    }

    /// Whether this cluster or one of its ancestors is known to have issued the id.
    fn was_framework_id_issued(&self, id: &FrameworkId) -> bool {
        let is_issued_here = self
            .own_framework_number(id)
            .is_some_and(|n| n < self.counters.framework);
        let is_issuer = |ancestor: &Ancestor| {
            framework_number(ancestor.cluster, id).is_some_and(|n| n < ancestor.n_frameworks)
        };
        is_issued_here || self.ancestors.iter().any(is_issuer)
    }

    /// The removed framework with this id, if it was never confirmed and ran no task. Unlike other removed
    /// frameworks, it may subscribe again with that id.
    pub(crate) fn resumable_completed_framework(&self, id: &FrameworkId) -> Option<&Framework> {
        let mut completed = self
            .completed_frameworks
            .iter()
            .map(|completed| &completed.framework);
        completed.find(|framework| {
            let unused = !framework.has_used_its_id && framework.completed_tasks.is_empty();
            &framework.id == id && unused
        })
    }

    /// The number in a framework id of this cluster.
    pub(crate) fn own_framework_number(&self, id: &FrameworkId) -> Option<u64> {
        framework_number(self.cluster?, id)
    }

    pub(crate) fn framework_mut(&mut self, id: &FrameworkId) -> Option<&mut Framework> {
        self.frameworks.get_mut(id).map(Arc::make_mut)
    }

    /// Records that a framework used its id.
    pub(crate) fn confirm_framework(&mut self, id: &FrameworkId) {
        // Checked first, because `framework_mut` copies a record that older states share.
        if self.frameworks.get(id).is_some_and(|f| !f.has_used_its_id)
            && let Some(framework) = self.framework_mut(id)
        {
            framework.has_used_its_id = true;
        }
    }

    /// Retains a status that needs no acknowledgement, to resend it at the framework's next subscription.
    pub(crate) fn keep_status_for_resending(
        &mut self,
        framework: &FrameworkId,
        status: MasterStatus,
    ) {
        let now = self.now;
        let Some(framework) = self.framework_mut(framework) else {
            return;
        };
        push_bounded(&mut framework.statuses_to_resend, now, status);
    }

    /// Retains the refusal of an operation, to resend it at the framework's next subscription.
    pub(crate) fn keep_refused_operation_for_resending(
        &mut self,
        framework: &FrameworkId,
        refused: RefusedOperation,
    ) {
        let now = self.now;
        let Some(framework) = self.framework_mut(framework) else {
            return;
        };
        push_bounded(&mut framework.refused_operations, now, refused);
    }
}

/// Appends a status to the retained ones, after dropping those that are too old or leave no room for it.
fn push_bounded<T: Clone>(retained: &mut Vector<(ClusterTime, T)>, now: ClusterTime, status: T) {
    let is_too_old = |at: ClusterTime| now.since(at) > bounds::RETAINED_STATUS_AGE_MAX;
    while retained.len() >= bounds::RETAINED_STATUSES_MAX
        || retained.front().is_some_and(|(at, _)| is_too_old(*at))
    {
        retained.pop_front();
    }
    retained.push_back((now, status));
}

/// The number in a framework id of that cluster.
fn framework_number(cluster: ClusterId, id: &FrameworkId) -> Option<u64> {
    let n = id
        .as_str()
        .strip_prefix(&cluster.to_string())?
        .strip_prefix('-')?
        .parse()
        .ok()?;
    // Rejects other spellings of the number, such as `+1`.
    (cluster.framework_id(n) == *id).then_some(n)
}
