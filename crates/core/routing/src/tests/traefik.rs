//! Tests of the labels `traefik.*` of one app.

use serde_json::{Value, json};

use super::{Cluster, assert_contains, instance, routing};

const RULE: &str = "R.web.rule=Host(`shop.example`)";

#[test]
fn an_app_without_labels_or_with_disabled_ones_has_no_route() {
    for labels in ["team=shop", &format!("{RULE}; traefik.enable=false")] {
        assert!(!routing("/shop/web", labels).is_routed());
        assert_eq!(Cluster::with_app(labels).document(), json!({}));
    }
}

#[test]
fn labels_become_typed_settings_in_the_spelling_of_traefik() {
    let cluster = Cluster::with_app(
        "Traefik.HTTP.Routers.Web.RULE=hOST(`a`); R.web.entrypoints=web, secure; R.web.priority=7; R.web.tls=true;
         R.web.tls.domains[10].main=c; R.web.tls.domains[2].sans[0]=b; R.web.middlewares=Zip@http,head;
         M.zip.compress=true; M.head.headers.customrequestheaders.X-Gone=",
    );
    let expected = json!({"http": {
        "routers": {"web": {
            "rule": "Host(`a`)", "entryPoints": ["web", "secure"], "priority": 7, "service": "shop_web",
            "middlewares": ["zip", "head"], "tls": {"domains": [{"sans": ["b"]}, {"main": "c"}]},
        }},
        "middlewares": {"zip": {"compress": {}}, "head": {"headers": {"customRequestHeaders": {"X-Gone": ""}}}},
        "services": {"shop_web": {"loadBalancer": {"servers": [{"url": "http://127.0.0.1:31000"}]}}},
    }});
    assert_eq!(cluster.document(), expected);
    assert_eq!(cluster.problems("/shop/web"), "");
}

#[test]
fn a_port_is_selected_by_index_name_or_declared_number() {
    for (selector, port) in [
        ("index:1", 31001),
        ("name:web", 31000),
        ("9000", 31001),
        ("19000", 31001),
    ] {
        let cluster = Cluster::with_app(&format!(
            "{RULE}; S.s.loadbalancer.server.port={selector}; S.s.loadbalancer.server.scheme=h2c"
        ));
        assert_eq!(cluster.routers()["web"]["service"], "s");
        assert_eq!(
            cluster.balancer("s"),
            json!({"servers": [{"url": format!("h2c://127.0.0.1:{port}")}]})
        );
    }
}

#[test]
fn servers_are_the_serving_instances_of_any_version() {
    let mut cluster = Cluster::with_app(RULE);
    let endpoints = cluster.endpoints.get_mut("/shop/web").unwrap();
    endpoints[0].serving = false;
    assert_eq!(cluster.balancer("shop_web"), json!({"servers": []}));

    let mut renamed = instance(3);
    renamed[0].port_name = Some("old".to_owned());
    let mut reordered = instance(2);
    reordered[1].port_name = reordered[0].port_name.take();
    cluster
        .endpoints
        .insert("/shop/web".to_owned(), [renamed, reordered].concat());
    assert_eq!(
        cluster.balancer("shop_web")["servers"],
        json!([{"url": "http://127.0.0.2:31001"}, {"url": "http://127.0.0.3:31000"}])
    );
}

#[test]
fn tcp_and_udp_services_get_a_port_of_their_protocol() {
    let mut cluster = Cluster::with_app(
        "traefik.tcp.routers.t.rule=HostSNI(`*`); traefik.udp.routers.u.entrypoints=dns",
    );
    assert_eq!(cluster.publish("/shop/web").problems.len(), 2);
    cluster.is_unrestricted = true;
    assert_eq!(cluster.problems("/shop/web"), "");
    for (protocol, address) in [("tcp", "127.0.0.1:31000"), ("udp", "127.0.0.1:31002")] {
        assert_eq!(
            cluster.document()[protocol]["services"]["shop_web"],
            json!({"loadBalancer": {"servers": [{"address": address}]}})
        );
    }
}

#[test]
fn a_router_is_left_out_with_anything_that_it_needs() {
    let deep = format!("R.web.rule={}Host(`a`)", "(".repeat(4000));
    let large = format!("R.web.tls.certresolver={}", "a".repeat(70_000));
    for (damage, reason) in [
        (
            "R.web.priority=high",
            "priority\" = \"high\": expected a whole",
        ),
        ("R.web.midlewares=m", "unknown or incomplete field"),
        ("traefik.http.router.web.tls=true", "PROTOCOL.KIND"),
        ("R.web@http.tls=true", "a name has"),
        ("R.web.RULE=Host(`b`)", "a different value"),
        ("R.web.tls=yes", "true or false"),
        ("R.web.tls.options=modern", "NAME@PROVIDER"),
        ("R.web.tls.domains.main=a", "an index"),
        ("R.web.entrypoints=a\u{2551}b", "\\u{2551}"),
        ("R.web.tls.certresolver=a\u{7f}", "\\u{7f}"),
        ("R.web.service=missing", "no app of this role"),
        ("R.web.rule=Host(`a`) /* */", "at byte 10"),
        ("R.web.rule=Host(\"\\x61\")", "backslash"),
        ("R.web.rule=Host(`a:80`)", "host names"),
        ("M.m.compress=false; M.m.basicauth.users=,", "one user"),
        ("M.m.compress=false; M.m.basicauth.realm=a", "one user"),
        (&deep, "nest deeper"),
        (&large, "the limits are"),
        ("M.m.compress=false", "exactly one type"),
        ("M.m.addprefix.prefix=/a", "exactly one type"),
        ("M.m.headers=true", "incomplete field"),
        ("M.m.retry.timeout=9999999h", "a duration"),
        ("M.m.plugin.a.b=c", "plugins"),
        ("M.m.compress=false; M.m.chain.middlewares=m", "cycle"),
        ("S.s.loadbalancer.server.port=22", "no such tcp port"),
        ("S.s.loadbalancer.server.port=53", "no such tcp port"),
        ("S.s.loadbalancer.healthcheck.interval=1ns", "100ms"),
        ("S.a.middlewares=m; S.b.middlewares=m", "several services"),
    ] {
        let mut cluster = Cluster::with_app(&format!(
            "{RULE}; R.web.middlewares=m; M.m.compress=true; {damage}"
        ));
        cluster.is_unrestricted = true;
        assert_eq!(cluster.routers(), Value::Null, "{damage}");
        assert_contains(&cluster.problems("/shop/web"), reason);
    }
}

#[test]
fn chains_cannot_multiply() {
    let chains: Vec<String> = (1..=30)
        .map(|level| format!("M.m{level}.chain.middlewares=m{0},m{0}", level - 1))
        .collect();
    let cluster = Cluster::with_app(&format!("M.m0.compress=true; {}", chains.join(";")));
    assert_eq!(cluster.publish("/shop/web").routes.len(), 6);
}

#[test]
fn reaching_beyond_the_owner_needs_the_permission() {
    for labels in [
        "R.web.rule=PathPrefix(`/`)",
        "R.web.rule=Host(`a`) && Path(`/a`) || Path(`/b`)",
        "R.web.rule=!Host(`a`)",
        "R.web.rule=Host(`*.example`)",
        "R.web.rule=HostRegexp(`a`)",
        "R.web.rule=Path(\"/Host(`a`)\")",
        "R.web.service=api@internal",
        "R.web.tls.options=modern@file",
        "S.s.loadbalancer.server.url=http://127.0.0.1:1",
        "S.s.loadbalancer.healthcheck.port=1",
        "S.s.loadbalancer.healthcheck.followredirects=true",
        "R.web.middlewares=m; M.m.basicauth.usersfile=users",
        "R.web.middlewares=m; M.m.forwardauth.address=http://127.0.0.1:1",
        "R.web.middlewares=m; M.m.ratelimit.redis.tls.insecureskipverify=false",
    ] {
        let mut cluster = Cluster::with_app(&format!("{RULE}; {labels}"));
        assert_eq!(cluster.routers(), Value::Null, "{labels}");
        assert_contains(&cluster.problems("/shop/web"), "administer_cluster");
        cluster.is_unrestricted = true;
        assert!(cluster.routers()["web"].is_object(), "{labels}");
    }
}

#[test]
fn a_rule_with_a_host_in_each_alternative_needs_no_permission() {
    for (rule, syntax) in [
        ("Host(`a`) && (Path(`/a`) || !Path(`/b`))", None),
        ("Path(`/`) && Host(\"a\") || Host(`b`)", None),
        ("Host(`a`, `b`)", Some("v2")),
    ] {
        let routers = Cluster::with_app(&format!("R.web.rule={rule}")).routers();
        assert_eq!(routers["web"]["rule"], rule);
        assert_eq!(routers["web"]["ruleSyntax"].as_str(), syntax);
    }
}

#[test]
fn labels_without_effect_are_warned_of() {
    for (labels, reason) in [
        ("traefik.frontend.rule=Host:a", "Traefik 1"),
        ("traefik.portIndex=1", "Traefik 1"),
        ("traefik.docker.network=a", "another provider"),
        ("traefik.enable=true", "NAME.rule"),
        ("R.a.tls=false; R.a.tls.certresolver=a", "turns it off"),
    ] {
        assert_contains(&routing("/a", labels).warnings().concat(), reason);
    }
}

#[test]
fn a_misspelled_prefix_is_a_problem_and_any_other_a_warning() {
    for (prefix, is_misspelled) in [
        ("treafik", true),
        ("Traffic", true),
        ("trafik", true),
        ("traefik2", false),
        ("_traefik", false),
        ("com.example", false),
    ] {
        let labels = format!("{prefix}.http.routers.web.rule=Host(`a`)");
        let problems = Cluster::with_app(&labels).problems("/shop/web");
        let warnings = routing("/shop/web", &labels).warnings().concat();
        assert_eq!(!problems.is_empty(), is_misspelled, "{prefix}");
        assert_eq!(warnings.is_empty(), is_misspelled, "{prefix}");
        assert_contains(&(problems + &warnings), "begins with `traefik.`");
    }
    for labels in ["treafik.enable=false", "treafik.http.router.web.rule=a"] {
        assert_contains(&Cluster::with_app(labels).problems("/shop/web"), "left out");
    }
    let joined = routing("/shop/web", "traefik_HTTP.Routers.web.rule=a");
    assert_contains(&joined.warnings().concat(), "no effect");
    for labels in [
        "traffic.enable=true; traffic.http.limit=10",
        "traefik.enable=false; treafik.http.routers.web.rule=Host(`a`)",
    ] {
        assert_eq!(Cluster::with_app(labels).problems("/shop/web"), "");
        assert!(routing("/shop/web", labels).warnings().is_empty());
    }
}

#[test]
fn an_upgrade_loses_the_hosts_and_vips_that_it_no_longer_names() {
    for (earlier, later, lost) in [
        ("R.a.rule=Host(`a`)", "R.b.rule=Host(`A`)", ""),
        (
            "R.a.rule=Host(`a`) || Host(`b`)",
            "R.a.rule=Host(`a`)",
            "a route for the host \"b\"",
        ),
        (
            "HAPROXY_GROUP=external; HAPROXY_0_VHOST=a",
            "HAPROXI_GROUP=external; HAPROXY_0_VHOST=a",
            "a route for the host \"a\"",
        ),
        (
            "R.a.rule=Host(`a`)",
            "R.a.rule=Host(`b`) && !Host(`a`); R.a.tls.domains[0].main=a",
            "a route for the host \"a\"",
        ),
        (
            "R.a.rule=Host(`a`); R.a.tls.domains[0].main=b",
            "R.a.rule=Host(`a`)",
            "",
        ),
        ("R.a.rule=Host(`a`); R.a.typo=1", "", ""),
        ("R.a.rule=Path(`/a`)", "", "any route"),
        ("VIP_0=/db:1", "VIP_1=/db:1", ""),
        ("VIP_0=/db:1", "VIP_0=/db:2", "the VIP db:1"),
    ] {
        let publish = |labels| {
            let mut cluster = Cluster::with_app(labels);
            cluster.is_unrestricted = true;
            cluster.publish("/shop/web")
        };
        let addresses =
            crate::NameRegistry::default().lost_addresses([&publish(earlier), &publish(later)]);
        assert_eq!(addresses.concat(), lost, "{earlier} -> {later}");
    }
}

#[test]
fn messages_hide_credentials() {
    for labels in [
        "treafik.http.middlewares.m.basicauth.users=ann:sesame",
        "M.m.basicauth.user=ann:sesame",
        "M.m.basic.list=ann:$apr1$sesame",
        "M.m.forwardauth.address=http://ann:sesame@127.0.0.1:1",
        "R.r.rule=Header(`X-Key`, `sesame`)",
        "HAPROXY_GROUP=external; HAPROXY_0_VHOST=a; HAPROXY_0_AUTH=realm:ann:sesame",
    ] {
        let problems = Cluster::with_app(labels).problems("/shop/web");
        assert_contains(&problems, "value hidden");
        assert!(!problems.contains("sesame"), "{problems}");
    }
}

#[test]
fn a_reference_to_the_provider_that_labels_came_from_is_warned_of() {
    let warnings = |provider| {
        routing(
            "/a",
            &format!("R.a.rule=Host(`a`); R.a.middlewares=b, c@{provider}"),
        )
        .warnings()
        .concat()
    };
    assert_contains(&warnings("marathon"), "remove `@marathon`");
    assert_eq!(warnings("file"), "");
}

#[test]
fn a_path_whose_router_is_left_out_is_closed_unless_another_app_serves_it() {
    let routers = "R.site.rule=Host(`a`); R.admin.rule=Host(`a`) && PathPrefix(`/admin`)";
    let closed = |cluster: &Cluster| {
        let routers = cluster.routers().as_object().unwrap().clone();
        routers
            .into_iter()
            .find(|(name, _)| name.ends_with("~closed"))
    };
    for fault in [
        "R.admin.middleware=auth",
        "R.admin.middlewares=auth; M.auth.basicauth.user=a:b",
        "R.admin.middlewares=auth; M.auth.forwardauth.address=http://auth",
    ] {
        let mut cluster = Cluster::with_app(&format!("{routers}; {fault}"));
        let (name, router) = closed(&cluster).unwrap();
        assert_eq!(
            router,
            json!({"rule": "Host(`a`) && PathPrefix(`/admin`)", "service": name})
        );
        assert_eq!(cluster.balancer(&name), json!({"servers": []}));
        cluster.apply(
            "/stable",
            "shop",
            "R.other.rule=Host(`a`) && PathPrefix(`/admin`)",
        );
        cluster.apply(
            "/stranger",
            "bank",
            "R.b.rule=Host(`a`) && Path(`/`); R.b.typo=1",
        );
        assert_eq!(closed(&cluster), None);
    }
}

#[test]
fn a_named_pattern_selects_the_syntax_of_traefik_2() {
    let syntax = |matcher| {
        Cluster::with_app(&format!("R.a.rule=Host(`a`) && {matcher}")).routers()["a"]["ruleSyntax"]
            .clone()
    };
    assert_eq!(syntax("hostregexp(`{host:.+}`)"), "v2");
    assert!(syntax("HostRegexp(`a{1,2}(?:b)`)").is_null());
}
