//! Tests of the file, and of the choice of a rule.

use serde_json::{Value, json};

use super::*;

fn file() -> Value {
    json!({
        "pages_url": "https://regency.example",
        "providers": [
            {"name": "ci", "issuer": "https://ci.example"},
            {"name": "staff", "issuer": "https://id.example", "client_id": "pages", "client_secret": "hunter2", "device_client_id": "cli"},
        ],
        "rules": [
            {"provider": "ci", "audience": "prod", "claims": {"repository_id": 7, "ref": ["main", "release"]}, "principal": "shop"},
            {"provider": "ci", "audience": "test", "claims": {"repository_id": "7"}, "principal": "shop-test"},
            {"provider": "staff", "claims": {"groups": "shop"}, "principal": "shop"},
            {"provider": "staff", "claims": {"/realm/roles": "ops", "email_verified": true}, "principal": "admin"},
        ],
    })
}

#[test]
fn a_token_gets_the_principal_of_a_rule_whose_audience_and_claims_all_fit() {
    let sign_on = SignOn::parse(&file().to_string()).unwrap();
    let both = json!({"aud": ["cli"], "groups": ["x", "shop"], "realm": {"roles": ["ops"]}, "email_verified": true});
    for (provider, claims, chosen, expected) in [
        (
            0,
            json!({"aud": "prod", "repository_id": "7", "ref": "release"}),
            None,
            "shop",
        ),
        (
            0,
            json!({"aud": "test", "repository_id": 7, "ref": "main"}),
            None,
            "shop-test",
        ),
        (
            0,
            json!({"aud": "prod", "repository_id": "7", "ref": "main2"}),
            None,
            "its claim 'ref' is \"main2\"",
        ),
        (
            0,
            json!({"aud": "test", "repository_id": "77"}),
            None,
            "its claim 'repository_id' is \"77\"",
        ),
        // The claims of one provider mean nothing at another.
        (
            1,
            json!({"aud": "prod", "repository_id": "7", "ref": "main"}),
            None,
            "its claim 'aud' is \"prod\"",
        ),
        (
            1,
            json!({"aud": "pages"}),
            None,
            "it lacks the claim 'groups'",
        ),
        (
            1,
            both.clone(),
            None,
            "several principals: admin, shop; choose one",
        ),
        (1, both.clone(), Some("admin"), "admin"),
        (1, both, Some("shop-test"), "only: admin, shop"),
    ] {
        let result = sign_on.rule_for(&sign_on.providers[provider], &claims, chosen);
        match result {
            Ok(rule) => assert_eq!(rule.principal, expected, "{claims}"),
            Err(error) => assert!(
                expected.contains(' ') && error.to_string().ends_with(expected),
                "{claims}: {error}"
            ),
        }
    }
}

#[test]
fn a_mistake_is_named_with_its_place_and_never_with_the_secret() {
    for (pointer, value, message) in [
        (
            "/pages_url",
            json!("http://regency.example"),
            "pages_url is \"http://",
        ),
        (
            "/pages_url",
            json!("https://regency.example/ui"),
            "leave out the path",
        ),
        (
            "/providers/0/issuer",
            json!("http://ci.example"),
            "providers[0].issuer is",
        ),
        (
            "/providers/0/issuer",
            json!("https://id.example"),
            "providers[1] repeats",
        ),
        (
            "/providers/1/client_secret",
            json!(["hunter2"]),
            "providers[1].client_secret must",
        ),
        (
            "/rules/0/provider",
            json!("cd"),
            "rules[0].provider is \"cd\"",
        ),
        (
            "/rules/0/audience",
            Value::Null,
            "rules[0].audience is needed",
        ),
        (
            "/rules/0/claims",
            json!({}),
            "rules[0].claims must name the holder",
        ),
        (
            "/rules/0/claims",
            json!({"aud": "prod"}),
            "rules[0].claims must name the holder",
        ),
        (
            "/rules/0/claims/ref",
            json!([]),
            "rules[0].claims.ref is []",
        ),
        ("/rules/0/claims/ref", json!(""), "rules[0].claims.ref is"),
        (
            "/rules/0/principal",
            json!(" shop"),
            "rules[0].principal is",
        ),
        (
            "/rules/1",
            json!({"principals": "shop"}),
            "unknown field `principals`",
        ),
    ] {
        let mut file = file();
        *file.pointer_mut(pointer).unwrap() = value;
        let error = SignOn::parse(&file.to_string()).unwrap_err();
        assert!(
            error.contains(message) && !error.contains("hunter2"),
            "{error}"
        );
    }
    let printed = format!("{:?}", SignOn::parse(&file().to_string()).unwrap());
    assert!(!printed.contains("hunter2"), "{printed}");
}
