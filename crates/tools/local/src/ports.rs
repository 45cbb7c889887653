//! Port assignment for a local cluster.
//!
//! All ports are in one block, so that one number moves them. They are checked before any process starts, to
//! report a port in use here and not in five log files.
//!
//! | offset in the block | purpose |
//! |---|---|
//! | 0 to 9 | HTTP ports of the masters; `regency discovery`, if it runs, uses 8 and 9 |
//! | 10 to 19 | Raft ports of the masters |
//! | 20 to 29 | ports at which the masters accept agents; the ZooKeeper facades, if enabled, use 25 to 29 |
//! | from 30 | HTTP ports of the agents |
//! | 55 to 254 | ports for tasks, if there are at most 25 agents and they do not offer the default range |
//! | 255 | held open to keep other local clusters out of the block |

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::{Range, RangeInclusive};

/// The address of all members without a network namespace.
pub(crate) const HOST: &str = "127.0.0.1";

/// Offsets of the ports within the block.
const MASTER_HTTP: u16 = 0;
/// `regency discovery` takes the HTTP ports of the ninth and tenth master; a cluster that large runs without it.
const DISCOVERY_DNS: u16 = 8;
const DISCOVERY_HTTP: u16 = 9;
const MASTER_RAFT: u16 = 10;
const MASTER_AGENTS: u16 = 20;
/// The facades take the ports at which masters 6 to 10 would accept agents, so they leave room for only five masters.
const MASTER_ZK: u16 = 25;
const AGENT_HTTP: u16 = 30;
/// The block's last port, held open while the cluster runs: it keeps other clusters that look
/// for a free block out of this one, also while one of its masters is dead.
const BLOCK_LOCK: u16 = 255;
/// The number of ports in a block.
pub(crate) const PORTS_PER_BLOCK: u16 = 256;
/// The most masters that a block has ports for, without the ZooKeeper facade.
pub const MASTERS_MAX: u16 = MASTER_RAFT - MASTER_HTTP;
/// The most agents that a block has ports for.
pub const AGENTS_MAX: u16 = BLOCK_LOCK - AGENT_HTTP;

/// The range searched for free blocks: above the ports of common services, and below the system's ephemeral ports (a
/// dead master's port must still be free when it restarts) and the ports that agents offer to tasks.
const SEARCH_RANGE: Range<u16> = 10_240..30_976;

/// The ports that agents of Mesos offer to tasks by default.
const DEFAULT_TASK_PORTS: RangeInclusive<u16> = 31_000..=32_000;
/// The offsets that agents share out among their tasks, in a cluster that does not get the default ports.
const BLOCK_TASK_PORTS: Range<u16> = 55..BLOCK_LOCK;

/// The ports of one cluster.
#[derive(Debug)]
pub(crate) struct Ports {
    base: u16,
    /// Holds the [`BLOCK_LOCK`] port; `None` with a fixed `--port-base`.
    block_lock: Option<TcpListener>,
}

impl Ports {
    /// The block that begins at `base`, or any free one when that is 0.
    pub(crate) fn claim(base: u16, n_masters: u16, n_agents: u16) -> anyhow::Result<Self> {
        if base == 0 {
            return Self::claim_free_block(n_masters, n_agents);
        }
        let ports = Self {
            base,
            block_lock: None,
        };
        if base.checked_add(AGENT_HTTP + n_agents).is_none() {
            anyhow::bail!("--port-base {base} is too high: the last port would exceed 65535");
        }
        match ports.first_port_in_use(n_masters, n_agents) {
            None => Ok(ports),
            Some((port, owner)) => Err(anyhow::anyhow!(
                "port {port} ({owner}) is in use; choose another --port-base than {base}, or \
                 --port-base 0 for free ports"
            )),
        }
    }

    fn claim_free_block(n_masters: u16, n_agents: u16) -> anyhow::Result<Self> {
        for base in SEARCH_RANGE.step_by(usize::from(PORTS_PER_BLOCK)) {
            let Ok(block_lock) = listen(base + BLOCK_LOCK) else {
                continue;
            };
            let ports = Self {
                base,
                block_lock: Some(block_lock),
            };
            if ports.first_port_in_use(n_masters, n_agents).is_none()
                && ports.is_free_for_discovery()
            {
                return Ok(ports);
            }
        }
        anyhow::bail!(
            "no {PORTS_PER_BLOCK} consecutive free ports between {} and {}; choose them with --port-base",
            SEARCH_RANGE.start,
            SEARCH_RANGE.end
        )
    }

    /// The first port of a master or agent that is in use, and its purpose in words.
    fn first_port_in_use(&self, n_masters: u16, n_agents: u16) -> Option<(u16, String)> {
        let master_ports = (1..=n_masters).flat_map(|id| {
            [
                (self.master_http(id), format!("HTTP of master {id}")),
                (self.master_raft(id), format!("raft port of master {id}")),
                (self.master_agents(id), format!("agent port of master {id}")),
                (
                    self.master_zk(id),
                    format!("ZooKeeper facade of master {id}"),
                ),
            ]
        });
        let agent_ports =
            (1..=n_agents).map(|id| (self.agent_http(id), format!("HTTP of agent {id}")));
        master_ports
            .chain(agent_ports)
            .find(|(port, _)| listen(*port).is_err())
    }

    pub(crate) fn check_discovery(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.is_free_for_discovery(),
            "port {} or {} (discovery) is in use; choose another --port-base, or add --discovery=false",
            self.discovery_dns(),
            self.discovery_http()
        );
        Ok(())
    }

    fn is_free_for_discovery(&self) -> bool {
        listen(self.discovery_http()).is_ok()
            && listen(self.discovery_dns()).is_ok()
            && UdpSocket::bind((Ipv4Addr::LOCALHOST, self.discovery_dns())).is_ok()
    }

    pub(crate) fn discovery_dns(&self) -> u16 {
        self.base + DISCOVERY_DNS
    }

    pub(crate) fn discovery_http(&self) -> u16 {
        self.base + DISCOVERY_HTTP
    }

    pub(crate) fn master_http(&self, id: u16) -> u16 {
        self.base + MASTER_HTTP + id - 1
    }

    pub(crate) fn master_raft(&self, id: u16) -> u16 {
        self.base + MASTER_RAFT + id - 1
    }

    pub(crate) fn master_agents(&self, id: u16) -> u16 {
        self.base + MASTER_AGENTS + id - 1
    }

    pub(crate) fn master_zk(&self, id: u16) -> u16 {
        self.base + MASTER_ZK + id - 1
    }

    pub(crate) fn agent_http(&self, id: u16) -> u16 {
        self.base + AGENT_HTTP + id - 1
    }

    /// The ports that an agent offers to tasks. They are divided among the `n_agents` that the cluster starts with.
    pub(crate) fn task_ports(&self, id: u16, n_agents: u16) -> RangeInclusive<u16> {
        let has_fixed_base = self.block_lock.is_none();
        let was_added_later = id > n_agents;
        let has_first_block = self.base == SEARCH_RANGE.start;
        if has_fixed_base || was_added_later {
            // Not divided, so that a task with fixed ports fits on any such agent.
            DEFAULT_TASK_PORTS
        } else if has_first_block {
            share_of_default_ports(id, n_agents)
        } else {
            // Another cluster has the first block, and uses the default ports.
            self.block_task_ports(id, n_agents)
        }
    }

    /// An agent's equal share of the block's task ports: of two agents, the first gets the offsets 55 to 154 and the second
    /// 155 to 254.
    pub(crate) fn block_task_ports(&self, id: u16, n_agents: u16) -> RangeInclusive<u16> {
        let was_added_later = id > n_agents;
        let overlaps_http_ports = AGENT_HTTP + n_agents > BLOCK_TASK_PORTS.start;
        if was_added_later || overlaps_http_ports {
            return DEFAULT_TASK_PORTS;
        }
        let share = (BLOCK_TASK_PORTS.end - BLOCK_TASK_PORTS.start) / n_agents;
        let first = self.base + BLOCK_TASK_PORTS.start + (id - 1) * share;
        first..=first + share - 1
    }
}

/// An agent's equal share of the default ports. The last agent also gets the remainder.
fn share_of_default_ports(id: u16, n_agents: u16) -> RangeInclusive<u16> {
    let (start, end) = DEFAULT_TASK_PORTS.into_inner();
    let share = (end - start + 1) / n_agents;
    let first = start + (id - 1) * share;
    let last = if id == n_agents {
        end
    } else {
        first + share - 1
    };
    first..=last
}

fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_port_has_two_owners() {
        let ports = Ports {
            base: 1000,
            block_lock: None,
        };
        let master_ports = (1..=5).flat_map(|id| {
            [
                ports.master_http(id),
                ports.master_raft(id),
                ports.master_agents(id),
                ports.master_zk(id),
            ]
        });
        let agent_ports = (1..=AGENTS_MAX).map(|id| ports.agent_http(id));
        let all: Vec<u16> = master_ports
            .chain(agent_ports)
            .chain([
                ports.discovery_dns(),
                ports.discovery_http(),
                1000 + BLOCK_LOCK,
            ])
            .collect();
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
        assert!(
            all.iter()
                .all(|port| (1000..1000 + PORTS_PER_BLOCK).contains(port))
        );
    }

    #[test]
    fn a_taken_port_is_named_with_its_owner_and_the_flag() {
        // Not a port that was just probed: a child that another test forks holds the probe's socket until its exec.
        let taken = listen(0).expect("a free port");
        let port = taken.local_addr().expect("bound").port();
        let error = Ports::claim(port, 3, 2).expect_err("taken").to_string();
        assert!(error.starts_with(&format!("port {port} (HTTP of master 1) is in use")));
        assert!(error.contains("--port-base"), "{error}");
    }

    #[test]
    fn two_clusters_find_different_blocks() {
        let first = Ports::claim(0, 3, 2).expect("a free block");
        let second = Ports::claim(0, 3, 2).expect("another");
        assert_ne!(first.base, second.base);
        let offered = |ports: &Ports| -> BTreeSet<u16> {
            (1..=2).flat_map(|id| ports.task_ports(id, 2)).collect()
        };
        assert!(offered(&first).is_disjoint(&offered(&second)));
        assert!(offered(&second).len() >= BLOCK_TASK_PORTS.len());
    }

    #[test]
    fn each_usual_port_belongs_to_one_agent() {
        for n_agents in 1..=AGENTS_MAX {
            let offered = (1..=n_agents).flat_map(|id| share_of_default_ports(id, n_agents));
            assert!(offered.eq(DEFAULT_TASK_PORTS), "{n_agents} agents");
        }
    }

    #[test]
    fn a_block_beyond_the_last_port_is_refused() {
        let error = Ports::claim(65_530, 3, 2)
            .expect_err("too high")
            .to_string();
        assert!(error.contains("--port-base 65530"), "{error}");
    }
}
