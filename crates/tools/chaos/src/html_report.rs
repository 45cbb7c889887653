//! The report of a run as a self-contained HTML page, without scripts, fonts or other external resources.
//!
//! A *nemesis* is a kind of fault, and a *strike* is one injection of it. A *bucket* counts the requests of one slice
//! of time. The *old* program is the earlier release in a run that mixes two.

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::history::LeaderObservation;
use crate::outages::summarize;
use crate::report::{BUCKET_MS, Report, RunResult, TimeBucket};

/// Dimensions of the SVG plots.
const WIDTH: f64 = 1000.0;
const LANE_HEIGHT: f64 = 18.0;
const PLOT_HEIGHT: f64 = 120.0;
/// Maximum number of bars in a plot.
const BARS_MAX: usize = 2_000;
/// Maximum number of masters with their own lane in the timeline.
const LEADERS_MAX: usize = 12;
/// Width of the labels to the left of a plot.
const LABEL_WIDTH: f64 = 185.0;

const STYLE: &str = "
:root { color-scheme: light dark; --back: #fff; --text: #1b1f24; --dim: #667; --line: #d5d9de;
  --good: #1a7f37; --bad: #cf222e; --warn: #9a6700; --fault: #cf222e; --blue: #0969da; }
@media (prefers-color-scheme: dark) { :root { --back: #0d1117; --text: #e6edf3; --dim: #8d96a0;
  --line: #30363d; --good: #3fb950; --bad: #f85149; --warn: #d29922; --fault: #f85149;
  --blue: #58a6ff; } }
body { background: var(--back); color: var(--text); font: 15px/1.5 system-ui, sans-serif;
  margin: 2rem auto; max-width: 1080px; padding: 0 1rem; }
h1 { font-size: 1.5rem; } h2 { font-size: 1.1rem; margin-top: 2rem; }
.dim { color: var(--dim); } .good { color: var(--good); } .bad { color: var(--bad); }
.warn { color: var(--warn); } .result { font-weight: 700; }
table { border-collapse: collapse; width: 100%; } td, th { text-align: left; padding: .25rem .6rem;
  border-bottom: 1px solid var(--line); vertical-align: top; }
td.n, th.n { text-align: right; font-variant-numeric: tabular-nums; }
svg { width: 100%; height: auto; } svg text { fill: var(--text); font: 11px system-ui, sans-serif; }
.grid { stroke: var(--line); } .fault { fill: var(--fault); } .none { fill: var(--dim); }
.written { fill: var(--good); } .old { fill: var(--blue); } .lost { fill: var(--bad); }
.latency { fill: none; stroke: var(--blue); stroke-width: 1.5; }
ul { margin: 0; padding-left: 1.2rem; } code { font-size: .9em; overflow-wrap: anywhere; }
";

/// Renders a report as HTML.
#[must_use]
pub fn render_html(report: &Report) -> String {
    let (class, what) = match report.result {
        RunResult::Passed => (
            "good",
            "passed: every required fault took effect, and every tested invariant held",
        ),
        RunResult::Failed => ("bad", "failed: an invariant was violated"),
        RunResult::Inconclusive => (
            "warn",
            "inconclusive: a required fault did not take effect, or an invariant was not tested",
        ),
        RunResult::HarnessError => (
            "warn",
            "harness error: this run says nothing about the cluster",
        ),
    };
    let markup = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "regency chaos: " (report.scenario.name) " " (report.result.name()) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                h1 { "regency chaos: " (report.scenario.name) }
                p class="dim" { (report.scenario.about) }
                p class={ "result " (class) } { (what) }
                @if !report.reasons.is_empty() {
                    ul { @for reason in &report.reasons { li { (reason) } } }
                }
                (summary_table(report))
                h2 { "Timeline" }
                (timeline(report))
                h2 { "Writes: throughput, errors and latency" }
                (availability(report))
                h2 { "Invariants" }
                (invariants_table(report))
                h2 { "Faults" }
                (coverage_table(report))
                h2 { "Injected faults" }
                (injected_faults_table(report))
            }
        }
    };
    markup.into_string()
}

fn summary_table(report: &Report) -> Markup {
    let written: u64 = report.buckets.iter().map(|bucket| bucket.written).sum();
    let read: u64 = report.buckets.iter().map(|bucket| bucket.read).sum();
    let not_written: u64 = report.buckets.iter().map(|bucket| bucket.not_written).sum();
    let struck: u64 = report.coverage.values().map(|c| c.struck).sum();
    let rows = [
        ("Seed", report.seed.to_string()),
        (
            "Driver",
            format!("{}, {} masters", report.driver, report.masters),
        ),
        ("Fault duration", seconds(report.run_for_ms * 1000)),
        ("Faults with effect", struck.to_string()),
        ("Masters killed with kill -9", report.kills.to_string()),
        (
            "Highest term",
            report
                .history
                .leaders
                .iter()
                .map(|l| l.term)
                .max()
                .unwrap_or_default()
                .to_string(),
        ),
        (
            "Writes",
            format!("{written} acknowledged, {not_written} failed or unknown"),
        ),
        ("Consistent reads", format!("{read} successful")),
        (
            "Longest write outage",
            format!(
                "{} ms, from {}",
                report.longest_outage_ms,
                seconds(report.longest_outage_at_ms * 1000)
            ),
        ),
        (
            "Write outage for each fault",
            summarize(report.history.outages.iter()).unwrap_or_default(),
        ),
        (
            "Recovered",
            report.history.healed_after_ms.map_or_else(
                || "never".to_owned(),
                |ms| format!("{ms} ms after the faults"),
            ),
        ),
        ("Program", report.program.clone()),
        (
            "Old program",
            report.old.as_ref().map_or_else(
                || "none".to_owned(),
                |old| format!("{}; {}", old.program.display(), report.terms_led_text()),
            ),
        ),
    ];
    html! {
        table { tbody { @for (name, value) in rows { tr { th { (name) } td { (value) } } } } }
        p class="dim" { "Repeat: " code { "regency chaos replay REPORT.json" } }
    }
}

/// The x coordinate of a time.
fn x(report: &Report, us: u64) -> f64 {
    let all = (report.ran_ms * 1000).max(1) as f64;
    LABEL_WIDTH + (WIDTH - LABEL_WIDTH) * (us as f64 / all).min(1.0)
}

/// Leaders by lanes of the timeline: one lane per master, or, if there are too many because masters were
/// replaced, shared lanes for masters that led one after the other.
fn leader_lanes(leaders: &[LeaderObservation]) -> Vec<Vec<u64>> {
    // For each master, the indexes of the first and the last observation in which it led.
    let mut led: BTreeMap<u64, (usize, usize)> = BTreeMap::new();
    for (nth, leader) in leaders.iter().enumerate() {
        if let Some(id) = leader.master {
            led.entry(id).or_insert((nth, nth)).1 = nth;
        }
    }
    let shares_lanes = led.len() > LEADERS_MAX;
    let mut led: Vec<_> = led.into_iter().collect();
    if shares_lanes {
        led.sort_by_key(|(_, (first, _))| *first);
    }
    // For each lane, the index of its last observation, and its masters.
    let mut lanes: Vec<(usize, Vec<u64>)> = Vec::new();
    for (id, (first, last)) in led {
        match lanes
            .iter_mut()
            .find(|(end, _)| shares_lanes && *end < first)
        {
            Some((end, ids)) => {
                *end = last;
                ids.push(id);
            }
            None => lanes.push((last, vec![id])),
        }
    }
    lanes.into_iter().map(|(_, ids)| ids).collect()
}

/// A plot with a lane for each leader, one for times without a leader, and one for each kind of fault.
fn timeline(report: &Report) -> Markup {
    let leading = leader_lanes(&report.history.leaders);
    let mut lanes: Vec<String> = leading
        .iter()
        .map(|ids| match &ids[..] {
            [id] => format!("leader {id}"),
            [first, .., last] => format!("leaders {first} … {last}"),
            [] => String::new(),
        })
        .collect();
    lanes.push("no leader".to_owned());
    let first_fault_lane = lanes.len();
    let mut kinds: Vec<&str> = report.strikes.iter().map(|s| s.nemesis.name()).collect();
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
    let led = report.history.leaders.iter().zip(ends);
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label="leaders and faults over time" {
            @for (lane, name) in lanes.iter().enumerate() {
                text x="0" y=(y(lane) + 11.0) { (name) }
                line class="grid" x1=(LABEL_WIDTH) x2=(WIDTH) y1=(y(lane) + LANE_HEIGHT - 3.0) y2=(y(lane) + LANE_HEIGHT - 3.0) {}
            }
            @for (leader, to) in led {
                @let lane = leader.master.and_then(|id| leading.iter().position(|ids| ids.contains(&id))).unwrap_or(first_fault_lane - 1);
                // The classes serve only as colors here: grey, blue and green.
                @let class = match (leader.master, leader.old) { (None, _) => "none", (_, true) => "old", _ => "written" };
                @let program = if leader.old { " with the old program" } else { "" };
                (bar(report, lane, (leader.at_us, to), class,
                    &match leader.master {
                        Some(id) => format!("master {id} leads term {}{program} from {}", leader.term, seconds(leader.at_us)),
                        None => format!("no leader from {}", seconds(leader.at_us)),
                    }))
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

fn bar(report: &Report, lane: usize, (from, to): (u64, u64), class: &str, title: &str) -> Markup {
    let from = x(report, from);
    let to = x(report, to);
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
            text x=(px(x(report, us))) y=(height - 4.0) text-anchor=(anchor) { (seconds(us)) }
        }
    }
}

/// Merges buckets until a plot can show them. Returns how many were merged into each, and the result.
fn merge_buckets(buckets: &[TimeBucket]) -> (usize, Vec<TimeBucket>) {
    let n = buckets.len().div_ceil(BARS_MAX).max(1);
    let together = buckets.chunks(n).map(|pieces| {
        let mut all = TimeBucket::default();
        for piece in pieces {
            all.written += piece.written;
            all.not_written += piece.not_written;
            all.read += piece.read;
            all.slowest_us = all.slowest_us.max(piece.slowest_us);
        }
        all
    });
    (n, together.collect())
}

/// Two plots over time: bars for the number of writes, and below them a line for the slowest write.
fn availability(report: &Report) -> Markup {
    let (together, buckets) = merge_buckets(&report.buckets);
    let bucket_ms = BUCKET_MS * together as u64;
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
    let bucket_x = |n: usize| x(report, n as u64 * bucket_ms * 1000);
    // Logarithmic, because latencies span several powers of ten. The scale runs from 100 µs to the slowest write, and
    // at least to 1 ms.
    let latency_height = |us: u64| {
        PLOT_HEIGHT * ((us.max(100) as f64 / 100.0).ln() / (slowest.max(1000) as f64 / 100.0).ln())
    };
    let mut line = String::new();
    for (n, bucket) in buckets.iter().enumerate() {
        if bucket.slowest_us > 0 {
            let first = if line.is_empty() { 'M' } else { 'L' };
            line.push_str(&format!(
                "{first}{:.1} {:.1}",
                bucket_x(n),
                2.0 * PLOT_HEIGHT + 20.0 - latency_height(bucket.slowest_us)
            ));
        }
    }
    let height = 2.0 * PLOT_HEIGHT + 40.0;
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label="writes over time" {
            text x="0" y="14" { "writes per " (bucket_ms) " ms" }
            text x="0" y="28" { "max. " (writes_max) }
            text x="0" y=(PLOT_HEIGHT + 34.0) { "slowest write" }
            text x="0" y=(PLOT_HEIGHT + 48.0) { "max. " (slowest / 1000) " ms, log" }
            @for (n, bucket) in buckets.iter().enumerate() {
                @let (good, bad) = (PLOT_HEIGHT * bucket.written as f64 / writes_max, PLOT_HEIGHT * bucket.not_written as f64 / writes_max);
                @if good > 0.0 {
                    rect class="written" x=(px(bucket_x(n))) width=(px(width)) y=(px(PLOT_HEIGHT - good)) height=(px(good)) {}
                }
                @if bad > 0.0 {
                    rect class="lost" x=(px(bucket_x(n))) width=(px(width)) y=(px(PLOT_HEIGHT - good - bad)) height=(px(bad)) {}
                }
            }
            line class="grid" x1=(LABEL_WIDTH) x2=(WIDTH) y1=(PLOT_HEIGHT) y2=(PLOT_HEIGHT) {}
            path class="latency" d=(line) {}
            (axis(report, height))
        }
        p class="dim" { "Green: acknowledged. Red: failed or unknown." }
    }
}

fn invariants_table(report: &Report) -> Markup {
    html! {
        table {
            thead { tr { th { "" } th { "Invariant" } th class="n" { "Checks" } th { "Result" } } }
            tbody {
                @for verdict in &report.verdicts {
                    tr {
                        th { (verdict.id) }
                        td {
                            (verdict.promise)
                            @if !verdict.violations.is_empty() {
                                ul { @for one in &verdict.violations { li class="bad" { code { (one) } } } }
                            }
                        }
                        td class="n" { (verdict.checked) }
                        td {
                            @if let Some(why) = &verdict.undecided { span class="warn" { "undecided: " (why) } }
                            @else if verdict.n_violations > 0 { span class="bad" { (verdict.n_violations) " violations" } }
                            @else if verdict.checked == 0 { span class="dim" { "not tested" } }
                            @else { span class="good" { "held" } }
                        }
                    }
                }
            }
        }
    }
}

fn coverage_table(report: &Report) -> Markup {
    html! {
        table {
            thead { tr { th { "Fault" } th { "Required" } th class="n" { "Injected" } th class="n" { "With effect" } th { "Write \
                                                                                                                   outage" } } }
            tbody {
                @for (nemesis, of_kind) in &report.coverage {
                    tr {
                        td { (nemesis.name()) }
                        td { (if of_kind.demanded { "yes" } else { "" }) }
                        td class="n" { (of_kind.tried) }
                        td class={ "n " (if of_kind.demanded && of_kind.struck == 0 { "bad" } else { "" }) } { (of_kind.struck) }
                        @let outages = report.history.outages.iter().filter(|outage| outage.nemesis == *nemesis);
                        td class="dim" { (of_kind.unavailable.clone().or_else(|| summarize(outages)).unwrap_or_default()) }
                    }
                }
            }
        }
    }
}

fn injected_faults_table(report: &Report) -> Markup {
    html! {
        table {
            thead { tr { th class="n" { "Start" } th class="n" { "Duration" } th { "Fault" } th { "Target" } th { "Observed" } } }
            tbody {
                @for fault in &report.strikes {
                    tr {
                        td class="n" { (seconds(fault.from_us)) }
                        td class="n" { (seconds(fault.to_us - fault.from_us)) }
                        td { (fault.nemesis.name()) @if !fault.had_effect() { span class="warn" { " had no effect" } } }
                        td { (fault.targets.join(", ")) }
                        td { (fault.evidence) }
                    }
                }
            }
        }
    }
}

fn seconds(us: u64) -> String {
    format!("{:.1} s", us as f64 / 1e6)
}

fn px(value: f64) -> String {
    format!("{value:.1}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::History;
    use crate::invariants::{check_all, fixtures};
    use crate::report::{InjectedFault, VERSION, buckets};
    use crate::scenario::{Nemesis, Scenario};
    use crate::schedule::draw;

    #[test]
    fn the_buckets_of_a_long_run_are_merged_without_losing_counts() {
        let piece = |written, slowest_us| TimeBucket {
            written,
            not_written: 1,
            read: 0,
            slowest_us,
        };
        let night: Vec<TimeBucket> = (0..172_800).map(|n| piece(n % 7, n)).collect();
        let (together, few) = merge_buckets(&night);
        assert!(few.len() <= BARS_MAX && together == 87);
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

    #[test]
    fn the_page_is_self_contained_and_lists_violations() {
        let scenario = Scenario::find("leader-kill").expect("a scenario");
        let leader = |at_us, master, term| LeaderObservation {
            at_us,
            master,
            term,
            old: term == 2,
        };
        let history = History {
            operations: vec![
                fixtures::write(0, 900_000, 1),
                fixtures::read(950_000, 960_000, None),
            ],
            leaders: vec![
                leader(0, Some(2), 1),
                leader(1_000_000, None, 1),
                leader(2_000_000, Some(3), 2),
            ],
            ..History::default()
        };
        let report = Report {
            version: VERSION,
            result: RunResult::Failed,
            reasons: vec!["<b>".to_owned()],
            program: "0".to_owned(),
            seed: 7,
            run_for_ms: 9_000,
            ran_ms: 10_000,
            driver: "local".to_owned(),
            masters: 3,
            master_flags: Vec::new(),
            old: None,
            schedule: draw(&scenario, 7, Duration::from_secs(9)),
            scenario,
            strikes: vec![InjectedFault {
                step: 0,
                nemesis: Nemesis::LeaderKill,
                from_us: 1_000_000,
                to_us: 2_000_000,
                targets: vec!["master 2".to_owned()],
                confirmed: 1,
                evidence: "pid 4 is gone".to_owned(),
            }],
            kills: 1,
            kills_demanded: None,
            coverage: [(Nemesis::LeaderKill, crate::report::FaultCoverage::default())].into(),
            verdicts: check_all(&history),
            longest_outage_ms: 0,
            longest_outage_at_ms: 0,
            buckets: buckets(&history, 10_000),
            history,
        };
        let page = render_html(&report);
        for part in [
            "returned nothing",
            "pid 4 is gone",
            "master 2 leads term 1",
            "&lt;b&gt;",
        ] {
            assert!(page.contains(part), "{part}");
        }
        for foreign in ["http://", "https://", "<script", "<link", "src="] {
            assert!(!page.contains(foreign), "{foreign}");
        }
        let json = serde_json::to_string(&report).expect("JSON");
        let again = Report::parse(&json).expect("the same");
        assert_eq!(again.history.operations, report.history.operations);
        assert_eq!(again.schedule, report.schedule);
    }
}
