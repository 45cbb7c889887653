//! Tests of DNS names and VIPs.

use serde_json::json;

use super::{Cluster, assert_contains};
use crate::{VipHost, to_dns_label};

#[test]
fn names_become_dns_labels_as_in_mesos_dns() {
    assert_eq!(to_dns_label("_My.App/é 1-"), "my-app1");
    assert_eq!(to_dns_label("$-"), "");
    let head = "a".repeat(61);
    assert_eq!(to_dns_label(&format!("{head}---bcd")), format!("{head}bc"));
}

#[test]
fn a_dns_name_belongs_to_one_app_even_of_one_owner() {
    let mut cluster = Cluster::with_app("");
    cluster.apply("/web-shop", "shop", "");
    assert_eq!(
        cluster.publish("/shop/web").dns_names,
        ["web.shop", "web-shop"]
    );
    assert!(cluster.publish("/web-shop").dns_names.is_empty());
    assert_contains(&cluster.problems("/web-shop"), "another app");
}

#[test]
fn vips_have_the_names_of_dcos_and_a_stable_stored_form() {
    for (value, stored) in [
        ("/db:5432", json!({"name": "db"})),
        ("My_db.shop:5432", json!({"name": "my-db.shop"})),
        ("/shop/db:5432", json!({"name": "shopdb"})),
        ("192.0.2.1:5432", json!({"address": "192.0.2.1"})),
    ] {
        let vips = Cluster::with_app(&format!("VIP_1={value}"))
            .publish("/shop/web")
            .vips;
        assert_eq!(
            vips[0].host,
            serde_json::from_value::<VipHost>(stored).unwrap()
        );
        assert_eq!((vips[0].port, vips[0].port_name.as_str()), (5432, "1"));
    }
}

#[test]
fn an_unusable_vip_is_a_problem() {
    for (port, value) in [
        (0, "/db"),
        (0, "/db:0"),
        (0, "/:80"),
        (0, "127.0.0.1:80"),
        (0, "192.0.2.256:80"),
        (0, "[::1]:80"),
        (2, "/udp:53"),
    ] {
        let publication = Cluster::with_app(&format!("VIP_{port}={value}")).publish("/shop/web");
        assert_eq!(publication.vips, []);
        assert_contains(&publication.problems.concat(), value);
    }
}
