//! The property that no history of other teams' labels changes the routes of a team.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::Cluster;

/// All its names contain `mine`.
const FIRST: &str =
    "R.mine.rule=Host(`mine.example`); R.mine.middlewares=mine; M.mine.compress=true;
    S.mine.loadbalancer.server.port=80; VIP_0=/mine:80";
const TEMPLATES: &[&str] = &[
    "R.$1.rule=Host(`$2.example`)",
    "R.$1.rule=Host(`$1.example`) || Host(`$2.example.`)",
    "R.$1.rule=Host(`$1.example`) && !Host(`$2.example`)",
    "R.$1.rule=Host(`$1.example`) || PathPrefix(`/mine`)",
    "R.$1.rule=Host(`$1.example`); R.$1.service=$2",
    "R.$1.rule=Host(`$1.example`); R.$1.middlewares=$2",
    "R.$1.rule=Host(`$1.example`); R.$1.tls.domains[0].sans=$2.example",
    "R.$1.mine=$2",
    "M.$1.compress=true",
    "M.$1.chain.middlewares=$2",
    "M.$1.errors.service=$2",
    "S.$1.loadbalancer.server.port=9000",
    "S.$1.middlewares=$2",
    "traefik.tcp.routers.t.rule=HostSNI(`$1.example`); traefik.tcp.routers.t.tls=true",
    "HAPROXY_GROUP=external; HAPROXY_0_VHOST=$1.example",
    "VIP_0=/$1:81",
];

fn labels() -> impl Strategy<Value = String> {
    let names = select(&["a", "b", "mine", "MINE"][..]);
    let references = select(&["a", "b", "mine", "Mine@http", "a\u{2551}mine"][..]);
    let label = (select(TEMPLATES), names, references).prop_map(|(template, name, reference)| {
        template.replace("$1", name).replace("$2", reference)
    });
    vec(label, 0..4).prop_map(|labels| labels.join(";"))
}

/// An app, its role and its labels.
fn change() -> impl Strategy<Value = (&'static str, &'static str, String)> {
    (
        select(&["/x", "/y", "/web-shop", "/mine"][..]),
        select(&["blog", "wiki"][..]),
        labels(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(58), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn other_teams_neither_change_nor_use_the_names_of_a_team(changes in vec(change(), 1..8)) {
        let mut cluster = Cluster::with_app(FIRST);
        let before = cluster.publish("/shop/web");
        prop_assert_eq!(before.routes.len(), 3);
        for (id, role, labels) in changes {
            cluster.apply(id, role, &labels);
            prop_assert_eq!(&cluster.publish("/shop/web"), &before);
            let other = cluster.publish(id);
            let published = format!("{:?} {:?}", other.routes, other.vips).to_lowercase();
            // The app `/mine` has names of its own with that word.
            prop_assert!(id == "/mine" || !published.contains("mine"), "{}", published);
            prop_assert_eq!(cluster.balancer("mine")["servers"].as_array().map(Vec::len), Some(1));
            prop_assert!(!other.problems.concat().contains("/shop/web"));
        }
    }

    #[test]
    fn a_registry_that_is_rebuilt_from_definitions_publishes_the_same(changes in vec(change(), 1..8)) {
        let mut cluster = Cluster::default();
        let mut stored = BTreeMap::new();
        for (id, role, labels) in changes {
            let withheld = cluster.apply(id, role, &labels);
            stored.insert(id, (role, labels, withheld));
        }
        let mut rebuilt = Cluster::default();
        for (id, (role, labels, withheld)) in stored.iter().rev() {
            rebuilt.load(id, role, labels, withheld.clone());
        }
        for id in stored.keys() {
            prop_assert_eq!(rebuilt.publish(id), cluster.publish(id));
        }
    }
}
