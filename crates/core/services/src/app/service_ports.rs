//! The index of the service ports that apps use.
//!
//! A *service port* is the number under which load balancers publish a port of an app. If 10000 to 10002 were assigned
//! and 10001 was then removed, `scan_start` is 10003 and `released` has 10001, which is assigned next.

use imbl::{OrdMap, OrdSet};

use super::port::SERVICE_PORTS;

/// Finds the lowest free port without visiting those in use. `clone` costs O(1).
#[derive(Debug, Clone)]
pub(crate) struct ServicePorts {
    /// The number of uses of each port. Several apps may name the same.
    use_counts: OrdMap<u16, usize>,
    /// Each assignable port below this one is in use or `released`.
    scan_start: u16,
    /// The free ports below `scan_start`.
    released: OrdSet<u16>,
}

impl Default for ServicePorts {
    fn default() -> Self {
        Self {
            use_counts: OrdMap::new(),
            scan_start: *SERVICE_PORTS.start(),
            released: OrdSet::new(),
        }
    }
}

impl ServicePorts {
    fn insert(&mut self, port: u16) {
        *self.use_counts.entry(port).or_default() += 1;
        self.released.remove(&port);
        while SERVICE_PORTS.contains(&self.scan_start)
            && self.use_counts.contains_key(&self.scan_start)
        {
            self.scan_start += 1;
        }
    }

    /// Ends one use of a port. It is free after the last.
    pub(crate) fn remove(&mut self, port: u16) {
        let n_uses = self.use_counts.remove(&port).unwrap_or(0);
        if n_uses > 1 {
            self.use_counts.insert(port, n_uses - 1);
        } else if (*SERVICE_PORTS.start()..self.scan_start).contains(&port) {
            self.released.insert(port);
        }
    }

    pub(crate) fn contains(&self, port: u16) -> bool {
        self.use_counts.contains_key(&port)
    }

    /// Adds a user to each of these ports.
    pub(crate) fn reserve(&mut self, ports: &[u16]) {
        ports.iter().for_each(|port| self.insert(*port));
    }

    /// Takes the lowest free port.
    pub(crate) fn assign(&mut self) -> Option<u16> {
        let port = self.released.get_min().copied().unwrap_or(self.scan_start);
        if !SERVICE_PORTS.contains(&port) {
            return None;
        }
        self.insert(port);
        Some(port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_free_once_its_last_user_has_gone() {
        let mut ports = ServicePorts::default();
        ports.reserve(&[80, 10_000, 10_000, 10_002, 10_005]);
        [80, 10_000, 10_005]
            .into_iter()
            .for_each(|port| ports.remove(port));
        assert_eq!(
            [ports.assign(), ports.assign()],
            [Some(10_001), Some(10_003)]
        );
        ports.remove(10_000);
        let rest = std::iter::from_fn(|| ports.assign());
        assert!(rest.eq([10_000].into_iter().chain(10_004..=20_000)));
    }
}
