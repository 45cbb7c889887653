//! The calls of the operator's machine program, and the leader's memory of their results.
//!
//! The *machine program* is an executable that manages machines, for example in a cloud. It is called as
//! `list`, `create NAME` or `destroy NAME`. The output of `list` is a *listing*. Waits are counted in
//! *rounds*, the passes of the scaler.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use regency_types::{ClusterTime, DurationMs};

use crate::name::MachineName;

/// Hexadecimal digits in the name of a machine, after that of the cluster.
const NAME_DIGITS: usize = 12;
/// The wait after a failed `create` or `destroy` doubles with each failure, up to this many rounds.
const RETRY_ROUNDS_MAX: u64 = 64;
/// The rounds between two listings.
const LIST_ROUNDS: u64 = 6;

/// The arguments of a call.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Print the names of all machines.
    List,
    /// Make sure that this machine exists.
    Create(MachineName),
    /// Make sure that it does not.
    Destroy(MachineName),
}

impl Operation {
    /// The first argument.
    #[must_use]
    pub const fn verb(&self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Create(_) => "create",
            Self::Destroy(_) => "destroy",
        }
    }

    /// The second argument.
    #[must_use]
    pub fn machine(&self) -> Option<&str> {
        match self {
            Self::List => None,
            Self::Create(name) | Self::Destroy(name) => Some(name.as_str()),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.verb())?;
        self.machine().map_or(Ok(()), |name| write!(f, " {name}"))
    }
}

/// A call that is due. Its result goes to [`Scaler::record`](crate::Scaler::record).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramCall {
    /// Its arguments.
    pub operation: Operation,
    /// Its environment variables.
    pub environment: BTreeMap<&'static str, String>,
}

/// A name such as `prod-3fa4c2d19b07`, from the highest bits of `random`. Each digit takes four bits.
pub(crate) fn machine_name(cluster: &str, random: u64) -> MachineName {
    let digits = random >> (64 - 4 * NAME_DIGITS);
    format!("{cluster}-{digits:0NAME_DIGITS$x}").as_str().into()
}

/// The reason why the output of `list` is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ListingError {
    #[error("it printed '{0:.80}', which is not a name that 'create' was given")]
    NameInvalid(String),
    #[error("it left out {0}, whose agent is connected")]
    MachineMissing(MachineName),
}

/// The machines of `cluster` in the output of `list`. Those of other clusters are skipped.
pub(crate) fn parse_listing(
    output: &str,
    cluster: &str,
) -> Result<BTreeSet<MachineName>, ListingError> {
    let mut names = BTreeSet::new();
    for word in output.trim_start_matches('\u{feff}').split_whitespace() {
        let parts = word.rsplit_once('-').filter(|(owner, digits)| {
            crate::request::check_name(owner).is_ok()
                && digits.len() == NAME_DIGITS
                && digits.chars().all(|it| it.is_ascii_hexdigit())
        });
        let (owner, _) = parts.ok_or_else(|| ListingError::NameInvalid(word.to_owned()))?;
        if owner == cluster {
            names.insert(word.into());
        }
    }
    Ok(names)
}

#[derive(Debug, Default)]
struct CallRecord {
    began: ClusterTime,
    is_running: bool,
    has_succeeded: bool,
    failure: Option<String>,
    n_failures: u32,
    rounds_to_wait: u64,
}

/// The result of a `list`.
#[derive(Debug)]
pub(crate) struct MachineListing {
    pub(crate) began: ClusterTime,
    pub(crate) output: String,
}

/// The calls of this leader, in memory only. The next leader repeats those that the replicated state still needs.
#[derive(Debug, Default)]
pub(crate) struct CallLog {
    calls: BTreeMap<Operation, CallRecord>,
    /// The listing that no round has checked yet.
    pub(crate) listing: Option<MachineListing>,
}

impl CallLog {
    /// Begins those of the `needed` calls that are due, and forgets all others. One machine has one call at a time.
    pub(crate) fn begin(
        &mut self,
        mut needed: Vec<ProgramCall>,
        running_max: usize,
        now: ClusterTime,
    ) -> Vec<ProgramCall> {
        let operations: BTreeSet<_> = needed.iter().map(|it| &it.operation).collect();
        self.calls
            .retain(|operation, record| record.is_running || operations.contains(operation));
        let running = self.calls.iter().filter(|(_, record)| record.is_running);
        // The machines that have a running call. `None` stands for `list`, which does not count against
        // `running_max`.
        let mut busy: BTreeSet<_> = running
            .map(|(operation, _)| operation.machine().map(str::to_owned))
            .collect();
        needed.retain(|ProgramCall { operation, .. }| {
            let record = self.calls.entry(operation.clone()).or_default();
            record.rounds_to_wait = record.rounds_to_wait.saturating_sub(1);
            let has_free_slot = || busy.iter().flatten().count() < running_max;
            // Only `list` is repeated after a success.
            let may_begin =
                *operation == Operation::List || (!record.has_succeeded && has_free_slot());
            if !may_begin || record.rounds_to_wait > 0 {
                return false;
            }
            let was_free = busy.insert(operation.machine().map(str::to_owned));
            if was_free {
                record.is_running = true;
                record.began = now;
            }
            was_free
        });
        needed
    }

    /// Records the output or failure of a call. A successful `list` stays running: its output is kept in `listing`, and
    /// the round that checks it calls `end`.
    pub(crate) fn record(&mut self, operation: &Operation, result: Result<String, ProgramError>) {
        match (result, self.calls.get(operation)) {
            (Ok(output), Some(&CallRecord { began, .. })) if *operation == Operation::List => {
                self.listing = Some(MachineListing { began, output })
            }
            (result, _) => self.end(operation, result.err().map(|error| error.0)),
        }
    }

    /// Ends a call, and sets the wait before the next call of the same operation.
    pub(crate) fn end(&mut self, operation: &Operation, failure: Option<String>) {
        let record = self.calls.entry(operation.clone()).or_default();
        record.n_failures = if failure.is_some() {
            record.n_failures + 1
        } else {
            0
        };
        record.rounds_to_wait = match operation {
            Operation::List => LIST_ROUNDS,
            _ => 2_u64
                .saturating_pow(record.n_failures)
                .min(RETRY_ROUNDS_MAX),
        };
        record.is_running = false;
        record.has_succeeded = failure.is_none();
        record.failure = failure;
    }

    /// Whether its last call succeeded.
    pub(crate) fn has_succeeded(&self, operation: &Operation) -> bool {
        self.calls.get(operation).is_some_and(|it| it.has_succeeded)
    }

    pub(crate) fn failure(&self, operation: &Operation) -> Option<&String> {
        self.calls.get(operation)?.failure.as_ref()
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (&Operation, &String)> {
        self.calls
            .iter()
            .filter_map(|(operation, it)| Some((operation, it.failure.as_ref()?)))
    }
}

/// A failed call of the machine program. All failures are retried alike; the text is shown to operators.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProgramError(pub String);

/// The settings of the machine program.
#[derive(Debug, Clone, Copy)]
pub struct ProgramSettings<'a> {
    /// The name of the cluster, with which those of its machines begin.
    pub cluster: &'a str,
    /// The time in which a machine must get its agent.
    pub boot_timeout: DurationMs,
    /// Most calls of `create` and `destroy` at the same time.
    pub calls_max: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_has_only_names_of_machines_and_only_ours_count() {
        let ours = machine_name("prod", 1 << 20);
        let theirs = machine_name("prod-eu", u64::MAX);
        assert_eq!(ours.as_str(), "prod-000000000010");
        let listed = parse_listing(&format!("\u{feff}{ours}\t{theirs}\r\n\n"), "prod");
        assert_eq!(listed, Ok([ours].into()));
        for nonsense in ["None", "prod-db", "[\"prod-000000000010", "Error: expired"] {
            assert!(parse_listing(nonsense, "prod").is_err(), "{nonsense}");
        }
    }
}
