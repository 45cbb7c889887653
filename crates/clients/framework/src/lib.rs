//! SDK for authors of Mesos v1 frameworks.
//!
//! A framework subscribes at the leading master, receives offers, accepts them with tasks to launch, and receives the
//! status of its tasks. This crate handles failures of masters and connections:
//!
//! - It finds the leader by asking all masters concurrently, and watches the others for a newer one.
//! - When the event stream breaks or goes silent, or its master is no longer the leader, it resubscribes with the same
//!   framework id.
//! - It retries a call after a lost connection, or if a master has no quorum, until it is answered. Regency masters
//!   recognise repeated calls: an ACCEPT that was already applied gets its first response and launches nothing twice.
//!
//! As with any Mesos master, the same status update may be delivered more than once (compare `uuid`), and an offer may
//! be rescinded at any moment.
//!
//! ```no_run
//! use regency_client::tls::{Files, Mode, Tls};
//! use regency_client::{Credentials, Event, Framework, TaskBuilder};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let tls = Tls::client(Mode::Require, Files { ca: "ca.pem".into(), own: None })?;
//! let (framework, mut events) = Framework::builder("hello")
//!     .masters(["m1.example:5050", "m2.example:5050", "m3.example:5050"])
//!     .tls(&tls)
//!     .credentials(Credentials::bearer(std::fs::read_to_string("token")?.trim())?)
//!     .role("batch")
//!     .failover_timeout(std::time::Duration::from_secs(3600))
//!     .connect()?;
//!
//! let mut launched = false;
//! while let Some(event) = events.next().await {
//!     match event {
//!         Event::Offers(offers) => {
//!             for offer in offers {
//!                 if launched {
//!                     framework.decline([offer.id], None).await?;
//!                 } else {
//!                     let task = TaskBuilder::shell("task-1", "echo hello")
//!                         .cpus(0.1)
//!                         .mem_mb(32.0)
//!                         .on(&offer);
//!                     framework.launch([offer.id], [task], None).await?;
//!                     launched = true;
//!                 }
//!             }
//!         }
//!         Event::Update(status) if regency_client::is_terminal(&status) => {
//!             framework.teardown().await?;
//!             break;
//!         }
//!         _ => {}
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Status updates are acknowledged when the framework reads the next event, or explicitly with
//! [`Acknowledge::Manual`]. A complete program is `examples/demo.rs`.
//!
//! For a cluster without TLS and authentication leave out [`FrameworkBuilder::tls`] and [`FrameworkBuilder::credentials`].
//!
//! Start with [`FrameworkBuilder`], [`Framework`] for the calls, and [`Event`], or implement [`Scheduler`]. Use
//! [`OfferExt`], [`TaskBuilder`], [`reserve`] and [`create`] for resources, and [`MasterStatus`] in operators' tools. The
//! messages ([`v1`]) are those of the Mesos v1 API.

mod builder;
mod calls;
#[doc(hidden)]
pub mod cluster;
mod event;
mod executors;
mod leader;
mod resources;
mod retries;
mod scheduler;
mod session;
mod status;
mod stream;
mod subscription;
mod task;

pub use builder::{Acknowledge, BuildError, FrameworkBuilder};
pub use calls::{CallError, Framework};
pub use event::{Event, Events};
pub use regency_http::{Answer, Credentials, CredentialsError, Denial, Http, RequestError};
pub use regency_wire::{ContentType, v1};
pub use resources::{OfferExt, create, destroy, ports, reserve, reserved, unreserve, volume};
pub use scheduler::{RunError, Scheduler, run};
pub use session::{Break, Description};
pub use status::{LeaderAddress, MasterStatus, Role, StatusError};
pub use task::{TaskBuilder, is_terminal, scalar};

/// TLS for [`FrameworkBuilder::tls`] and [`Http::new`].
pub mod tls {
    pub use regency_tls::{ConnectError, Files, KeyFiles, Mode, Tls, TlsError};
}
