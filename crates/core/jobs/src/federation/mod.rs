//! Runs with `clusters`, which start in at most one cluster under any partition.
//!
//! The *home* of a run commits a numbered *placement* and sends it until the *peer* answers. The peer runs it as a
//! *guest*, or refuses that number for ever. Only such a refusal, or an operator, lets the run go elsewhere.
//!
//! | file | side | job |
//! |---|---|---|
//! | `message` | both | the one request and its response |
//! | `record` | both | what is stored |
//! | `queries` | both | the lookup of placed runs and of guests |
//! | `trial` | both | the trial of whether runs fit now |
//! | `names` | home | the check of a job's `clusters` |
//! | `candidates` | home | the runs that could move to a peer |
//! | `orders` | home | the request for a peer |
//! | `dispatch` | home | the choice of a cluster |
//! | `placement` | home | the writes that follow a response |
//! | `plausibility` | home | the checks of a report |
//! | `mirror` | home | the copy of a guest's progress |
//! | `status` | home | the state and the reasons that users see |
//! | `give_up` | home | the operator's way out of an unknown placement |
//! | `host` | peer | the response to a request |
//! | `guest` | peer | the jobs and runs of guests |
//! | `session` | peer | the execution of orders and probes |
//! | `guest_report` | peer | the report on a guest's progress |

mod candidates;
mod dispatch;
mod give_up;
mod guest;
mod guest_report;
mod host;
mod message;
mod mirror;
mod names;
mod orders;
mod placement;
mod plausibility;
mod queries;
pub(crate) mod record;
mod session;
mod status;
mod trial;

pub use self::dispatch::{Dispatcher, ExchangeError};
pub use self::guest::is_guest_job;
pub use self::host::GuestHost;
pub use self::message::{PeerRequest, PeerResponse};
pub use self::names::ClusterNames;
pub use self::orders::Exchange;

/// The warning in the plan of a job that names a peer. Such a plan has no obstacle, and does not say that the job fits.
pub const ROOM_UNCHECKED_WARNING: &str =
    "its room was not checked: only a run asks the peer clusters";
