//! Async tasks: single ones, and named ones with a common owner.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;

use tokio::task::{Id, JoinError, JoinHandle, JoinSet};

type BoxedTask<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Like [`tokio::spawn`], but boxes the future, so that tokio's code is compiled once for each type of result instead
/// of once for each type of future.
///
/// # Panics
/// When called outside of a tokio runtime.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(task) as BoxedTask<T>)
}

/// Async tasks owned by one value: dropping it stops all of them at their next await.
///
/// A component that runs for a while (a term of leadership, a server) holds one of these, waits
/// on [`Self::next_ended`], and decides there whether the end of one task ends the component.
#[derive(Debug, Default)]
pub struct TaskSet {
    tasks: JoinSet<AsyncExitReason>,
    names: HashMap<Id, &'static str>,
}

/// The name and exit reason of an async task that has ended.
#[derive(Debug, PartialEq, Eq)]
pub struct AsyncTaskExit {
    /// The name it was spawned under.
    pub name: &'static str,
    /// The reason why the task ended.
    pub why: AsyncExitReason,
}

/// The way in which an async task ended.
#[derive(Debug, PartialEq, Eq)]
pub enum AsyncExitReason {
    /// It returned without an error.
    Done,
    /// It returned this error.
    Failed(String),
    /// It panicked with this message.
    Panicked(String),
    /// It was stopped from outside.
    Aborted,
}

impl fmt::Display for AsyncTaskExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.why {
            AsyncExitReason::Done => write!(f, "task {} returned", self.name),
            AsyncExitReason::Failed(error) => write!(f, "task {} failed: {error}", self.name),
            AsyncExitReason::Panicked(message) => {
                write!(f, "task {} panicked: {message}", self.name)
            }
            AsyncExitReason::Aborted => write!(f, "task {} was stopped", self.name),
        }
    }
}

impl TaskSet {
    /// No tasks yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a task on the current runtime.
    ///
    /// # Panics
    /// When called outside of a tokio runtime.
    pub fn spawn<F, E>(&mut self, name: &'static str, task: F)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        self.spawn_boxed(
            name,
            Box::pin(async move {
                match task.await {
                    Ok(()) => AsyncExitReason::Done,
                    Err(error) => AsyncExitReason::Failed(error.to_string()),
                }
            }),
        );
    }

    /// Starts a task that cannot fail on the current runtime.
    ///
    /// # Panics
    /// When called outside of a tokio runtime.
    pub fn spawn_infallible<F>(&mut self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(
            name,
            Box::pin(async move {
                task.await;
                AsyncExitReason::Done
            }),
        );
    }

    fn spawn_boxed(&mut self, name: &'static str, task: BoxedTask<AsyncExitReason>) {
        let handle = self.tasks.spawn(task);
        self.names.insert(handle.id(), name);
    }

    /// Waits for the next task that ends; `None` if there is none.
    pub async fn next_ended(&mut self) -> Option<AsyncTaskExit> {
        let (id, reason) = match self.tasks.join_next_with_id().await? {
            Ok(exit) => exit,
            Err(error) => (error.id(), abnormal_exit_reason(error)),
        };
        let name = self.names.remove(&id).unwrap_or("unnamed");
        Some(AsyncTaskExit { name, why: reason })
    }

    /// Number of tasks that were not reported as ended.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Whether every task was reported as ended.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Stops all tasks and waits until they are gone.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

fn abnormal_exit_reason(error: JoinError) -> AsyncExitReason {
    match error.try_into_panic() {
        Ok(payload) => AsyncExitReason::Panicked(panic_message(payload.as_ref())),
        Err(_) => AsyncExitReason::Aborted,
    }
}

/// The message of a caught panic, for logs.
#[must_use]
pub fn panic_message(payload: &(dyn std::any::Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&'static str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without a message".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_task_reports_its_name_and_why_it_ended() {
        let mut tasks = TaskSet::new();
        tasks.spawn("good", async { Ok::<(), String>(()) });
        tasks.spawn("bad", async { Err("no disk") });
        tasks.spawn_infallible("ugly", async { panic!("broken {}", 1) });
        let mut ended = Vec::new();
        while let Some(end) = tasks.next_ended().await {
            ended.push(end);
        }
        ended.sort_by_key(|end| end.name);
        assert_eq!(
            ended,
            [
                AsyncTaskExit {
                    name: "bad",
                    why: AsyncExitReason::Failed("no disk".into())
                },
                AsyncTaskExit {
                    name: "good",
                    why: AsyncExitReason::Done
                },
                AsyncTaskExit {
                    name: "ugly",
                    why: AsyncExitReason::Panicked("broken 1".into())
                },
            ]
        );
        assert!(tasks.is_empty());
    }

    #[tokio::test]
    async fn dropping_the_set_stops_its_tasks() {
        let (alive, mut gone) = tokio::sync::mpsc::channel::<()>(1);
        let mut tasks = TaskSet::new();
        tasks.spawn_infallible("waits", async move {
            std::future::pending::<()>().await;
            drop(alive);
        });
        assert_eq!(tasks.len(), 1);
        drop(tasks);
        // The sender lives inside the task: it is dropped only because the task is.
        assert_eq!(gone.recv().await, None);
    }
}
