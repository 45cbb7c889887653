//! Limits for what a master proxies to agents: requests for files or usage, and sessions of `regency exec`.

use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::slots::SlotLimit;

/// Limits of concurrent requests and of the size of one response.
#[derive(Debug, Clone)]
pub(crate) struct AgentProxyLimits {
    pub(crate) requests: Arc<Semaphore>,
    pub(crate) answer_bytes_max: usize,
    /// Running commands of `regency exec`. They do not count as `requests`, because one can last for days.
    pub(crate) sessions: SlotLimit,
}

impl AgentProxyLimits {
    pub(crate) fn new(requests_max: usize, answer_bytes_max: usize, sessions_max: usize) -> Self {
        Self {
            sessions: SlotLimit::new(sessions_max),
            requests: Arc::new(Semaphore::new(requests_max)),
            answer_bytes_max,
        }
    }
}
