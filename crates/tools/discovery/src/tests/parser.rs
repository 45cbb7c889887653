//! Tests of the incremental parser, and of the compact forms that it makes.

use std::sync::Arc;

use regency_api::endpoints::{Endpoint, RouteObject, StablePort};
use serde_json::json;

use super::fixtures::{TASK, apply_text, endpoint, list, table};
use crate::table::{Table, UpdateError};

#[test]
fn a_list_is_kept_exactly_despite_escapes_whitespace_and_unknown_fields() {
    let mut list = list(1);
    list.endpoints.push(Endpoint {
        port_index: 1,
        serving: false,
        labels: [("apps".into(), r#"ä"}],{\"#.into())].into(),
        ..endpoint(TASK, 31001)
    });
    list.apps[0].routes.push(RouteObject {
        settings: json!({"endpoints": [{"weight": 0.1}]}),
        ..RouteObject::default()
    });
    list.stable_ports.push(StablePort::default());
    let mut line = json!(list);
    line["apps_v2"] = json!([{"id": "/other"}]);
    line["later"] = json!({"apps": {"id": "/other"}});
    let table = apply_text(&Table::default(), &format!("{line:#}")).unwrap();
    assert_eq!(
        serde_json::to_string(&table).unwrap(),
        serde_json::to_string(&list).unwrap()
    );
}

#[test]
fn an_invalid_line_is_refused() {
    for end in [
        "[{}{}]}",
        "[{},]}",
        "[{]]}",
        "[1]}",
        "[{",
        "[{}]",
        "[]}}",
        r#"[{"port":""}]}"#,
        r#"{"a":{}}}"#,
    ] {
        let line = format!(r#"{{"cluster":"c","index":1,"complete":true,"endpoints":{end}"#);
        let result = apply_text(&Table::default(), &line);
        assert!(matches!(result, Err(UpdateError::Invalid(_))), "{end}");
    }
}

#[test]
fn tasks_share_equal_parts_and_may_have_one_tag() {
    let mut list = list(1);
    list.endpoints.push(Endpoint {
        framework: "other".into(),
        ..endpoint(TASK, 31001)
    });
    let table = table(&list);
    let tasks = Vec::from_iter(table.tasks.by_instance_tag.get("eyzep-s0"));
    assert_eq!(tasks.len(), 2);
    assert!(Arc::ptr_eq(&tasks[0].agent, &tasks[1].agent));
    assert!(Arc::ptr_eq(
        &tasks[0].endpoints[0].spec,
        &tasks[1].endpoints[0].spec
    ));
}
