//! The log entries of a planned round: one transaction for apps and jobs, and then the offers.
//!
//! The transaction holds the planner's *claims*, which keep resources for waiting work, and its *preemptions*, which
//! kill tasks to make room. The leader is *backed up* while more offers would only make its queues longer.

use std::time::{Duration, Instant};

use regency_leader_core::allocation;
use regency_state::{Command, OfferPlan, Outcome};
use regency_types::DurationMs;

use super::planning::RoundPlan;
use super::round_metrics::{count_withheld, record_stage};
use crate::leader::{Leader, OFFER_TIMEOUT};
use crate::metrics;

/// The pause after a refused transaction, whose cause may last.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);

/// Commits the transaction of a round, and then its offers. Returns the time until the planner's next pass.
pub(super) async fn commit(leader: &Leader, round: RoundPlan) -> Option<Duration> {
    let has_transaction = !round.plan.claims.is_empty() || !round.plan.preemptions.is_empty();
    let is_refused = match &leader.config.engines {
        Some(engines) if has_transaction => !engines.commit(&leader.batcher, &round.plan).await,
        _ => false,
    };
    issue_offers(leader, round.offers, round.follows_pending_call).await;
    if is_refused {
        Some(REFUSAL_PAUSE)
    } else {
        round.plan.pause.map(DurationMs::to_std)
    }
}

/// Proposes the offers of a round. While the leader is backed up, entries after the first are withheld.
async fn issue_offers(leader: &Leader, plans: Vec<OfferPlan>, follows_pending_call: bool) {
    let timeout = leader.config.offer_timeout.unwrap_or(OFFER_TIMEOUT);
    let timeout = DurationMs(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
    let entries = allocation::entries(plans, Some(timeout));
    for (index, entry) in entries.into_iter().enumerate() {
        if index > 0 && leader.is_backed_up() {
            count_withheld(entry.plans.len());
            continue;
        }
        let proposal_start = Instant::now();
        let command = Command::IssueOffers(entry);
        let proposal = leader.propose(command);
        if follows_pending_call {
            leader.batcher.flush();
        }
        let result = proposal.await;
        record_stage("commit", proposal_start.elapsed());
        match result {
            Ok(Ok(Outcome::OffersIssued { offers, n_skipped })) => {
                ::metrics::counter!(metrics::OFFERS_ISSUED).increment(offers.len() as u64);
                ::metrics::counter!(metrics::OFFERS_SKIPPED).increment(n_skipped);
                if n_skipped > 0 {
                    tracing::debug!(n_skipped, "skipped outdated offer plans");
                }
            }
            Ok(Ok(_)) => {}
            Ok(Err(refusal)) => tracing::warn!(%refusal, "offers rejected"),
            Err(error) => {
                tracing::debug!(%error, "cannot issue offers");
                break;
            }
        }
    }
}
