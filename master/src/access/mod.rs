//! Authentication and authorization of requests to a master. The decisions are made in [`regency_auth`].
//!
//! | module | holds |
//! |---|---|
//! | `route` | the classes of routes |
//! | `realm` | the authentication realm of each route |
//! | `body` | size limits and required permissions of request bodies |
//! | `permissions` | the ACL action and object of each write |
//! | `view_filter` | the filter of the state by a caller's view permissions |
//! | `sandbox` | authorization of paths on agents |
//! | `audit` | audit records of writes |

pub(crate) mod audit;
pub(crate) mod body;
pub(crate) mod cookies;
pub(crate) mod permissions;
pub(crate) mod realm;
pub(crate) mod route;
pub(crate) mod sandbox;
pub(crate) mod view_filter;
