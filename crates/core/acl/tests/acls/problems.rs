//! Tests of errors and warnings for bad ACL files: each is one line and names the location.

use regency_acl::{Acls, Action};

use super::file;

#[test]
fn a_malformed_file_is_an_error() {
    for (text, expected) in [
        ("", "invalid JSON: EOF"),
        ("[]", "expected an object with lists"),
        ("{\n\"run_tasks\": [],\n}", "at line 3"),
        (
            r#"{"permissive": "no"}"#,
            r#"permissive: is "no"; write true or false"#,
        ),
        (r#"{"run_tasks": 3}"#, "run_tasks: is 3"),
        (
            r#"{"run_tasks": [{"principals": "ops"}]}"#,
            r#"run_tasks[0].principals: is "ops"; write"#,
        ),
        (
            r#"{"run_tasks": [{"principals": {"values": [1]}}]}"#,
            "values is [1]",
        ),
        (
            r#"{"run_tasks": [{"principals": {"type": "ANY"}, "roles": {}}]}"#,
            "run_tasks[0].users: is missing",
        ),
        (
            &file(true, Action::ViewFlags, &[("ops", "port")]),
            "view_flags[0].flags: type must be either NONE or ANY",
        ),
        (
            &file(true, Action::GetEndpoints, &[("ops", "/state")]),
            r#""/state" cannot be authorized; choose from /c"#,
        ),
    ] {
        let error = Acls::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains('\n'), "{error}");
    }
}

#[test]
fn what_never_applies_is_a_warning() {
    let roles = |entries| file(true, Action::ViewRoles, entries);
    for (text, expected) in [
        (
            r#"{"run_task": []}"#,
            r#"run_task: unknown, so it never applies; did you mean "run_tasks"?"#,
        ),
        (
            r#"{"run_tasks": [], "run_tasks": []}"#,
            "run_tasks: is given twice",
        ),
        (
            &roles(&[("type=none", "ANY")]),
            r#"did you mean type: "NONE"?"#,
        ),
        (&roles(&[("ops ", "ANY")]), "the same blanks"),
        (&roles(&[("ops", "x/*")]), r#"did you mean "x/%"?"#),
        (&roles(&[("ops", "")]), "view_roles[0].roles: has no values"),
        (
            &roles(&[("a,b", "x/%"), ("c", "x"), ("b", "x/y,x/z/%")]),
            "view_roles[2]: never applies, because view_roles[0]",
        ),
        (
            &roles(&[("NONE", "ANY"), ("ops", "ANY")]),
            "view_roles[1]: never applies",
        ),
    ] {
        let (_, warnings) = Acls::parse(text).unwrap();
        assert!(
            warnings.len() == 1 && warnings[0].to_string().contains(expected),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_denial_of_secrets_applies_or_is_a_warning() {
    let valid = ["bank/db", "/bank/db", "bank/%", "/bank/%"];
    let invalid = ["bank/*", "bank/", "bank//db", "bank%", "/%", "*"];
    for pattern in valid.into_iter().chain(invalid) {
        let text = file(true, Action::UseSecrets, &[("NONE", pattern)]);
        let (acls, warnings) = Acls::parse(&text).unwrap();
        let is_denied = !acls.allows(Some("shop"), Action::UseSecrets, Some("bank/db"));
        assert_eq!(
            [is_denied, warnings.is_empty()],
            [valid.contains(&pattern); 2],
            "{pattern}"
        );
    }
}
