//! Tests of untidy input: empty environment variables, stray characters, log level aliases, pasted URLs.

use std::process::Output;

use regency_testkit::loopback::unique_address;

fn regency(args: &[&str], variables: &[(&str, &str)]) -> Output {
    crate::program::command()
        .args(args)
        .env_remove("REGENCY_MASTERS")
        .envs(variables.iter().copied())
        .output()
        .expect("the binary runs")
}

/// Fails with this status and a message that contains all of these.
fn assert_refused(args: &[&str], variables: &[(&str, &str)], status: i32, parts: &[&str]) {
    let output = regency(args, variables);
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(
        output.status.code(),
        Some(status),
        "{args:?} {variables:?}: {error}"
    );
    for part in parts {
        assert!(
            error.contains(part),
            "{args:?} {variables:?}: no '{part}' in: {error}"
        );
    }
}

#[test]
fn a_variable_with_nothing_in_it_is_not_set() {
    let logs = [("REGENCY_LOG", ""), ("REGENCY_LOG_FORMAT", "")];
    assert!(regency(&["version"], &logs).status.success());
    assert_refused(
        &["discovery"],
        &[("REGENCY_MASTERS", "")],
        2,
        &["not provided", "--masters"],
    );
}

#[test]
fn a_stray_character_reaches_the_parser_and_is_escaped_in_its_error() {
    for (stray, escaped) in [
        ("\r", r"\u000d"),
        ("\x1b", r"\u001b"),
        ("\u{200b}", r"\u200b"),
        ("\u{feff}", r"\ufeff"),
        ("\"", "\""),
    ] {
        for args in [
            &["version"][..],
            &["version", "--json"],
            &["service", "scale", "web", "2"],
        ] {
            let (last, others) = args.split_last().expect("a word");
            let word = format!("{last}{stray}");
            assert_refused(
                &[others, &[&word]].concat(),
                &[],
                2,
                &[&format!("'{last}{escaped}'")],
            );
        }
        let file = format!("{stray}absent.pem{stray}");
        let variables = [("REGENCY_TLS_CA", file.as_str())];
        assert_refused(
            &["ps"],
            &variables,
            1,
            &[&format!("{escaped}absent.pem{escaped}")],
        );
    }
}

#[test]
fn log_level_aliases_are_accepted_and_invalid_levels_are_named() {
    let known = [("REGENCY_LOG", "WARNING"), ("REGENCY_LOG_FORMAT", "JSON")];
    assert!(regency(&["version"], &known).status.success());
    assert_refused(
        &["version"],
        &[("REGENCY_LOG", "wran")],
        2,
        &["'wran'", "--log-filter"],
    );
}

#[test]
fn the_address_of_a_master_may_come_from_a_browser() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("saved.snapshot");
    let file = file.to_str().expect("UTF-8");
    // An unused port: bound, and closed again.
    let free = std::net::TcpListener::bind((unique_address(), 0)).expect("loopback");
    let address = free.local_addr().expect("bound").to_string();
    drop(free);
    let pasted = format!("http://{address}/, ");
    let tried = format!("(cannot connect to {address})");
    assert_refused(
        &["snapshot", "save", "--masters", &pasted, file],
        &[],
        1,
        &[&tried],
    );
    let list = ["members", "list", "--masters"];
    for (wrong, part) in [
        ("h", "no port"),
        ("ftp://h:1", "scheme"),
        ("zk://h:1", "ZooKeeper"),
    ] {
        assert_refused(
            &[&list[..], &[wrong]].concat(),
            &[],
            2,
            &[wrong, part, "HOST:HTTP_PORT"],
        );
    }
}
