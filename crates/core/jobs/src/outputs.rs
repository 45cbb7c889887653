//! Outputs: the lines `KEY=VALUE` that a task writes to the file `$REGENCY_OUTPUT`, and that become variables of the runs
//! that depend on it. The agent sends the file with the task's last update, so they are committed with its success.

use regency_agent_core::OUTPUT_OF_REMOVED_SANDBOX;
use regency_workload::template::Labels;

use crate::Catalog;
use crate::conditions::all_ancestors;
use crate::run::Run;
use crate::spec::{GangTooLarge, JobSpec, check_gang_bytes};
use crate::task_info::{GANG_VARIABLES, LOCAL_GANG_VARIABLES};
use crate::workflow::in_dependency_order;

/// The message of an attempt that fails although its command did its work, which must therefore not be repeated.
pub(crate) const SANDBOX_REMOVED_MESSAGE: &str =
    "Command succeeded, but its sandbox was removed, and $REGENCY_OUTPUT with it";
const BYTE_ORDER_MARK: char = '\u{feff}';
/// A run gets at most the full outputs of so many others.
const INHERITED_RUNS_MAX: usize = 8;
/// Prefixes of Regency's own variables, and of those of ld.so(8) and bash.
const RESERVED_PREFIXES: [&str; 6] = [
    "REGENCY_",
    "MESOS_",
    "MARATHON_",
    "LIBPROCESS_",
    "LD_",
    "BASH",
];
/// Regency's own variables, and those by which shells, the C library and interpreters find or run
/// code.
const RESERVED_NAMES: [&str; 32] = [
    "HOST",
    "CUDA_VISIBLE_DEVICES",
    "NVIDIA_VISIBLE_DEVICES",
    "PATH",
    "HOME",
    "IFS",
    "PS4",
    "SHELLOPTS",
    "GCONV_PATH",
    "GLIBC_TUNABLES",
    "PYTHONHOME",
    "PYTHONPATH",
    "PYTHONUSERBASE",
    "PYTHONWARNINGS",
    "NODE_PATH",
    "NODE_OPTIONS",
    "PERLLIB",
    "PERL5LIB",
    "PERL5OPT",
    "RUBYLIB",
    "RUBYOPT",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
    "CLASSPATH",
    "R_PROFILE",
    "R_PROFILE_USER",
    "R_LIBS",
    "LUA_INIT",
    "LUA_PATH",
    "LUA_CPATH",
    "ZDOTDIR",
];

/// The reason why outputs are refused. No message quotes a value, since a reader of the run may
/// lack the right to read its sandbox.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OutputError {
    #[error("$REGENCY_OUTPUT {0}")]
    Syntax(#[from] SyntaxError),
    #[error("{SANDBOX_REMOVED_MESSAGE}")]
    SandboxRemoved,
    #[error(
        "$REGENCY_OUTPUT sets {name}, which has another value from another index; put $REGENCY_INDEX into the name"
    )]
    Conflict { name: String },
    #[error(
        "$REGENCY_OUTPUT of all indexes has {bytes} bytes; the limit is {limit} (--job-output-bytes-max)"
    )]
    TooLarge { bytes: usize, limit: usize },
    #[error(
        "the outputs of the steps before it have {bytes} bytes; the limit is {limit}, {INHERITED_RUNS_MAX} times --job-output-bytes-max"
    )]
    InheritedTooLarge { bytes: usize, limit: usize },
    #[error("with the outputs of the steps before it, {0}")]
    Gang(#[from] GangTooLarge),
}

/// A fault in the file that a task has written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SyntaxError {
    #[error("is not UTF-8 at byte {0}")]
    NotUtf8(usize),
    #[error(
        "line {line} is not KEY=VALUE with a key of letters, digits and '_'; a value has one line"
    )]
    NotAssignment { line: usize },
    #[error("line {line} sets {name}, which is reserved; choose another name")]
    ReservedName { line: usize, name: String },
    #[error("line {line} has a control character in the value of {name}")]
    ControlCharacter { line: usize, name: String },
}

/// Adds the file of an attempt that succeeded to its run, whole or not at all. If no other run depends on this one, the
/// file is only checked.
pub(crate) fn record(run: &mut Run, file: &[u8]) -> Result<(), OutputError> {
    let is_unknown = file == OUTPUT_OF_REMOVED_SANDBOX;
    if is_unknown && run.has_children {
        return Err(OutputError::SandboxRemoved);
    }
    let mut outputs = parse(file)?;
    if outputs.is_empty() || !run.has_children {
        run.has_lost_outputs |= is_unknown || !outputs.is_empty();
        return Ok(());
    }
    // The outputs that other indexes of the run have written are merged in, and must agree.
    for (name, value) in &run.outputs {
        let merged_value = outputs.entry(name.clone()).or_insert_with(|| value.clone());
        if merged_value != value {
            return Err(OutputError::Conflict { name: name.clone() });
        }
    }
    let limit = run.limits.output_bytes;
    let bytes = size(&outputs);
    if bytes > limit {
        return Err(OutputError::TooLarge { bytes, limit });
    }
    run.outputs = outputs;
    Ok(())
}

/// The outputs of all runs that `run` depends on. A run overrides those that it depends on.
pub(crate) fn inherited(catalog: &Catalog, run: &Run) -> Labels {
    let mut ancestor_runs = all_ancestors(catalog, run);
    if ancestor_runs.iter().all(|it| it.outputs.is_empty()) {
        return Labels::new();
    }
    // This fixes the order of ancestors that do not depend on each other, and so whose value of a name wins.
    ancestor_runs.sort_by_key(|it| &it.key.job);
    let ordered = in_dependency_order(ancestor_runs, |child, parent| {
        child.parents.iter().any(|it| it.id == parent.key.job)
    });
    ordered
        .into_iter()
        .flat_map(|it| it.outputs.clone())
        .collect()
}

/// Checks that the tasks of a run can be launched with the outputs that it inherits.
pub(crate) fn check_inherited(
    catalog: &Catalog,
    job: &JobSpec,
    run: &Run,
) -> Result<(), OutputError> {
    let mut variables = inherited(catalog, run);
    if variables.is_empty() {
        return Ok(());
    }
    let limit = INHERITED_RUNS_MAX * run.limits.output_bytes;
    let bytes = size(&variables);
    if bytes > limit {
        return Err(OutputError::InheritedTooLarge { bytes, limit });
    }
    variables.extend(run.origin.env.clone());
    Ok(check_gang_bytes(job, &variables)?)
}

/// The bytes of the shortest file with these values. Each line has a `=`, and all but the last a
/// newline.
pub(crate) fn size(values: &Labels) -> usize {
    let lines = values
        .iter()
        .map(|(name, value)| name.len() + value.len() + 2);
    lines.sum::<usize>().saturating_sub(1)
}

fn parse(file: &[u8]) -> Result<Labels, SyntaxError> {
    let text = str::from_utf8(file).map_err(|error| SyntaxError::NotUtf8(error.valid_up_to()))?;
    let mut values = Labels::new();
    for (number, line) in (1..).zip(text.trim_start_matches(BYTE_ORDER_MARK).lines()) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let Some((name, value)) = line.split_once('=').filter(|(name, _)| is_name(name)) else {
            return Err(SyntaxError::NotAssignment { line: number });
        };
        if is_reserved(name) {
            return Err(SyntaxError::ReservedName {
                line: number,
                name: name.to_owned(),
            });
        }
        if value.contains(|it: char| it.is_control() && it != '\t') {
            return Err(SyntaxError::ControlCharacter {
                line: number,
                name: name.to_owned(),
            });
        }
        values.insert(name.to_owned(), value.to_owned());
    }
    Ok(values)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|it: char| !it.is_ascii_digit())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
}

fn is_reserved(name: &str) -> bool {
    RESERVED_PREFIXES.iter().any(|it| name.starts_with(it))
        || [&RESERVED_NAMES[..], &GANG_VARIABLES, &LOCAL_GANG_VARIABLES]
            .iter()
            .any(|names| names.contains(&name))
}
