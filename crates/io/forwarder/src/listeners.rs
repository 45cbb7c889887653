//! The listening sockets: one for each stable port on loopback, on each gateway and, if exposed, on `--ip`.
//!
//! A *stable port* forwards connections to the instances of an app, its *backends*. A *gateway* is this machine's
//! address on a bridge network of containers. systemd keeps a copy of each socket, which the next process *inherits*.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::link::Gateway;
use crate::metrics;
use crate::proxy::{self, Limits, StablePort};
use crate::socket_store::{self, InheritedSockets};
use crate::supervisor::PortTarget;

/// The kernel lowers it to `net.core.somaxconn` (listen(2)).
const BACKLOG: i32 = 65_535;

/// The addresses to listen on, each with its gateway if it is one.
type Hosts = BTreeMap<IpAddr, Option<Gateway>>;

struct Listener {
    gateway: Option<Gateway>,
    acceptor: JoinHandle<()>,
}

impl Listener {
    async fn close(self) {
        self.acceptor.abort();
        // Wait until the task has dropped its socket. The result only reports the cancellation.
        let _ = self.acceptor.await;
    }
}

pub(crate) struct Listeners {
    limits: Arc<Limits>,
    /// The value of `--ip`, with `--expose-stable-ports`.
    exposed_ip: Option<IpAddr>,
    inherited: InheritedSockets,
    ports: BTreeMap<u16, Arc<StablePort>>,
    bound: BTreeMap<SocketAddr, Listener>,
    /// The addresses that the last update could not bind.
    bind_errors: BTreeMap<SocketAddr, io::Error>,
}

impl Listeners {
    pub(crate) fn new(
        limits: Arc<Limits>,
        exposed_ip: Option<IpAddr>,
        inherited: InheritedSockets,
    ) -> Self {
        Self {
            limits,
            exposed_ip,
            inherited,
            ports: BTreeMap::new(),
            bound: BTreeMap::new(),
            bind_errors: BTreeMap::new(),
        }
    }

    /// Sets the backends, closes the sockets that are no longer needed, and tries to bind the missing ones.
    pub(crate) async fn update(
        &mut self,
        targets: &BTreeMap<u16, PortTarget>,
        gateways: &[Gateway],
    ) {
        self.set_backends(targets);
        let hosts = self.hosts(gateways);
        self.close_obsolete(targets, &hosts).await;
        self.open_missing(targets, hosts).await;
        // The inherited sockets that `open` has not taken are no longer needed.
        for address in std::mem::take(&mut self.inherited.0).into_keys() {
            socket_store::remove(address).await;
        }
        self.limits.set_listener_count(self.bound.len());
        ::metrics::gauge!(metrics::LISTENERS).set(self.bound.len() as f64);
        ::metrics::gauge!(metrics::UNBOUND_PORTS).set(self.unbound_ports().len() as f64);
    }

    /// Adds and removes ports to match `targets`, and sets the backends of each.
    fn set_backends(&mut self, targets: &BTreeMap<u16, PortTarget>) {
        let removed = self
            .ports
            .extract_if(.., |number, _| !targets.contains_key(number));
        for (_, port) in removed {
            port.set_backends(&[]);
        }
        for (&number, target) in targets {
            let new_port = || Arc::new(StablePort::new(Arc::clone(&self.limits)));
            self.ports
                .entry(number)
                .or_insert_with(new_port)
                .set_backends(&target.backends);
        }
    }

    fn hosts(&self, gateways: &[Gateway]) -> Hosts {
        let mut hosts = BTreeMap::from([(IpAddr::from(Ipv4Addr::LOCALHOST), None)]);
        hosts.extend(gateways.iter().map(|&it| (it.address().into(), Some(it))));
        hosts.extend(self.exposed_ip.map(|ip| (ip, None)));
        hosts
    }

    async fn close_obsolete(&mut self, targets: &BTreeMap<u16, PortTarget>, hosts: &Hosts) {
        let obsolete = Vec::from_iter(self.bound.extract_if(.., |address, listener| {
            let is_port_wanted = targets.contains_key(&address.port());
            let is_host_unchanged = hosts.get(&address.ip()) == Some(&listener.gateway);
            !is_port_wanted || !is_host_unchanged
        }));
        for (address, listener) in obsolete {
            listener.close().await;
            socket_store::remove(address).await;
        }
    }

    async fn open_missing(&mut self, targets: &BTreeMap<u16, PortTarget>, hosts: Hosts) {
        self.bind_errors.clear();
        for (host, gateway) in hosts {
            for &number in targets.keys() {
                let address = SocketAddr::new(host, number);
                if self.bound.contains_key(&address) {
                    continue;
                }
                if let Err(error) = self.open(address, gateway).await {
                    self.bind_errors.insert(address, error);
                }
            }
        }
    }

    async fn open(&mut self, address: SocketAddr, gateway: Option<Gateway>) -> io::Result<()> {
        if self.bound.len() >= self.limits.listeners_max() {
            return Err(rustix::io::Errno::MFILE.into());
        }
        let socket = match self.inherited.0.remove(&address) {
            Some(socket) => socket,
            None => bind(address, gateway.is_some())?,
        };
        // Accepted sockets begin as copies of the listener (`sk_clone_lock` in Linux' net/core/sock.c).
        proxy::set_socket_options(&socket)?;
        socket.set_nonblocking(true)?;
        socket.listen(BACKLOG)?;
        let socket = Arc::new(TcpListener::from_std(socket.into())?);
        socket_store::insert(address, Arc::clone(&socket)).await;
        let port = Arc::clone(&self.ports[&address.port()]);
        let acceptor = tokio::spawn(port.accept(socket, gateway));
        self.bound.insert(address, Listener { gateway, acceptor });
        Ok(())
    }

    /// Closes all sockets, but leaves their copies with systemd.
    pub(crate) async fn stop(&mut self) {
        for listener in std::mem::take(&mut self.bound).into_values() {
            listener.close().await;
        }
    }

    pub(crate) fn has_bind_errors(&self) -> bool {
        !self.bind_errors.is_empty()
    }

    pub(crate) fn unbound_ports(&self) -> BTreeSet<u16> {
        self.bind_errors.keys().map(SocketAddr::port).collect()
    }

    /// The reason that this process does not listen on `address`.
    pub(crate) fn unbound_reason(&self, address: SocketAddr) -> Option<String> {
        match self.bind_errors.get(&address) {
            Some(error) => Some(format!("cannot bind stable port {address}: {error}")),
            None if self.bound.contains_key(&address) => None,
            None => Some(format!("stable port {} is not in its list", address.port())),
        }
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        let unbound = self
            .bind_errors
            .keys()
            .filter_map(|&address| self.unbound_reason(address));
        let overloaded = self.ports.iter().filter_map(|(number, port)| {
            let limit = port.recently_reached_limit()?;
            Some(format!("stable port {number} resets connections: {limit}"))
        });
        unbound.chain(overloaded)
    }
}

fn bind(address: SocketAddr, is_gateway: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // Connections of the previous process are no obstacle then; another listener still is (socket(7)).
    socket.set_reuse_address(true)?;
    if is_gateway {
        // After a boot, Docker may create the bridge later (ip(7), `IP_FREEBIND`).
        socket.set_freebind_v4(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}
