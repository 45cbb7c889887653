//! The comparison tables of `regency-bench raft race`: Regency's results against the targets and against other systems.

use std::collections::BTreeMap;

use comfy_table::CellAlignment;
use serde::Serialize;

use super::system::{Product, System};
use super::table;

/// One result for each system, with the required value and the target for Regency.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Row {
    /// Number in the list of targets.
    pub(crate) number: u8,
    pub(crate) what: String,
    /// The required value; not every row has one.
    pub(crate) must: Option<f64>,
    pub(crate) moonshot: Option<f64>,
    /// Whether higher values are better.
    pub(crate) more: bool,
    pub(crate) figures: BTreeMap<System, f64>,
    pub(crate) ours: Vec<Rating>,
}

/// The rating of one Regency setup in a row.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Rating {
    pub(crate) system: System,
    pub(crate) reached: BarReached,
    /// The factor by which it is better than each other system.
    pub(crate) ratios: BTreeMap<System, f64>,
}

/// The highest bar that a result reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum BarReached {
    Moonshot,
    Must,
    Neither,
    /// There is no bar.
    NotAsked,
}

impl Row {
    pub(crate) fn new(
        number: u8,
        what: String,
        (must, moonshot): (Option<f64>, Option<f64>),
        more: bool,
        figures: BTreeMap<System, f64>,
    ) -> Self {
        let mut row = Self {
            number,
            what,
            must,
            moonshot,
            more,
            figures,
            ours: Vec::new(),
        };
        let (ours, others): (Vec<_>, Vec<_>) = row
            .figures
            .iter()
            .map(|(system, figure)| (*system, *figure))
            .partition(|(system, _)| system.is_regency());
        let standing = |(system, figure): (System, f64)| Rating {
            system,
            reached: row.reached(figure),
            ratios: others
                .iter()
                .map(|(other, theirs)| (*other, row.times_better(figure, *theirs)))
                .collect(),
        };
        row.ours = ours.into_iter().map(standing).collect();
        row
    }

    fn reached(&self, figure: f64) -> BarReached {
        // A figure that is not a number reaches nothing.
        let is_there = |bar: &f64| {
            if self.more {
                figure >= *bar
            } else {
                figure <= *bar
            }
        };
        if self.moonshot.as_ref().is_some_and(is_there) {
            BarReached::Moonshot
        } else if self.must.as_ref().is_some_and(is_there) {
            BarReached::Must
        } else if self.must.is_none() && self.moonshot.is_none() {
            BarReached::NotAsked
        } else {
            BarReached::Neither
        }
    }

    fn times_better(&self, ours: f64, theirs: f64) -> f64 {
        if self.more {
            ours / theirs
        } else {
            theirs / ours
        }
    }

    /// The rating and the result of Regency on this engine, whatever its timing profile.
    fn rating_for(&self, engine: &'static str) -> Option<(&Rating, f64)> {
        let kind = Product::Regency(engine);
        let standing = self.ours.iter().find(|one| one.system.kind() == kind)?;
        Some((standing, *self.figures.get(&standing.system)?))
    }

    fn verdict(&self, engine: &'static str) -> &'static str {
        match self
            .rating_for(engine)
            .map(|(standing, _)| standing.reached)
        {
            Some(BarReached::Moonshot) => "moonshot",
            // There is no bar below the moonshot.
            Some(BarReached::Neither) if self.must.is_none() => "not yet",
            Some(BarReached::Must) => "must",
            Some(BarReached::Neither) => "NO",
            Some(BarReached::NotAsked) | None => "-",
        }
    }
}

const ENGINES: [&str; 2] = ["sled", "segment"];
const OTHERS: [System; 2] = [System::Etcd, System::EtcdTuned];

/// Prints the rows beside their bars, and then beside the others.
pub(crate) fn print(rows: &[Row]) {
    let mut bars = table::new(&["#", "figure", "must", "moonshot", "sled", "", "segment", ""]);
    for row in rows {
        let mut cells = vec![
            row.number.to_string(),
            row.what.clone(),
            format_cell(row.must),
            format_cell(row.moonshot),
        ];
        for engine in ENGINES {
            cells.push(format_cell(
                row.rating_for(engine).map(|(_, figure)| figure),
            ));
            cells.push(row.verdict(engine).to_owned());
        }
        bars.add_row(cells);
    }
    align(&mut bars, &[0, 2, 3, 4, 6]);
    println!("{bars}");
    println!();

    let mut ratios = table::new(&["figure", "etcd", "", "tuned", ""]);
    for row in rows {
        if !OTHERS.iter().any(|other| row.figures.contains_key(other)) {
            continue;
        }
        let mut cells = vec![row.what.clone()];
        for other in OTHERS {
            let ratio = |engine| {
                let (standing, _) = row.rating_for(engine)?;
                standing.ratios.get(&other).copied()
            };
            cells.push(format_cell(row.figures.get(&other).copied()));
            cells.push(match ENGINES.map(ratio) {
                [None, None] => String::new(),
                both => both.map(format_ratio).join("/"),
            });
        }
        ratios.add_row(cells);
    }
    align(&mut ratios, &[1, 3]);
    println!("{ratios}");
    println!("beside each figure: how many times better sled/segment are");
}

fn align(table: &mut comfy_table::Table, right: &[usize]) {
    for &column in right {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
}

fn format_cell(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), format_number)
}

/// A ratio needs no more than two digits.
fn format_ratio(ratio: Option<f64>) -> String {
    match ratio {
        Some(ratio) if ratio.is_finite() && ratio >= 9.95 => format!("{ratio:.0}"),
        Some(ratio) if ratio.is_finite() => format!("{ratio:.1}"),
        _ => "-".to_owned(),
    }
}

/// A number in few characters.
fn format_number(value: f64) -> String {
    match value.abs() {
        v if !v.is_finite() => "-".to_owned(),
        v if v >= 10_000.0 => format!("{:.1}k", value / 1000.0),
        v if v >= 100.0 || v == 0.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(more: bool, must: Option<f64>, moonshot: Option<f64>) -> Row {
        let figures = BTreeMap::from([
            (System::Sled, 20.0),
            (System::SegmentFast, f64::INFINITY),
            (System::Etcd, 4.0),
            (System::EtcdTuned, 10.0),
        ]);
        Row::new(8, "commits/s".to_owned(), (must, moonshot), more, figures)
    }

    #[test]
    fn a_bar_is_reached_from_the_right_side() {
        let throughput = row(true, Some(15.0), Some(60.0));
        assert_eq!(throughput.reached(14.9), BarReached::Neither);
        assert_eq!(throughput.reached(15.0), BarReached::Must);
        assert_eq!(throughput.reached(60.0), BarReached::Moonshot);
        assert_eq!(throughput.reached(f64::NAN), BarReached::Neither);
        let latency = row(false, Some(4.0), Some(2.0));
        assert_eq!(latency.reached(4.1), BarReached::Neither);
        assert_eq!(latency.reached(4.0), BarReached::Must);
        assert_eq!(latency.reached(1.0), BarReached::Moonshot);
        assert_eq!(latency.reached(f64::INFINITY), BarReached::Neither);
        assert_eq!(row(false, None, None).reached(1.0), BarReached::NotAsked);
        assert_eq!(
            row(false, None, Some(2.0)).reached(3.0),
            BarReached::Neither
        );
    }

    #[test]
    fn regency_is_compared_with_each_other_system() {
        let throughput = row(true, Some(15.0), None);
        let (sled, figure) = throughput.rating_for("sled").expect("measured");
        assert_eq!(figure, 20.0);
        assert_eq!(sled.reached, BarReached::Must);
        assert_eq!(sled.ratios[&System::Etcd], 5.0);
        assert_eq!(sled.ratios[&System::EtcdTuned], 2.0);
        let latency = row(false, None, None);
        let (sled, _) = latency.rating_for("sled").expect("measured");
        assert_eq!(sled.ratios[&System::Etcd], 0.2);
        let (segment, _) = latency.rating_for("segment").expect("measured");
        assert_eq!(segment.system, System::SegmentFast);
    }
}
