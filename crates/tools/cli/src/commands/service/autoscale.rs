//! The part of `regency service status` that shows how an app's count follows its load.
//!
//! Load and count are drawn as *sparklines*, one bar for each sample, on one scale of instances. The load is converted to
//! the instances that it needs: a load of 120 at a target of 40 for each instance is drawn as 3.

use regency_api::scaling::{AutoscaleStatus, LoadSample};

use crate::commands::job::format_time;
use crate::commands::table::table;

const SAMPLES_MAX: usize = 60;
const DECISIONS_MAX: usize = 8;
const UNKNOWN: char = '·';
const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

pub(super) fn report(status: &AutoscaleStatus) -> String {
    let mut rows = sparkline_rows(status);
    rows.extend(status.hold.clone().map(|reason| ("held", reason)));
    let summary = table(
        ["autoscale", &regency_telemetry::printable(&status.policy)],
        rows.into_iter().map(|(name, text)| [name.to_owned(), text]),
    );
    if status.decisions.is_empty() {
        return summary;
    }
    format!("{summary}\n\n{}", decisions_table(status))
}

fn sparkline_rows(status: &AutoscaleStatus) -> Vec<(&'static str, String)> {
    let samples = &status.samples[status.samples.len().saturating_sub(SAMPLES_MAX)..];
    let (Some(first), Some(last)) = (samples.first(), samples.last()) else {
        return Vec::new();
    };
    let needed = |sample: &LoadSample| Some(sample.load? / status.target);
    let scale_max = samples
        .iter()
        .flat_map(|it| [needed(it).unwrap_or(0.0), it.count.into()])
        .fold(1.0, f64::max);

    let load = last.load.map_or("unknown".to_owned(), |it| {
        format!("{it:.3}, for {:.2} instances", it / status.target)
    });
    let load_bars: String = samples
        .iter()
        .map(|sample| bar(needed(sample), scale_max))
        .collect();
    let count_bars: String = samples
        .iter()
        .map(|sample| bar(Some(sample.count.into()), scale_max))
        .collect();
    vec![
        ("load", format!("{load_bars} {load}")),
        ("count", format!("{count_bars} {}", status.count)),
        ("since", format_time(first.at_ms)),
    ]
}

fn decisions_table(status: &AutoscaleStatus) -> String {
    let decisions = status.decisions.iter().rev().take(DECISIONS_MAX);
    let decisions = decisions.map(|decision| {
        [
            format_time(decision.at_ms),
            format!("{} to {}", decision.from, decision.to),
            format!("{:.3}", decision.load),
            format!("{:.3}", decision.target),
        ]
    });
    let header = ["scaled at", "instances", "load", "target for each"];
    table(header, decisions)
}

/// The bar for a value between 0 and `scale_max`, or a dot for an unknown one.
fn bar(value: Option<f64>, scale_max: f64) -> char {
    let Some(value) = value else {
        return UNKNOWN;
    };
    let top_level = (LEVELS.len() - 1) as f64;
    let level = (value / scale_max * top_level).round() as usize;
    LEVELS.get(level).copied().unwrap_or(UNKNOWN)
}
