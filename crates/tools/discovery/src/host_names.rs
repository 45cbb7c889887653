//! The resolution of the host names of masters, agents and schedulers, ahead of the queries that need them.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use metrics::gauge;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};

use crate::metrics::UNRESOLVED_HOSTS;
use crate::state::State;
use crate::table::Table;

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Each lookup takes a thread.
const CONCURRENT_LOOKUPS: usize = 4;

/// Keeps [`State::resolved_hosts`] current. A name keeps its addresses while lookups fail. Never returns.
pub(crate) async fn resolve(state: Arc<State>) {
    let mut resolver = Resolver {
        state: &state,
        next_lookup_at: HashMap::new(),
    };
    loop {
        let table = state.wait_for_table(|_| true).await;
        // The end of the round compares this pointer with the newest one, to detect a change of the hosts.
        let hosts_at_start = Arc::clone(&table.hosts);
        let names = host_names(&table);
        drop(table);

        resolver.forget_all_except(&names);
        resolver.look_up_due(names).await;
        gauge!(UNRESOLVED_HOSTS).set(resolver.n_unresolved() as f64);

        let changed = state.wait_for_table(|table| !Arc::ptr_eq(&table.hosts, &hosts_at_start));
        // The next round starts when the hosts change, or when failed lookups are due again.
        let _ = timeout(RETRY_INTERVAL, changed).await;
    }
}

struct Resolver<'a> {
    state: &'a State,
    /// Has every name that was looked up, with or without success.
    next_lookup_at: HashMap<String, Instant>,
}

impl Resolver<'_> {
    fn forget_all_except(&mut self, names: &[String]) {
        let in_use: HashSet<_> = names.iter().collect();
        for (name, _) in self
            .next_lookup_at
            .extract_if(|name, _| !in_use.contains(name))
        {
            self.state.resolved_hosts.send_modify(|by_name| {
                by_name.remove(&name);
            });
        }
    }

    async fn look_up_due(&mut self, mut names: Vec<String>) {
        names.retain(|name| self.is_due(name));
        let mut lookups = stream::iter(names)
            .map(lookup)
            .buffer_unordered(CONCURRENT_LOOKUPS);
        while let Some((name, result)) = lookups.next().await {
            self.record_lookup(name, result);
        }
    }

    fn is_due(&self, name: &str) -> bool {
        self.next_lookup_at
            .get(name)
            .is_none_or(|at| *at <= Instant::now())
    }

    fn record_lookup(&mut self, name: String, result: std::io::Result<Vec<IpAddr>>) {
        let interval = if result.is_ok() {
            REFRESH_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        let is_first_lookup = self
            .next_lookup_at
            .insert(name.clone(), Instant::now() + interval)
            .is_none();
        match result {
            Ok(addresses) => self.state.resolved_hosts.send_modify(|by_name| {
                by_name.insert(name, addresses);
            }),
            Err(error) if is_first_lookup => {
                tracing::warn!(?name, %error, "cannot resolve host name")
            }
            Err(error) => tracing::debug!(?name, %error, "cannot resolve host name"),
        }
    }

    fn n_unresolved(&self) -> usize {
        self.next_lookup_at.len() - self.state.resolved_hosts.borrow().len()
    }
}

/// The addresses of hosts that are names and not IP addresses, without duplicates. Those of masters come first.
fn host_names(table: &Table) -> Vec<String> {
    let mut unique = HashSet::new();
    let mut names = Vec::new();
    for host in table.hosts.iter() {
        let address = &host.address;
        if address.is_empty() || address.parse::<IpAddr>().is_ok() {
            continue;
        }
        let is_new = unique.insert(address);
        if is_new {
            names.push(address.clone());
        }
    }
    names
}

async fn lookup(name: String) -> (String, std::io::Result<Vec<IpAddr>>) {
    // With a port, an IPv6 address in brackets is accepted too.
    let addresses = lookup_host(format!("{name}:0")).await;
    (
        name,
        addresses.map(|all| all.map(|address| address.ip()).collect()),
    )
}
