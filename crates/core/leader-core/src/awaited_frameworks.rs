//! Timeouts for frameworks that have not resubscribed after a leader change: their offers are rescinded, then they are
//! marked disconnected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use regency_state::model::Framework;
use regency_state::{Command, FrameworkDisconnected, RescindOffers, State};
use regency_types::{FrameworkId, StreamId};

/// Frameworks that are subscribed in the state but have no stream on this leader.
///
/// Time is counted per subscription, so that one which was just committed, and whose stream is about to open, is not
/// mistaken for one that has been missing since this leader began.
#[derive(Debug, Default)]
pub struct AwaitedFrameworks(BTreeMap<FrameworkId, MissingStream>);

#[derive(Debug)]
struct MissingStream {
    stream: StreamId,
    /// On the leader's monotonic clock.
    since_ms: u64,
}

impl AwaitedFrameworks {
    /// Updates the list from the state, and returns the commands for frameworks that are missing for too long.
    pub fn check_timeouts(
        &mut self,
        state: &State,
        connected: &BTreeSet<FrameworkId>,
        now_ms: u64,
        offer_grace: Duration,
        framework_grace: Duration,
    ) -> Vec<Command> {
        let before = std::mem::take(&mut self.0);
        let mut commands = Vec::new();
        for framework in state.frameworks() {
            let Some(stream) = missing_stream(framework, connected) else {
                continue;
            };
            let since_ms = match before.get(&framework.id) {
                Some(missing) if missing.stream == stream => missing.since_ms,
                _ => now_ms,
            };
            self.0
                .insert(framework.id.clone(), MissingStream { stream, since_ms });
            let absence = Duration::from_millis(now_ms.saturating_sub(since_ms));
            if absence >= framework_grace {
                commands.push(Command::FrameworkDisconnected(FrameworkDisconnected {
                    framework: framework.id.clone(),
                    stream,
                }));
            } else if absence >= offer_grace {
                let inverse_offers = framework.inverse_offers.iter();
                let offers: Vec<_> = framework
                    .offers
                    .iter()
                    .chain(inverse_offers)
                    .copied()
                    .collect();
                if !offers.is_empty() {
                    commands.push(Command::RescindOffers(RescindOffers { offers }));
                }
            }
        }
        commands
    }
}

fn missing_stream(framework: &Framework, connected: &BTreeSet<FrameworkId>) -> Option<StreamId> {
    if connected.contains(&framework.id) {
        return None;
    }
    framework.stream()
}
