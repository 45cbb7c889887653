//! Tests of changes to a table, and of the targets of stable ports.

use std::sync::Arc;

use regency_api::endpoints::{AppPort, Endpoint, EndpointList, HostKind, ItemKey, StablePort};

use super::fixtures::{TASK, apply, endpoint, heartbeat, list, table};
use crate::table::UpdateError;

#[test]
fn only_a_complete_list_of_another_cluster_may_have_a_lower_index() {
    let table = table(&list(5));
    assert!(matches!(
        apply(&table, &list(4)),
        Err(UpdateError::Older(5))
    ));
    let mut restored = EndpointList {
        cluster: "restored".into(),
        ..list(1)
    };
    assert_eq!(apply(&table, &restored).unwrap().index, 1);
    restored.complete = false;
    assert!(matches!(
        apply(&table, &restored),
        Err(UpdateError::Incomplete)
    ));
}

#[test]
fn a_heartbeat_is_no_change_and_a_repeated_task_no_copy() {
    let first = table(&list(1));
    assert_eq!(
        apply(&first, &heartbeat(2)).unwrap().revision,
        first.revision
    );
    let second = apply(&first, &list(2)).unwrap();
    assert!(Arc::ptr_eq(
        first.tasks.iter().next().unwrap(),
        second.tasks.iter().next().unwrap()
    ));
}

#[test]
fn removed_and_unlisted_items_leave_every_index() {
    let mut list = list(1);
    list.endpoints.push(endpoint(TASK, 31001));
    list.stable_ports.push(StablePort {
        port: 21000,
        ..StablePort::default()
    });
    let full = table(&list);
    assert_eq!(full.tasks.n_endpoints, 2);
    let removed = vec![
        ItemKey::Task {
            framework: "apps".into(),
            task: TASK.into(),
        },
        ItemKey::App {
            id: "/shop/db".into(),
        },
        ItemKey::StablePort { port: 21000 },
        ItemKey::Host {
            kind: HostKind::BuiltinFramework,
            id: "apps".into(),
        },
    ];
    for line in [
        EndpointList {
            removed,
            ..heartbeat(2)
        },
        EndpointList {
            complete: true,
            ..heartbeat(2)
        },
    ] {
        let empty = apply(&full, &line).unwrap();
        assert_eq!(empty.tasks.n_endpoints, 0);
        assert!(empty.tasks.by_app.get("/shop/db").is_empty());
        assert!(empty.tasks.by_instance_tag.get("eyzep-s0").next().is_none());
        assert!(!empty.tasks.by_dns_name.has_names_below("shop"));
        assert!(!empty.apps.by_dns_name.has_names_below("shop"));
        assert!(empty.hosts.frameworks_by_domain.get("marathon").is_empty());
        assert!(empty.port_targets().is_empty());
    }
}

#[test]
fn a_stable_port_leads_only_to_serving_tcp_endpoints_of_its_role_and_name() {
    let mut list = list(1);
    list.endpoints.extend([
        Endpoint {
            serving: false,
            ..endpoint("starting", 1)
        },
        Endpoint {
            role: "other".into(),
            ..endpoint("foreign", 2)
        },
        Endpoint {
            protocol: Some("udp".into()),
            ..endpoint("udp", 3)
        },
        Endpoint {
            port_name: Some("admin".into()),
            ..endpoint("admin", 4)
        },
    ]);
    let backends = vec![AppPort {
        app: "/shop/db".into(),
        port_name: "pg".into(),
    }];
    list.stable_ports.push(StablePort {
        port: 21000,
        role: "shop".into(),
        backends,
        vip: None,
        ..StablePort::default()
    });
    assert_eq!(
        table(&list).port_targets()[&21000].backends,
        ["127.0.1.1:31000".parse().unwrap()]
    );
}

#[test]
fn a_vip_pools_the_ports_of_each_configuration_without_a_doubtful_minority() {
    let of = |app: &str, port: &str, number| Endpoint {
        app: Some(app.into()),
        config: Some(port.into()),
        port_name: Some(port.into()),
        doubtful: app == "/sick",
        ..endpoint(&format!("task{number}"), number)
    };
    let mut list = list(1);
    list.endpoints = vec![
        of("/db", "pg", 1),
        of("/db", "old", 2),
        of("/sick", "pg", 3),
    ];
    let backends = ["/db", "/sick"].map(|app| AppPort {
        app: app.into(),
        port_name: "pg".into(),
    });
    list.stable_ports.push(StablePort {
        port: 21000,
        role: "shop".into(),
        backends: backends.into(),
        other_ports: [("/db".into(), [("old".into(), "old".into())].into())].into(),
        vip: None,
    });
    let target = table(&list).port_targets().remove(&21000).unwrap();
    assert_eq!(
        Vec::from_iter(target.backends.iter().map(|it| it.port())),
        [1, 2]
    );
}
