//! The federation of clusters, which lets a run that was submitted to one cluster execute in another that has room. A
//! job lists the clusters in which it may run in its field `clusters`.
//!
//! The cluster to which a run was submitted is its *home*, and the other clusters are *peers*. To hand a run to a peer,
//! the home first commits a *placement*, a numbered record of that decision. The peer either executes the run, which is
//! called a *guest* there, or refuses that number for ever. Only such a refusal, or an operator, lets the home place
//! the run elsewhere. A run therefore starts in at most one cluster, even if the network between them fails.
//!
//! The home sends its peers only one kind of request, which it repeats until the peer answers. The request has an
//! *order* for each run that is placed in that peer, and *probes*, which ask how many further runs would fit there. The
//! response reports the progress of the guests.
//!
//! | file | side | subject |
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
//! | `inboxes` | peer | the record of the placements that have arrived |
//! | `guest` | peer | the jobs and runs of guests |
//! | `session` | peer | the execution of orders and probes |
//! | `guest_report` | peer | the report on a guest's progress |

mod candidates;
mod dispatch;
mod give_up;
mod guest;
mod guest_report;
mod host;
mod inboxes;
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

/// The warning that is added to a *plan*, the preview of a change to a job, if the job may run in a peer cluster. A
/// plan normally reports whether the job's tasks would fit. It cannot know that for such a job, because it does not
/// query the peers.
pub const ROOM_UNCHECKED_WARNING: &str =
    "its room was not checked: only a run asks the peer clusters";
