//! The name of the app or run that room is planned for. It is also the key of a *claim*, the stored
//! record that keeps room for that app or run.

use std::borrow::Borrow;
use std::fmt;

use regency_workload::framework::{BuiltinFramework, JOBS, SERVICES};

const APP_PREFIX: &str = "app ";
const FALLBACK_SUFFIX: &str = " (old version)";
const STARTING_SUFFIX: &str = " (starting)";

/// The app or run that needs room, as readable text: `app /web` or `run 7 of train`. It is the key
/// of a claim, and so a stored format.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(String);

impl Owner {
    /// The app with this id.
    #[must_use]
    pub fn app(id: &str) -> Self {
        Self(format!("{APP_PREFIX}{id}"))
    }

    /// The old version of the app with this id, which is kept at its count beside a new one.
    #[must_use]
    pub fn fallback(id: &str) -> Self {
        Self(format!("{APP_PREFIX}{id}{FALLBACK_SUFFIX}"))
    }

    /// A run of a job.
    #[must_use]
    pub fn run(id: &str, job: &str) -> Self {
        Self(format!("run {id} of {job}"))
    }

    /// All runs of a job, which a what-if query places together.
    #[must_use]
    pub fn job(id: &str) -> Self {
        Self(format!("job {id}"))
    }

    /// The app, or the job of the run.
    #[must_use]
    pub fn app_or_job(&self) -> Self {
        match self.as_run() {
            Some((_, job)) => Self::job(job),
            None => self.clone(),
        }
    }

    /// The owner that a claim or the record of a preemption names. A `starting_key` yields its app.
    #[must_use]
    pub fn from_text(text: &str) -> Self {
        Self(
            text.strip_suffix(STARTING_SUFFIX)
                .unwrap_or(text)
                .to_owned(),
        )
    }

    /// The key of an app's second claim, such as `app /web (starting)`.
    ///
    /// Suppose that three instances restart, and the claim `app /web` keeps the room of all three. If only one of
    /// them can start now, only its part of the room should be offered. The planner makes that part a second claim
    /// and offers it, while the first claim keeps the rest. It cannot use an ordinary offer instead, because an offer
    /// that overlaps a claim is rescinded.
    pub(crate) fn starting_key(&self) -> String {
        format!("{self}{STARTING_SUFFIX}")
    }

    /// The id of the app, if it is one.
    #[must_use]
    pub fn as_app(&self) -> Option<&str> {
        let id = self.0.strip_prefix(APP_PREFIX)?;
        Some(id.strip_suffix(FALLBACK_SUFFIX).unwrap_or(id))
    }

    /// The ids of the run and of its job, if it is one.
    #[must_use]
    pub fn as_run(&self) -> Option<(&str, &str)> {
        self.0.strip_prefix("run ")?.split_once(" of ")
    }

    /// Its text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn framework(&self) -> BuiltinFramework {
        if self.as_app().is_some() {
            SERVICES
        } else {
            JOBS
        }
    }
}

impl Borrow<str> for Owner {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
