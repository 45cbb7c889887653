//! The budget of file descriptors: the limit is raised at start-up, and all connections that others can cause share what
//! the log and snapshots do not need.
//!
//! For example, a limit of 4,096 leaves 64 sockets that are kept for other masters, and 3,968 more. Agents may take 3,072
//! of those. Clients may take all but 124 for outgoing connections, one for each known agent, and 124 for new agents.

use std::time::Duration;

use regency_raft_store::StateReader;
use regency_runtime::sockets::{SocketBudget, SocketShare};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors that agents leave to everything else: a quarter, but at most this.
const LEFT_BY_AGENTS_MAX: usize = 2048;
/// Descriptors for replication. Half are kept for the Raft port. The others are outside of the budget: for the log,
/// snapshots, and this master's connections to the others, whose number the membership limits.
const LOG_RESERVE: usize = 128;
/// The size of a small reserve: this fraction of the sockets, but at most `SPARE_MAX`.
const SPARE_DIVISOR: usize = 32;
const SPARE_MAX: usize = 512;
/// Interval at which the reserve of agents follows their number.
const RESERVE_INTERVAL: Duration = Duration::from_secs(1);

/// The division of a limit of open files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FileBudget {
    /// Without `master_reserve`.
    sockets_max: usize,
    master_reserve: usize,
    /// The reserve for outgoing connections, and also that for new agents.
    spare: usize,
    pub(crate) agents_max: usize,
}

/// The shares of a master's budget.
#[derive(Debug)]
pub(crate) struct Sockets {
    /// Of the Raft port.
    pub(crate) masters: SocketShare,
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
        let log_reserve = LOG_RESERVE.min(limit / 2);
        let sockets_max = limit - log_reserve;
        let spare = (sockets_max / SPARE_DIVISOR).clamp(1, SPARE_MAX);
        let agents_max = limit - LEFT_BY_AGENTS_MAX.min(limit / 4);
        Self {
            sockets_max,
            master_reserve: log_reserve / 2,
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
        let budget = SocketBudget::new(self.sockets_max + self.master_reserve);
        let left_by_agents = self.sockets_max - self.agents_max;
        Sockets {
            masters: budget.add_share(self.master_reserve),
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
    fn other_masters_keep_their_sockets_and_take_no_others() {
        let take_all =
            |share: &SocketShare| Vec::from_iter(std::iter::from_fn(|| share.try_acquire()));
        let sockets = FileBudget::for_limit(1024).divide();
        assert_eq!(take_all(&sockets.masters).len(), 1024 - 64 - 28 - 100 - 28);
        let _others = [&sockets.clients, &sockets.agents, &sockets.outgoing].map(take_all);
        assert_eq!(take_all(&sockets.masters).len(), 64);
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
