//! Marathon placement constraints (`[field, operator, value]`): parsing and evaluation.
//!
//! The *field* is a property of an agent, such as its host name or the attribute `rack`. Some
//! operators look only at the agent's value of that field: `rack:IS:a`. Others also count the tasks
//! that are already *placed* at each value: `rack:MAX_PER:2` allows two tasks in each rack.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use prost::Message as _;
use regency_resources::{Milli, Ranges};
use regency_state::Difference;
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_wire::resources::attributes_from_wire;
use regency_wire::v1::AgentInfo;

use crate::Violations;
use crate::pattern::{InvalidPattern, Pattern};

/// Most constraints of one app or job. Each is evaluated on each agent, and may hold a compiled pattern.
const CONSTRAINTS_MAX: usize = 32;

/// The attribute that names the group of an agent.
pub const GROUP_ATTRIBUTE: &str = "regency_group";

/// The properties of an agent that constraints can select, and its ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// Its host name.
    pub name: String,
    /// The region of its fault domain.
    pub region: Option<String>,
    /// The zone of its fault domain.
    pub zone: Option<String>,
    /// All its ports for tasks, free or not.
    pub(crate) ports: Ranges,
    attributes: Vec<(String, String)>,
}

impl Host {
    /// Reads the description of an agent.
    #[must_use]
    pub fn from_agent(agent: &Agent) -> Self {
        // The info and its attributes were validated when the agent registered.
        let info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
        let attributes = attributes_from_wire(&info.attributes).unwrap_or_default();
        let domain = info.domain.and_then(|domain| domain.fault_domain);
        let (region, zone) = domain.map(|it| (it.region.name, it.zone.name)).unzip();
        let ports = agent.total.iter().filter_map(|(key, value)| match value {
            regency_resources::Value::Ranges(ranges) if key.name == "ports" => Some(ranges),
            _ => None,
        });
        Self {
            name: agent.spec.hostname.clone(),
            region,
            zone,
            ports: ports.fold(Ranges::new(), |all, ranges| all.union(ranges)),
            attributes: attributes
                .into_iter()
                .map(|it| (it.name, attribute_text(&it.value.to_string())))
                .collect(),
        }
    }

    /// The agent group that it says it belongs to.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.value(GROUP_ATTRIBUTE)
    }

    /// The value of an attribute, or of another field of constraints.
    #[must_use]
    pub fn value(&self, field: &str) -> Option<&str> {
        match field {
            "hostname" | "@hostname" => Some(&self.name),
            "@region" => self.region.as_deref(),
            "@zone" => self.zone.as_deref(),
            _ => self
                .attributes
                .iter()
                .find(|(name, _)| name == field)
                .map(|(_, value)| value.as_str()),
        }
    }
}

/// The [`Host`] of each agent.
#[derive(Debug, Clone, Default)]
pub struct Hosts(OrdMap<AgentId, Arc<Host>>);

impl Hosts {
    /// The host of a known agent.
    #[must_use]
    pub fn get(&self, agent: &AgentId) -> Option<&Arc<Host>> {
        self.0.get(agent)
    }

    /// Follows the change of an agent.
    pub fn update(&mut self, change: Difference<'_, Agent>) {
        match (change.before, change.after) {
            (Some(before), Some(after)) if before.spec == after.spec => {}
            (_, Some(agent)) => {
                let host = Arc::new(Host::from_agent(agent));
                self.0.insert(agent.id.clone(), host);
            }
            (Some(agent), None) => {
                self.0.remove(&agent.id);
            }
            (None, None) => {}
        }
    }
}

/// An attribute's value as constraints compare it, with no spaces in sets and ranges
/// (`getValueString` in Marathon's `Constraints.scala`).
fn attribute_text(text: &str) -> String {
    match text.starts_with(['{', '[']) {
        true => text.replace(", ", ","),
        false => text.to_owned(),
    }
}

#[derive(Debug, Clone)]
enum Operator {
    Is(String),
    Like(Pattern),
    Unlike(Pattern),
    /// All instances have the value of the first.
    Cluster,
    /// Instances are spread evenly over the values, whose number may be given.
    GroupBy(Option<usize>),
    MaxPer(usize),
}

/// A rule of placement.
#[derive(Debug, Clone)]
pub struct Constraint {
    /// The name of an attribute, or `hostname`, `@hostname`, `@region` or `@zone`.
    pub field: String,
    operator: Operator,
    /// As people write it: `rack:GROUP_BY:3`.
    pub text: String,
}

/// The reason why a constraint cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintError {
    /// It has no field, or not two or three words.
    #[error("must be [field, operator] or [field, operator, value]")]
    Malformed,
    /// The value is not the number that the operator needs.
    #[error("{name} needs a whole number, 1 or more, and got '{value}'")]
    InvalidNumber {
        /// The operator.
        name: String,
        /// The given value.
        value: String,
    },
    /// UNIQUE has a value.
    #[error("UNIQUE takes no value, and got '{value}'")]
    UnexpectedValue {
        /// The given value.
        value: String,
    },
    /// The operator lacks its value.
    #[error("{name} needs a value")]
    MissingValue {
        /// The operator.
        name: String,
    },
    /// There is no such operator.
    #[error("'{name}' is not one of UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER and IS")]
    UnknownOperator {
        /// The operator.
        name: String,
    },
    /// The value of LIKE or UNLIKE does not compile.
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
}

impl Constraint {
    /// Whether its pattern may take thousands of steps on one agent.
    #[must_use]
    pub fn backtracks(&self) -> bool {
        matches!(&self.operator, Operator::Like(it) | Operator::Unlike(it) if it.backtracks)
    }

    /// Whether its operator is GROUP_BY.
    #[must_use]
    pub fn is_group_by(&self) -> bool {
        matches!(self.operator, Operator::GroupBy(_))
    }

    /// Whether it selects agents regardless of the tasks that are placed.
    #[must_use]
    pub fn is_selector(&self) -> bool {
        matches!(
            self.operator,
            Operator::Is(_) | Operator::Like(_) | Operator::Unlike(_)
        )
    }

    /// Whether it allows one task on each host.
    #[must_use]
    pub fn is_one_per_host(&self) -> bool {
        matches!(self.operator, Operator::MaxPer(1))
            && matches!(&*self.field, "hostname" | "@hostname")
    }

    /// Whether it can demand a value that placed tasks have.
    #[must_use]
    pub fn follows_placed_tasks(&self) -> bool {
        matches!(self.operator, Operator::Cluster | Operator::GroupBy(_))
    }

    /// Whether it is `hostname:GROUP_BY` without a number. Such a constraint skips full hosts
    /// instead of waiting for them: unlike a rack, a host cannot gain room from a new machine.
    #[must_use]
    pub fn is_spread_over_hosts(&self) -> bool {
        self.is_open_group_by() && matches!(&*self.field, "hostname" | "@hostname")
    }

    /// Whether it is a GROUP_BY without a number, which any number of values satisfies.
    #[must_use]
    pub fn is_open_group_by(&self) -> bool {
        matches!(self.operator, Operator::GroupBy(None))
    }

    /// Parses a constraint.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn new(words: &[String]) -> Result<Self, ConstraintError> {
        let (field, name, value) = match words {
            [field, name] if !field.is_empty() => (field, name, ""),
            [field, name, value] if !field.is_empty() => (field, name, value.as_str()),
            _ => return Err(ConstraintError::Malformed),
        };
        let number = || {
            let number = value.parse().ok().filter(|number| *number > 0);
            number.ok_or_else(|| ConstraintError::InvalidNumber {
                name: name.clone(),
                value: value.to_owned(),
            })
        };
        let operator = match (name.as_str(), value) {
            ("UNIQUE", "") => Operator::MaxPer(1),
            ("UNIQUE", _) => {
                return Err(ConstraintError::UnexpectedValue {
                    value: value.to_owned(),
                });
            }
            ("CLUSTER", "") => Operator::Cluster,
            ("GROUP_BY", "") => Operator::GroupBy(None),
            ("GROUP_BY", _) => Operator::GroupBy(Some(number()?)),
            ("MAX_PER", _) => Operator::MaxPer(number()?),
            ("IS" | "LIKE" | "UNLIKE", "") => {
                return Err(ConstraintError::MissingValue { name: name.clone() });
            }
            ("IS" | "CLUSTER", _) => Operator::Is(value.to_owned()),
            ("LIKE", _) => Operator::Like(Pattern::new(value)?),
            ("UNLIKE", _) => Operator::Unlike(Pattern::new(value)?),
            _ => {
                return Err(ConstraintError::UnknownOperator { name: name.clone() });
            }
        };
        Ok(Self {
            field: field.clone(),
            operator,
            text: words.join(":"),
        })
    }

    /// Records what is wrong with a list of constraints, which is the field at `path`.
    pub fn validate(constraints: &[Vec<String>], path: &str, violations: &mut Violations) {
        if constraints.len() > CONSTRAINTS_MAX {
            return violations.add(
                path,
                format!("has {}; the limit is {CONSTRAINTS_MAX}", constraints.len()),
            );
        }
        for (n, words) in constraints.iter().enumerate() {
            if let Err(why) = Self::new(words) {
                violations.add(format!("{path}({n})"), why);
            }
        }
    }

    /// Whether one more instance may go where the field has `value`, given how many each value has and how
    /// many are `wanted` in all.
    fn admits(&self, value: Option<&str>, placed: &BTreeMap<&str, usize>, wanted: usize) -> bool {
        // An agent that lacks the field satisfies only UNLIKE.
        let Some(value) = value else {
            return matches!(self.operator, Operator::Unlike(_));
        };
        let n_at_value = placed.get(value).copied().unwrap_or(0);
        match &self.operator {
            Operator::Is(expected) => {
                // Numbers are compared by value, so `2.0` is `2`.
                let number = |text: &str| text.parse::<Milli>().ok();
                expected == value || number(expected).is_some_and(|it| Some(it) == number(value))
            }
            // A match that takes too many steps gives `None`, which satisfies neither operator.
            Operator::Like(pattern) => pattern.matches(value) == Some(true),
            Operator::Unlike(pattern) => pattern.matches(value) == Some(false),
            Operator::Cluster => n_at_value > 0 || placed.is_empty(),
            // The code that places tasks does this spreading, since it knows which hosts are full.
            Operator::GroupBy(_) if self.is_spread_over_hosts() => true,
            Operator::GroupBy(n_values) => {
                let has_fewest = placed.values().all(|n_at_other| n_at_value <= *n_at_other);
                let are_all_values_used = placed.len() >= n_values.unwrap_or(1);
                if n_at_value == 0 || (has_fewest && are_all_values_used) {
                    return true;
                }
                n_values.is_some_and(|n| is_below_share(n_at_value, placed, wanted, n))
            }
            Operator::MaxPer(n) => n_at_value < *n,
        }
    }
}

/// Whether a value has less than its share of the `wanted` instances. Of 7 instances on 3 racks,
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

/// The constraints of an app or job, each with the number of tasks at each value of its field.
#[derive(Debug, Clone)]
pub struct ConstraintCounts<'a>(Vec<(&'a Constraint, BTreeMap<&'a str, usize>)>);

impl<'a> ConstraintCounts<'a> {
    /// Counts the tasks that are `placed`.
    pub fn new(constraints: &'a [Constraint], placed: impl Iterator<Item = &'a Host>) -> Self {
        let mut spread = Self(constraints.iter().map(|it| (it, BTreeMap::new())).collect());
        placed.for_each(|host| spread.add(host));
        spread
    }

    /// Counts one more task on `host`.
    pub fn add(&mut self, host: &'a Host) {
        for (constraint, placed) in &mut self.0 {
            if let Some(value) = host.value(&constraint.field) {
                *placed.entry(value).or_default() += 1;
            }
        }
    }

    /// The index of the first constraint that one more instance on `host` would violate.
    pub fn violated(&self, host: &Host, wanted: usize) -> Option<usize> {
        self.0.iter().position(|(constraint, placed)| {
            !constraint.admits(host.value(&constraint.field), placed, wanted)
        })
    }

    /// Counts the instances that share a GROUP_BY group with `host`.
    pub fn crowding(&self, host: &Host) -> usize {
        self.0
            .iter()
            .filter(|(constraint, _)| constraint.is_group_by())
            .filter_map(|(constraint, placed)| placed.get(host.value(&constraint.field)?))
            .sum()
    }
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
        let spread = ConstraintCounts::new(&constraints, placed.iter());
        let mut racks = vec!["a", "b", "ab", "2", "-"];
        racks.retain(|rack| spread.violated(&host(rack), 7).is_none());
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
