//! The checker of discovery. It follows the stream of endpoints as `regency discovery` does.
//!
//! - D1: the changes add up to the complete list.
//! - D2: an instance has left the list for its shutdown delay when it gets its signal.
//! - D3: the port that a process has for its upstream is published, and leads to no other app.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use regency_api::endpoints::{EndpointList, ItemKey};
use regency_endpoints::Snapshot;
use regency_types::WallTime;
use regency_wire::v1::TaskInfo;
use regency_workload::{Call, restore};

use super::{Checker, Event, SignalCause, require};
use crate::simulation::definitions::SHUTDOWN_DELAY_SECONDS;
use crate::simulation::machine::Process;
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

#[derive(Default)]
pub(super) struct DiscoveryChecker {
    snapshot: Option<Snapshot>,
    replica: Replica,
    /// The last time at which each process was listed as serving.
    last_listed: BTreeMap<u64, WallTime>,
    /// Processes from before a restore, which may have lost their definition with its delay.
    exempt: BTreeSet<u64>,
}

/// The items of a follower, as text.
#[derive(Default, PartialEq, Eq)]
struct Replica(BTreeMap<ItemKey, String>);

impl Replica {
    fn apply(&mut self, list: &EndpointList) {
        self.0
            .retain(|key, _| !list.complete && !list.removed.contains(key));
        for endpoints in list.endpoints.chunk_by(|a, b| a.task == b.task) {
            let key = ItemKey::Task {
                framework: endpoints[0].framework.clone(),
                task: endpoints[0].task.clone(),
            };
            self.0.insert(key, format!("{endpoints:?}"));
        }
        for app in &list.apps {
            self.0
                .insert(ItemKey::App { id: app.id.clone() }, format!("{app:?}"));
        }
        for stable in &list.stable_ports {
            self.0.insert(
                ItemKey::StablePort { port: stable.port },
                format!("{stable:?}"),
            );
        }
        for host in &list.hosts {
            self.0.insert(
                ItemKey::Host {
                    kind: host.kind,
                    id: host.id.clone(),
                },
                format!("{host:?}"),
            );
        }
    }
}

impl Checker for DiscoveryChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Restored(_) => {
                self.snapshot = None;
                self.exempt.extend(world.processes().map(|(_, it)| it.pid));
                Ok(())
            }
            Event::Tick => {
                let list = self.follow(world)?;
                world
                    .processes()
                    .try_for_each(|(_, it)| check_port(world, &list, it))
            }
            // The list may have changed twice within a tick.
            Event::Decided(calls) if calls.iter().any(|it| matches!(it, Call::Kill(_))) => {
                self.follow(world).map(drop)
            }
            Event::Signalling(_, process, SignalCause::Kill) => self.check_signal(world, process),
            _ => Ok(()),
        }
    }
}

impl DiscoveryChecker {
    fn follow(&mut self, world: &World) -> Result<EndpointList, Violation> {
        let catalog = &world.masters.apps;
        let snapshot = Snapshot::new(
            0,
            catalog.clone(),
            Vec::new(),
            false,
            self.snapshot.as_ref(),
        );
        let list = Snapshot::new(0, catalog.clone(), Vec::new(), false, None).list();
        let changes = self
            .snapshot
            .as_ref()
            .map(|earlier| snapshot.changes_since(earlier));
        self.replica.apply(changes.as_ref().unwrap_or(&list));
        self.snapshot = Some(snapshot);
        let mut expected = Replica::default();
        expected.apply(&list);
        require(self.replica == expected, "D1 stream differs", || {
            format!("a follower has {:?}, not {list:?}", self.replica.0)
        })?;
        for (_, process) in world.processes() {
            match list
                .endpoints
                .iter()
                .find(|it| it.task == process.spec.task.as_str())
            {
                // Such masters refuse streams. They may be a copy for inspection, which does not know of a withdrawal.
                _ if restore::awaits_agents(&world.masters.state) => {}
                Some(endpoint) if endpoint.serving => {
                    self.last_listed.insert(process.pid, world.wall);
                }
                Some(_) if process.is_serving() && world.has_committed_kill(process) => {}
                // It is unreachable or unhealthy.
                _ => drop(self.last_listed.remove(&process.pid)),
            }
        }
        Ok(list)
    }

    fn check_signal(&self, world: &World, process: &Process) -> CheckResult {
        let is_judged = process.is_serving()
            && process.app().is_some_and(|it| it.uses_discovery)
            && !self.exempt.contains(&process.pid);
        let Some(listed) = self.last_listed.get(&process.pid).filter(|_| is_judged) else {
            return Ok(());
        };
        world.count("D2: an instance that has served gets its signal");
        let seconds = (world.wall.0 - listed.0) / 1000;
        require(
            seconds >= SHUTDOWN_DELAY_SECONDS,
            "D2 signal too early",
            || format!("{process} was listed {seconds} s ago"),
        )
    }
}

fn check_port(world: &World, list: &EndpointList, process: &Process) -> CheckResult {
    let Some(app) = process
        .app()
        .filter(|it| it.uses_discovery && world.task(process).is_some())
    else {
        return Ok(());
    };
    let command = TaskInfo::decode(process.spec.info.clone())
        .unwrap()
        .command
        .unwrap();
    let variables = command.environment.unwrap().variables;
    let number = variables
        .iter()
        .find(|it| it.name == "PEER_PORT")
        .unwrap()
        .value();
    let port = list
        .stable_ports
        .iter()
        .find(|it| it.port.to_string() == number);
    let is_right = port.is_some_and(|port| match &port.backends[..] {
        [] => world.is_restored(),
        backends => backends.iter().all(|it| it.app == app.upstream().path()),
    });
    require(is_right, "D3 wrong port", || {
        format!(
            "{process} calls {} at {number}, which is {port:?}",
            app.upstream()
        )
    })
}
