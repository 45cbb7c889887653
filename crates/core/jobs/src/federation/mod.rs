//! Runs with `clusters`, which start in at most one cluster under any partition.
//!
//! The *home* of a run commits a numbered *placement* and sends it until the *peer* answers. The peer runs it as a
//! *guest*, or refuses that number for ever. Only such a refusal, or an operator, lets the run go elsewhere.
//!
//! | file | side | job |
//! |---|---|---|
//! | `message` | both | the one request and its response |
//! | `record` | both | what is stored |
//! | `trial` | both | the trial of whether runs fit now |
//! | `names` | home | the check of a job's `clusters` |
//! | `orders` | home | the request for a peer |
//! | `dispatch` | home | the choice of a cluster, and the writes that follow a response |
//! | `mirror` | home | the copy of a guest's progress |
//! | `status` | home | the state and the reasons that users see |
//! | `give_up` | home | the operator's way out of an unknown placement |
//! | `host` | peer | the response to a request |
//! | `guest` | peer | the jobs and runs of guests |

mod dispatch;
mod give_up;
mod guest;
mod host;
mod message;
mod mirror;
mod names;
mod orders;
pub(crate) mod record;
mod status;
mod trial;

pub use self::dispatch::{Dispatcher, ExchangeError};
pub use self::guest::is_guest_job;
pub use self::host::Host;
pub use self::message::{PeerRequest, PeerResponse};
pub use self::names::ClusterNames;
pub use self::orders::Exchange;

/// The warning in the plan of a job that names a peer. Such a plan has no obstacle, and does not say that the job fits.
pub const UNTRIED_WARNING: &str = "its room was not checked: only a run asks the peer clusters";
