//! A wrapper that compares tasks by id, so that a set of tasks can be searched by id without storing separate keys.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use super::Task;

#[derive(Debug, Clone, Eq)]
pub(super) struct TaskById(pub(super) Arc<Task>);

impl Borrow<str> for TaskById {
    fn borrow(&self) -> &str {
        &self.0.id
    }
}

impl Ord for TaskById {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.id.cmp(&other.0.id)
    }
}

impl PartialOrd for TaskById {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for TaskById {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}
