//! Marathon placement constraints (`[field, operator, value]`): parsing and evaluation.
//!
//! The *field* is a property of an agent, such as its host name or the attribute `rack`. Some
//! operators look only at the agent's value of that field: `rack:IS:a`. Others also count the tasks
//! that are already *placed* at each value: `rack:MAX_PER:2` allows two tasks in each rack.

mod counts;
mod host;

pub use self::counts::ConstraintCounts;
pub use self::host::{GROUP_ATTRIBUTE, Host, Hosts};
use crate::Violations;
use crate::pattern::{InvalidPattern, Pattern};

/// Most constraints of one app or job. Each is evaluated on each agent, and may hold a compiled pattern.
const CONSTRAINTS_MAX: usize = 32;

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
        self.is_group_by_without_count() && matches!(&*self.field, "hostname" | "@hostname")
    }

    /// Whether it is a GROUP_BY without a number, which any number of values satisfies.
    #[must_use]
    pub fn is_group_by_without_count(&self) -> bool {
        matches!(self.operator, Operator::GroupBy(None))
    }
}
