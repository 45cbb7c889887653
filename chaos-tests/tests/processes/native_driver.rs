//! Test of a framework on the native Mesos driver (libprocess): it gets an error instead of waiting for ever.

use regency_chaos_tests::cluster::Cluster;
use regency_testkit::wait::PATIENCE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Reads until these bytes have come, and returns all as text.
async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(end) {
        let more = timeout(PATIENCE, stream.read_buf(&mut read)).await;
        let more = more.expect("an answer in time").expect("a connection");
        assert_ne!(more, 0, "no '{end}' in {}", String::from_utf8_lossy(&read));
    }
    String::from_utf8_lossy(&read).into_owned()
}

#[tokio::test]
async fn a_native_driver_is_sent_an_error_at_its_own_address() {
    let cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let master = cluster.masters().remove(0);
    let driver = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let pid = format!("scheduler-1@{}", driver.local_addr().expect("bound"));

    // As libprocess writes it: without a host, and in chunks. An empty SUBSCRIBE.
    let request = format!(
        "POST /master/mesos.scheduler.Call HTTP/1.1\r\nUser-Agent: libprocess/{pid}\r\nLibprocess-From: {pid}\r\n\
         Connection: Keep-Alive\r\nHost: \r\nTransfer-Encoding: chunked\r\n\r\n4\r\n\x10\x01\x1a\x00\r\n0\r\n\r\n"
    );
    let mut calls = TcpStream::connect(&master).await.expect("a master");
    let written = calls.write_all(request.as_bytes()).await;
    written.expect("a connection");

    let told = timeout(PATIENCE, driver.accept()).await;
    let (mut told, _) = told.expect("a message in time").expect("a connection");
    let message = read_until(&mut told, "regency-spark.jar").await;
    let begin = "POST /scheduler-1/mesos.internal.FrameworkErrorMessage HTTP/1.1\r\n";
    assert!(message.starts_with(begin), "{message}");
    assert!(
        message.contains(&format!("libprocess/master@{master}")),
        "{message}"
    );
    let accepted = told.write_all(b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n");
    accepted.await.expect("a connection");

    let answer = read_until(&mut calls, "regency-spark.jar").await;
    assert!(answer.starts_with("HTTP/1.1 501 "), "{answer}");
}
