//! Events of the cluster, as text and as JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::demo::DemoEvent;
use crate::demo::accounts::{DemoResult, Totals};
use crate::failover::Failover;
use crate::member::{MemberExit, MemberKind};

/// One event. In JSON, `event` is the name of the variant, and its fields follow.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[allow(missing_docs, reason = "each variant describes its few fields")]
pub enum Event {
    /// Another master leads, or the same in a later term.
    Leader {
        id: u64,
        term: u64,
        http: String,
        url: String,
    },
    /// A process was killed by us.
    Killed { kind: MemberKind, id: u16, pid: i32 },
    /// A master was stopped by us with SIGSTOP.
    Frozen { id: u16, pid: i32 },
    /// A frozen master was resumed.
    Thawed { id: u16, pid: i32 },
    /// A process exited unexpectedly, or was killed from outside.
    Died(MemberExit),
    /// A process was started again.
    Started { kind: MemberKind, id: u16, pid: i32 },
    /// A restarted or thawed master follows, and has applied everything that was committed when it returned.
    Rejoined { id: u16, after_ms: u64 },
    /// A failover is over, as far as it was measured.
    Failover(Failover),
    /// The demo framework is subscribed.
    Subscribed { master: String, resumed: bool },
    /// It lost its subscription.
    Disconnected { reason: String },
    /// A task of the demo framework ended in another state than TASK_FINISHED.
    TaskLost {
        task: String,
        state: String,
        message: String,
    },
    /// Totals of the demo framework; once a second.
    Progress(Totals),
    /// The result; the last event.
    Summary(Summary),
}

/// The result of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Summary {
    /// Whether nothing was lost, ran twice, or crashed.
    pub ok: bool,
    /// Nothing is known to be lost, but the cluster was too slow for a verdict.
    pub too_busy: bool,
    /// Duration of the run.
    pub seconds: u64,
    /// All measured failovers.
    pub failovers: Vec<Failover>,
    /// Number of crashed processes.
    pub crashes: u64,
    /// Results of the demo framework; absent without it.
    pub demo: Option<DemoResult>,
}

impl Event {
    /// Converts an event of the demo framework.
    pub(crate) fn from_demo(event: DemoEvent) -> Self {
        match event {
            DemoEvent::Subscribed { master, resumed } => Self::Subscribed { master, resumed },
            DemoEvent::Disconnected { reason } => Self::Disconnected { reason },
            DemoEvent::Lost(lost) => Self::TaskLost {
                task: lost.task,
                state: lost.state,
                message: lost.message,
            },
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader { id, term, url, .. } => {
                write!(f, "master {id} at {url} leads term {term}")
            }
            Self::Killed { kind, id, pid } => {
                write!(f, "killed {} {id} (kill -9 {pid})", kind.name())
            }
            Self::Frozen { id, pid } => write!(f, "froze master {id} (kill -STOP {pid})"),
            Self::Thawed { id, pid } => write!(f, "thawed master {id} (kill -CONT {pid})"),
            Self::Died(exit) => {
                write!(
                    f,
                    "{} {} exited: {}",
                    exit.kind.name(),
                    exit.id,
                    exit.status
                )?;
                if exit.killed {
                    return Ok(());
                }
                write!(f, "; see {}", exit.log.display())?;
                exit.last_lines
                    .lines()
                    .try_for_each(|line| write!(f, "\n    {line}"))
            }
            Self::Started { kind, id, pid } => {
                write!(f, "restarted {} {id} (pid {pid})", kind.name())
            }
            Self::Rejoined { id, after_ms } => {
                write!(f, "master {id} caught up in {after_ms} ms")
            }
            Self::Failover(failover) => failover.fmt(f),
            Self::Subscribed {
                master,
                resumed: false,
            } => {
                write!(f, "framework subscribed at {master}")
            }
            Self::Subscribed {
                master,
                resumed: true,
            } => {
                write!(f, "framework resubscribed at {master}")
            }
            Self::Disconnected { reason } => {
                write!(f, "framework disconnected: {reason}")
            }
            Self::TaskLost {
                task,
                state,
                message,
            } => {
                write!(f, "task {task} ended as {state}: {message}")
            }
            Self::Progress(totals) => totals.fmt(f),
            Self::Summary(summary) => summary.fmt(f),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let n_failovers = self.failovers.len();
        write!(f, "\nran {} s with {n_failovers} failovers", self.seconds)?;
        if let Some(first) = self.failovers.first() {
            write!(f, "\n\n{}", first.header())?;
            for (i, failover) in self.failovers.iter().enumerate() {
                write!(f, "\n{}", failover.row(i + 1))?;
            }
        }
        if let Some(demo) = &self.demo {
            write!(f, "\n\n{demo}")?;
        }
        if self.crashes > 0 {
            write!(f, "\n{} processes crashed", self.crashes)?;
        }
        f.write_str(if self.ok {
            "\nnothing was lost"
        } else if self.too_busy {
            "\nUNDECIDED: this machine is too busy to tell late from lost"
        } else {
            "\nFAILED"
        })
    }
}
