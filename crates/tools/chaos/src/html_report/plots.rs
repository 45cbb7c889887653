//! The SVG plots of writes in the HTML report, and the time axis that they share with the timeline.

use maud::{Markup, html};

use super::seconds;
use crate::report::{BUCKET_MS, Report, TimeBucket};

/// Dimensions of the SVG plots.
pub(super) const WIDTH: f64 = 1000.0;
const PLOT_HEIGHT: f64 = 120.0;
/// The vertical space below each of the two plots of writes.
const PLOT_GAP: f64 = 20.0;
/// The y coordinates of the edges of the latency plot, which is below the plot of the number of writes.
const LATENCY_TOP: f64 = PLOT_HEIGHT + PLOT_GAP;
const LATENCY_BOTTOM: f64 = LATENCY_TOP + PLOT_HEIGHT;
/// Maximum number of bars in a plot.
const BARS_MAX: usize = 2_000;
/// Width of the labels to the left of a plot.
pub(super) const LABEL_WIDTH: f64 = 185.0;

/// Two plots over time: bars for the number of writes, and below them a line for the slowest write.
pub(super) fn write_plots(report: &Report) -> Markup {
    let (n_merged, buckets) = merge_buckets(&report.buckets);
    let bucket_ms = BUCKET_MS * n_merged as u64;
    let writes_max = buckets
        .iter()
        .map(|bucket| bucket.written + bucket.not_written)
        .max()
        .unwrap_or_default()
        .max(1) as f64;
    let slowest = buckets
        .iter()
        .map(|bucket| bucket.slowest_us)
        .max()
        .unwrap_or_default()
        .max(1);
    let width = (WIDTH - LABEL_WIDTH) / buckets.len().max(1) as f64;
    let bucket_x = |n: usize| x_at_time(report, n as u64 * bucket_ms * 1000);
    let height = LATENCY_BOTTOM + PLOT_GAP;
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label="writes over time" {
            text x="0" y="14" { "writes per " (bucket_ms) " ms" }
            text x="0" y="28" { "max. " (writes_max) }
            text x="0" y=(LATENCY_TOP + 14.0) { "slowest write" }
            text x="0" y=(LATENCY_TOP + 28.0) { "max. " (slowest / 1000) " ms, log" }
            @for (n, bucket) in buckets.iter().enumerate() {
                @let written_height = PLOT_HEIGHT * bucket.written as f64 / writes_max;
                @let failed_height = PLOT_HEIGHT * bucket.not_written as f64 / writes_max;
                @if written_height > 0.0 {
                    rect class="written" x=(px(bucket_x(n))) width=(px(width)) y=(px(PLOT_HEIGHT - written_height)) height=(px(written_height)) {}
                }
                @if failed_height > 0.0 {
                    rect class="lost" x=(px(bucket_x(n))) width=(px(width)) y=(px(PLOT_HEIGHT - written_height - failed_height)) height=(px(failed_height)) {}
                }
            }
            line class="grid" x1=(LABEL_WIDTH) x2=(WIDTH) y1=(PLOT_HEIGHT) y2=(PLOT_HEIGHT) {}
            path class="latency" d=(latency_path(&buckets, slowest, bucket_x)) {}
            (axis(report, height))
        }
        p class="dim" { "Green: acknowledged. Red: failed or unknown." }
    }
}

/// Merges buckets until a plot can show them. Returns how many were merged into each, and the result.
fn merge_buckets(buckets: &[TimeBucket]) -> (usize, Vec<TimeBucket>) {
    let n = buckets.len().div_ceil(BARS_MAX).max(1);
    let merged = buckets.chunks(n).map(|group| {
        let mut all = TimeBucket::default();
        for piece in group {
            all.written += piece.written;
            all.not_written += piece.not_written;
            all.read += piece.read;
            all.slowest_us = all.slowest_us.max(piece.slowest_us);
        }
        all
    });
    (n, merged.collect())
}

/// The SVG path through the slowest write of each bucket that has one.
fn latency_path(
    buckets: &[TimeBucket],
    slowest_us: u64,
    bucket_x: impl Fn(usize) -> f64,
) -> String {
    let mut path = String::new();
    for (n, bucket) in buckets.iter().enumerate() {
        if bucket.slowest_us > 0 {
            let command = if path.is_empty() { 'M' } else { 'L' };
            let y = LATENCY_BOTTOM - latency_height(bucket.slowest_us, slowest_us);
            path.push_str(&format!("{command}{:.1} {y:.1}", bucket_x(n)));
        }
    }
    path
}

/// Logarithmic, because latencies span several powers of ten. The scale runs from 100 µs to the slowest write, and at
/// least to 1 ms: if the slowest took 10 ms, then 1 ms is at half of the height.
fn latency_height(us: u64, slowest_us: u64) -> f64 {
    let log_scale = |us: u64| (us as f64 / 100.0).ln();
    PLOT_HEIGHT * (log_scale(us.max(100)) / log_scale(slowest_us.max(1000)))
}

/// The x coordinate of a time.
pub(super) fn x_at_time(report: &Report, us: u64) -> f64 {
    let all = (report.ran_ms * 1000).max(1) as f64;
    LABEL_WIDTH + (WIDTH - LABEL_WIDTH) * (us as f64 / all).min(1.0)
}

/// The time axis below a plot.
pub(super) fn axis(report: &Report, height: f64) -> Markup {
    const MARKS: u64 = 8;
    html! {
        @for mark in 0..=MARKS {
            @let us = report.ran_ms * 1000 * mark / MARKS;
            @let anchor = if mark == MARKS { "end" } else { "middle" };
            text x=(px(x_at_time(report, us))) y=(height - 4.0) text-anchor=(anchor) { (seconds(us)) }
        }
    }
}

pub(super) fn px(value: f64) -> String {
    format!("{value:.1}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buckets_of_a_long_run_are_merged_without_losing_counts() {
        let piece = |written, slowest_us| TimeBucket {
            written,
            not_written: 1,
            read: 0,
            slowest_us,
        };
        let night: Vec<TimeBucket> = (0..172_800).map(|n| piece(n % 7, n)).collect();
        let (n_merged, few) = merge_buckets(&night);
        assert!(few.len() <= BARS_MAX && n_merged == 87);
        let written = |all: &[TimeBucket]| all.iter().map(|b| b.written).sum::<u64>();
        assert_eq!(written(&few), written(&night));
        assert_eq!((few[0].not_written, few[0].slowest_us), (87, 86));
        assert_eq!(merge_buckets(&night[..9]).1, night[..9]);
    }
}
