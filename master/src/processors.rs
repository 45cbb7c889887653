//! The share of a master's processors that serves agents: half of them, within bounds.

use std::sync::LazyLock;

const AGENT_THREADS_MIN: usize = 2;
const AGENT_THREADS_MAX: usize = 8;

static N_PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));

pub(crate) fn agent_threads() -> usize {
    (*N_PROCESSORS / 2).clamp(AGENT_THREADS_MIN, AGENT_THREADS_MAX)
}

/// The processors that those threads can use at once.
pub(crate) fn serving_agents() -> usize {
    if regency_runtime::simulated() {
        return 1;
    }
    agent_threads().min(*N_PROCESSORS)
}
