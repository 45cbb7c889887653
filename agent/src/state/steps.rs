//! The *steps* in progress that may wait for ever on a sick machine, each with its age. Overdue ones are reported to the
//! masters, and give up their permits.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_rpc::proto::regency::agent::v1 as rpc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The kind of the notice, which is the name of its runbook.
const NOTICE_KIND: &str = "agent-step-overdue";
const OVERDUE_AFTER: Duration = Duration::from_secs(30);
/// Steps of one kind that go on without a permit. Each may hold one of tokio's 512 blocking threads.
const WITHOUT_PERMIT_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepKind {
    /// Work on the local disk before a command: sandbox, volumes, shim.
    Prepare,
    Fetch,
    /// From SIGKILL until the last process is gone.
    Kill,
    /// Reading how a command ended.
    Read,
    /// One probe of a check with this timeout, or the preparation of its probes.
    Probe(Duration),
}

impl StepKind {
    fn name(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::Fetch => "fetch",
            Self::Kill => "kill",
            Self::Read => "read",
            Self::Probe(_) => "probe",
        }
    }

    fn overdue_after(self) -> Duration {
        match self {
            Self::Prepare | Self::Kill | Self::Read => OVERDUE_AFTER,
            Self::Probe(timeout) => timeout.saturating_add(OVERDUE_AFTER),
            Self::Fetch => Duration::from_secs(15 * 60),
        }
    }
}

#[derive(Debug)]
struct StepInProgress {
    kind: StepKind,
    subject: String,
    begun: Instant,
}

/// All steps in progress, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct StepsInProgress(Mutex<BTreeMap<u64, StepInProgress>>);

/// Ends a step when it is dropped.
#[derive(Debug)]
pub(crate) struct StepGuard {
    steps: Arc<StepsInProgress>,
    number: u64,
}

impl StepsInProgress {
    /// `subject` is a task or a container.
    pub(crate) fn begin(self: &Arc<Self>, kind: StepKind, subject: impl Display) -> StepGuard {
        let mut steps = self.lock();
        let number = steps.last_key_value().map_or(0, |(last, _)| last + 1);
        let step = StepInProgress {
            kind,
            subject: subject.to_string(),
            begun: Instant::now(),
        };
        steps.insert(number, step);
        StepGuard {
            steps: Arc::clone(self),
            number,
        }
    }

    /// A sentence for each overdue step, the oldest first.
    pub(crate) fn overdue(&self) -> Vec<String> {
        let steps = self.lock();
        let ages = steps.values().map(|step| (step, step.begun.elapsed()));
        ages.filter(|(step, age)| *age > step.kind.overdue_after())
            .map(|(step, age)| {
                let name = step.kind.name();
                let seconds = age.as_secs();
                format!(
                    "the step '{name}' has taken {seconds} s for {}",
                    step.subject
                )
            })
            .collect()
    }

    pub(crate) fn notice(&self) -> Option<rpc::Notice> {
        let overdue = self.overdue();
        let text = match overdue.as_slice() {
            [] => return None,
            [only] => only.clone(),
            [oldest, ..] => format!("{} steps are overdue; {oldest}", overdue.len()),
        };
        Some(rpc::Notice {
            kind: NOTICE_KIND.to_owned(),
            text,
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, StepInProgress>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for StepGuard {
    fn drop(&mut self) {
        self.steps.lock().remove(&self.number);
    }
}

/// Limits the steps of one kind that run at once. A step that takes long gives its permit to the next.
#[derive(Debug)]
pub(crate) struct StepPermits {
    regular: Arc<Semaphore>,
    without_permit: Arc<Semaphore>,
    hold_max: Duration,
}

/// Dropping it ends the async task that holds the permit.
#[derive(Debug)]
pub(crate) struct StepPermit {
    _holder: JoinSet<()>,
}

impl StepPermits {
    pub(crate) fn new(n_permits: usize, hold_max: Duration) -> Self {
        Self {
            regular: Arc::new(Semaphore::new(n_permits)),
            without_permit: Arc::new(Semaphore::new(WITHOUT_PERMIT_MAX)),
            hold_max,
        }
    }

    pub(crate) async fn acquire(&self) -> StepPermit {
        // Acquiring cannot fail, since the semaphores are never closed.
        let permit = Arc::clone(&self.regular).acquire_owned().await;
        let without_permit = Arc::clone(&self.without_permit);
        let hold_max = self.hold_max;
        let mut holder = JoinSet::new();
        holder.spawn(async move {
            tokio::time::sleep(hold_max).await;
            let _place = without_permit.acquire_owned().await;
            drop(permit);
            std::future::pending().await
        });
        StepPermit { _holder: holder }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_step_is_reported_from_its_limit_until_its_end() {
        let steps = Arc::new(StepsInProgress::default());
        let _fetch = steps.begin(StepKind::Fetch, "large");
        let kill = steps.begin(StepKind::Kill, "dump");
        assert_eq!(steps.notice(), None);
        sleep(MINUTE).await;
        assert_eq!(steps.overdue(), ["the step 'kill' has taken 60 s for dump"]);
        drop(kill);
        assert_eq!(steps.notice(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn steps_that_hang_hold_up_no_others_until_they_are_too_many() {
        let permits = StepPermits::new(1, MINUTE);
        let mut hung = Vec::new();
        while let Ok(permit) = timeout(2 * MINUTE, permits.acquire()).await {
            hung.push(permit);
        }
        assert_eq!(hung.len(), WITHOUT_PERMIT_MAX + 1);
        hung.remove(0);
        assert!(timeout(MINUTE, permits.acquire()).await.is_ok());
    }
}
