//! The operator API: `POST /api/v1`, the legacy endpoints, health and metrics.
//!
//! | path (each also below `/master`) | content | module |
//! |---|---|---|
//! | `/state` `/state-summary` `/slaves` `/frameworks` `/tasks` `/roles` … | legacy JSON | `reads` |
//! | `/api/v1` | v1 operator calls | `calls` |
//! | … its SUBSCRIBE | the event stream | [`events`] |
//! | `/teardown` | removal of a framework | `teardown` |
//! | `/reserve` `/unreserve` `/create-volumes` `/destroy-volumes` | reservations and volumes | `operations` |
//! | `/maintenance/schedule` `/maintenance/status` `/machine/down` `/machine/up` | maintenance | `maintenance` |
//! | `/health` `/livez` `/readyz` `/redirect` `/metrics` | this master alone | `health`, `scrape` |
//! | `/quota` `/weights` | quotas and weights of roles | `quota`, `weights` |
//! | `/files/…` | this master's log file | [`files`] |
//! | `/regency/targets` | masters and agents for Prometheus | `targets` |
//! | `/logging/toggle` `/system/stats.json` | log level; host statistics | `logging`, `system_stats` |
//!
//! Every master serves reads from its applied state; [`consistency`] describes how a client gets stronger guarantees.
//! Only writes go to the leader.
//!
//! The handlers reach consensus only through [`OperatorContext`], so tests can run them over a hand-made state.

mod agents;
mod authorized;
mod calls;
pub mod consistency;
mod error;
pub mod events;
pub mod files;
mod health;
mod jsonp;
mod live;
mod logging;
mod maintenance;
mod operations;
mod parameters;
mod quota;
mod reads;
mod receipts;
mod reply;
mod scrape;
mod system_stats;
mod targets;
mod tasks;
mod teardown;
mod weights;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

pub use self::events::{EventHub, EventLimits};
pub use self::files::AttachedFiles;
pub use self::targets::MasterTarget;
pub use crate::context::LeaderLocation;
pub(crate) use live::LiveContext;

use axum::Router;
use axum::body::Body;
use axum::http::{Response, StatusCode};
use axum::middleware::map_request;
use axum::routing::{MethodRouter, any};
use regency_auth::Caller;
use regency_raft_store::ProposeError;
use regency_state::{Command, State, Verdict};
use tower_http::compression::Predicate as _;
use tower_http::compression::predicate::SizeAbove;
use tower_http::compression::{CompressionLayer, CompressionLevel};

use crate::api::responses::text;
use crate::query::{LocalState, MasterIdentity, View};

/// Smallest body that is compressed for clients that want it, in bytes, as in Mesos.
const COMPRESSED_BYTES_MIN: u16 = 1024;

/// A view that owns its data, so that it can move to another thread.
#[derive(Debug, Clone)]
pub struct OwnedView {
    /// The state; a cheap clone.
    pub state: State,
    /// Index of the last entry in it.
    pub index: u64,
    /// Upper bound on the age of the state; `None` if unknown.
    pub age: Option<Duration>,
    /// The local, non-replicated state of this process.
    pub local: LocalState,
    /// The identity of the responding master.
    pub identity: Arc<MasterIdentity>,
}

impl OwnedView {
    /// Returns a borrowed view of the same data.
    #[must_use]
    pub fn view(&self) -> View<'_> {
        View {
            state: &self.state,
            local: &self.local,
            identity: &self.identity,
        }
    }
}

/// The reason why this master cannot answer now; sent with a 503.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// The interface between the operator handlers and the master.
pub trait OperatorContext: Clone + Send + Sync + 'static {
    /// The current state, with this master's local knowledge.
    fn view(&self) -> OwnedView;

    /// Whether the applied state may be served: a restarted master waits until it has applied what it knew to be
    /// committed, and has had contact with a leader.
    ///
    /// # Errors
    /// The condition that is not met yet.
    fn ready(&self) -> Result<(), Unavailable>;

    /// Checks that there is a leader and writes can be committed, as far as this master knows.
    ///
    /// # Errors
    /// The reason why they cannot.
    fn writable(&self) -> Result<(), Unavailable>;

    /// The leader's location; for another master, its advertised `host:port` for clients.
    fn leader(&self) -> LeaderLocation<(), String>;

    /// Waits until everything that was committed anywhere before the call is applied here, and
    /// gives the index of that.
    fn barrier(&self) -> impl Future<Output = Result<u64, Unavailable>> + Send;

    /// Waits until the entry with this index is applied here.
    fn wait_applied(
        &self,
        index: u64,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), Unavailable>> + Send;

    /// The newest state.
    fn state(&self) -> State;

    /// Proposes what `Operator::propose` has authorized; done when that is committed.
    fn propose_authorized(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Verdict, ProposeError>> + Send;

    /// The apps of the newest state.
    fn services(&self) -> regency_services::Catalog {
        regency_services::Catalog::from_state(&self.state())
    }

    /// The masters of the cluster.
    fn masters(&self) -> Vec<MasterTarget>;

    /// The hub of this master's event streams.
    fn events(&self) -> &Arc<EventHub>;

    /// The files that clients may read.
    fn files(&self) -> Arc<AttachedFiles>;

    /// This process' counters under Mesos' metric keys, without the gauges derived from the state.
    fn mesos_counters(&self) -> BTreeMap<String, f64>;

    /// This process' metrics in the text form of Prometheus.
    fn metrics_text(&self, caller: &Caller) -> String;

    /// The series of the apps and jobs that the caller may see, in the same format.
    fn workload_metrics_text(&self, caller: &Caller) -> String;
}

/// All routes of the operator API, without a fallback; see [`not_found`].
pub fn routes<C: OperatorContext>() -> Router<C> {
    let router = Router::new();
    let router = health::routes(router);
    let router = reads::routes(router);
    let router = calls::routes(router);
    let router = teardown::routes(router);
    let router = operations::routes(router);
    let router = quota::routes(router);
    let router = weights::routes(router);
    let router = files::routes(router);
    let router = logging::routes(router);
    let router = system_stats::routes(router);
    let router = targets::routes(router);
    let router = maintenance::routes(router);
    // Endless event streams are not compressed.
    let compressed = SizeAbove::new(COMPRESSED_BYTES_MIN).and(events::is_finite);
    // It runs on the threads that also commit.
    let compression = CompressionLayer::new().quality(CompressionLevel::Fastest);
    router
        .layer(map_request(receipts::attach_identity))
        .layer(compression.compress_when(compressed))
}

/// A 404 with the body that Mesos sends.
pub async fn not_found() -> Response<Body> {
    text(StatusCode::NOT_FOUND, "404 Not Found.")
}

/// Adds a path, the same below `/master`, and both with the suffix or the slash that tools put there.
fn route_with_aliases<C: OperatorContext>(
    router: Router<C>,
    path: &str,
    handler: impl Fn() -> MethodRouter<C>,
) -> Router<C> {
    ["", "/master"].iter().fold(router, |router, prefix| {
        router
            .route(&format!("{prefix}{path}"), handler())
            .route(&format!("{prefix}{path}/"), handler())
            .route(&format!("{prefix}{path}.json"), handler())
    })
}

/// Adds a path for any method, and the same below `/master`.
fn route_with_master_prefix<C, H, T>(router: Router<C>, path: &str, handler: H) -> Router<C>
where
    C: OperatorContext,
    H: axum::handler::Handler<T, C>,
    T: 'static,
{
    router
        .route(path, any(handler.clone()))
        .route(&format!("/master{path}"), any(handler))
}
