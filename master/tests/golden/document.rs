//! Generator and test of `docs/frameworks/mesos-differences.md`, which is made from the list of differences.

use std::fmt::Write as _;
use std::path::PathBuf;

use crate::coverage::{AGENTS, CAPTURED, Coverage, FRAMEWORKS, OPERATORS};
use crate::differences::{AGENT_DIFFERENCES, DIFFERENCES, Difference, SCHEDULER_DIFFERENCES};

/// Set to regenerate the document.
const WRITE: &str = "REGENCY_WRITE_DOCS";

const HEAD: &str = "\
# Differences in responses from Mesos

Requests captured from a real Apache Mesos 1.11 are replayed on every change, and the responses compared: status,
headers that clients use, error texts, and every key of a body with its type. Additional keys do not count. This page
lists all differences with their reasons. The tests (`master/tests/golden`, `master/src/api/golden.rs` and
`agent/tests/agents/golden.rs`) fail if a listed difference no longer exists, or if the number of equal responses changes.

Differences in behaviour that no single response shows, such as what survives a failover, are in
[mesos-behaviour.md](mesos-behaviour.md).

This page is generated: `REGENCY_WRITE_DOCS=1 cargo test -p regency-master --test golden`.

In the tables `*` matches anything, and `$` is the root of the body.
";

const NOT_COMPARED: &str = "
Two further recordings are neither counted nor replayed: the session of a `pymesos` scheduler, which is tested in
`chaos-tests/clients/pymesos`, and messages of the native driver, which is not supported.
";

fn document_path() -> PathBuf {
    PathBuf::from(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/frameworks/mesos-differences.md"
    ))
}

fn document() -> String {
    let mut out = HEAD.to_owned();
    out.push_str(&coverage_section());
    for (title, list) in [
        ("Operators: calls, legacy endpoints, events", DIFFERENCES),
        ("Frameworks: calls and events", SCHEDULER_DIFFERENCES),
        ("Agents: legacy endpoints", AGENT_DIFFERENCES),
    ] {
        let _ = write!(out, "\n## {title}\n\n");
        if list.is_empty() {
            out.push_str("None.\n");
            continue;
        }
        out.push_str("| request | difference | reason |\n|---|---|---|\n");
        for one in list {
            let _ = writeln!(out, "{}", row(one));
        }
    }
    out
}

/// Folders of events, which are no exchanges of their own.
const EVENT_FOLDERS: [&str; 3] = [
    "framework-stream",
    "framework-stream-older",
    "operator-stream",
];
/// The subscription that the events for operators came on. Those of frameworks have shapes.
const OPERATORS_SUBSCRIPTION: usize = 1;

/// The number of exchanges that are replayed.
fn count_shapes() -> usize {
    let of = |folder: &str| -> usize {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(folder);
        let situations = std::fs::read_dir(folder).expect("there are shapes");
        let situations = situations.map(|entry| entry.expect("a folder").path());
        situations
            .filter(|path| !EVENT_FOLDERS.iter().any(|events| path.ends_with(events)))
            .map(|path| {
                std::fs::read_dir(path)
                    .expect("shapes of a situation")
                    .count()
            })
            .sum()
    };
    of("tests/golden/shapes") + of("../agent/tests/golden") + OPERATORS_SUBSCRIPTION
}

/// The section on how much is compared.
fn coverage_section() -> String {
    let mut out = format!(
        "\n## Coverage\n\n\
         {CAPTURED} requests with their responses were captured, and {} of them are replayed. The table \
         also counts\nthe events of the captured streams, once for each type of event and kind of framework.\n\n\
         | responses for | compared | equal | with differences listed below |\n|---|---|---|---|\n",
        count_shapes()
    );
    let all = [
        ("operators", OPERATORS),
        ("frameworks", FRAMEWORKS),
        ("agents", AGENTS),
    ];
    let sum = |of: fn(&Coverage) -> usize| all.iter().map(|(_, one)| of(one)).sum();
    let total = Coverage {
        compared: sum(|one| one.compared),
        equal: sum(|one| one.equal),
    };
    for (of, Coverage { compared, equal }) in all.into_iter().chain([("all", total)]) {
        let differ = compared - equal;
        let _ = writeln!(out, "| {of} | {compared} | {equal} | {differ} |");
    }
    out.push_str(NOT_COMPARED);
    out
}

fn row(one: &Difference) -> String {
    let code = |list: &[&str]| {
        let list: Vec<String> = list.iter().map(|one| format!("`{one}`")).collect();
        list.join(", ")
    };
    let what = match one.paths {
        ["*"] => "the whole response".to_owned(),
        paths => code(paths),
    };
    format!("| {} | {what} | {} |", code(one.cases), one.reason)
}

#[test]
fn the_document_is_that_of_the_list() {
    if std::env::var_os(WRITE).is_some() {
        std::fs::write(document_path(), document()).expect("the document can be written");
    }
    let there = std::fs::read_to_string(document_path()).expect("there is a document");
    let expected = document();
    let differing = there.lines().zip(expected.lines()).find(|(a, b)| a != b);
    assert!(
        there == expected,
        "docs/frameworks/mesos-differences.md is outdated; regenerate it with {WRITE}=1. First difference: {differing:?}"
    );
}
