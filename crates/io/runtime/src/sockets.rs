//! The budget of a process's sockets, which keeps file descriptors free for its files.
//!
//! Each kind of connection has a *share*, with a number of sockets that are *reserved* for it. Beyond those, it may use
//! all that are neither open nor reserved for another share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

/// Whether this process, or its machine, is at the limit of open files.
#[must_use]
pub fn lacks_descriptors() -> bool {
    let errno = std::io::pipe()
        .err()
        .and_then(|error| Errno::from_io_error(&error));
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// The sockets that all shares together may have open.
#[derive(Debug, Clone)]
pub struct SocketBudget(Arc<Mutex<Usage>>);

#[derive(Debug)]
struct Usage {
    sockets_max: usize,
    shares: Vec<ShareUsage>,
}

#[derive(Debug)]
struct ShareUsage {
    n_open: usize,
    n_reserved: usize,
}

/// The access of one kind of connection to a budget. Clones count together. The default has no limit.
#[derive(Debug, Clone)]
pub struct SocketShare {
    budget: SocketBudget,
    index: usize,
}

/// Counts a socket until it is dropped.
#[derive(Debug)]
pub struct SocketPermit(SocketShare);

impl SocketBudget {
    /// A budget without shares.
    #[must_use]
    pub fn new(sockets_max: usize) -> Self {
        Self(Arc::new(Mutex::new(Usage {
            sockets_max,
            shares: Vec::new(),
        })))
    }

    /// Adds a share, for which the others leave `n_reserved` sockets.
    #[must_use]
    pub fn add_share(&self, n_reserved: usize) -> SocketShare {
        let mut usage = self.usage();
        usage.shares.push(ShareUsage {
            n_open: 0,
            n_reserved,
        });
        SocketShare {
            budget: self.clone(),
            index: usage.shares.len() - 1,
        }
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Usage {
    fn has_room(&self, index: usize) -> bool {
        let own = &self.shares[index];
        let is_within_reserve = own.n_open < own.n_reserved;
        let n_unavailable = |share: &ShareUsage| {
            if is_within_reserve {
                share.n_open
            } else {
                share.n_open.max(share.n_reserved)
            }
        };
        self.shares.iter().map(n_unavailable).sum::<usize>() < self.sockets_max
    }
}

impl Default for SocketShare {
    fn default() -> Self {
        SocketBudget::new(usize::MAX).add_share(0)
    }
}

impl SocketShare {
    /// The permit for one more socket; `None` if the budget has no room for this share.
    #[must_use]
    pub fn try_acquire(&self) -> Option<SocketPermit> {
        let mut usage = self.budget.usage();
        if !usage.has_room(self.index) {
            return None;
        }
        usage.shares[self.index].n_open += 1;
        Some(SocketPermit(self.clone()))
    }

    /// Whether [`Self::try_acquire`] would succeed.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.budget.usage().has_room(self.index)
    }

    /// Changes the reserve. No socket is closed for a larger one: it fills as other shares close theirs.
    pub fn set_reserved(&self, n_reserved: usize) {
        self.budget.usage().shares[self.index].n_reserved = n_reserved;
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        self.0.budget.usage().shares[self.0.index].n_open -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(share: &SocketShare) -> Vec<SocketPermit> {
        std::iter::from_fn(|| share.try_acquire()).collect()
    }

    #[test]
    fn a_share_takes_all_but_the_reserves_of_the_others() {
        let budget = SocketBudget::new(10);
        let clients = budget.add_share(1);
        let agents = budget.add_share(3);
        assert_eq!(take_all(&agents).len(), 9);
        let mut of_clients = take_all(&clients);
        let of_agents = take_all(&agents);
        assert_eq!((of_clients.len(), of_agents.len()), (7, 3));

        agents.set_reserved(5);
        assert!(!agents.has_room(), "the total holds");
        of_clients.truncate(4);
        assert_eq!(take_all(&clients).len(), 1);
        assert_eq!(take_all(&agents).len(), 3);
    }
}
