//! Tests with nftables and a stand-in for systemd. Each runs again in a child, with its own network or environment.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::process;

use regency_api::endpoints::Vip;
use regency_testkit::prerequisites::{has_programs, has_root};
use regency_testkit::wait::eventually;

use super::*;
use crate::link::Gateway;

const CHILD_VARIABLE: &str = "REGENCY_TEST_CHILD";

fn shell(script: &str) -> process::Command {
    let mut command = process::Command::new("sh");
    command.args(["-ec", script]);
    command
}

/// A command in whose script `"$@"` is the current test.
fn child(script: &str) -> process::Command {
    let mut command = shell(script);
    command
        .env(CHILD_VARIABLE, "1")
        .arg("sh")
        .arg(std::env::current_exe().unwrap());
    command.args(["--exact", std::thread::current().name().unwrap()]);
    command
}

fn run(command: &mut process::Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn sockets_come_from_and_go_to_the_store_of_systemd() {
    let mut fixture = Fixture::new();
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let inherited = std::io::stdin().as_fd().try_clone_to_owned().unwrap();
        fixture.ports[0] = std::net::TcpListener::from(inherited).local_addr().unwrap();
        let mut queued = TcpStream::connect(fixture.ports[0]).await.unwrap();
        let forwarder = fixture
            .serve(&["--forward-shutdown-timeout=0s"], &[backend(1).await])
            .await;
        assert_eq!(next_byte(&mut queued).await, Ok(1));
        let remaining = (fixture.ports[0].port(), PortTarget::default());
        forwarder.update(&fixture.cluster, [remaining].into());
        eventually(async || assert!(greeting(fixture.ports[1]).await.is_err())).await;
        return forwarder.shutdown().await;
    }
    let path = fixture.work_dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let receiver = std::thread::spawn(move || {
        let messages = [[0; 100]; 3].map(|mut buffer| {
            let length = systemd.recv(&mut buffer).unwrap();
            String::from_utf8(buffer[..length].to_vec()).unwrap()
        });
        (messages, systemd)
    });
    let stored = std::net::TcpListener::bind(fixture.ports[0]).unwrap();
    let name = format!("stable-port-127.0.0.1-{}", fixture.ports[0].port());
    run(
        child(r#"export LISTEN_PID=$$ LISTEN_FDS=1; exec "$@" 3<&0"#)
            .env("LISTEN_FDNAMES", &name)
            .env("NOTIFY_SOCKET", path)
            .stdin(OwnedFd::from(stored)),
    );
    let ([stored @ .., removed], systemd) = receiver.join().unwrap();
    assert!(
        stored.contains(&format!("FDSTORE=1\nFDNAME={name}\n")),
        "{stored:?}"
    );
    assert!(
        removed.starts_with("FDSTOREREMOVE=1") && !removed.contains(&name),
        "{removed}"
    );
    systemd.set_nonblocking(true).unwrap();
    assert!(
        systemd.recv(&mut [0]).is_err(),
        "a shutdown removes nothing"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn vips_work_from_host_and_container_and_are_repaired() {
    if std::env::var_os(CHILD_VARIABLE).is_none() {
        if has_root() && has_programs(&["nft", "ip", "unshare", "bash"]) {
            assert!(run(&mut child(r#"exec unshare --net "$@""#)).contains("1 passed"));
        }
        return;
    }
    run(&mut shell(
        "ip link add br0 up type bridge; ip link set lo up; ip address add 192.0.2.1/24 dev br0",
    ));
    let fixture = Fixture::new();
    let vip = Vip::Named {
        name: "db".to_owned(),
        offset: 7,
        port: 5432,
    };
    let forwarder = fixture.start(&["--vip-range=198.18.0.0/16", "--forward-shutdown-timeout=0s"]);
    let address = SocketAddr::from((forwarder.vip_address(&vip).unwrap(), 5432));
    let mut targets = fixture.targets(&[backend(b'a').await]);
    targets.first_entry().unwrap().get_mut().vip = Some(vip);
    forwarder.update(&fixture.cluster, targets);
    eventually(async || {
        assert_eq!(
            greeting(address).await,
            Ok(b'a'),
            "{:?}",
            forwarder.problems()
        )
    })
    .await;
    assert_eq!(
        greeting((address.ip(), 80).into()).await,
        Err(io::ErrorKind::ConnectionRefused)
    );

    let mut older = established(address).await;
    let gateway = Some(Gateway("192.0.2.1/24".parse().unwrap()));
    fixture
        .confirm(&Request {
            gateway,
            ..Request::default()
        })
        .await;
    let container = format!(
        "unshare --net bash -ec '
            ip link add eth0 type veth peer name veth0 netns {host}
            nsenter --net --target {host} ip link set veth0 master br0 up
            ip link set eth0 up; ip address add 192.0.2.2/24 dev eth0; ip route add default via 192.0.2.1
            head -c 1 </dev/tcp/198.18.0.7/5432'",
        host = process::id()
    );
    assert_eq!(run(&mut shell(&container)), "a");
    older.write_u8(7).await.unwrap();
    assert_eq!(next_byte(&mut older).await, Ok(7));

    let has_rule = || run(&mut shell("nft list ruleset")).contains("198.18.0.7");
    run(&mut shell("nft delete table ip regency"));
    eventually(async || assert!(has_rule())).await;
    assert_eq!(greeting(address).await, Ok(b'a'));
    forwarder.shutdown().await;
    assert!(has_rule());
}
