//! Network namespaces for masters, connected by a bridge. An interface that is taken off the bridge loses
//! every packet without an error, like a pulled cable.

use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use nix::sched::{CloneFlags, setns};

/// The directory in which `ip` keeps named namespaces.
const NETNS_DIR: &str = "/run/netns";
/// Common prefix of all names; the process id follows.
const PREFIX: &str = "rgcy";
/// Networks reserved for benchmarks (RFC 2544): 198.18.0.0/16.
const RANGE: [u8; 2] = [198, 18];
/// Last octet of the bridge's address, which this process uses.
const BRIDGE_OCTET: u8 = 254;
/// Without a MAC address of its own, a bridge has the lowest of its ports (see `ip link show`). Disconnecting that
/// port would cut this process off from all other namespaces until their ARP entries expire.
const BRIDGE_MAC: &str = "02:00:00:00:00:fe";

/// The namespaces and the bridge of a run. Dropping it removes them.
#[derive(Debug)]
pub struct Namespaces {
    bridge: String,
    subnet: u8,
    count: u16,
}

/// The veth interface that connects the namespace of a master to the bridge.
#[derive(Debug, Clone)]
pub struct NetworkLink {
    interface: String,
    bridge: String,
    namespace: PathBuf,
    address: IpAddr,
}

/// Keeps a [`NetworkLink`] disconnected, and reconnects it on drop.
#[derive(Debug)]
pub struct DisconnectGuard<'a>(&'a NetworkLink);

impl Namespaces {
    /// Returns the reason why namespaces are unavailable here, if any. Tries to create one.
    #[must_use]
    pub fn unavailable() -> Option<String> {
        Self::create(1).err().map(|error| format!("{error:#}"))
    }

    /// Creates this many namespaces, numbered from 1, and removes those of killed runs.
    ///
    /// # Errors
    /// When this machine has no `ip`, or the process may not create namespaces.
    pub fn create(count: u16) -> anyhow::Result<Self> {
        remove_stale()?;
        let used_addresses = ip(&["-o", "-4", "address"])?;
        // The search for a free third octet begins at the low byte of the pid, so that parallel runs rarely collide.
        let start = std::process::id() as u8;
        let subnet = (0..=u8::MAX)
            .map(|offset| offset.wrapping_add(start))
            .find(|subnet| {
                !used_addresses.contains(&format!(" {}.{}.{subnet}.", RANGE[0], RANGE[1]))
            });
        let namespaces = Self {
            // Names of interfaces have 15 bytes at most.
            bridge: format!("{PREFIX}{:x}", std::process::id()),
            subnet: subnet.context("no free network range")?,
            count,
        };
        namespaces
            .set_up()
            .context("cannot create network namespaces; needs root and iproute2")?;
        Ok(namespaces)
    }

    fn set_up(&self) -> anyhow::Result<()> {
        let bridge = self.bridge.as_str();
        ip(&[
            "link", "add", bridge, "address", BRIDGE_MAC, "type", "bridge",
        ])?;
        let own = format!("{}/24", self.bridge_address());
        ip(&["address", "add", &own, "dev", bridge])?;
        ip(&["link", "set", bridge, "up"])?;
        for number in 1..=self.count {
            let name = self.name(number);
            let address = format!("{}/24", self.address(number));
            ip(&["netns", "add", &name])?;
            ip(&[
                "link", "add", &name, "type", "veth", "peer", "name", "eth0", "netns", &name,
            ])?;
            // Otherwise the host accepts packets for its own address from an interface that is off the bridge.
            std::fs::write(format!("/proc/sys/net/ipv4/conf/{name}/rp_filter"), "1")
                .context("cannot turn on reverse path filtering")?;
            ip(&["link", "set", &name, "master", bridge, "up"])?;
            ip(&["-n", &name, "address", "add", &address, "dev", "eth0"])?;
            ip(&["-n", &name, "link", "set", "eth0", "up"])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
        }
        Ok(())
    }

    /// The number of namespaces.
    #[must_use]
    pub fn count(&self) -> u16 {
        self.count
    }

    /// The name of a namespace, and of its interface on the host.
    fn name(&self, number: u16) -> String {
        format!("{}-{number}", self.bridge)
    }

    /// The address within a namespace.
    #[must_use]
    pub fn address(&self, number: u16) -> IpAddr {
        let last = u8::try_from(number).unwrap_or(u8::MAX);
        Ipv4Addr::new(RANGE[0], RANGE[1], self.subnet, last).into()
    }

    /// The address at which the namespaces reach this process.
    #[must_use]
    pub fn bridge_address(&self) -> IpAddr {
        self.address(BRIDGE_OCTET.into())
    }

    /// The file that refers to a namespace.
    #[must_use]
    pub fn path(&self, number: u16) -> PathBuf {
        Path::new(NETNS_DIR).join(self.name(number))
    }

    /// The connection of a namespace to the bridge.
    #[must_use]
    pub fn network_link(&self, number: u16) -> NetworkLink {
        NetworkLink {
            interface: self.name(number),
            bridge: self.bridge.clone(),
            namespace: self.path(number),
            address: self.address(number),
        }
    }

    /// Listens on a free port within a namespace, without moving the caller into it.
    ///
    /// # Errors
    /// When the namespace is gone.
    pub fn listen(&self, number: u16) -> anyhow::Result<TcpListener> {
        self.bind_within(number, |address| TcpListener::bind((address, 0)))
    }

    /// Binds a UDP port within a namespace, without moving the caller into it.
    ///
    /// # Errors
    /// When the namespace is gone.
    pub fn bind_udp(&self, number: u16, port: u16) -> anyhow::Result<UdpSocket> {
        self.bind_within(number, move |address| UdpSocket::bind((address, port)))
    }

    fn bind_within<S: Send + 'static>(
        &self,
        number: u16,
        bind: impl FnOnce(IpAddr) -> std::io::Result<S> + Send + 'static,
    ) -> anyhow::Result<S> {
        let path = self.path(number);
        let address = self.address(number);
        // A socket stays in the namespace where it was created; the thread that entered it ends.
        let binding = std::thread::spawn(move || -> anyhow::Result<S> {
            let namespace = std::fs::File::open(&path)
                .with_context(|| format!("{} does not exist", path.display()))?;
            setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET)
                .context("cannot enter the network namespace")?;
            Ok(bind(address)?)
        });
        binding
            .join()
            .map_err(|_| anyhow::anyhow!("a thread panicked"))?
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for number in 1..=self.count {
            // An error means that it does not exist. A namespace may outlive its name, and the next
            // `create` of this process needs the name of its interface.
            let _ = ip(&["link", "delete", &self.name(number)]);
            let _ = ip(&["netns", "delete", &self.name(number)]);
        }
        let _ = ip(&["link", "delete", &self.bridge]);
    }
}

impl NetworkLink {
    pub(crate) fn namespace(&self) -> &Path {
        &self.namespace
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.address
    }

    /// Drops every packet until the guard is dropped.
    ///
    /// # Errors
    /// When the interface is gone.
    pub fn disconnect(&self) -> anyhow::Result<DisconnectGuard<'_>> {
        ip(&["link", "set", &self.interface, "nomaster"])?;
        Ok(DisconnectGuard(self))
    }

    /// The number of packets that the namespace has sent so far, lost or not.
    ///
    /// # Errors
    /// When the interface is gone.
    pub fn packets_sent(&self) -> anyhow::Result<u64> {
        // What the namespace sends, the host's end of the veth pair receives.
        let path = format!("/sys/class/net/{}/statistics/rx_packets", self.interface);
        let text = std::fs::read_to_string(&path).with_context(|| format!("no {path}"))?;
        Ok(text.trim().parse()?)
    }
}

impl Drop for DisconnectGuard<'_> {
    fn drop(&mut self) {
        let NetworkLink {
            interface, bridge, ..
        } = self.0;
        // Fails when the whole network is gone.
        let _ = ip(&["link", "set", interface, "master", bridge]);
    }
}

/// Removes namespaces of runs whose process is gone.
fn remove_stale() -> anyhow::Result<()> {
    let links = ip(&["-o", "link"])?;
    let entries = std::fs::read_dir(NETNS_DIR).into_iter().flatten().flatten();
    let namespaces = entries.filter_map(|entry| entry.file_name().into_string().ok());
    // Errors are ignored, because another run may remove the same names.
    for namespace in namespaces.filter(|name| is_stale(name)) {
        let _ = ip(&["netns", "delete", &namespace]);
    }
    // Each line begins with `INDEX: NAME: `. This is for the bridges; a veth interface goes with its namespace.
    let interfaces = links.lines().filter_map(|line| line.split(": ").nth(1));
    for interface in interfaces.filter(|name| is_stale(name)) {
        let _ = ip(&["link", "delete", interface]);
    }
    Ok(())
}

/// Whether a name is that of a run whose process is gone.
fn is_stale(name: &str) -> bool {
    let pid = name.strip_prefix(PREFIX).map(|rest| rest.split('-').next());
    let pid = pid
        .flatten()
        .and_then(|pid| u32::from_str_radix(pid, 16).ok());
    pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists())
}

/// Runs `ip`; returns its output.
fn ip(args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("ip")
        .args(args)
        .output()
        .context("cannot run 'ip'")?;
    anyhow::ensure!(
        output.status.success(),
        "ip {}: {}",
        args.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Duration;

    use regency_testkit::prerequisites;
    use regency_testkit::wait::{PATIENCE, eventually_blocking};

    use super::*;

    #[test]
    fn only_names_of_exited_runs_are_stale() {
        let own = std::process::id();
        assert!(!is_stale(&format!("{PREFIX}{own:x}-1")));
        // Beyond the highest process id of any system.
        assert!(is_stale(&format!("{PREFIX}7fffffff")));
        assert!(!is_stale("eth0") && !is_stale(PREFIX));
    }

    #[test]
    fn a_disconnected_link_loses_packets_until_it_is_reconnected() {
        if !prerequisites::has_programs(&["ip"]) {
            return;
        }
        let namespaces = match Namespaces::create(2) {
            Ok(namespaces) => namespaces,
            Err(error) => {
                // The reason that a run reports.
                assert!(format!("{error:#}").contains("root"), "{error:#}");
                return prerequisites::not_checked(error);
            }
        };
        let listener = namespaces.listen(1).expect("a port");
        let mut here = TcpStream::connect(listener.local_addr().expect("bound")).expect("a way");
        let (mut there, _) = listener.accept().expect("a connection");
        let limit = Some(Duration::from_millis(300));
        here.set_read_timeout(limit).expect("a limit");
        let cable = namespaces.network_link(1);
        let before = cable.packets_sent().expect("a number");
        let pulled = cable.disconnect().expect("it can be pulled");
        let bridge = ip(&["-o", "link", "show", &namespaces.bridge]).expect("a bridge");
        assert!(bridge.contains(BRIDGE_MAC), "{bridge}");
        there.write_all(b"x").expect("it is sent");
        let mut one = [0];
        assert!(here.read_exact(&mut one).is_err(), "it arrives");
        eventually_blocking(|| assert!(cable.packets_sent().expect("a number") > before));
        drop(pulled);
        here.set_read_timeout(Some(PATIENCE)).expect("a limit");
        here.read_exact(&mut one).expect("it is sent again");
        let bridge = namespaces.bridge.clone();
        drop(namespaces);
        assert!(
            !ip(&["-o", "link"])
                .expect("links")
                .contains(&format!("{bridge}:"))
        );
    }
}
