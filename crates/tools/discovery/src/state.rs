//! The state that is shared within the daemon `regency discovery`, which lets clients find and reach the cluster's
//! tasks.
//!
//! A *table* is one immutable version of the list of endpoints that the masters publish. Its *zone* is the view of it
//! as DNS records.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use metrics::gauge;
use regency_forwarder::Forwarder;
use tokio::sync::watch;

use crate::flags::DiscoveryFlags;
use crate::health::Health;
use crate::metrics::{ENDPOINTS, HAS_LIST, INDEX};
use crate::table::Table;
use crate::zone::{ResolvedHosts, Zone};

pub(crate) struct State {
    pub(crate) flags: DiscoveryFlags,
    /// Forwards TCP connections from fixed ports of this machine (*stable ports*) and from virtual addresses (*VIPs*)
    /// to tasks.
    pub(crate) forwarder: Forwarder,
    /// The addresses of the masters, agents and schedulers that the list gives by host name.
    pub(crate) resolved_hosts: watch::Sender<ResolvedHosts>,
    /// `None` until the first list.
    table: watch::Sender<Option<Arc<Table>>>,
    health: Mutex<Health>,
    /// The addresses of this DNS server, with loopback in place of a wildcard address.
    own_addresses: Vec<IpAddr>,
}

impl State {
    pub(crate) fn new(flags: DiscoveryFlags, forwarder: Forwarder) -> Self {
        let reachable = |ip: &IpAddr| {
            if ip.is_unspecified() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                *ip
            }
        };
        Self {
            forwarder,
            resolved_hosts: watch::Sender::default(),
            table: watch::Sender::default(),
            health: Mutex::new(Health::new(flags.stale_after, Instant::now())),
            own_addresses: flags.ip.iter().map(reachable).collect(),
            flags,
        }
    }

    pub(crate) fn table(&self) -> Option<Arc<Table>> {
        self.table.borrow().clone()
    }

    /// Waits for a table that meets a condition, which may be the current one.
    pub(crate) async fn wait_for_table(&self, condition: impl Fn(&Table) -> bool) -> Arc<Table> {
        let mut tables = self.table.subscribe();
        let table = tables
            .wait_for(|current| current.as_deref().is_some_and(&condition))
            .await;
        table
            .ok()
            .and_then(|current| current.clone())
            .expect("the sender is in self, and the condition needs a table")
    }

    /// Makes `table` the one from which requests are answered, and gives the forwarder its targets if the table has
    /// changed.
    pub(crate) fn publish(&self, table: Table) {
        // A heartbeat leaves the revision as it is.
        let has_changed = self
            .table()
            .is_none_or(|current| current.revision != table.revision);
        if has_changed {
            self.forwarder.update(&table.cluster, table.port_targets());
        }
        gauge!(HAS_LIST).set(1);
        gauge!(INDEX).set(table.index as f64);
        gauge!(ENDPOINTS).set(table.tasks.n_endpoints as f64);
        self.table.send_replace(Some(Arc::new(table)));
    }

    /// Calls `read` with the zone of a table, and holds no lock during the call.
    pub(crate) fn with_zone<T>(&self, table: &Table, read: impl FnOnce(&Zone<'_>) -> T) -> T {
        let resolved_hosts = self.resolved_hosts.borrow().clone();
        read(&Zone {
            table,
            resolved_hosts: &resolved_hosts,
            own_addresses: &self.own_addresses,
            vip_address: &|vip| self.forwarder.vip_address(vip),
        })
    }

    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
