//! Workload clients that read the operator event stream, and resume it at another master when it breaks.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use xxhash_rust::xxh3::xxh3_64;

use crate::event_stream::EventStream;
use crate::history::RecordedStream;
use crate::recorder::Recorder;

/// Pause after a master that does not answer.
const BACKOFF: Duration = Duration::from_millis(100);
/// A stream without any event for this long is closed: a frozen master keeps its connections open.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// After this many events, or this time, another master is used, so that all are tested and a busy machine
/// sees a stream resumed in a short run, too.
const EVENTS_MAX: usize = 200;
const STREAM_MAX: Duration = Duration::from_secs(3);

/// Never returns.
pub(super) async fn watch(record: Arc<Recorder>, reader: u32, mut rng: StdRng) {
    // The position of the last event received, after which the next stream resumes.
    let mut after = "0".to_owned();
    loop {
        let masters = record.masters();
        let n = rng.random_range(0..masters.len().max(1));
        let Some((id, master)) = masters.iter().nth(n) else {
            continue;
        };
        let Ok(mut stream) = EventStream::open(&record.http(), &master.http, &after).await else {
            tokio::time::sleep(BACKOFF).await;
            continue;
        };
        let stream_index = {
            let mut history = record.history();
            history.streams.push(RecordedStream {
                reader,
                master: *id,
                after: after.clone(),
                began_with_state: stream.state.is_some(),
                events: Vec::new(),
            });
            history.streams.len() - 1
        };
        if stream.state.is_some() {
            after.clone_from(&stream.position);
        }
        let opened_at = tokio::time::Instant::now();
        for _ in 0..EVENTS_MAX {
            if opened_at.elapsed() >= STREAM_MAX {
                break;
            }
            let next = tokio::time::timeout(SILENCE_MAX, stream.next()).await;
            let Ok(Ok(event)) = next else {
                break;
            };
            let digest = xxh3_64(event.to_string().as_bytes());
            after.clone_from(&stream.position);
            let entry = (stream.position.clone(), digest);
            record.history().streams[stream_index].events.push(entry);
        }
    }
}
