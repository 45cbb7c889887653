//! Tests of tasks with upstreams, beside a real forwarder.

use std::net::{Ipv4Addr, TcpListener};

use clap::{Args, Command, FromArgMatches};
use regency_forwarder::{Forwarder, ForwarderFlags, InheritedSockets, PortTarget};
use regency_testkit::wait::until_true;
use regency_types::ClusterId;
use regency_wire::upstreams::LABEL;
use serde_json::json;

use crate::common::agent::Agent;
use crate::common::master::Master;

async fn run_task(master: &Master, name: &str, port: u16, state: &'static str) -> String {
    let upstreams = json!({"DB": {"port": port, "role": "*", "app": "/db", "port_name": "pg"}});
    let task = json!({
        "name": name, "task_id": {"value": name}, "agent_id": {"value": "a"}, "command": {"value": "true"},
        "labels": {"labels": [{"key": LABEL, "value": upstreams.to_string()}]}});
    let generation = master.launch_info(serde_json::from_value(task).expect("a task"));
    let updates = master.wait_for(name, generation, state).await;
    updates.last().expect("an update").message().to_owned()
}

async fn until_reported(master: &Master, ports: &[u32]) {
    until_true("the discovery is reported", || {
        master.with(|memory| {
            memory
                .discovery
                .as_ref()
                .is_some_and(|it| it.unbound_ports == ports)
        })
    })
    .await;
}

#[tokio::test]
async fn a_task_starts_only_when_the_discovery_holds_its_ports() {
    // The agents of other tests must not find this discovery.
    let cluster = ClusterId(uuid::Uuid::new_v4().as_u128());
    let master = Master::leader();
    master.change(|behavior| behavior.cluster = cluster.0);
    let mut agent = Agent::new(&[master.address.to_string()]);
    agent.add_flags(&["--upstreams-timeout", "5s"]);
    agent.start();
    // While it is bound, the kernel gives this port to no other test.
    let reservation = tokio::net::TcpSocket::new_v4().unwrap();
    reservation.set_reuseaddr(true).unwrap();
    reservation.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = reservation.local_addr().unwrap();
    let occupant = TcpListener::bind(address).unwrap();
    let port = address.port();
    let message = run_task(&master, "missing", port, "TASK_FAILED").await;
    assert!(message.contains("need `regency discovery`"), "{message}");

    let matches =
        ForwarderFlags::augment_args(Command::new("discovery")).get_matches_from(["discovery"]);
    let flags = ForwarderFlags::from_arg_matches(&matches).unwrap();
    let work_dir = tempfile::tempdir().unwrap();
    let forwarder = Forwarder::start(
        &flags,
        address.ip(),
        work_dir.path(),
        InheritedSockets::default(),
    )
    .unwrap();
    forwarder.update(&cluster.to_string(), [(port, PortTarget::default())].into());
    until_reported(&master, &[port.into()]).await;
    let message = run_task(&master, "occupied", port, "TASK_FAILED").await;
    assert!(
        message.contains(&format!("cannot bind stable port {address}")),
        "{message}"
    );

    drop(occupant);
    until_reported(&master, &[]).await;
    run_task(&master, "served", port, "TASK_FINISHED").await;

    // A restart of both changes nothing at the masters, unless it outlasts the agent's grace.
    agent.stop().await;
    forwarder.shutdown().await;
    let restart = std::time::Instant::now();
    let attach = agent.start_and_attach(&master).await;
    assert!(attach.faults.unwrap().discovery.is_some() || restart.elapsed().as_secs() >= 10);
}
