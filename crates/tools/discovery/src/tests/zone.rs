//! Tests of the records of each kind of name.

use regency_api::endpoints::{Endpoint, EndpointList, HostKind, StablePort, Vip};

use super::fixtures::{TASK, app, endpoint, host, list, table};
use crate::zone::{ResolvedHosts, Zone};

/// Each line has a name and its records, or `nodata`, `nxdomain` or `unresolved`.
fn assert_records(list: &EndpointList, lines: &str) {
    let zone = Zone {
        table: &table(list),
        resolved_hosts: &ResolvedHosts::new(),
        own_addresses: &[[127, 0, 0, 1].into()],
        vip_address: &|_| Some([11, 0, 0, 7].into()),
    };
    for line in lines.lines() {
        let (name, expected) = line.trim().split_once(' ').unwrap();
        let records = zone.lookup(name);
        let hosts = Vec::from_iter(records.as_listed_records(name).map(|it| it.host)).join(" ");
        let actual = match hosts.as_str() {
            _ if !records.exists => "nxdomain",
            _ if records.is_unresolved() => "unresolved",
            "" => "nodata",
            hosts => hosts,
        };
        assert_eq!(actual, expected, "{name}");
        if hosts.is_empty() {
            continue;
        }
        assert_eq!(
            zone.all_names().contains(format!("{name}.").as_str()),
            name.ends_with(".mesos"),
            "{name}"
        );
        for parent in name.match_indices('.').map(|(dot, _)| &name[dot + 1..]) {
            assert!(
                parent == "directory" || zone.lookup(parent).exists,
                "{parent}"
            );
        }
    }
}

#[test]
fn the_cluster_has_the_names_of_mesos_dns() {
    assert_records(
        &list(1),
        "leader.mesos 127.0.0.10
         master.mesos 127.0.0.2 127.0.0.10
         master0.mesos 127.0.0.2
         master2.mesos nxdomain
         master00.mesos nxdomain
         master01.mesos nxdomain
         master+0.mesos nxdomain
         slave.mesos 127.0.1.1
         ns1.mesos 127.0.0.1
         marathon.mesos 127.0.0.10
         _leader._udp.mesos leader.mesos.:5050
         _slave._tcp.mesos slave.mesos.:5050
         _framework._tcp.marathon.mesos marathon.mesos.:5050",
    );
}

#[test]
fn an_app_has_the_names_of_mesos_dns_and_dcos() {
    let mut list = list(1);
    let vip = Some(Vip::Named {
        name: "db.x".into(),
        offset: 7,
        port: 5432,
    });
    list.stable_ports.push(StablePort {
        vip,
        ..StablePort::default()
    });
    assert_records(
        &list,
        "db.shop.marathon.mesos 127.0.1.1
         db-shop.marathon.slave.mesos 127.0.1.1
         db.shop-eyzep-s0.marathon.mesos 127.0.1.1
         web-eyzep-s0.marathon.mesos nxdomain
         hop.marathon.mesos nxdomain
         _db-shop._tcp.marathon.mesos db-shop-eyzep-s0.marathon.mesos.:31000
         _pg._db.shop._tcp.marathon.mesos db.shop-eyzep-s0.marathon.mesos.:31000
         _db-shop._udp.marathon.slave.mesos db-shop-eyzep-s0.marathon.slave.mesos.:31000
         _db-shop._udp.marathon.mesos nodata
         _http._db-shop._tcp.marathon.mesos nodata
         db-shop.marathon.agentip.dcos.thisdcos.directory 127.0.1.1
         db-shop.marathon.autoip.dcos.thisdcos.directory 127.0.1.1
         db-shop.marathon.containerip.dcos.thisdcos.directory 127.0.2.1
         db.x.marathon.l4lb.thisdcos.directory 11.0.0.7
         web.marathon.l4lb.thisdcos.directory nxdomain",
    );
}

#[test]
fn an_instance_that_is_not_serving_has_only_its_own_name() {
    let mut list = list(1);
    list.endpoints[0].serving = false;
    assert_records(
        &list,
        "db-shop.marathon.mesos nodata
         _db-shop._tcp.marathon.mesos nodata
         db-shop-eyzep-s0.marathon.mesos 127.0.1.1",
    );
}

#[test]
fn an_unmapped_port_is_paired_with_the_address_of_the_container() {
    let mut list = list(1);
    list.endpoints[0].address = Some([127, 0, 2, 1].into());
    assert_records(
        &list,
        "db-shop.marathon.mesos 127.0.2.1
         _db-shop._tcp.marathon.slave.mesos nodata",
    );
    list.endpoints.push(Endpoint {
        port_name: None,
        ..endpoint(TASK, 80)
    });
    assert_records(
        &list,
        "_pg._db-shop._tcp.marathon.mesos db-shop-eyzep-s0.marathon.containerip.dcos.thisdcos.directory.:31000",
    );
}

#[test]
fn a_task_without_discovery_info_has_a_mangled_name_and_both_protocols() {
    let mut list = list(1);
    list.hosts.push(host(
        HostKind::Framework,
        "f",
        "My_Spark.prod",
        "driver.invalid",
    ));
    list.endpoints.push(Endpoint {
        app: None,
        framework: "f".into(),
        has_discovery_info: false,
        ..endpoint(TASK, 7)
    });
    assert_records(
        &list,
        "db-shop.my-spark.prod.mesos 127.0.1.1
         db.shop.my-spark.prod.mesos nxdomain
         _db-shop._udp.my-spark.prod.mesos db-shop-eyzep-s0.my-spark.prod.slave.mesos.:7
         my-spark.prod.mesos unresolved",
    );
}

#[test]
fn no_other_task_or_framework_adds_to_the_names_of_an_app_or_the_cluster() {
    let mut list = list(1);
    let other = |framework: &str, name: &str| Endpoint {
        app: None,
        framework: framework.into(),
        name: name.into(),
        address: Some([127, 6, 6, 6].into()),
        ..endpoint(name, 666)
    };
    for framework in [
        "Marathon",
        "shop.marathon",
        "db-shop.marathon",
        "marathon.slave",
        "slave",
        "leader",
        "master0",
        "apps",
    ] {
        if framework != "apps" {
            list.hosts
                .push(host(HostKind::Framework, framework, framework, "127.6.6.6"));
        }
        let names = [
            "db",
            "db.shop",
            "db-shop.marathon",
            "db-shop-eyzep-s0",
            "pg._db-shop",
            "idle",
        ];
        list.endpoints
            .extend(names.map(|name| other(framework, name)));
    }
    list.apps.extend([
        app("/idle", &["idle"]),
        app("/withheld", &[]),
        app("/twin", &["db-shop-eyzep-s0"]),
    ]);
    list.endpoints
        .extend(["withheld", "twin"].map(|name| Endpoint {
            app: Some(format!("/{name}")),
            ..other("apps", name)
        }));
    assert_records(
        &list,
        "leader.mesos 127.0.0.10
         master0.mesos 127.0.0.2
         slave.mesos 127.0.1.1
         marathon.mesos 127.0.0.10
         db.shop.marathon.mesos 127.0.1.1
         db-shop.marathon.mesos 127.0.1.1
         db-shop.marathon.slave.mesos 127.0.1.1
         db-shop-eyzep-s0.marathon.mesos 127.0.1.1
         _pg._db-shop._tcp.marathon.mesos db-shop-eyzep-s0.marathon.mesos.:31000
         idle.marathon.mesos nodata
         withheld.marathon.mesos nxdomain",
    );
}

#[test]
fn the_name_of_an_instance_fits_into_a_label() {
    let name = "x".repeat(60);
    let instance = format!("{}-eyzep-s0.marathon.mesos", &name[..54]);
    let list = EndpointList {
        apps: vec![app("/shop/db", &[&name])],
        ..list(1)
    };
    assert_records(
        &list,
        &format!("_{name}._tcp.marathon.mesos {instance}.:31000\n{instance} 127.0.1.1"),
    );
}
