//! A workload client that samples the agents, frameworks, quota and maintenance schedule of each master in turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::settings;
use crate::history::{SampleContent, StateSample};
use crate::recorder::Recorder;
use crate::samples;

/// Pause between two samples.
const PAUSE: Duration = Duration::from_millis(60);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SampleKind {
    Agents,
    Frameworks,
    Quota,
    Schedule,
}

/// Each round through the masters samples the next of these.
const KINDS: [SampleKind; 4] = [
    SampleKind::Agents,
    SampleKind::Frameworks,
    SampleKind::Quota,
    SampleKind::Schedule,
];

/// Never returns.
pub(super) async fn sample_masters(record: Arc<Recorder>, run: String) {
    let http = record.http();
    let role = settings::role(&run);
    // The last sample of each master and kind.
    let mut last: BTreeMap<(u64, SampleKind), SampleContent> = BTreeMap::new();
    for turn in 0.. {
        let masters = record.masters();
        let Some((id, master)) = masters.iter().nth(turn % masters.len().max(1)) else {
            continue;
        };
        let round: usize = turn / masters.len();
        let kind = KINDS[round % KINDS.len()];
        let from_us = record.now_us();
        let sample = match kind {
            SampleKind::Agents => samples::agents(&http, &master.http).await,
            SampleKind::Frameworks => samples::frameworks(&http, &master.http).await,
            SampleKind::Quota => samples::quota(&http, &master.http, &role).await,
            SampleKind::Schedule => samples::schedule(&http, &master.http, settings::MACHINE).await,
        };
        if let Some((index, content)) = sample {
            // Settings are read consistently, and always recorded. Other samples are recorded when they change.
            let consistent = matches!(kind, SampleKind::Quota | SampleKind::Schedule);
            let before = last.insert((*id, kind), content.clone());
            if consistent || before.as_ref() != Some(&content) {
                let to_us = record.now_us();
                record.history().state_samples.push(StateSample {
                    from_us,
                    to_us,
                    master: *id,
                    index,
                    consistent,
                    content,
                });
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
