//! Tests of the labels of marathon-lb.

use serde_json::{Value, json};

use super::{Cluster, assert_contains, routing};

const VHOST: &str = "HAPROXY_GROUP=external; HAPROXY_0_VHOST=a, B";

#[test]
fn a_virtual_host_gets_a_plain_router_and_one_for_tls() {
    let labels = format!(
        "{VHOST}; HAPROXY_0_PATH=/p; HAPROXY_0_REDIRECT_TO_HTTPS=true; HAPROXY_0_STICKY=true"
    );
    let cluster = Cluster::with_app(&labels);
    let rule = "(Host(`a`) || Host(`b`)) && (PathPrefix(`/p`))";
    let expected = json!({
        "shop_web~0": {"rule": rule, "service": "shop_web~0", "middlewares": ["shop_web~0"]},
        "shop_web~0~tls": {"rule": rule, "service": "shop_web~0", "tls": {}},
    });
    assert_eq!(cluster.routers(), expected);
    assert_eq!(
        cluster.balancer("shop_web~0")["sticky"],
        json!({"cookie": {}})
    );
    assert!(routing("/shop/web", &labels).warnings().is_empty());
}

#[test]
fn private_groups_and_ports_name_their_entry_points() {
    let mut cluster = Cluster::with_app(&format!(
        "{VHOST}; HAPROXY_0_GROUP=internal; HAPROXY_1_MODE=tcp"
    ));
    cluster.is_unrestricted = true;
    assert_eq!(
        cluster.routers()["shop_web~0"]["entryPoints"],
        json!(["internal"])
    );
    assert_eq!(
        cluster.document()["tcp"]["routers"]["shop_web~1"]["entryPoints"],
        json!(["port-19000"])
    );
}

#[test]
fn an_invalid_label_or_an_access_control_leaves_the_route_out() {
    for (key, value) in [
        ("VHOST", "a`) || Host(`b"),
        ("PATH", "/`)||Path(`/"),
        ("REDIRECT_TO_HTTPS", "ture"),
        ("BACKEND_NETWORK_ALLOWED_ACL", "127.0.0.1"),
    ] {
        let cluster = Cluster::with_app(&format!("{VHOST}; HAPROXY_0_{key}={value}"));
        assert_eq!(cluster.routers(), Value::Null);
        assert_contains(&cluster.problems("/shop/web"), key);
    }
}

#[test]
fn each_label_without_effect_is_warned_of() {
    for key in [
        "HAPROXY_0_PORT",
        "HAPROXY_0_BALANCE",
        "HAPROXY_7_VHOST",
        "HAPROXY_1_PATH",
        "HAPROXY_DEPLOYMENT_GROUP",
    ] {
        assert_contains(
            &routing("/a", &format!("{VHOST}; {key}=1"))
                .warnings()
                .concat(),
            key,
        );
    }
    for labels in [
        "HAPROXY_0_VHOST=a",
        "HAPROXY_GROUP=external",
        &format!("{VHOST}; HAPROXY_0_ENABLED=false"),
    ] {
        let routing = routing("/a", labels);
        assert!(!routing.is_routed());
        assert_eq!(routing.warnings().len(), 1);
    }
}
