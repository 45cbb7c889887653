//! The leader's rounds that allocate the ports of VIPs, and free the stable ports that nothing names.
//!
//! A *stable port* is a port at which `regency discovery` forwards to the instances of an app, wherever they run. A
//! *VIP* is a virtual address that an app declares. A *review* compares the stored ports with those that apps and jobs
//! need.

use std::sync::Arc;
use std::time::Duration;

use regency_services::Catalog;
use regency_state::{Command, WriteDocuments};
use regency_workload::restore;
use tokio::time::Instant;

use crate::jobs::Jobs;
use crate::services::{ServiceRounds, Services};
use crate::workload::EngineError;
use crate::workload::driver::{NextRound, Pace, RoundContext, Rounds};

const PAUSE: Duration = Duration::from_millis(250);
/// A review visits all instances, so without a change of apps it runs only this often.
const REVIEW_PERIOD: Duration = Duration::from_secs(10);

pub(crate) struct PortRounds {
    pub(crate) services: Arc<Services>,
    pub(crate) jobs: Arc<Jobs>,
}

/// The last review, if it found nothing to do.
pub(crate) struct IdleReview {
    time: Instant,
    /// The newest apps that are known to have the same names and upstreams.
    apps: Catalog,
}

impl Rounds for PortRounds {
    const NAME: &str = "stable ports";
    const RESTART_COUNTER: &str = ServiceRounds::RESTART_COUNTER;
    type Memory = Option<IdleReview>;

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: PAUSE,
            ..Pace::default()
        }
    }

    async fn round(
        &self,
        cx: &RoundContext,
        last_review: &mut Self::Memory,
    ) -> Result<NextRound, EngineError> {
        let (_, apps) = self
            .services
            .feed
            .followed(&cx.leader.consensus.state())
            .await;
        if let Some(review) = last_review
            && review.time.elapsed() < REVIEW_PERIOD
            && !regency_endpoints::directory_may_differ(&review.apps, &apps)
        {
            review.apps = apps;
            return Ok(NextRound::AfterPause);
        }
        // A restored cluster may not know yet what its agents run. Until it does, each round reviews again.
        let awaits_agents = restore::awaits_agents(apps.newest_state());
        let reviewed = apps.clone();
        let jobs = Arc::clone(&self.jobs);
        let range = self.services.flags.stable_ports;
        let writes = cx
            .spawn_decision(move |_, _| {
                regency_endpoints::port_writes(&apps, &jobs.catalog(), range)
            })
            .await?;
        *last_review = (writes.is_empty() && !awaits_agents).then(|| IdleReview {
            time: Instant::now(),
            apps: reviewed,
        });
        if !writes.is_empty() {
            cx.commit(Command::WriteDocuments(WriteDocuments { writes }))
                .await?;
        }
        Ok(NextRound::AfterPause)
    }
}
