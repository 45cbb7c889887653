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
    /// The current fault.
    current_fault: String,
}

impl ProgressDisplay {
    /// A display on standard output.
    #[must_use]
    pub fn new(record: Arc<Recorder>) -> Self {
        Self {
            record,
            is_silent: regency_runtime::simulated(),
            is_terminal: !regency_runtime::simulated() && std::io::stdout().is_terminal(),
            response_counts: Vec::new(),
            total_responses: 0,
            current_fault: "none".to_owned(),
        }
    }

    /// Prints a line with the time, above the status line.
    pub fn print_line(&mut self, text: &str) {
        if self.is_silent {
            return;
        }
        let seconds = self.record.now_us() as f64 / 1e6;
        let clear = if self.is_terminal { CLEAR_LINE } else { "" };
        write(&format!("{clear}{seconds:8.3} {text}\n"));
        self.draw_status_line();
    }

    /// Shows the start of a fault.
    pub fn fault_started(&mut self, text: &str) {
        self.current_fault = text.to_owned();
        self.draw_status_line();
    }

    /// Prints the effect of a fault that has ended.
    pub fn fault_ended(&mut self, fault: &InjectedFault) {
        self.current_fault = "none".to_owned();
        let ms = (fault.to_us - fault.from_us) / 1000;
        let warning = if fault.had_effect() {
            ""
        } else {
            " HAD NO EFFECT"
        };
        let name = fault.nemesis.name();
        self.print_line(&format!("{name}{warning}: {} ({ms} ms)", fault.evidence));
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
            "{CLEAR_LINE}{leader} | {bars} | {} responses, {n_failed} failed | fault: {}",
            self.total_responses, self.current_fault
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
