//! The runner of benchmarks whose scenarios start their own clusters, in turn with another release.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

use crate::raft::latency::median;
use crate::raft::table;

/// Values by their names.
pub(crate) type Measurements = Vec<(String, f64)>;

pub(crate) trait Scenario: ValueEnum + Debug + Copy + Send + Sync + 'static {
    /// Runs once, with its numbers of agents, apps and runs divided by `shrink`.
    async fn measure(self, program: &Path, shrink: u32) -> anyhow::Result<Measurements>;
}

/// Two figures, and the second divided by the first.
pub(crate) fn with_growth(mut pair: Measurements) -> Measurements {
    pair.push(("  growth".to_owned(), pair[1].1 / pair[0].1));
    pair
}

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags<S: Scenario> {
    /// Scenarios to run. Defaults to all.
    scenarios: Vec<S>,

    /// The `regency` binary to measure. Defaults to the one built next to this program.
    #[arg(long, value_name = "FILE")]
    regency: Option<PathBuf>,

    /// Another `regency` binary, which runs each scenario in turn with the first.
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,

    /// Runs of each scenario. The table has their medians.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,

    /// Divide the numbers of agents, apps and runs by this.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=200))]
    shrink: u32,
}

pub(crate) async fn run<S: Scenario>(mut flags: Flags<S>) -> anyhow::Result<()> {
    let beside = std::env::current_exe()?.with_file_name("regency");
    let mut programs = vec![(0, flags.regency.unwrap_or(beside))];
    programs.extend(flags.baseline.map(|it| (1, it)));
    if flags.scenarios.is_empty() {
        flags.scenarios = S::value_variants().to_vec();
    }
    let mut table = table::new(&["figure", "measured", "baseline", "ratio"]);
    for scenario in flags.scenarios {
        let mut rows: BTreeMap<(usize, String), [Vec<f64>; 2]> = BTreeMap::new();
        for _ in 0..flags.rounds {
            for (column, program) in &programs {
                table::progress(format_args!("{scenario:?} on {}", program.display()));
                let figures = scenario.measure(program, flags.shrink).await?;
                for (row, (name, value)) in figures.into_iter().enumerate() {
                    table::progress(format_args!("  {name}: {value:.2}"));
                    rows.entry((row, name)).or_default()[*column].push(value);
                }
            }
            programs.reverse();
        }
        for ((_, name), [measured, baseline]) in rows {
            let ratios = measured
                .iter()
                .zip(&baseline)
                .map(|(own, other)| own / other)
                .collect();
            let columns = [measured, baseline, ratios]
                .into_iter()
                .filter(|it| !it.is_empty());
            let cells = columns.map(|it| format!("{:.2}", median(it)));
            table.add_row(std::iter::once(name).chain(cells));
        }
    }
    println!("{table}");
    Ok(())
}
