//! The problems of agent groups: maxima that are reached, machines that do not come, orphans and a failing program.
//!
//! The *machine program* is the operator's executable that creates, lists and destroys the machines of the groups. An
//! *orphan* is a machine that the program lists but that belongs to no group; the API has these in the field `strays`.

use regency_api::problems::{Problem, ProblemArea, Severity};
use regency_api::scaling::GroupList;
use regency_workload::Rights;

/// The problems in the status of the agent groups. Only administrators see what the machine program has printed.
#[must_use]
pub fn list(status: &GroupList, rights: &dyn Rights) -> Vec<Problem> {
    // With `None` instead of an app, this checks the right to view the tasks of all users.
    let is_administrator = || rights.may_view(None);
    let mut problems = Vec::new();
    let mut add = |runbook: &str, subject: &str, message: String| {
        problems.push(Problem {
            area: ProblemArea::Agents,
            message,
            runbook: runbook.to_owned(),
            severity: Severity::Warning,
            subject: subject.to_owned(),
        });
    };
    for group in &status.groups {
        let name = &group.name;
        if group.at_maximum {
            add(
                "scaling-at-maximum",
                name,
                format!(
                    "agent group {name}: waiting work needs more than its maximum of {}",
                    group.max
                ),
            );
        }
        if let Some(failure) = &group.failure {
            let failure = if is_administrator() {
                failure
            } else {
                "its machines do not come"
            };
            add(
                "machines-missing",
                name,
                format!("agent group {name}: {failure}"),
            );
        }
    }
    for name in &status.strays {
        add(
            "machine-orphans",
            name,
            format!(
                "machine {name} is an orphan: it exists, and belongs to no agent group; it is left alone until its agent attaches to a group, or 'regency agents group destroy-orphan {name}'"
            ),
        );
    }
    if let Some(first) = status.program_failures.first() {
        let cause = if is_administrator() {
            first
        } else {
            "an administrator can see why"
        };
        add(
            "machine-program-fails",
            "cluster",
            format!("the machine program fails: {cause}"),
        );
    }
    problems
}
