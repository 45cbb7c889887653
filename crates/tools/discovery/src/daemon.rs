//! The start and stop of `regency discovery`, which serves DNS names and forwards connections to tasks.
//!
//! It works from the list of endpoints that the masters publish, which a `Follower` keeps current and a `Store` saves
//! to disk. The list is *stale* when no master has confirmed it for `--stale-after`.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use futures::FutureExt as _;
use metrics::gauge;
use regency_forwarder::{Forwarder, InheritedSockets};
use regency_runtime::TaskSet;
use regency_runtime::net::TcpListener;
use tokio::sync::oneshot;

use crate::dns::{self, DnsSockets};
use crate::flags::DiscoveryFlags;
use crate::follower::{Follower, Masters};
use crate::metrics::{CATALOGUE, SILENCE, STALE};
use crate::state::State;
use crate::store::{ListFile, Store};
use crate::{host_names, http};

/// The reason why the list counts as stale at the start. A saved list may be of any age, so agents must not yet start
/// tasks that reach other apps through the forwarder.
const UNCONFIRMED: &str = "no master has confirmed it since the start";
const STALENESS_INTERVAL: Duration = Duration::from_millis(250);

/// A discovery whose ports answer, from the saved list if there is one.
pub struct Discovery {
    state: Arc<State>,
    follower: Follower,
    store: Store,
    tasks: TaskSet,
}

impl Discovery {
    /// Locks the work directory, binds the ports and loads the saved list. Needs no master.
    ///
    /// # Errors
    /// When flags contradict each other, or the directory or a port cannot be used. Unusable credentials are an error
    /// only without a saved list: an expired certificate must not take a machine's names away.
    pub async fn start(
        flags: DiscoveryFlags,
        masters: Masters,
        inherited: InheritedSockets,
    ) -> anyhow::Result<Self> {
        flags.validate()?;
        let metrics = regency_telemetry::install_metrics()?;
        CATALOGUE
            .iter()
            .copied()
            .for_each(regency_telemetry::catalogue::register);
        let file = ListFile::open(&flags.work_dir)
            .with_context(|| format!("cannot use --work-dir {}", flags.work_dir.display()))?;
        // Bound early, so that queries wait for the saved list instead of being refused.
        let dns_sockets = bind_dns(&flags)?;
        let http_address = SocketAddr::new(flags.main_ip(), flags.http_port);
        let listener = TcpListener::bind(http_address)
            .await
            .map_err(|error| bind_error(&error, http_address, "--http-port"))?;
        let forwarder = Forwarder::start(
            &flags.forwarder,
            flags.main_ip(),
            &flags.work_dir,
            inherited,
        )?;
        forwarder.set_staleness(Some(UNCONFIRMED.to_owned()));
        let state = Arc::new(State::new(flags, forwarder));
        let store = Store::load(file, Arc::clone(&state));
        if state.table().is_none() {
            // There is no saved list to serve, so unusable credentials are fatal. Building a client checks them.
            (masters.client)()?;
        }

        let mut tasks = TaskSet::new();
        dns::spawn(dns_sockets, Arc::clone(&state), &mut tasks);
        tasks.spawn_infallible(
            "http",
            http::serve(
                listener,
                Arc::clone(&state),
                masters.addresses.clone(),
                metrics,
            ),
        );
        tasks.spawn_infallible("host-names", host_names::resolve(Arc::clone(&state)));
        tasks.spawn_infallible("staleness", report_staleness(Arc::clone(&state)));
        tracing::info!(ip = ?state.flags.ip, dns_port = state.flags.dns_port, http = %http_address, "discovery started");
        let follower = Follower::new(Arc::clone(&state), masters);
        Ok(Self {
            state,
            follower,
            store,
            tasks,
        })
    }

    /// Follows the masters until `stop` completes, and saves the list a last time.
    ///
    /// Lists are parsed within this future. Run it with `block_on`, not on the worker threads that answer DNS queries.
    ///
    /// # Errors
    /// When `stop` fails, a server ends, or the last save fails.
    pub async fn run(mut self, stop: impl Future<Output = io::Result<()>>) -> anyhow::Result<()> {
        let (stop_store, store_stopped) = oneshot::channel::<()>();
        let saving = regency_runtime::spawn(self.store.run(store_stopped.map(drop)));
        let shutdown = async {
            let signal = stop.await;
            self.state.forwarder.shutdown().await;
            signal.context("cannot wait for signals")
        };
        let result = tokio::select! {
            biased;
            result = shutdown => result,
            Some(exit) = self.tasks.next_ended() => Err(anyhow!("{exit}")),
            never = self.follower.run() => match never {},
        };
        drop(stop_store);
        let saved = saving.await?;
        self.tasks.stop().await;
        result.and(saved)
    }
}

/// Binds DNS on each address of `--ip`. Only the first, the main one, must exist already.
fn bind_dns(flags: &DiscoveryFlags) -> anyhow::Result<Vec<DnsSockets>> {
    let bind = |address: SocketAddr| match DnsSockets::bind(address) {
        Err(error)
            if error.kind() == ErrorKind::AddrNotAvailable && address.ip() != flags.main_ip() =>
        {
            tracing::warn!(%address, "address of --ip does not exist yet; serving DNS there once it does");
            DnsSockets::bind_unassigned(address)
        }
        result => result,
    };
    let addresses = flags
        .ip
        .iter()
        .map(|ip| SocketAddr::new(*ip, flags.dns_port));
    addresses
        .map(|address| bind(address).map_err(|error| bind_error(&error, address, "--dns-port")))
        .collect()
}

fn bind_error(error: &io::Error, address: SocketAddr, flag: &str) -> anyhow::Error {
    let advice = match error.kind() {
        ErrorKind::PermissionDenied => {
            format!("grant CAP_NET_BIND_SERVICE, or choose a {flag} above 1023")
        }
        ErrorKind::AddrNotAvailable => {
            "the first address of --ip must be one of this machine".to_owned()
        }
        _ => format!("choose another --ip or {flag}"),
    };
    anyhow!("cannot listen on {address}: {error}; {advice}")
}

/// Reports whether the list is stale to metrics, the log and, through the forwarder, the agents. Never returns.
async fn report_staleness(state: Arc<State>) {
    let mut was_stale = false;
    let mut forwarder_reason = Some(UNCONFIRMED.to_owned());
    loop {
        tokio::time::sleep(STALENESS_INTERVAL).await;
        let now = Instant::now();
        let staleness = state.health().stale_reason(now);
        gauge!(SILENCE).set(state.health().time_since_confirmation(now));
        gauge!(STALE).set(f64::from(staleness.is_some()));
        match &staleness {
            Some(reason) if !was_stale => tracing::warn!(reason, "list is stale"),
            None if was_stale => tracing::info!("list is current again"),
            _ => {}
        }
        was_stale = staleness.is_some();
        // The forwarder also counts the list as stale until a master has first confirmed it.
        let new_forwarder_reason = staleness.or_else(|| {
            let is_unconfirmed = state.health().confirmed_by.is_none();
            is_unconfirmed.then(|| UNCONFIRMED.to_owned())
        });
        if new_forwarder_reason != forwarder_reason {
            state.forwarder.set_staleness(new_forwarder_reason.clone());
            forwarder_reason = new_forwarder_reason;
        }
    }
}
