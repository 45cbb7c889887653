//! The `regency events` command, which reads the operator API's event stream.
//!
//! Each subscription begins with the whole state. That gives the recent past, and after a lost connection what was
//! missed. The [`Timeline`] remembers what is known of each task, agent and framework (its *subjects*), and turns that
//! state and the later records of the stream into events.

mod app_versions;
mod deployments;
mod event;
mod timeline;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use regency_operator::{MasterSilent, OperatorClient, RequestKind};
use regency_telemetry::printable;
use regency_wire::v1::master;
use serde_json::json;

use self::event::ClusterEvent;
use self::timeline::Timeline;
use super::QueryFlags;
use super::execute::{block_on, print};
use super::records::{RecordStream, StreamRefused};

const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// The timeline keeps ended tasks. Once it has grown by this many entries, the command subscribes again, which drops
/// the tasks that the masters no longer keep.
const TIMELINE_GROWTH_MAX: usize = 100_000;
/// The latest time that is printed. Tasks choose their own timestamps, and RFC 3339 ends with the year 9999.
const UNIX_SECONDS_MAX: f64 = 2.5e11;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Print only events whose app or task id, host name or framework name contains this text.
    #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
    filter: String,

    /// Keep printing new events, also across changes of the leader.
    #[arg(short, long)]
    follow: bool,

    /// Number of past events.
    #[arg(short = 'n', long, default_value_t = 30, value_name = "N")]
    limit: usize,

    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    block_on(async {
        let client = flags.common.masters.client()?.with_all_members().await?;
        let mut timeline = Timeline::default();
        let (records, mut events) = match subscribe(&client, &mut timeline).await {
            Err(error) if error.is::<MasterSilent>() => subscribe(&client, &mut timeline).await?,
            result => result?,
        };
        events.extend(app_versions::recent_app_events(&client, flags, &events).await?);
        events.sort_by(|a, b| a.time.total_cmp(&b.time));
        flags.print(events, flags.limit)?;
        if flags.follow {
            tokio::try_join!(
                follow(&client, flags, timeline, records),
                deployments::follow(&client, flags)
            )?;
        }
        Ok(())
    })
}

/// Prints new events, and subscribes again whenever the stream ends.
async fn follow(
    client: &OperatorClient,
    flags: &Flags,
    mut timeline: Timeline,
    mut records: RecordStream,
) -> anyhow::Result<()> {
    loop {
        let n_max = timeline.n_subjects() + TIMELINE_GROWTH_MAX;
        let source = records.master.clone();
        let print_events = async {
            while timeline.n_subjects() < n_max
                && let Ok(Some(record)) = records.next().await
            {
                flags.print(Vec::from_iter(timeline.apply_record(record)), 1)?;
            }
            anyhow::Ok(())
        };
        let pause = match client.cancel_if_master_silent(&source, print_events).await {
            Ok(Ok(())) => RECONNECT_PAUSE,
            Ok(Err(print_error)) => return Err(print_error),
            // Detecting the master's silence has taken time already.
            Err(_silent) => Duration::ZERO,
        };
        writeln!(
            std::io::stderr(),
            "regency: the stream of {} ended; connecting again",
            records.master
        )?;
        tokio::time::sleep(pause).await;
        let (new_records, missed_events) = subscribe_with_retries(client, &mut timeline).await?;
        records = new_records;
        flags.print(missed_events, usize::MAX)?;
    }
}

/// Subscribes until a master accepts or refuses the subscription.
async fn subscribe_with_retries(
    client: &OperatorClient,
    timeline: &mut Timeline,
) -> anyhow::Result<(RecordStream, Vec<ClusterEvent>)> {
    loop {
        match subscribe(client, timeline).await {
            Err(error) if !error.is::<StreamRefused>() => {}
            result => return result,
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

impl Flags {
    /// Prints the last `limit` events that pass the filter.
    fn print(&self, mut events: Vec<ClusterEvent>, limit: usize) -> anyhow::Result<()> {
        // Task ids contain the app `/shop/web` as `shop_web`.
        let filter = self.filter.trim_matches('/').replace('/', "_");
        events.retain(|it| it.id.contains(&filter) || it.name.contains(&self.filter));
        if events.len() > limit && limit > 0 {
            writeln!(
                std::io::stderr(),
                "regency: the last {limit} of {} events; -n shows more",
                events.len()
            )?;
        }
        let n_skipped = events.len().saturating_sub(limit);
        for event in &events[n_skipped..] {
            self.print_one(event)?;
        }
        Ok(())
    }

    fn print_one(&self, event: &ClusterEvent) -> anyhow::Result<()> {
        if self.common.json {
            return print(json!(event));
        }
        let seconds = event.time.min(UNIX_SECONDS_MAX) as u64;
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds));
        let line = format!(
            "{time}  {:9}  {}  {}  {}",
            event.kind, event.name, event.state, event.message
        );
        print(printable(line.trim_end()))
    }
}

async fn subscribe(
    client: &OperatorClient,
    timeline: &mut Timeline,
) -> anyhow::Result<(RecordStream, Vec<ClusterEvent>)> {
    let mut records = RecordStream::open(
        client,
        RequestKind::Read,
        "/api/v1",
        &json!({"type": "SUBSCRIBE"}),
    )
    .await?;
    let source = records.master.clone();
    let first = client
        .cancel_if_master_silent(&source, records.next())
        .await??;
    let first: master::Event = first.context("the stream ended")?;
    let state = first.subscribed.and_then(|it| it.get_state);
    Ok((records, timeline.catch_up(state.unwrap_or_default())))
}
