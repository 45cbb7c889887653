//! The summary of a chaos run on the terminal.

use std::io::{self, Write};

use regency_chaos::invariants::Verdict;
use regency_chaos::outages::summarize;
use regency_chaos::report::Report;

/// Number of violations of one invariant whose histories are printed. The reports have those of all listed ones.
const HISTORIES_MAX: usize = 3;

pub(super) fn print_summary(report: &Report) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out)?;
    for (nemesis, coverage) in &report.coverage {
        let name = nemesis.name();
        match &coverage.unavailable {
            Some(reason) => writeln!(out, "{name:30} not available: {reason}")?,
            None => writeln!(
                out,
                "{name:30} took effect {} of {} times",
                coverage.struck, coverage.tried
            )?,
        }
    }
    if report.kills > 0 {
        writeln!(out, "\nmasters killed with kill -9: {}", report.kills)?;
    }
    writeln!(out)?;
    for verdict in &report.verdicts {
        let outcome = if let Some(reason) = &verdict.undecided {
            format!("UNDECIDED: {reason}")
        } else if verdict.n_violations > 0 {
            format!("VIOLATED {} times", verdict.n_violations)
        } else if verdict.checked == 0 {
            "not tested".to_owned()
        } else {
            format!("held ({} checks)", verdict.checked)
        };
        writeln!(out, "{:16} {outcome:21} {}", verdict.id, verdict.name)?;
    }
    for verdict in report.verdicts.iter().filter(|it| it.n_violations > 0) {
        print_violations(&mut out, verdict)?;
    }
    writeln!(
        out,
        "\nlongest write outage: {} ms",
        report.longest_outage_ms
    )?;
    if let Some(spread) = summarize(report.history.outages.iter()) {
        writeln!(out, "write outage for each fault: {spread}")?;
    }
    if report.old.is_some() {
        writeln!(out, "{}", report.terms_led_text())?;
    }
    writeln!(out, "{}", report.result.name())?;
    for reason in &report.reasons {
        writeln!(out, "    {reason}")?;
    }
    Ok(())
}

fn print_violations(out: &mut impl Write, verdict: &Verdict) -> io::Result<()> {
    writeln!(out, "\nviolated: {}", verdict.title())?;
    writeln!(out, "  {}.", verdict.promise)?;
    for (n, (violation, events)) in verdict.listed_violations().enumerate() {
        writeln!(out, "  - {violation}")?;
        if n < HISTORIES_MAX {
            for event in events {
                writeln!(out, "    {event}")?;
            }
        }
    }
    Ok(())
}
