//! Tests of names that several apps claim.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Cluster, assert_contains};

const SHOP: &str =
    "R.r.rule=Host(`a`); S.s.loadbalancer.server.port=80; M.m.compress=true; VIP_0=/v:80";

#[test]
fn the_first_owner_keeps_its_names_until_the_newcomer_applies_after_it() {
    let mut cluster = Cluster::with_app(SHOP);
    let before = cluster.document();
    let withheld = cluster.apply("/web-shop", "blog", SHOP);
    // Stored definitions have these strings.
    let stored = [
        "dns:web-shop",
        "host:a",
        "http.middlewares:m",
        "http.routers:r",
        "http.services:s",
        "vip:v",
    ];
    assert_eq!(Vec::from_iter(withheld), stored);
    assert_eq!(cluster.document(), before);
    assert_contains(&cluster.problems("/web-shop"), "apply again");
    assert!(cluster.apply("/shop/web", "shop", SHOP).is_empty());

    cluster.registry.remove("/shop/web");
    assert_eq!(cluster.document(), json!({}));
    cluster.apply("/web-shop", "blog", SHOP);
    assert_eq!(cluster.problems("/web-shop"), "");
}

#[test]
fn stored_conflicts_publish_neither_side() {
    for (role, reason) in [("blog", "neither"), ("shop", "differently")] {
        let mut cluster = Cluster::with_app(SHOP);
        cluster.load("/other", role, "R.r.rule=Host(`b`)", BTreeSet::new());
        assert_eq!(cluster.routers(), Value::Null);
        assert_contains(&cluster.problems("/shop/web"), reason);
        assert_contains(&cluster.problems("/other"), reason);
    }
}

#[test]
fn apps_of_one_owner_share_services_middlewares_and_vips() {
    let mut cluster = Cluster::with_app(SHOP);
    cluster.apply(
        "/canary",
        "shop",
        "S.s.loadbalancer.server.weight=3; R.c.rule=Host(`a`); R.c.middlewares=m; VIP_0=/v:80",
    );
    assert_eq!(cluster.problems("/canary"), "");
    assert_eq!(cluster.publish("/canary").vips.len(), 1);
    assert_eq!(
        cluster.balancer("s"),
        json!({"servers": [{"url": "http://127.0.0.1:31000"}, {"url": "http://127.0.0.2:31000", "weight": 3}]})
    );
}

#[test]
fn a_copy_with_another_host_gets_no_requests_of_the_original() {
    for (rule, n_servers) in [("Host(`b`)", 1), ("Host(`a`) || Host(`b`)", 2)] {
        let mut cluster = Cluster::with_app(SHOP);
        cluster.apply("/staging", "shop", &SHOP.replace("Host(`a`)", rule));
        let servers = cluster.balancer("s")["servers"].clone();
        assert_eq!(servers.as_array().unwrap().len(), n_servers, "{rule}");
        let is_reported = cluster.problems("/staging").contains("gets no requests");
        assert_eq!(is_reported, n_servers == 1, "{rule}");
    }
}

#[test]
fn a_shared_route_stays_up_while_its_apps_change_in_turn() {
    let version = |number: usize| {
        format!("{SHOP}; R.r.priority={number}; S.s.loadbalancer.sticky.cookie.maxage={number}")
    };
    let mut cluster = Cluster::default();
    let orders = [
        ["/a", "/b", "/c"],
        ["/a", "/b", "/c"],
        ["/c", "/a", "/b"],
        ["/b", "/a", "/c"],
    ];
    for (number, order) in orders.into_iter().enumerate() {
        for id in order {
            cluster.apply(id, "shop", &version(number));
            assert!(cluster.routers()["r"].is_object());
            assert_eq!(
                cluster.balancer("s")["servers"].as_array().unwrap().len(),
                cluster.endpoints.len()
            );
        }
        assert_eq!(cluster.routers()["r"]["priority"], number);
        assert_eq!(order.map(|id| cluster.problems(id)).concat(), "");
    }
}

#[test]
fn a_newcomer_of_the_same_owner_does_not_replace_a_router() {
    let mut cluster = Cluster::with_app(SHOP);
    let withheld = cluster.apply("/a", "shop", "R.r.rule=Host(`b`)");
    assert_eq!(Vec::from_iter(withheld), ["rank:http.routers:r=1"]);
    cluster.apply("/shop/web", "shop", SHOP);
    assert_eq!(cluster.routers()["r"]["rule"], "Host(`a`)");
    assert_contains(&cluster.problems("/a"), "settings of the app /shop/web");
}

#[test]
fn an_app_that_changes_its_owner_leaves_shared_names_behind() {
    let mut cluster = Cluster::with_app(SHOP);
    let before = cluster.document();
    cluster.apply("/b", "shop", SHOP);
    cluster.apply("/b", "blog", SHOP);
    assert_eq!(cluster.document(), before);
}

#[test]
fn no_router_has_the_name_of_a_copy_that_traefik_makes() {
    let mut cluster = Cluster::with_app(SHOP);
    cluster.apply(
        "/blog",
        "blog",
        "R.web-r.rule=Host(`b`); R.web-web-r.rule=Host(`c`); R.my-blog.rule=Host(`d`)",
    );
    let routers = cluster.routers();
    let names: Vec<_> = routers.as_object().unwrap().keys().collect();
    assert_eq!(names, ["my-blog", "r", "web-r~~1", "web-web-r~~2"]);
}
