//! The output of `regency local`: a live view on a terminal, lines of text, or JSON.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

use regency_local::{ClusterInfo, Event, Monitor, Reporter};
use serde::Serialize;
use tokio::sync::watch;

use super::next_steps::next_steps;
use super::view::LiveView;

/// Interval between progress lines in text output. JSON has every progress event, and the live view the latest.
const PROGRESS_INTERVAL_MS: u64 = 5_000;

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputFormat {
    /// Redrawn in place.
    Terminal,
    Lines,
    Json,
}

/// Prints a run to standard output.
#[derive(Debug)]
pub(super) struct StdoutReporter {
    format: OutputFormat,
    /// The name of one of several clusters.
    cluster: Option<&'static str>,
    view: Mutex<LiveView>,
    /// Time at which the next progress line is due.
    progress_due_ms: AtomicU64,
    /// Whether standard output is closed.
    closed: watch::Sender<bool>,
}

/// An event with its time.
#[derive(Serialize)]
struct TimedEvent<'a> {
    /// Milliseconds since the cluster was ready.
    at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    #[serde(flatten)]
    event: &'a Event,
}

impl Reporter for StdoutReporter {
    fn ready(&self, ready: &ClusterInfo) {
        match self.format {
            OutputFormat::Json => self.print_json(ready),
            OutputFormat::Lines => self.print_addresses_and_next_steps(ready),
            // `refresh` draws the live view instead.
            OutputFormat::Terminal => {}
        }
    }

    fn event(&self, at_ms: u64, event: &Event) {
        match self.format {
            OutputFormat::Json => self.print_json(&TimedEvent {
                at_ms,
                cluster: self.cluster,
                event,
            }),
            OutputFormat::Lines => self.print_event_line(at_ms, event),
            OutputFormat::Terminal => {
                if let Event::Summary(summary) = event {
                    self.print(&summary.to_string());
                }
            }
        }
    }

    fn refresh(&self, monitor: &Monitor) {
        if self.format == OutputFormat::Terminal {
            let mut view = self.view.lock().unwrap_or_else(PoisonError::into_inner);
            let frame = view.frame(&monitor.state(), monitor.elapsed());
            self.write(&frame);
        }
    }
}

impl StdoutReporter {
    pub(super) fn new(format: OutputFormat, cluster: Option<&'static str>) -> Self {
        Self {
            format,
            cluster,
            view: Mutex::default(),
            progress_due_ms: AtomicU64::new(PROGRESS_INTERVAL_MS),
            closed: watch::Sender::new(false),
        }
    }

    /// Completes when standard output is closed, or the reporter is dropped.
    pub(super) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut closed = self.closed.subscribe();
        async move {
            let _closed = closed.wait_for(|closed| *closed).await;
        }
    }

    fn print_addresses_and_next_steps(&self, ready: &ClusterInfo) {
        for master in &ready.masters {
            self.print(&format!(
                "master {} at {} (pid {})",
                master.id,
                master.url(),
                master.pid.unwrap_or_default()
            ));
        }
        for agent in &ready.agents {
            self.print(&format!(
                "agent {} at {} (pid {})",
                agent.id,
                agent.url(),
                agent.pid.unwrap_or_default()
            ));
        }
        if let Some(discovery) = &ready.discovery {
            self.print(&format!(
                "discovery at {}, DNS at {} (pid {})",
                discovery.url(),
                discovery.dns.as_deref().unwrap_or_default(),
                discovery.pid.unwrap_or_default()
            ));
        }
        self.print(&format!("data and logs in {}", ready.dir.display()));
        for step in next_steps(ready, self.cluster.is_some()) {
            self.print(&format!("try in another terminal: {step}"));
        }
    }

    fn print_event_line(&self, at_ms: u64, event: &Event) {
        let seconds = at_ms as f64 / 1000.0;
        match event {
            Event::Progress(_) => {
                let is_due = self.reserve_progress_line(at_ms);
                if is_due {
                    self.print(&format!("{seconds:8.3} {event}"));
                }
            }
            Event::Summary(_) => self.print(&event.to_string()),
            _ => self.print(&format!("{seconds:8.3} {event}")),
        }
    }

    /// Whether a progress line is due. If so, the next one is scheduled.
    fn reserve_progress_line(&self, at_ms: u64) -> bool {
        let next = at_ms + PROGRESS_INTERVAL_MS;
        let due = |due_ms: u64| (at_ms >= due_ms).then_some(next);
        self.progress_due_ms
            .fetch_update(SeqCst, SeqCst, due)
            .is_ok()
    }

    pub(super) fn print_json(&self, value: &impl Serialize) {
        match serde_json::to_string(value) {
            Ok(line) => self.write(&format!("{line}\n")),
            Err(error) => tracing::error!(%error, "event is not JSON"),
        }
    }

    fn print(&self, text: &str) {
        let prefix = self
            .cluster
            .map(|name| format!("{name}: "))
            .unwrap_or_default();
        let lines: String = text
            .split('\n')
            .flat_map(|line| [&prefix, line, "\n"])
            .collect();
        self.write(&lines);
    }

    fn write(&self, text: &str) {
        let mut stdout = std::io::stdout().lock();
        let result = stdout
            .write_all(text.as_bytes())
            .and_then(|()| stdout.flush());
        if result.is_err() {
            self.closed.send_replace(true);
        }
    }
}
