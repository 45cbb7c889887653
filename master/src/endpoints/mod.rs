//! The host of [`regency_endpoints`] in a master.
//!
//! | file | runs on | job |
//! |---|---|---|
//! | `feed` | every master | the lines that all streams of `/regency/endpoints` share |
//! | `ports` | the leader | the upkeep of stable ports |

mod feed;
mod ports;

pub(crate) use self::feed::{EndpointFeed, Follower};
pub(crate) use self::ports::PortRounds;
