//! The operator API of the agent: `POST /api/v1` and the older JSON endpoints.
//!
//! | path (each also below `/slave(1)`) | content | module |
//! |---|---|---|
//! | `/health` `/version` `/state` `/flags` `/containers` `/monitor/statistics` `/metrics/snapshot` | JSON | `endpoints` |
//! | `/system/stats.json` | load and memory of the host | `endpoints` |
//! | `/logging/toggle` | the log level | `logging` |
//! | `/files/browse` `/files/read` `/files/download` `/files/debug` | sandboxes and the log | [`files`] |
//! | `/api/v1` | v1 calls | `calls`, `containers`, `launch`, `streams` |
//! | `/regency/security` `/regency/audit` | security settings; refused requests | `endpoints` |
//! | `/regency/usage` | the use of the whole machine | `machine_usage` |
//! | `/metrics` | for Prometheus | `endpoints` |
//!
//! As in Mesos, read-only endpoints accept any method; only calls must be POSTed.
//!
//! Tasks and executors come from [`crate::state::model`]. `visibility` filters them by the ACLs, and `permission`
//! authorizes the calls on containers.

mod calls;
mod container_stats;
mod containers;
mod context;
mod docker_session;
mod drain;
mod endpoints;
pub(crate) mod files;
mod launch;
mod logging;
mod lookup;
mod machine_usage;
mod metrics_snapshot;
mod permission;
mod process_usage;
mod reply;
mod state;
mod streams;
mod version;
mod visibility;

use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodRouter, any};
use tower_http::compression::CompressionLayer;
use tower_http::compression::Predicate as _;
use tower_http::compression::predicate::{NotForContentType, SizeAbove};

pub(crate) use context::OperatorContext;

use crate::api::url::PREFIXES;

/// Smallest body that is compressed for clients that want it, in bytes, as in Mesos.
const COMPRESSED_BYTES_MIN: u16 = 1024;

/// All routes.
pub(crate) fn routes(operator: Arc<OperatorContext>) -> Router {
    let endpoints: [(&str, MethodRouter<Arc<OperatorContext>>); 20] = [
        (regency_api::routes::USAGE, any(machine_usage::measure)),
        ("/health", any(endpoints::health)),
        ("/version", any(endpoints::version)),
        ("/state", any(endpoints::state)),
        ("/flags", any(endpoints::flags)),
        ("/containers", any(endpoints::containers)),
        ("/monitor/statistics", any(endpoints::statistics)),
        ("/containerizer/debug", any(endpoints::containerizer_debug)),
        ("/metrics/snapshot", any(endpoints::metrics_snapshot)),
        ("/system/stats", any(endpoints::system_stats)),
        ("/logging/toggle", any(logging::toggle)),
        ("/files/browse", any(files::http::browse)),
        ("/files/read", any(files::http::read)),
        ("/files/download", any(files::download::serve)),
        ("/files/debug", any(files::http::debug)),
        ("/metrics", any(endpoints::metrics)),
        ("/metrics/discovery", any(endpoints::discovery_metrics)),
        ("/metrics/workloads", any(endpoints::workload_metrics)),
        ("/regency/security", any(endpoints::security)),
        ("/regency/audit", any(endpoints::audit)),
    ];
    let mut router = Router::new();
    for (path, handler) in endpoints {
        for prefix in PREFIXES {
            for suffix in ["", ".json"] {
                router = router.route(&format!("{prefix}{path}{suffix}"), handler.clone());
            }
        }
    }
    // File downloads are not compressed: they stream, and may be byte ranges.
    let is_compressible = SizeAbove::new(COMPRESSED_BYTES_MIN)
        .and(NotForContentType::const_new("application/octet-stream"));
    router = router.layer(CompressionLayer::new().compress_when(is_compressible));
    for prefix in PREFIXES {
        // Mesos takes the longest prefix that is a route, so these arrive here, too, and there are clients
        // that use them.
        for path in ["/api/v1", "/api/v1/", "/api/v1/operator"] {
            router = router.route(&format!("{prefix}{path}"), any(calls::call));
        }
    }
    router.with_state(operator)
}
