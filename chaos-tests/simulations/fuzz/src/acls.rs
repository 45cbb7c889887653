//! Fuzz target for ACL files: each error is one line, and the shortcuts for all objects and for any object agree with
//! the rule.

use regency_acl::{Acls, Action};

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let short = r#"{"permissive": "false", "set_quotas": [], "view_roles": [
        {"principals": {"values": "a"}, "roles": {"values": ["a/%", "a"]}},
        {"principals": {"type": "NONE"}, "roles": {"type": "ANY"}}]}"#;
    vec![
        include_bytes!("../../../../deploy/acls.json.example").into(),
        short.into(),
    ]
}

pub(crate) fn run(input: &[u8]) -> bool {
    let parsed = Acls::parse(&String::from_utf8_lossy(input));
    let problems = parsed
        .as_ref()
        .map_or_else(std::slice::from_ref, |(_, warnings)| warnings);
    assert!(
        problems.iter().all(|it| !it.to_string().contains('\n')),
        "{problems:?}"
    );
    let Ok((acls, _)) = parsed else { return false };
    for &action in Action::ALL {
        for principal in [None, Some("a")] {
            for object in [None, Some("a"), Some("a/b")] {
                let is_allowed = acls.allows(principal, action, object);
                assert!(is_allowed || !acls.allows_all(principal, action));
                assert!(!is_allowed || acls.allows_any(principal, action));
            }
        }
    }
    true
}
