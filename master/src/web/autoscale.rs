//! The section of an app's page that shows how its number of instances follows its load.
//!
//! The *target* is the load for each instance, so a load of 6 at a target of 2 is a *demand* of 3 instances. The chart
//! is SVG, 100 units wide and high, with y growing downwards. In its paths, `M` moves to a point, and `V` and `H` draw
//! a vertical and a horizontal line.

use std::ops::RangeInclusive;

use maud::{Markup, html};
use regency_api::scaling::{AutoscaleStatus, LoadSample, ScalingDecision};
use regency_types::WallTime;

use super::bars::{Colour, swatch};
use super::column::Column;
use super::fragments::{clip_text, time_element};
use super::table::table_unless_empty;

/// Maximum number of intervals between the ticks of the vertical axis.
const INTERVALS_MAX: u64 = 5;
/// The axis grows to at most this multiple of the highest count, so that a distant maximum or a peak of the load does
/// not flatten the line of the count.
const HEADROOM_FACTOR: f64 = 5.0;

/// `bounds` are the app's least and greatest number of instances.
pub(super) fn section(status: &AutoscaleStatus, bounds: &RangeInclusive<u32>) -> Markup {
    let columns: [Column<ScalingDecision>; 4] = [
        Column::time("When", |row| Some(WallTime(row.at_ms))),
        Column::text("Instances", |row| format!("{} to {}", row.from, row.to)),
        Column::text("Load", |row| format!("{:.3}", row.load)),
        Column::text("Target for each", |row| format!("{:.3}", row.target)),
    ];
    let decisions: Vec<_> = status.decisions.iter().rev().copied().collect();
    html! {
        section #autoscale .card {
            h2 { "Autoscaling" }
            p { (clip_text(&status.policy)) }
            @if let Some(reason) = &status.hold { p.note { (clip_text(reason)) } }
            (chart(status, bounds))
            (table_unless_empty("decisions", &columns, &decisions))
        }
    }
}

/// The vertical axis, in instances from 0.
struct InstanceAxis {
    step: u64,
    top: u64,
}

impl InstanceAxis {
    /// With counts up to 4 and a maximum of 100 instances, the axis covers 20, and so ends at 25.
    fn fitting(status: &AutoscaleStatus, instances_max: u32) -> Self {
        let samples = &status.samples;
        let highest_count = samples
            .iter()
            .map(|sample| f64::from(sample.count))
            .fold(1.0, f64::max);
        let highest_demand_or_bound = samples
            .iter()
            .filter_map(|sample| demand(status, sample))
            .fold(f64::from(instances_max), f64::max);
        Self::above(highest_demand_or_bound.clamp(highest_count, highest_count * HEADROOM_FACTOR))
    }

    /// An axis that ends above `highest`, with ticks at whole numbers.
    /// For 12, the step is 3 and the top is 15.
    fn above(highest: f64) -> Self {
        let least_top = highest as u64 + 1;
        let step = least_top.div_ceil(INTERVALS_MAX);
        Self {
            step,
            top: least_top.next_multiple_of(step),
        }
    }

    fn ticks(&self) -> impl Iterator<Item = u64> {
        (0..=self.top / self.step).map(|index| index * self.step)
    }

    /// The distance from the upper edge, in percent of the height. Higher values are clipped.
    fn y(&self, instances: f64) -> String {
        format!(
            "{:.1}",
            (100.0 - 100.0 * instances / self.top as f64).clamp(0.0, 100.0)
        )
    }
}

/// The load as an area, in the instances that it needs, and the count as a line on the same scale.
fn chart(status: &AutoscaleStatus, bounds: &RangeInclusive<u32>) -> Markup {
    let [first, .., last] = &status.samples[..] else {
        return html! {};
    };
    let axis = InstanceAxis::fitting(status, *bounds.end());
    let paths = ChartPaths::new(status, &axis, first, last);
    html! {
        div.chart aria-hidden="true" {
            svg {
                @for tick in axis.ticks() {
                    @let y = axis.y(tick as f64) + "%";
                    line x2="100%" y1=(y) y2=(y) {}
                    text.tick x="-8" y=(y) { (tick) }
                }
                // Only the paths are stretched to the width of the page, not the labels.
                svg viewBox="0 0 100 100" preserveAspectRatio="none" {
                    path.load d=(paths.demand) {}
                    path.instances d=(paths.count) {}
                }
                @if bounds.start() < bounds.end() { (bound_line(&axis, "min", *bounds.start())) }
                (bound_line(&axis, "max", *bounds.end()))
            }
            div.axis.dim { (time_element(WallTime(first.at_ms))) (time_element(WallTime(last.at_ms))) }
        }
        ul.legend {
            li { (swatch(Colour::Primary)) "instances: " (status.count) }
            li {
                (swatch(Colour::Secondary)) "needed by the load: "
                @if let Some(instances) = demand(status, last) { (format!("{instances:.1}")) } @else { "unknown" }
            }
        }
    }
}

fn demand(status: &AutoscaleStatus, sample: &LoadSample) -> Option<f64> {
    Some(sample.load? / status.target)
}

struct ChartPaths {
    demand: String,
    count: String,
}

impl ChartPaths {
    /// The samples `first` and `last` are at the left and the right edge.
    fn new(
        status: &AutoscaleStatus,
        axis: &InstanceAxis,
        first: &LoadSample,
        last: &LoadSample,
    ) -> Self {
        let samples = &status.samples;
        let span_ms = last.at_ms.saturating_sub(first.at_ms).max(1);
        let x = |sample: &LoadSample| {
            100.0 * sample.at_ms.saturating_sub(first.at_ms) as f64 / span_ms as f64
        };

        let mut demand_path = String::new();
        let mut count_path = format!("M0 {}", axis.y(first.count.into()));
        // Each sample covers the time since the previous one.
        for (previous, sample) in samples.iter().zip(&samples[1..]) {
            if let Some(instances) = demand(status, sample) {
                demand_path += &format!(
                    "M{:.2} 100V{}H{:.2}V100",
                    x(previous),
                    axis.y(instances),
                    x(sample)
                );
            }
            count_path += &format!("V{}H{:.2}", axis.y(sample.count.into()), x(sample));
        }
        Self {
            demand: demand_path,
            count: count_path,
        }
    }
}

fn bound_line(axis: &InstanceAxis, name: &str, instances: u32) -> Markup {
    let y = axis.y(instances.into()) + "%";
    html! {
        @if u64::from(instances) <= axis.top {
            line.bound x2="100%" y1=(y) y2=(y) {}
            text x="100%" dx="6" y=(y) { (name) " " (instances) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axis_has_whole_ticks_and_ends_above_the_highest_value() {
        let ticks = |highest| Vec::from_iter(InstanceAxis::above(highest).ticks());
        assert_eq!(ticks(1.0), [0, 1, 2]);
        assert_eq!(ticks(5.5), [0, 2, 4, 6]);
        assert_eq!(ticks(20.0), [0, 5, 10, 15, 20, 25]);
    }
}
