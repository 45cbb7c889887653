//! Network namespaces for masters, for scenarios with packet loss, and a name server between them.
//!
//! A *slot* is the place of one present or future master, counted from 1. Each slot has its own namespace.

use std::collections::BTreeMap;

use anyhow::Context as _;
use regency_chaos::driver::{Kind, Member};
use regency_chaos::links::Links;
use regency_chaos::name_server::{self, NameServer, ResolverFile, master_name};
use regency_chaos::namespaces::Namespaces;
use regency_chaos::packet_filter::LargePacketFilter;
use regency_chaos::run::RunPlan;
use regency_chaos::scenario::Nemesis;
use regency_local::{Namespace, Netns};
use tokio::net::{TcpListener, UdpSocket};

/// One network namespace per master, or the reasons why faults that need them are unavailable.
#[derive(Debug, Default)]
pub(super) struct Networks {
    /// One for each slot, from the first on, and a last one for the name server.
    pub(super) namespaces: Option<Namespaces>,
    pub(super) name_server: Option<NameServer>,
    /// The names of the first masters, in the order of their ids; empty without a name server.
    pub(super) master_names: Vec<String>,
    /// The faults of the scenario that are unavailable, with the reasons.
    pub(super) unavailable: BTreeMap<Nemesis, String>,
}

impl Networks {
    /// Creates the namespaces if the scenario needs them, and the name server if there is a `resolver`.
    pub(super) fn for_plan(
        plan: &RunPlan,
        n_slots: u16,
        resolver: Option<anyhow::Result<ResolverFile>>,
    ) -> Self {
        let mut networks = Self::default();
        if !plan.scenario.needs_namespaces() {
            return networks;
        }
        let namespaces = match Namespaces::create(n_slots + 1) {
            Ok(namespaces) => namespaces,
            Err(error) => {
                for kind in Nemesis::ALL.into_iter().filter(|it| it.needs_namespaces()) {
                    networks.set_unavailable(kind, &error);
                }
                return networks;
            }
        };
        if plan.scenario.has(Nemesis::LargePacketLoss) {
            let trial = LargePacketFilter::install(&namespaces.network_link(1), &[]);
            if let Err(error) = trial.and_then(LargePacketFilter::remove) {
                networks.set_unavailable(Nemesis::LargePacketLoss, &error);
            }
        }
        if let Some(resolver) = resolver {
            let n_masters = plan.scenario.masters;
            match resolver.and_then(|it| start_name_server(&namespaces, &it, n_masters)) {
                Ok(server) => {
                    networks.name_server = Some(server);
                    networks.master_names = (1..=u64::from(n_masters)).map(master_name).collect();
                }
                Err(error) => networks.set_unavailable(Nemesis::SilentNameServers, &error),
            }
        }
        networks.namespaces = Some(namespaces);
        networks
    }

    fn set_unavailable(&mut self, kind: Nemesis, reason: &anyhow::Error) {
        self.unavailable.insert(kind, format!("{reason:#}"));
    }

    /// The address at which a member that listens at `address` is known to clients.
    pub(super) fn advertised(&self, member: Member, address: &str) -> String {
        let is_named = member.kind == Kind::Master && member.id <= self.master_names.len() as u64;
        match address.rsplit_once(':') {
            Some((_, port)) if is_named => format!("{}:{port}", master_name(member.id)),
            _ => address.to_owned(),
        }
    }

    /// The namespace and address of each slot, for the configuration of the cluster.
    pub(super) fn netns(&self) -> Netns {
        let Some(namespaces) = &self.namespaces else {
            return Netns::default();
        };
        let slots = (1..=namespaces.count()).map(|slot| Namespace {
            host: namespaces.address(slot).to_string(),
            namespace: namespaces.path(slot),
        });
        Netns(slots.collect())
    }

    /// Binds the listener for the Raft proxy of a master. Returns it with its port.
    pub(super) async fn listen(&self, slot: u16) -> anyhow::Result<(TcpListener, u16)> {
        let Some(namespaces) = &self.namespaces else {
            return Links::listen().await;
        };
        let listener = namespaces.listen(slot)?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        Ok((TcpListener::from_std(listener)?, port))
    }
}

/// Starts the name server in the last namespace. The first masters have the slots of their ids.
fn start_name_server(
    namespaces: &Namespaces,
    resolver: &ResolverFile,
    n_masters: u16,
) -> anyhow::Result<NameServer> {
    let last = namespaces.count();
    let socket = namespaces
        .bind_udp(last, name_server::PORT)
        .context("cannot start a name server")?;
    socket.set_nonblocking(true)?;
    resolver.set_server(namespaces.address(last))?;
    let masters = (1..=n_masters).map(|id| (u64::from(id), namespaces.address(id)));
    Ok(NameServer::start(UdpSocket::from_std(socket)?, masters))
}
