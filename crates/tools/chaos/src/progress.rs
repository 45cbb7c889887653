//! Progress output: lines of text, and on a terminal a status line below them.

use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::recorder::Recorder;
use crate::report::InjectedFault;

/// Number of intervals in the throughput graph of the status line.
const INTERVALS_MAX: usize = 40;
/// Moves a terminal's cursor to the start of its line, and erases the line.
const CLEAR_LINE: &str = "\r\x1b[2K";

/// The progress output of one run.
#[derive(Debug)]
pub struct ProgressDisplay {
    record: Arc<Recorder>,
    /// The simulator prints only its result.
    is_silent: bool,
    is_terminal: bool,
    /// Number of responses in each of the last intervals.
    response_counts: Vec<u64>,
    /// Total number of responses at the end of the last interval.
    total_responses: u64,
    /// Time from the start of the run until the recorder's clock started, which it does again in each epoch.
    offset_us: u64,
}

impl ProgressDisplay {
    /// A display on standard output.
    #[must_use]
    pub fn new(record: Arc<Recorder>, offset_us: u64) -> Self {
        Self {
            record,
            is_silent: regency_runtime::simulated(),
            is_terminal: !regency_runtime::simulated() && std::io::stdout().is_terminal(),
            response_counts: Vec::new(),
            total_responses: 0,
            offset_us,
        }
    }

    /// Prints a line with the time, above the status line.
    pub fn print_line(&mut self, text: &str) {
        self.print_line_at(self.record.now_us(), text);
    }

    fn print_line_at(&mut self, at_us: u64, text: &str) {
        if self.is_silent {
            return;
        }
        let seconds = (self.offset_us + at_us) as f64 / 1e6;
        let clear = if self.is_terminal { CLEAR_LINE } else { "" };
        write(&format!("{clear}{seconds:8.3} {text}\n"));
        self.draw_status_line();
    }

    /// Prints the effect of a fault that has ended.
    pub fn fault_ended(&mut self, fault: &InjectedFault) {
        let ms = (fault.to_us - fault.from_us) / 1000;
        let warning = if fault.had_effect() {
            ""
        } else {
            " HAD NO EFFECT"
        };
        let name = fault.nemesis.name();
        let text = format!("{name}{warning}: {} ({ms} ms)", fault.evidence);
        self.print_line_at(fault.to_us, &text);
    }

    /// Ends an interval, and redraws the status line.
    pub fn tick(&mut self) {
        let answered = self.record.answered.load(Relaxed);
        self.response_counts.push(answered - self.total_responses);
        self.total_responses = answered;
        if self.response_counts.len() > INTERVALS_MAX {
            self.response_counts.remove(0);
        }
        self.draw_status_line();
    }

    fn draw_status_line(&self) {
        if !self.is_terminal {
            return;
        }
        let leader = {
            let history = self.record.history();
            let last = history.leaders.last();
            let leadership = last.and_then(|last| Some((last.master?, last.term)));
            leadership.map_or_else(
                || "no leader".to_owned(),
                |(id, term)| format!("master {id} leads term {term}"),
            )
        };
        let faults = {
            let history = self.record.history();
            let in_force = history
                .phases
                .last()
                .into_iter()
                .flat_map(|it| &it.in_force);
            let names: Vec<&str> = in_force.map(|kind| kind.name()).collect();
            if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            }
        };
        let maximum = self
            .response_counts
            .iter()
            .copied()
            .max()
            .unwrap_or_default()
            .max(1);
        let bars: String = self
            .response_counts
            .iter()
            .map(|n| bar(*n, maximum))
            .collect();
        let n_failed = self.record.unanswered.load(Relaxed);
        write(&format!(
            "{CLEAR_LINE}{leader} | {bars} | {} responses, {n_failed} failed | fault: {faults}",
            self.total_responses
        ));
    }

    /// Clears the status line.
    pub fn close(&mut self) {
        if self.is_terminal {
            write(CLEAR_LINE);
        }
    }
}

fn bar(n: u64, maximum: u64) -> char {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    match n {
        0 => '·',
        _ => {
            BARS[usize::try_from((n * 7).div_ceil(maximum))
                .unwrap_or(7)
                .min(7)]
        }
    }
}

fn write(text: &str) {
    let mut out = std::io::stdout().lock();
    // Errors are ignored, because the report is written even if standard output is closed.
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
