//! The report of a run as a self-contained HTML page, without scripts, fonts or other external resources.
//!
//! A *nemesis* is a kind of fault. The report's `strikes` list every injection of a fault. For each nemesis, its
//! `coverage` counts the injections (`tried`) and those that took effect (`struck`). A *bucket* counts the requests of
//! one slice of time. The *old* program is the earlier release in a run that mixes two.

mod plots;
mod timeline;

use maud::{DOCTYPE, Markup, PreEscaped, html};

use self::plots::write_plots;
use self::timeline::timeline;
use crate::outages::summarize;
use crate::report::{Report, RunResult};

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
td.time { width: 6rem; white-space: nowrap; } summary { cursor: pointer; }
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
    let (class, headline) = match report.result {
        RunResult::Passed => (
            "good",
            "passed: every required fault took effect, and every tested invariant held",
        ),
        RunResult::Failed => ("bad", "failed: an invariant was violated"),
        RunResult::Inconclusive => (
            "warn",
            "inconclusive: a required fault did not take effect, an invariant was not tested, or a command failed",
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
                p class={ "result " (class) } { (headline) }
                @if !report.reasons.is_empty() {
                    ul { @for reason in &report.reasons { li { (reason) } } }
                }
                (violations(report))
                h2 { "Summary" }
                (summary_table(report))
                h2 { "Timeline" }
                (timeline(report))
                h2 { "Writes: throughput, errors and latency" }
                (write_plots(report))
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

/// Each violated invariant, with the histories of its violations. Only the first of them is unfolded.
fn violations(report: &Report) -> Markup {
    html! {
        @for verdict in report.verdicts.iter().filter(|verdict| verdict.n_violations > 0) {
            h2 class="bad" { "Violated: " (verdict.title()) }
            p class="dim" { (verdict.promise) ". Times count from the start of the run." }
            @for (n, (violation, events)) in verdict.listed_violations().enumerate() {
                details open[n == 0] {
                    summary { (violation) }
                    table { tbody { @for event in events {
                        tr { td class="n time" { (format!("{:.3} s", event.at_us as f64 / 1e6)) } td { (event.text) } }
                    } } }
                }
            }
        }
    }
}

fn summary_table(report: &Report) -> Markup {
    let written: u64 = report.buckets.iter().map(|bucket| bucket.written).sum();
    let read: u64 = report.buckets.iter().map(|bucket| bucket.read).sum();
    let not_written: u64 = report.buckets.iter().map(|bucket| bucket.not_written).sum();
    let n_with_effect: u64 = report.coverage.values().map(|counts| counts.struck).sum();
    let rows = [
        ("Seed", report.seed.to_string()),
        (
            "Driver",
            format!("{}, {} masters", report.driver, report.masters),
        ),
        ("Fault duration", seconds(report.run_for_ms * 1000)),
        ("Faults with effect", n_with_effect.to_string()),
        ("Masters killed with kill -9", report.kills.to_string()),
        (
            "Highest term",
            report
                .history
                .leaders
                .iter()
                .map(|leader| leader.term)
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

fn invariants_table(report: &Report) -> Markup {
    html! {
        table {
            thead { tr { th { "" } th { "Invariant" } th class="n" { "Checks" } th { "Result" } } }
            tbody {
                @for verdict in &report.verdicts {
                    tr {
                        th { (verdict.id) }
                        td { (verdict.name) br; span class="dim" { (verdict.promise) } }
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
            thead {
                tr {
                    th { "Fault" }
                    th { "Required" }
                    th class="n" { "Injected" }
                    th class="n" { "With effect" }
                    th { "Write outage" }
                }
            }
            tbody {
                @for (nemesis, counts) in &report.coverage {
                    tr {
                        td { (nemesis.name()) }
                        td { (if counts.demanded { "yes" } else { "" }) }
                        td class="n" { (counts.tried) }
                        td class={ "n " (if counts.demanded && counts.struck == 0 { "bad" } else { "" }) } { (counts.struck) }
                        @let outages = report.history.outages.iter().filter(|outage| outage.nemesis == *nemesis);
                        td class="dim" { (counts.unavailable.clone().or_else(|| summarize(outages)).unwrap_or_default()) }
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::{History, LeaderObservation};
    use crate::invariants::{check_all, fixtures};
    use crate::report::{InjectedFault, VERSION, buckets};
    use crate::scenario::{Nemesis, Scenario};
    use crate::schedule::random_schedule;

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
            schedule: random_schedule(&scenario, 7, Duration::from_secs(9)),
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
            "Violated: I10 (acknowledged writes are visible)",
            "returned nothing",
            "0.900 s</td><td>a write of k = 1 at master 1 is acknowledged",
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
