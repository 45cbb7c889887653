//! Garbage collection of the sandboxes of ended tasks, by the rules of Mesos: the fuller the disk, the sooner they go.
//!
//! On a full disk every sandbox that is not in use is removed immediately, also at the start before anything is
//! launched.

mod ages;
pub(crate) mod sandboxes;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use nix::sys::statvfs::{Statvfs, statvfs};
use regency_agent_core::DurableState;
use tokio::sync::{Notify, mpsc, oneshot};

use ages::SandboxAges;
use sandboxes::{find, free, in_use, remove};

use crate::metrics;
use crate::os::clock::ClockReading;
use crate::state::view::ViewRequest;
use crate::store::work_dir::Paths;

/// The settings of garbage collection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GcPolicy {
    /// Maximum age of a sandbox on an empty disk.
    pub(crate) delay: Duration,
    /// The part of the disk that shall stay free.
    pub(crate) headroom: f64,
    /// Interval between rounds.
    pub(crate) interval: Duration,
}

impl GcPolicy {
    /// Returns the maximum age of a sandbox when the fraction `used` of the disk is in use.
    /// With a delay of 10 days and a headroom of 0.1, that is 4 days on a half-full disk, and zero from 90% on.
    fn age_max(&self, used: f64) -> Duration {
        self.delay.mul_f64((1.0 - self.headroom - used).max(0.0))
    }
}

/// Collects periodically, and whenever `disk_full` is notified, until the agent exits.
pub(crate) async fn run(
    paths: Paths,
    policy: GcPolicy,
    view_requests: mpsc::Sender<ViewRequest>,
    disk_full: Arc<Notify>,
) {
    let mut period = tokio::time::interval(policy.interval);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ages = SandboxAges::default();
    loop {
        tokio::select! {
            _ = period.tick() => {}
            () = disk_full.notified() => {}
        }
        match remove_expired(&paths, policy, &view_requests, ages.clone()).await {
            Ok(next) => ages = next,
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(error, "cannot look for old sandboxes");
            }
        }
    }
}

/// Removes the sandboxes of all ended containers, regardless of age.
///
/// # Errors
/// When the sandboxes cannot be listed.
pub(crate) async fn remove_ended(
    paths: &Paths,
    view_requests: &mpsc::Sender<ViewRequest>,
) -> anyhow::Result<()> {
    let no_delay = GcPolicy {
        delay: Duration::ZERO,
        headroom: 0.0,
        interval: Duration::ZERO,
    };
    remove_expired(paths, no_delay, view_requests, SandboxAges::default())
        .await
        .map(drop)
}

/// Removes the expired sandboxes that are not in use. Returns the updated `ages` for the next round.
async fn remove_expired(
    paths: &Paths,
    policy: GcPolicy,
    view_requests: &mpsc::Sender<ViewRequest>,
    mut ages: SandboxAges,
) -> anyhow::Result<SandboxAges> {
    let root = paths.root().to_owned();
    let listing = tokio::task::spawn_blocking(move || {
        let used = used_fraction(&root)?;
        let sandboxes = find(&root).context("cannot look for sandboxes")?;
        anyhow::Ok((policy.age_max(used), sandboxes))
    });
    let (age_max, sandboxes) = listing.await??;
    ::metrics::gauge!(metrics::SANDBOX_AGE_MAX_SECONDS).set(age_max.as_secs_f64());
    // The view is a copy of the agent's state. It is requested after the listing, so it includes the launch of every
    // sandbox found.
    let (request, view) = oneshot::channel();
    view_requests
        .send(request)
        .await
        .context("the agent ends")?;
    let view = view.await.context("the agent ends")?;
    let needed = in_use(&view.durable);
    let removal = tokio::task::spawn_blocking(move || {
        let (expired, n_kept) =
            ages.find_expired(sandboxes, &needed, ClockReading::read(), age_max);
        ::metrics::gauge!(metrics::SANDBOXES_KEPT).set(n_kept as f64);
        expired.iter().for_each(remove);
        ages
    });
    Ok(removal.await?)
}

/// Removes all unneeded sandboxes if less of the disk is free than the policy requires.
///
/// # Errors
/// When the disk or the sandboxes cannot be inspected.
pub(crate) fn free_if_full(
    paths: &Paths,
    policy: GcPolicy,
    durable: &DurableState,
) -> anyhow::Result<()> {
    if policy.age_max(used_fraction(paths.root())?).is_zero() {
        free(paths, &in_use(durable))
    } else {
        Ok(())
    }
}

/// The part of the disk that is used, of its bytes or of its inodes, whichever is more.
fn used_fraction(root: &Path) -> anyhow::Result<f64> {
    let disk: Statvfs = statvfs(root).context("cannot tell how full the disk is")?;
    let fraction = |free: u64, total: u64| match total {
        // Some file systems have as many inodes as they need.
        0 => 0.0,
        total => 1.0 - free as f64 / total as f64,
    };
    let bytes = fraction(disk.blocks_free(), disk.blocks());
    Ok(bytes.max(fraction(disk.files_free(), disk.files())))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::sandboxes::tests::{RUNS, work_dir};
    use super::*;

    #[test]
    fn the_fuller_the_disk_the_sooner() {
        let policy = GcPolicy {
            delay: Duration::from_secs(1000),
            headroom: 0.1,
            interval: Duration::from_secs(60),
        };
        for (used, secs) in [(0.0, 900), (0.4, 500), (0.9, 0), (1.0, 0)] {
            let age = policy.age_max(used).as_secs_f64();
            assert!((age - f64::from(secs)).abs() < 0.001, "{used}: {age}");
        }
    }

    #[test]
    fn on_a_full_disk_only_what_is_needed_stays() {
        let dir = work_dir(&["a", "b"]);
        let runs = dir.path().join(RUNS);
        let paths = crate::store::work_dir::WorkDirectory::open(dir.path())
            .expect("a free directory")
            .paths();
        let mut policy = GcPolicy {
            delay: Duration::from_secs(1000),
            headroom: 0.0,
            interval: Duration::from_secs(60),
        };
        free_if_full(&paths, policy, &DurableState::default()).expect("readable");
        assert!(runs.join("a").exists() && runs.join("b").exists());
        free(&paths, &BTreeSet::from(["b".to_owned()])).expect("readable");
        assert!(!runs.join("a").exists() && runs.join("b").exists());
        // No disk has all of it free.
        policy.headroom = 1.0;
        free_if_full(&paths, policy, &DurableState::default()).expect("readable");
        assert!(!runs.join("b").exists());
    }
}
