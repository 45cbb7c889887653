//! Keys and values of the documents that store apps, groups and deployments in the replicated state. Both are a stored
//! format.
//!
//! | key | value |
//! |---|---|
//! | `services/head` | the newest version of anything; each request rewrites it, which puts them in one order |
//! | `services/app/ID@VERSION` | a definition with its rollout, or a deletion with the volumes that it destroys; the newest one counts |
//! | `services/count/ID` | the count of an app with `autoscale`, and its last changes |
//! | `services/volumes/ID` | the ledger of an app's volumes |
//! | `services/external/NAME` | the owner of an external volume |
//! | `services/review/ID` | the comparison of an app with the agents' reports after a restore |
//! | `services/failures/ID` | the last failures of an app |
//! | `services/group/ID` | the dependencies of a group |
//! | `services/deployment/ID` | a deployment, until a minute after its end |

use std::fmt;

use regency_state::{DocumentWrite, FEATURE_LEVEL_FLOOR, State};
use regency_workload::document::{self, DocumentKind, SERVICES_PREFIX};
use regency_workload::store::Store;
use serde::Serialize;

use crate::failure_history::FailureHistory;
use crate::restore::RestoreReview;
use crate::revision::Revision;
use crate::service::ScaledCount;
use crate::volume::{VolumeLedger, VolumeOwner};
use crate::{Deployment, Group, PathId, Version};

/// The beginning of the keys of the versions of apps.
pub const VERSIONS_PREFIX: &str = "services/app/";

/// The beginning of the keys of the last failures of apps, which have a store of their own.
pub(crate) const FAILURES_PREFIX: &str = "services/failures/";

/// The kinds of documents of services.
pub const DOCUMENT_KINDS: &[DocumentKind] = &[
    DocumentKind::new::<Version>("services/head", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind {
        prefix: VERSIONS_PREFIX,
        store: Store::Services,
        feature_level: FEATURE_LEVEL_FLOOR,
        check: |it| Revision::decode(it).map(drop),
    },
    DocumentKind::new::<VolumeLedger>("services/volumes/", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<VolumeOwner>("services/external/", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<RestoreReview>("services/review/", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<ScaledCount>("services/count/", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<FailureHistory>(FAILURES_PREFIX, Store::Failures, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Group>("services/group/", Store::Services, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Deployment>("services/deployment/", Store::Services, FEATURE_LEVEL_FLOOR),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DocumentKey {
    Head,
    App(PathId, Version),
    Count(PathId),
    Volumes(PathId),
    VolumeOwner(String),
    Review(PathId),
    Failures(PathId),
    Group(PathId),
    Deployment(String),
}

impl DocumentKey {
    /// Reads a key; `None` if it is not one of services.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let key = key.strip_prefix(SERVICES_PREFIX)?;
        Some(match key.split_once('/').unwrap_or((key, "")) {
            ("head", "") => Self::Head,
            ("app", rest) => {
                let (id, version) = rest.split_once('@')?;
                Self::App(PathId::new(id).ok()?, version.parse().ok()?)
            }
            ("count", id) => Self::Count(PathId::new(id).ok()?),
            ("volumes", id) => Self::Volumes(PathId::new(id).ok()?),
            ("external", name) => Self::VolumeOwner(name.to_owned()),
            ("review", id) => Self::Review(PathId::new(id).ok()?),
            ("failures", id) => Self::Failures(PathId::new(id).ok()?),
            ("group", id) => Self::Group(PathId::new(id).ok()?),
            ("deployment", id) => Self::Deployment(id.to_owned()),
            _ => return None,
        })
    }

    /// Writes the document, unless it changed since `state`.
    pub(crate) fn put(
        &self,
        state: &State,
        value: &impl Serialize,
        principal: Option<&str>,
    ) -> DocumentWrite {
        document::put(state, self.to_string(), value, principal)
    }

    /// Removes the document, unless it changed since `state`.
    pub(crate) fn remove(&self, state: &State) -> DocumentWrite {
        document::remove(state, self.to_string())
    }
}

impl fmt::Display for DocumentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A `PathId` begins with a slash, unlike the id of a deployment.
        match self {
            Self::Head => write!(f, "services/head"),
            Self::App(id, version) => write!(f, "services/app{id}@{version}"),
            Self::Count(id) => write!(f, "services/count{id}"),
            Self::Volumes(id) => write!(f, "services/volumes{id}"),
            Self::VolumeOwner(name) => write!(f, "services/external/{name}"),
            Self::Review(id) => write!(f, "services/review{id}"),
            Self::Failures(id) => write!(f, "services/failures{id}"),
            Self::Group(id) => write!(f, "services/group{id}"),
            Self::Deployment(id) => write!(f, "services/deployment/{id}"),
        }
    }
}
