//! Queries about the runs that this cluster exchanges with peer clusters.
//!
//! A cluster may hand one of its runs to a peer cluster. Each such handover has a number, and is called a *placement*.
//! In the peer, the run is a *guest*, and the cluster that it came from is its *home*.
//!
//! This cluster tracks the guests of each home in an *inbox*. The number of a placement stays *open* there until the
//! home has committed the end of the run.
//!
//! Each cluster has an *epoch*, which changes when it is restored from a backup. An inbox is identified by its `pair`:
//! the home's name and the epochs of both clusters. So a restore of either cluster begins a new inbox.

use std::collections::BTreeSet;

use regency_types::{ClusterTime, DurationMs};

use super::record::{Inbox, Placement};
use crate::Catalog;
use crate::run::Run;

/// For how long the end of a guest is kept after its home or this cluster was restored.
const ABANDONED_RETENTION: DurationMs = DurationMs::from_secs(7 * 24 * 3600);

impl Catalog {
    /// Whether cleanup must keep a guest, because its home has yet to record how the run ended.
    pub(crate) fn is_awaited_by_home(&self, run: &Run, now: ClusterTime) -> bool {
        let Some(placement) = &run.guest_placement else {
            return false;
        };
        let Some(inboxes) = self.inboxes.get(&placement.pair.home) else {
            return false;
        };
        let is_open =
            |inbox: &Inbox| inbox.pair == placement.pair && inbox.open.contains(&placement.number);
        let is_recent = run
            .end
            .is_none_or(|end| now.since(end.at) < ABANDONED_RETENTION);
        // The last inbox is the current one. Those from before a restore keep a guest only for a
        // limited time.
        inboxes.last().is_some_and(is_open) || (is_recent && inboxes.iter().any(is_open))
    }

    /// The name of a guest's home, if the home has lost track of the guest because one of the two clusters was restored
    /// from a backup.
    pub(crate) fn home_before_restore<'a>(&self, run: &'a Run) -> Option<&'a str> {
        let pair = &run.guest_placement.as_ref()?.pair;
        let newest = self.inboxes.get(&pair.home)?.last()?;
        // A pair names the clusters from the home's point of view, so for a guest the peer is this cluster.
        let was_this_cluster_restored = pair.peer_epoch != self.restore_epoch();
        let has_newer_inbox = newest.pair != *pair;
        (was_this_cluster_restored || has_newer_inbox).then_some(&pair.home)
    }

    /// The unfinished runs whose job names a peer cluster, whether or not they have been placed there yet.
    pub(super) fn runs_naming_peers(&self) -> impl Iterator<Item = &Run> {
        self.runs_naming_peers
            .iter()
            .filter_map(|key| Some(&**self.runs.get(key)?))
    }

    /// The unfinished runs that are placed in one peer.
    pub(super) fn placed_runs<'a>(
        &'a self,
        peer: &'a str,
    ) -> impl Iterator<Item = (&'a Run, &'a Placement)> {
        self.runs_naming_peers().filter_map(move |run| {
            Some((run, run.peer_placement().filter(|it| it.cluster == peer)?))
        })
    }

    /// The peers that unfinished runs name.
    #[must_use]
    pub fn wanted_peers(&self) -> BTreeSet<&str> {
        let definitions = self
            .runs_naming_peers()
            .filter_map(|run| self.definition_of(run));
        // A job's list of clusters may include this cluster, which is the job's home and not a peer.
        definitions
            .flat_map(|it| it.job.run.clusters.iter().filter(|name| !it.is_home(name)))
            .map(String::as_str)
            .collect()
    }

    /// The number of unfinished runs that are placed in a peer.
    #[must_use]
    pub fn n_placed(&self, peer: &str) -> usize {
        self.placed_runs(peer).count()
    }

    /// Each home with the number of its guests whose end it has not committed.
    pub fn guest_counts(&self) -> impl Iterator<Item = (&str, usize)> {
        self.inboxes
            .iter()
            .filter_map(|(home, inboxes)| Some((home.as_str(), inboxes.last()?.open.len())))
    }
}
