//! The budget of file descriptors: the limit is raised at start-up, and all connections of agents and clients, and those
//! that this master opens for them, share what the log, snapshots and other masters do not need.
//!
//! For example, a limit of 4,096 leaves 3,968 sockets. Agents may take 3,072 of them. Clients may take all but 124 for
//! outgoing connections, one for each known agent, and 124 for new agents.

use std::time::Duration;

use regency_raft_store::StateReader;
use regency_runtime::sockets::{SocketBudget, SocketShare};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors that agents leave to everything else: a quarter, but at most this.
const LEFT_BY_AGENTS_MAX: usize = 2048;
/// Descriptors outside of the budget, for the log, snapshots and replication.
const LOG_RESERVE: usize = 128;
/// The size of a small reserve: this fraction of the sockets, but at most `SPARE_MAX`.
const SPARE_DIVISOR: usize = 32;
const SPARE_MAX: usize = 512;
/// Interval at which the reserve of agents follows their number.
const RESERVE_INTERVAL: Duration = Duration::from_secs(1);

/// The division of a limit of open files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileBudget {
    sockets_max: usize,
    /// The reserve for outgoing connections, and also that for new agents.
    spare: usize,
    pub(crate) agents_max: usize,
}

/// The shares of a master's budget.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) agents: SocketShare,
    /// Of the HTTP port and the ZooKeeper facade.
    pub(crate) clients: SocketShare,
    /// HTTP connections to the leader, to agents and to peer clusters.
    pub(crate) outgoing: SocketShare,
}

impl FileBudget {
    /// Raises the soft limit to the hard one.
    pub(crate) fn raise() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(%error, limit = current, "cannot raise the limit of open files");
        }
        Self::current()
    }

    /// Returns the budget for the current limit.
    pub(crate) fn current() -> Self {
        let limit = getrlimit(Resource::Nofile).current;
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        Self::for_limit(limit.unwrap_or(usize::MAX))
    }

    fn for_limit(limit: usize) -> Self {
        let sockets_max = limit - LOG_RESERVE.min(limit / 2);
        let spare = (sockets_max / SPARE_DIVISOR).clamp(1, SPARE_MAX);
        let agents_max = limit - LEFT_BY_AGENTS_MAX.min(limit / 4);
        Self {
            sockets_max,
            spare,
            // Even at a low limit, agents leave one reserve to outgoing connections and two to clients.
            agents_max: agents_max.min(sockets_max.saturating_sub(3 * spare)),
        }
    }

    /// The connections that clients may have in a cluster without agents.
    pub(crate) fn clients_max(self) -> u32 {
        u32::try_from(self.sockets_max.saturating_sub(2 * self.spare)).unwrap_or(u32::MAX)
    }

    pub(crate) fn divide(self) -> Sockets {
        let budget = SocketBudget::new(self.sockets_max);
        let left_by_agents = self.sockets_max - self.agents_max;
        Sockets {
            agents: budget.add_share(self.agent_reserve(0)),
            clients: budget.add_share(left_by_agents.saturating_sub(self.spare)),
            outgoing: budget.add_share(self.spare),
        }
    }

    fn agent_reserve(self, n_agents: usize) -> usize {
        (n_agents + self.spare).min(self.agents_max)
    }

    /// Keeps a socket reserved for each agent of the cluster. A follower does so too: all of them come to it when it is
    /// elected.
    pub(crate) async fn reserve_for_agents(self, agents: SocketShare, states: StateReader) {
        loop {
            agents.set_reserved(self.agent_reserve(states.get().state.n_agents()));
            tokio::time::sleep(RESERVE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sockets that agents, clients and outgoing connections get, if they take all they can in the given order.
    fn fill(limit: usize, n_agents: usize, order: [usize; 3]) -> [usize; 3] {
        let budget = FileBudget::for_limit(limit);
        let sockets = budget.divide();
        sockets.agents.set_reserved(budget.agent_reserve(n_agents));
        let shares = [sockets.agents, sockets.clients, sockets.outgoing];
        let mut permits = [Vec::new(), Vec::new(), Vec::new()];
        for index in order {
            permits[index].extend(std::iter::from_fn(|| shares[index].try_acquire()));
        }
        permits.map(|permits| permits.len())
    }

    #[test]
    fn no_kind_of_connection_takes_the_files_of_the_log_or_locks_out_another() {
        assert_eq!(fill(64, 0, [0, 1, 2]), [29, 2, 1]);
        assert_eq!(fill(1024, 0, [0, 1, 2]), [768, 100, 28]);
        assert_eq!(fill(1024, 0, [1, 0, 2]), [28, 840, 28]);
        assert_eq!(fill(1024, 200, [1, 2, 0]), [228, 640, 28]);
        assert_eq!(fill(1024, 5000, [2, 1, 0]), [768, 100, 28]);
        assert_eq!(fill(20_000, 0, [0, 1, 2]), [17_952, 1408, 512]);
    }
}
