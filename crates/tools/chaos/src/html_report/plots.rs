//! The SVG plots of the HTML report: leaders, faults and writes over time.
//!
//! A *nemesis* is a kind of fault, and a *strike* is one injection of it.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::seconds;
use crate::history::LeaderObservation;
use crate::report::{BUCKET_MS, Report, TimeBucket};

/// Dimensions of the SVG plots.
const WIDTH: f64 = 1000.0;
const LANE_HEIGHT: f64 = 18.0;
const PLOT_HEIGHT: f64 = 120.0;
/// The vertical space below each of the two plots of writes.
const PLOT_GAP: f64 = 20.0;
/// The y coordinates of the edges of the latency plot, which is below the plot of the number of writes.
const LATENCY_TOP: f64 = PLOT_HEIGHT + PLOT_GAP;
const LATENCY_BOTTOM: f64 = LATENCY_TOP + PLOT_HEIGHT;
/// Maximum number of bars in a plot.
const BARS_MAX: usize = 2_000;
/// Maximum number of masters with their own lane in the timeline.
const LEADERS_MAX: usize = 12;
/// Width of the labels to the left of a plot.
const LABEL_WIDTH: f64 = 185.0;

/// A plot with a lane for each leader, one for times without a leader, and one for each kind of fault.
pub(super) fn timeline(report: &Report) -> Markup {
    let masters_by_lane = leader_lanes(&report.history.leaders);
    let mut lanes: Vec<String> = masters_by_lane
        .iter()
        .map(|ids| match &ids[..] {
            [id] => format!("leader {id}"),
            [first, .., last] => format!("leaders {first} … {last}"),
            [] => String::new(),
        })
        .collect();
    let no_leader_lane = lanes.len();
    lanes.push("no leader".to_owned());
    let first_fault_lane = lanes.len();
    let mut kinds: Vec<&str> = report
        .strikes
        .iter()
        .map(|fault| fault.nemesis.name())
        .collect();
    kinds.sort_unstable();
    kinds.dedup();
    lanes.extend(kinds.iter().map(|kind| (*kind).to_owned()));
    let height = LANE_HEIGHT * (lanes.len() as f64 + 1.5);
    let y = |lane: usize| LANE_HEIGHT * lane as f64 + 4.0;
    let ends = report
        .history
        .leaders
        .iter()
        .skip(1)
        .map(|leader| leader.at_us);
    let ends = ends.chain([report.ran_ms * 1000]);
    let leaders_with_ends = report.history.leaders.iter().zip(ends);
    let lane_of_master = |id: u64| masters_by_lane.iter().position(|ids| ids.contains(&id));
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label="leaders and faults over time" {
            @for (lane, name) in lanes.iter().enumerate() {
                text x="0" y=(y(lane) + 11.0) { (name) }
                line class="grid" x1=(LABEL_WIDTH) x2=(WIDTH) y1=(y(lane) + LANE_HEIGHT - 3.0) y2=(y(lane) + LANE_HEIGHT - 3.0) {}
            }
            @for (leader, until_us) in leaders_with_ends {
                @let lane = leader.master.and_then(lane_of_master).unwrap_or(no_leader_lane);
                (leader_bar(report, lane, leader, until_us))
            }
            @for fault in &report.strikes {
                @let kind = kinds.binary_search(&fault.nemesis.name()).unwrap_or_default();
                (bar(report, first_fault_lane + kind, (fault.from_us, fault.to_us),
                    if fault.had_effect() { "fault" } else { "none" },
                    &format!("{} at {}: {}", fault.nemesis.name(), seconds(fault.from_us), fault.evidence)))
            }
            (axis(report, height))
        }
    }
}

/// The bar of a period with one leader, or with none.
fn leader_bar(report: &Report, lane: usize, leader: &LeaderObservation, until_us: u64) -> Markup {
    const GREY_CLASS: &str = "none";
    const BLUE_CLASS: &str = "old";
    const GREEN_CLASS: &str = "written";
    let from = seconds(leader.at_us);
    let term = leader.term;
    let (class, title) = match leader.master {
        None => (GREY_CLASS, format!("no leader from {from}")),
        Some(id) if leader.old => (
            BLUE_CLASS,
            format!("master {id} leads term {term} with the old program from {from}"),
        ),
        Some(id) => (
            GREEN_CLASS,
            format!("master {id} leads term {term} from {from}"),
        ),
    };
    bar(report, lane, (leader.at_us, until_us), class, &title)
}

/// The x coordinate of a time.
fn x_at_time(report: &Report, us: u64) -> f64 {
    let all = (report.ran_ms * 1000).max(1) as f64;
    LABEL_WIDTH + (WIDTH - LABEL_WIDTH) * (us as f64 / all).min(1.0)
}

/// Leaders by lanes of the timeline: one lane per master, or, if there are too many because masters were
/// replaced, shared lanes for masters that led one after the other.
fn leader_lanes(leaders: &[LeaderObservation]) -> Vec<Vec<u64>> {
    /// Masters, with the indexes of the first and the last observation in which one of them led.
    struct Lane {
        masters: Vec<u64>,
        first: usize,
        last: usize,
    }
    let mut by_master: BTreeMap<u64, Lane> = BTreeMap::new();
    for (index, leader) in leaders.iter().enumerate() {
        if let Some(id) = leader.master {
            let lane = by_master.entry(id).or_insert_with(|| Lane {
                masters: vec![id],
                first: index,
                last: index,
            });
            lane.last = index;
        }
    }
    let mut own_lanes: Vec<Lane> = by_master.into_values().collect();
    if own_lanes.len() <= LEADERS_MAX {
        return own_lanes.into_iter().map(|lane| lane.masters).collect();
    }
    own_lanes.sort_by_key(|lane| lane.first);
    let mut shared_lanes: Vec<Lane> = Vec::new();
    for lane in own_lanes {
        match shared_lanes.iter_mut().find(|it| it.last < lane.first) {
            Some(shared) => {
                shared.last = lane.last;
                shared.masters.extend(lane.masters);
            }
            None => shared_lanes.push(lane),
        }
    }
    shared_lanes.into_iter().map(|lane| lane.masters).collect()
}

fn bar(report: &Report, lane: usize, (from, to): (u64, u64), class: &str, title: &str) -> Markup {
    let from = x_at_time(report, from);
    let to = x_at_time(report, to);
    html! {
        rect class=(class) x=(px(from)) width=(px((to - from).max(1.5))) y=(LANE_HEIGHT * lane as f64 + 4.0) height=(LANE_HEIGHT - 6.0) {
            title { (title) }
        }
    }
}

/// The time axis below a plot.
fn axis(report: &Report, height: f64) -> Markup {
    const MARKS: u64 = 8;
    html! {
        @for mark in 0..=MARKS {
            @let us = report.ran_ms * 1000 * mark / MARKS;
            @let anchor = if mark == MARKS { "end" } else { "middle" };
            text x=(px(x_at_time(report, us))) y=(height - 4.0) text-anchor=(anchor) { (seconds(us)) }
        }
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
    // Logarithmic, because latencies span several powers of ten. The scale runs from 100 µs to the slowest write, and
    // at least to 1 ms.
    let latency_height = |us: u64| {
        PLOT_HEIGHT * ((us.max(100) as f64 / 100.0).ln() / (slowest.max(1000) as f64 / 100.0).ln())
    };
    let mut latency_path = String::new();
    for (n, bucket) in buckets.iter().enumerate() {
        if bucket.slowest_us > 0 {
            let path_command = if latency_path.is_empty() { 'M' } else { 'L' };
            latency_path.push_str(&format!(
                "{path_command}{:.1} {:.1}",
                bucket_x(n),
                LATENCY_BOTTOM - latency_height(bucket.slowest_us)
            ));
        }
    }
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
            path class="latency" d=(latency_path) {}
            (axis(report, height))
        }
        p class="dim" { "Green: acknowledged. Red: failed or unknown." }
    }
}

fn px(value: f64) -> String {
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

    #[test]
    fn masters_share_a_lane_only_where_there_are_many_and_one_led_after_the_other() {
        let led = |ids: &[u64]| -> Vec<LeaderObservation> {
            let led = ids.iter().map(|id| LeaderObservation {
                at_us: 0,
                master: Some(*id),
                term: 1,
                old: false,
            });
            led.collect()
        };
        assert_eq!(leader_lanes(&led(&[2, 1, 2, 3])), [[1], [2], [3]]);
        let mut many: Vec<u64> = (1..=20).collect();
        assert_eq!(leader_lanes(&led(&many)), [many.clone()]);
        many.push(1);
        assert_eq!(leader_lanes(&led(&many)), [vec![1], (2..=20).collect()]);
    }
}
