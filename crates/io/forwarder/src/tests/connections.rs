//! Tests of balancing, copying and limits.

use std::io::ErrorKind::{ConnectionRefused, ConnectionReset};

use regency_testkit::wait::eventually;

use super::*;

#[tokio::test]
async fn data_and_a_half_close_pass_with_and_without_memory() {
    for flags in [&[][..], &["--forward-max-buffered-bytes=0"]] {
        let fixture = Fixture::new();
        let _forwarder = fixture.serve(flags, &[backend(1).await]).await;
        let sent = Vec::from_iter(0..=250_u8).repeat(40_000);
        let mut received = Vec::new();
        let (mut reader, mut writer) = established(fixture.ports[0]).await.into_split();
        let writing = async {
            writer.write_all(&sent).await?;
            writer.shutdown().await
        };
        tokio::try_join!(writing, reader.read_to_end(&mut received)).unwrap();
        assert_eq!(received.pop(), Some(1));
        assert!(received == sent);
    }
}

#[tokio::test]
async fn backends_that_refuse_or_do_not_answer_are_skipped() {
    let refusing = SocketAddr::from((unique_address(), 1));
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((unique_address(), 0).into()).unwrap();
    let silent = socket.local_addr().unwrap();
    let _listener = socket.listen(0).unwrap();
    let _backlog = TcpStream::connect(silent).await.unwrap();
    let fixture = Fixture::new();
    let backends = [refusing, silent, backend(1).await];
    let _forwarder = fixture
        .serve(
            &[
                "--forward-connect-timeout=100ms",
                "--forward-backend-timeout=1h",
            ],
            &backends,
        )
        .await;
    // The rotation begins anywhere.
    for _ in backends {
        assert_eq!(greeting(fixture.ports[0]).await, Ok(1));
    }
}

#[tokio::test]
async fn a_connection_waits_for_a_backend_and_outlives_its_port() {
    let fixture = Fixture::new();
    let forwarder = fixture.serve(&["--forward-backend-timeout=1h"], &[]).await;
    let mut stream = TcpStream::connect(fixture.ports[0]).await.unwrap();
    forwarder.update(&fixture.cluster, fixture.targets(&[backend(1).await]));
    assert_eq!(next_byte(&mut stream).await, Ok(1));
    forwarder.update(&fixture.cluster, BTreeMap::new());
    eventually(async || assert_eq!(greeting(fixture.ports[0]).await, Err(ConnectionRefused))).await;
    stream.write_u8(7).await.unwrap();
    assert_eq!(next_byte(&mut stream).await, Ok(7));
}

#[tokio::test]
async fn timeouts_are_resets() {
    let mute = TcpListener::bind((unique_address(), 0)).await.unwrap();
    for (flag, backends) in [
        ("--forward-backend-timeout=20ms", vec![]),
        (
            "--forward-idle-timeout=20ms",
            vec![mute.local_addr().unwrap()],
        ),
    ] {
        let fixture = Fixture::new();
        let _forwarder = fixture.serve(&[flag], &backends).await;
        assert_eq!(greeting(fixture.ports[0]).await, Err(ConnectionReset));
    }
}

#[tokio::test]
async fn a_reset_after_a_half_close_reaches_the_backend() {
    let listener = TcpListener::bind((unique_address(), 0)).await.unwrap();
    let fixture = Fixture::new();
    let _forwarder = fixture.serve(&[], &[listener.local_addr().unwrap()]).await;
    let mut client = TcpStream::connect(fixture.ports[0]).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    client.shutdown().await.unwrap();
    assert_eq!(
        next_byte(&mut server).await,
        Err(io::ErrorKind::UnexpectedEof)
    );
    client.set_zero_linger().unwrap();
    drop(client);
    eventually(async || assert!(server.peer_addr().is_err())).await;
}

#[tokio::test]
async fn a_slow_client_gets_the_whole_response_of_a_backend_that_is_gone() {
    let listener = TcpListener::bind((unique_address(), 0)).await.unwrap();
    let fixture = Fixture::new();
    let _forwarder = fixture.serve(&[], &[listener.local_addr().unwrap()]).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut client = socket.connect(fixture.ports[0]).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    let sent = vec![7; 50_000];
    server.write_all(&sent).await.unwrap();
    server.shutdown().await.unwrap();
    crate::proxy::until_delivered(&server).await.unwrap();
    // As the kernel answers a keep-alive once it has forgotten a closed socket.
    server.set_zero_linger().unwrap();
    drop(server);
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert!(received == sent);
}

#[tokio::test]
async fn a_full_port_leaves_room_for_others() {
    let fixture = Fixture::new();
    let forwarder = fixture
        .serve(&["--forward-max-connections=2"], &[backend(1).await])
        .await;
    let first = established(fixture.ports[0]).await;
    assert_eq!(greeting(fixture.ports[0]).await, Err(ConnectionReset));
    assert_eq!(greeting(fixture.ports[1]).await, Ok(1));
    eventually(async || assert!(forwarder.problems().concat().contains("-per-port"))).await;
    drop(first);
    eventually(async || assert_eq!(greeting(fixture.ports[0]).await, Ok(1))).await;
}

#[tokio::test]
async fn a_shutdown_waits_for_connections() {
    let fixture = Fixture::new();
    let forwarder = fixture
        .serve(&["--forward-shutdown-timeout=1h"], &[backend(1).await])
        .await;
    let stream = established(fixture.ports[0]).await;
    let shutdown = tokio::spawn(async move { forwarder.shutdown().await });
    eventually(async || assert_eq!(greeting(fixture.ports[0]).await, Err(ConnectionRefused))).await;
    assert!(!shutdown.is_finished());
    drop(stream);
    eventually(async || assert!(shutdown.is_finished())).await;
}
