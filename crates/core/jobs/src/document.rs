//! Keys of the documents that store jobs in the replicated state, and the store space that each is charged.
//! Keys and values are a stored format.
//!
//! | key | value |
//! |---|---|
//! | `jobs/head` | a number that each write raises, which puts all writes in one order |
//! | `jobs/job/ID@N` | the definition that write `N` stored, or a removal; the newest counts, and unfinished runs keep theirs |
//! | `jobs/record/ID` | the last due time of each schedule, and the totals of runs that are no longer kept |
//! | `jobs/run/ID/RUN` | a run |
//! | `jobs/stderr/ID/RUN` | the end of stderr of a run's failure |
//! | `jobs/budget/PRINCIPAL` | a budget |
//! | `jobs/sales/POOL` | the last sales of a pool with a price |
//! | `jobs/outbox/CLUSTER`, `jobs/inbox/CLUSTER` | the sequence numbers of the runs that were sent to another cluster, and of those received from it |

use std::fmt;

use regency_state::FEATURE_LEVEL_FLOOR;
use regency_workload::document::{DocumentKind, JOBS_PREFIX};
use regency_workload::store::{Store, StoreSize};

use crate::federation::record::{Inbox, Outbox};
use crate::job::{JobRecord, JobVersion};
use crate::market::{BUDGET_BYTES_MAX, Budget, SALES_BYTES_MAX, Sale};
use crate::run::{Run, Stderr};
use crate::{JobId, RunKey};

/// The kinds of documents of jobs.
pub const DOCUMENT_KINDS: &[DocumentKind] = &[
    DocumentKind::new::<u64>("jobs/head", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<JobVersion>("jobs/job/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<JobRecord>("jobs/record/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Run>("jobs/run/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Stderr>("jobs/stderr/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Budget>("jobs/budget/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Vec<Sale>>("jobs/sales/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Outbox>("jobs/outbox/", Store::Jobs, FEATURE_LEVEL_FLOOR),
    DocumentKind::new::<Vec<Inbox>>("jobs/inbox/", Store::Jobs, FEATURE_LEVEL_FLOOR),
];

/// The size of the record of a job with the most schedules and the longest ids.
const RECORD_BYTES_MAX: usize = 6 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DocumentKey {
    WriteCounter,
    Job(JobId, u64),
    Record(JobId),
    Run(RunKey),
    Stderr(RunKey),
    Budget(String),
    Sales(String),
    Outbox(String),
    Inbox(String),
}

impl DocumentKey {
    /// `None` if the key is not in the table above.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let key = key.strip_prefix(JOBS_PREFIX)?;
        let run = |rest: &str| {
            let (job, id) = rest.split_once('/')?;
            Some(RunKey {
                id: id.into(),
                job: JobId::new(job).ok()?,
            })
        };
        Some(match key.split_once('/').unwrap_or((key, "")) {
            ("head", "") => Self::WriteCounter,
            ("job", rest) => {
                let (id, version) = rest.split_once('@')?;
                Self::Job(JobId::new(id).ok()?, version.parse().ok()?)
            }
            ("record", id) => Self::Record(JobId::new(id).ok()?),
            ("run", rest) => Self::Run(run(rest)?),
            ("stderr", rest) => Self::Stderr(run(rest)?),
            ("budget", principal) => Self::Budget(principal.to_owned()),
            ("sales", pool) => Self::Sales(pool.to_owned()),
            ("outbox", peer) => Self::Outbox(peer.to_owned()),
            ("inbox", home) => Self::Inbox(home.to_owned()),
            _ => return None,
        })
    }

    /// The store space that a document of this size is charged; `bytes` is `None` if it does not exist.
    ///
    /// Later growth is paid for in advance, so that even a full store can record a due time or the end
    /// of a run. `reserved_bytes` is the size to which an unfinished run may grow.
    pub(crate) fn charged_size(&self, bytes: Option<usize>, reserved_bytes: usize) -> StoreSize {
        let Some(bytes) = bytes else {
            return StoreSize::default();
        };
        match self {
            Self::Job(..) => {
                // A definition also pays for its job's record. Both grow with the number of schedules, so the
                // record is estimated at twice the size of the definition.
                let estimated_record_bytes = RECORD_BYTES_MAX.min(2 * bytes);
                StoreSize {
                    documents: 2,
                    bytes: bytes + estimated_record_bytes,
                }
            }
            // The job's definition has paid for the record.
            Self::Record(_) => StoreSize::default(),
            Self::Budget(name) => StoreSize::from_document(Some(name.len() + BUDGET_BYTES_MAX)),
            Self::Sales(name) => StoreSize::from_document(Some(name.len() + SALES_BYTES_MAX)),
            _ => StoreSize::from_document(Some(bytes.max(reserved_bytes))),
        }
    }
}

impl fmt::Display for DocumentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WriteCounter => write!(f, "{JOBS_PREFIX}head"),
            Self::Job(id, version) => write!(f, "{JOBS_PREFIX}job/{id}@{version}"),
            Self::Record(id) => write!(f, "{JOBS_PREFIX}record/{id}"),
            Self::Run(key) => write!(f, "{JOBS_PREFIX}run/{}/{}", key.job, key.id),
            Self::Stderr(key) => write!(f, "{JOBS_PREFIX}stderr/{}/{}", key.job, key.id),
            Self::Budget(principal) => write!(f, "{JOBS_PREFIX}budget/{principal}"),
            Self::Sales(pool) => write!(f, "{JOBS_PREFIX}sales/{pool}"),
            Self::Outbox(peer) => write!(f, "{JOBS_PREFIX}outbox/{peer}"),
            Self::Inbox(home) => write!(f, "{JOBS_PREFIX}inbox/{home}"),
        }
    }
}
