//! Tests of the whole forwarder over real sockets, and their fixtures.

mod agents;
mod connections;
mod system;

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use clap::{Args, Command, FromArgMatches};
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{PATIENCE, until};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::link::{self, Request};
use crate::{Forwarder, ForwarderFlags, InheritedSockets, PortTarget};

/// A cluster id and a work directory, with two ports that the kernel gives to no other test.
struct Fixture {
    cluster: String,
    work_dir: TempDir,
    ports: [SocketAddr; 2],
    _reservations: [TcpSocket; 2],
}

impl Fixture {
    fn new() -> Self {
        let reservations = [(); 2].map(|()| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
            socket
        });
        Self {
            cluster: uuid::Uuid::new_v4().to_string(),
            work_dir: TempDir::new().unwrap(),
            ports: reservations.each_ref().map(|it| it.local_addr().unwrap()),
            _reservations: reservations,
        }
    }

    fn start(&self, flags: &[&str]) -> Forwarder {
        let command = ForwarderFlags::augment_args(Command::new("discovery").no_binary_name(true));
        let flags = ForwarderFlags::from_arg_matches(&command.get_matches_from(flags)).unwrap();
        let ip = Ipv4Addr::LOCALHOST.into();
        Forwarder::start(&flags, ip, self.work_dir.path(), InheritedSockets::take()).unwrap()
    }

    fn targets(&self, backends: &[SocketAddr]) -> BTreeMap<u16, PortTarget> {
        let target = PortTarget {
            backends: backends.to_vec(),
            vip: None,
        };
        self.ports.map(|it| (it.port(), target.clone())).into()
    }

    fn request(&self) -> Request {
        Request {
            ports: self.ports.map(|it| it.port()).into(),
            ..Request::default()
        }
    }

    async fn confirm(&self, request: &Request) {
        until("the request is confirmed", || async {
            link::query(&self.cluster, request)
                .await
                .ok()
                .filter(|it| it.refusal.is_none())
        })
        .await;
    }

    async fn serve(&self, flags: &[&str], backends: &[SocketAddr]) -> Forwarder {
        let forwarder = self.start(flags);
        forwarder.update(&self.cluster, self.targets(backends));
        self.confirm(&self.request()).await;
        forwarder
    }
}

/// A server that sends its name, echoes, and sends its name again after the client's end.
async fn backend(name: u8) -> SocketAddr {
    let listener = TcpListener::bind((unique_address(), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut reader, mut writer) = stream.split();
                writer.write_u8(name).await?;
                tokio::io::copy(&mut reader, &mut writer).await?;
                writer.write_u8(name).await
            });
        }
    });
    address
}

async fn next_byte(stream: &mut TcpStream) -> Result<u8, io::ErrorKind> {
    let byte = tokio::time::timeout(PATIENCE, stream.read_u8()).await;
    byte.unwrap().map_err(|error| error.kind())
}

/// The name of the backend that a new connection reaches.
async fn greeting(address: SocketAddr) -> Result<u8, io::ErrorKind> {
    next_byte(
        &mut TcpStream::connect(address)
            .await
            .map_err(|error| error.kind())?,
    )
    .await
}

async fn established(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    next_byte(&mut stream).await.unwrap();
    stream
}
