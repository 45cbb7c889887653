//! The evaluation of placement constraints for one more task.
//!
//! A constraint names a *field* of agents, such as the attribute `rack`. The tasks that are already placed are counted
//! by their agent's value of that field, so that `rack:MAX_PER:2` can refuse a third task in one rack.

use std::collections::BTreeMap;

use regency_resources::Milli;

use super::{Constraint, Host, Operator};

/// The constraints of an app or job, each with the number of tasks at each value of its field.
#[derive(Debug, Clone)]
pub struct ConstraintCounts<'a>(Vec<(&'a Constraint, BTreeMap<&'a str, usize>)>);

impl<'a> ConstraintCounts<'a> {
    /// Counts the tasks that are `placed`.
    pub fn new(constraints: &'a [Constraint], placed: impl Iterator<Item = &'a Host>) -> Self {
        let mut counts = Self(constraints.iter().map(|it| (it, BTreeMap::new())).collect());
        for host in placed {
            counts.add(host);
        }
        counts
    }

    /// Counts one more task on `host`.
    pub fn add(&mut self, host: &'a Host) {
        for (constraint, placed) in &mut self.0 {
            if let Some(value) = host.value(&constraint.field) {
                *placed.entry(value).or_default() += 1;
            }
        }
    }

    /// The index of the first constraint that one more task on `host` would violate, of `wanted` tasks in all.
    pub fn first_violated_index(&self, host: &Host, wanted: usize) -> Option<usize> {
        self.0.iter().position(|(constraint, placed)| {
            !constraint.admits(host.value(&constraint.field), placed, wanted)
        })
    }

    /// Counts the tasks that share a GROUP_BY group with `host`.
    pub fn n_tasks_in_same_groups(&self, host: &Host) -> usize {
        self.0
            .iter()
            .filter(|(constraint, _)| constraint.is_group_by())
            .filter_map(|(constraint, placed)| placed.get(host.value(&constraint.field)?))
            .sum()
    }
}

impl Constraint {
    /// Whether one more task may go where the field has `value`, given how many each value has and how
    /// many are `wanted` in all.
    fn admits(&self, value: Option<&str>, placed: &BTreeMap<&str, usize>, wanted: usize) -> bool {
        // An agent that lacks the field satisfies only UNLIKE.
        let Some(value) = value else {
            return matches!(self.operator, Operator::Unlike(_));
        };
        let n_at_value = placed.get(value).copied().unwrap_or(0);
        let has_fewest = || placed.values().all(|n_at_other| n_at_value <= *n_at_other);
        match &self.operator {
            Operator::Is(expected) => {
                // Numbers are compared by value, so `2.0` is `2`.
                let number = |text: &str| text.parse::<Milli>().ok();
                expected == value || number(expected).is_some_and(|it| Some(it) == number(value))
            }
            // A match that takes too many steps gives `None`, which satisfies neither operator.
            Operator::Like(pattern) => pattern.matches(value) == Some(true),
            Operator::Unlike(pattern) => pattern.matches(value) == Some(false),
            // All tasks must have the value that the first one got.
            Operator::Cluster => n_at_value > 0 || placed.is_empty(),
            // `hostname:GROUP_BY` refuses no host: the caller prefers the host with the fewest tasks that has room.
            Operator::GroupBy(_) if self.is_spread_over_hosts() => true,
            Operator::GroupBy(None) => n_at_value == 0 || has_fewest(),
            Operator::GroupBy(Some(n_values)) => {
                // With `rack:GROUP_BY:3` and tasks on two racks, it is the third rack that has the fewest.
                let are_all_values_used = placed.len() >= *n_values;
                n_at_value == 0
                    || (are_all_values_used && has_fewest())
                    || is_below_share(n_at_value, placed, wanted, *n_values)
            }
            Operator::MaxPer(n) => n_at_value < *n,
        }
    }
}

/// Whether a value has less than its share of the `wanted` tasks. Of 7 tasks on 3 racks,
/// each rack gets 2, and the remainder of 1 goes to the first rack that takes a third.
///
/// A value may get its share before the others have theirs, so that a full rack holds back no other
/// (`checkGroupBy` in Marathon's `Constraints.scala`).
fn is_below_share(
    n_at_value: usize,
    placed: &BTreeMap<&str, usize>,
    wanted: usize,
    n_values: usize,
) -> bool {
    let share = wanted / n_values;
    let remainder = wanted % n_values;
    let remainder_taken: usize = placed.values().map(|it| it.saturating_sub(share)).sum();
    n_at_value < share || (n_at_value == share && remainder_taken < remainder)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which of the racks `a`, `b`, `ab`, `2` and none (`-`) may get the next of seven instances.
    fn admitted(rule: &str, placed: &[&str]) -> String {
        let host = |rack: &&str| Host {
            attributes: Vec::from_iter((*rack != "-").then(|| ("rack".into(), (*rack).into()))),
            ..Host::default()
        };
        let words: Vec<String> = rule.split(':').map(Into::into).collect();
        let constraints = [Constraint::new(&words).unwrap()];
        let placed: Vec<Host> = placed.iter().map(host).collect();
        let counts = ConstraintCounts::new(&constraints, placed.iter());
        let mut racks = vec!["a", "b", "ab", "2", "-"];
        racks.retain(|rack| counts.first_violated_index(&host(rack), 7).is_none());
        racks.join(" ")
    }

    #[test]
    fn each_operator_admits_what_marathon_documents() {
        assert_eq!(admitted("rack:UNIQUE", &["a"]), "b ab 2");
        assert_eq!(admitted("rack:MAX_PER:2", &["a", "a", "b"]), "b ab 2");
        assert_eq!(admitted("rack:CLUSTER", &[]), "a b ab 2");
        assert_eq!(admitted("rack:CLUSTER", &["b"]), "b");
        assert_eq!(admitted("rack:CLUSTER:a", &[]), "a");
        assert_eq!(admitted("rack:IS:2.0", &[]), "2");
        assert_eq!(admitted("rack:LIKE:a|b", &[]), "a b");
        assert_eq!(admitted("rack:UNLIKE:a.*", &[]), "b 2 -");
        assert_eq!(admitted("rack:GROUP_BY", &["a", "a", "b"]), "b ab 2");
        assert_eq!(admitted("rack:GROUP_BY:3", &["a", "a"]), "a b ab 2");
        let placed = ["a", "a", "a", "b", "b"];
        assert_eq!(admitted("rack:GROUP_BY:3", &placed), "ab 2");
        assert_eq!(admitted("rack:LIKE:(?!a).*", &[]), "b 2");
    }
}
