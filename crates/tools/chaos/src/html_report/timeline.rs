//! The timeline of the HTML report: an SVG plot of leaders and faults over time.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::plots::{LABEL_WIDTH, WIDTH, axis, px, x_at_time};
use super::seconds;
use crate::history::LeaderObservation;
use crate::report::{InjectedFault, Report};

const LANE_HEIGHT: f64 = 18.0;
/// Maximum number of masters with their own lane in the timeline.
const LEADERS_MAX: usize = 12;

pub(super) fn timeline(report: &Report) -> Markup {
    let lanes = Lanes::new(report);
    let labels = lanes.labels();
    let height = LANE_HEIGHT * (labels.len() as f64 + 1.5);
    let leaders = &report.history.leaders;
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label="leaders and faults over time" {
            @for (lane, label) in labels.iter().enumerate() {
                @let grid_y = lane_top(lane) + LANE_HEIGHT - 3.0;
                text x="0" y=(lane_top(lane) + 11.0) { (label) }
                line class="grid" x1=(LABEL_WIDTH) x2=(WIDTH) y1=(grid_y) y2=(grid_y) {}
            }
            @for (n, leader) in leaders.iter().enumerate() {
                @let until_us = leaders.get(n + 1).map_or(report.ran_ms * 1000, |next| next.at_us);
                (leader_bar(report, lanes.leader_lane(leader), leader, until_us))
            }
            @for fault in &report.strikes {
                (fault_bar(report, lanes.fault_lane(fault), fault))
            }
            (axis(report, height))
        }
    }
}

/// The rows of the plot, from the top: those of leaders, one for times without a leader, one for each kind of fault.
struct Lanes {
    masters_by_lane: Vec<Vec<u64>>,
    /// Sorted.
    fault_names: Vec<&'static str>,
}

impl Lanes {
    fn new(report: &Report) -> Self {
        let faults = report.strikes.iter();
        let mut fault_names: Vec<_> = faults.map(|fault| fault.nemesis.name()).collect();
        fault_names.sort_unstable();
        fault_names.dedup();
        Self {
            masters_by_lane: leader_lanes(&report.history.leaders),
            fault_names,
        }
    }

    fn labels(&self) -> Vec<String> {
        let leaders = self.masters_by_lane.iter().map(|ids| match &ids[..] {
            [id] => format!("leader {id}"),
            [first, .., last] => format!("leaders {first} … {last}"),
            [] => String::new(),
        });
        let mut labels: Vec<String> = leaders.collect();
        labels.push("no leader".to_owned());
        labels.extend(self.fault_names.iter().map(|name| (*name).to_owned()));
        labels
    }

    fn leader_lane(&self, leader: &LeaderObservation) -> usize {
        self.masters_by_lane
            .iter()
            .position(|ids| leader.master.is_some_and(|id| ids.contains(&id)))
            .unwrap_or(self.no_leader_lane())
    }

    fn no_leader_lane(&self) -> usize {
        self.masters_by_lane.len()
    }

    fn fault_lane(&self, fault: &InjectedFault) -> usize {
        let nth = self.fault_names.binary_search(&fault.nemesis.name());
        self.no_leader_lane() + 1 + nth.unwrap_or_default()
    }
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

fn fault_bar(report: &Report, lane: usize, fault: &InjectedFault) -> Markup {
    let class = if fault.had_effect() { "fault" } else { "none" };
    let name = fault.nemesis.name();
    let title = format!("{name} at {}: {}", seconds(fault.from_us), fault.evidence);
    bar(report, lane, (fault.from_us, fault.to_us), class, &title)
}

fn bar(report: &Report, lane: usize, (from, to): (u64, u64), class: &str, title: &str) -> Markup {
    let from = x_at_time(report, from);
    let to = x_at_time(report, to);
    html! {
        rect class=(class) x=(px(from)) width=(px((to - from).max(1.5))) y=(lane_top(lane)) height=(LANE_HEIGHT - 6.0) {
            title { (title) }
        }
    }
}

fn lane_top(lane: usize) -> f64 {
    LANE_HEIGHT * lane as f64 + 4.0
}

#[cfg(test)]
mod tests {
    use super::*;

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
