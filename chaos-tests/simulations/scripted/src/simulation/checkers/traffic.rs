//! The checker of W10, by a client that follows what is published to the processes.
//!
//! - While an instance works, the app's name, stable ports and routes lead to one, at its own port and scheme. They leave a
//!   machine that has lost its connection, unless most instances have.
//! - They lead to no other app, a host stays with its team, and a path keeps its password.

use std::collections::BTreeSet;

use regency_endpoints::Snapshot;
use regency_workload::restore;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::client::{Client, Target};
use crate::simulation::definitions::{AppName, AppSpec};
use crate::simulation::machine::{Machine, Process};
use crate::simulation::routes::CONTESTED_HOST;
use crate::simulation::world::World;

/// The longest warm-up of an instance without checks.
const WARM_UP_MS: u64 = 10_000;

#[derive(Default)]
pub(super) struct TrafficChecker {
    snapshot: Option<Snapshot>,
    /// The processes that the present masters have seen at work.
    known: BTreeSet<u64>,
    /// The processes whose app was removed, even if it was created again.
    removed: BTreeSet<u64>,
    /// The processes that were started for each app, whatever became of them.
    launches: Vec<(AppName, u64)>,
    /// The apps whose `/admin` has needed a password, and whose owner has ordered no version without one since.
    protected: BTreeSet<AppName>,
    /// The processes whose own password for `/admin` has been published.
    guarded: BTreeSet<u64>,
    /// The apps that have had or taken over the password of `/staff`, and whose owner has not ordered it away.
    staff_keepers: BTreeSet<AppName>,
    /// The apps that no person has defined since the last restore.
    restored: BTreeSet<AppName>,
    contested_host_owner: Option<AppName>,
}

impl Checker for TrafficChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Restored(_) => {
                self.known.clear();
                self.staff_keepers.clear();
                self.restored.extend(AppName::ALL);
                self.contested_host_owner = None;
            }
            Event::Ordered(Order::Release) => {
                self.protected = &self.protected - &self.restored;
                self.restored.retain(|it| world.wanted(*it).is_none());
                self.contested_host_owner = None;
            }
            Event::Ordered(Order::Define(app) | Order::Remove(app) | Order::TakeAlong(app)) => {
                if self.restored.remove(&app) {
                    self.contested_host_owner = None;
                }
                let was_kept = !self.staff_keepers.is_empty();
                if was_kept && world.wanted(app).is_some_and(|it| it.guards_staff()) {
                    self.staff_keepers.insert(app);
                }
                self.note_orders(world);
            }
            Event::Starting(process) => {
                self.launches
                    .extend(process.app().map(|it| (it.name, process.pid)));
            }
            Event::Tick if world.uses_discovery() => return self.check(world),
            _ => {}
        }
        Ok(())
    }
}

impl TrafficChecker {
    fn note_orders(&mut self, world: &World) {
        for app in AppName::ALL {
            if world.wanted(app).is_none() && !self.restored.contains(&app) {
                self.removed
                    .extend(world.instances(app).map(|(_, it)| it.pid));
            }
        }
        self.protected.retain(|app| {
            self.restored.contains(app) || world.wanted(*app).is_some_and(|it| it.has_password())
        });
        self.staff_keepers.retain(|app| match world.wanted(*app) {
            Some(wanted) => wanted.guards_staff(),
            None => self.restored.contains(app),
        });
        self.contested_host_owner
            .take_if(|app| world.wanted(*app).is_none());
    }

    fn check(&mut self, world: &World) -> CheckResult {
        // Discovery keeps its last list, since such masters refuse streams or are another cluster.
        let state = &world.masters.state;
        let is_foreign = world.machines.iter().all(|it| !world.has_reported(it));
        if world.masters.is_isolated || is_foreign || restore::awaits_agents(state) {
            return Ok(());
        }
        self.note_orders(world);
        for (machine, process) in world
            .processes()
            .filter(|(machine, _)| world.is_attached(machine))
        {
            let is_warm = process.started.0 + WARM_UP_MS < world.wall.0;
            if process.is_serving()
                && is_warm
                && !process.has_unsent_status()
                && world.has_reported(machine)
            {
                self.known.insert(process.pid);
            } else {
                self.known.remove(&process.pid);
            }
        }
        let snapshot = Snapshot::new(
            0,
            world.masters.apps.clone(),
            Vec::new(),
            false,
            self.snapshot.as_ref(),
        );
        let client = Client::new(world, snapshot.list());
        self.snapshot = Some(snapshot);
        for app in AppName::ALL {
            self.check_ways(world, &client, app)?;
            self.check_password(world, &client, app)?;
        }
        self.check_staff_path(world, &client)?;
        self.check_contested_host(world, &client)
    }

    /// The instances that work, as far as the masters can know, and that nothing has replaced.
    fn working<'a>(&self, world: &'a World, app: AppName) -> Vec<(&'a Machine, &'a Process)> {
        let instances = world.instances(app).filter(|(_, it)| {
            let is_wanted = world
                .task(it)
                .is_some_and(|task| !task.is_terminal() && task.kill.is_none());
            it.is_serving() && is_wanted && self.known.contains(&it.pid)
        });
        let is_given_up = |process: &Process| {
            let is_suspended = |it: AppSpec| it.instances == 0 && app != AppName::Exporter;
            let is_stopped =
                self.removed.contains(&process.pid) || world.wanted(app).is_some_and(is_suspended);
            let has_successor = matches!(app, AppName::Db | AppName::Billing)
                && (self
                    .launches
                    .iter()
                    .any(|it| it.0 == app && it.1 > process.pid)
                    || world.service(app).is_some_and(|it| {
                        it.all_instances()
                            .any(|it| it.task.generation > process.launch.generation)
                    }));
            world.exempt_if(is_stopped, "W10: a lost instance of a stopped app")
                || world.exempt_if(has_successor, "W10: a lost instance with a successor")
        };
        instances
            .filter(|(machine, it)| world.is_attached(machine) || !is_given_up(it))
            .collect()
    }

    fn check_ways(&self, world: &World, client: &Client<'_>, app: AppName) -> CheckResult {
        let working = self.working(world, app);
        let by_host = |host: &str| {
            client
                .routes(host, "/")
                .into_iter()
                .next()
                .map(|it| it.targets)
                .unwrap_or_default()
        };
        let mut ways = Vec::new();
        // A removed app has no names, although its instances may wait for their turn.
        if world.wanted(app).is_some() || self.is_orphan(world, app) {
            ways.push(("its name".to_owned(), client.by_name(app)));
            ways.push((app.host(), by_host(&app.host())));
        }
        let ports = client
            .list
            .stable_ports
            .iter()
            .filter(|it| it.backends.iter().any(|it| it.app == app.path()));
        ways.extend(ports.map(|it| (format!("port {}", it.port), client.by_stable_port(it))));
        if let Some(release) = self.only_release(world, app, &working) {
            ways.push((release.clone(), by_host(&release)));
        }
        ways.iter()
            .try_for_each(|(way, targets)| check_way(world, app, way, targets, &working))
    }

    fn is_orphan(&self, world: &World, app: AppName) -> bool {
        self.restored.contains(&app)
            && world
                .instances(app)
                .all(|(_, it)| world.task(it).is_some_and(|it| it.is_adopted()))
    }

    /// The host of the only release of an app that has processes, if its owner has ordered no other since.
    fn only_release(
        &self,
        world: &World,
        app: AppName,
        working: &[(&Machine, &Process)],
    ) -> Option<String> {
        let (_, process) = working
            .iter()
            .find(|(machine, _)| world.is_attached(machine))?;
        let spec = process.app()?;
        let is_alone = world
            .instances(app)
            .all(|(_, it)| it.app().is_some_and(|it| it.release == spec.release))
            && world.service(app)?.all_instances().all(|it| {
                working
                    .iter()
                    .any(|(_, process)| process.spec.task == *it.id())
            });
        let is_ordered = match world.wanted(app) {
            Some(wanted) if wanted.release == spec.release => world.gate(app).is_none(),
            wanted => {
                self.is_orphan(world, app) && wanted.is_none_or(|it| it.release < spec.release)
            }
        };
        let is_committed = world.masters.leader.in_flight.is_empty();
        (is_alone && is_ordered && is_committed).then(|| spec.own_host())
    }

    fn check_password(&mut self, world: &World, client: &Client<'_>, app: AppName) -> CheckResult {
        let Some(route) = client.routes(&app.host(), "/admin").into_iter().next() else {
            return Ok(());
        };
        let reached = Vec::from_iter(route.targets.iter().filter_map(|it| it.process));
        if route.needs_password {
            let is_own_password = |it: AppSpec| it.has_password() && client.has_routes_of(&it);
            let guarded = reached
                .iter()
                .filter(|it| it.app().is_some_and(is_own_password));
            self.guarded.extend(guarded.map(|it| it.pid));
            if world.wanted(app).is_some_and(|it| it.has_password())
                && !self.restored.contains(&app)
                && !route.is_kept
            {
                self.protected.insert(app);
            }
            return Ok(());
        }
        let may_be_unpromoted = |it: &Process| {
            let fields = it.app().and_then(|it| it.application);
            it.started <= world.last_restore && fields.is_some_and(|it| it.n_canaries > 0)
        };
        let exposed = reached.iter().find(|it| {
            self.guarded.contains(&it.pid)
                && !world.exempt_if(
                    may_be_unpromoted(it),
                    "W10: the password of a canary whose promotion a restore may have lost",
                )
        });
        require(exposed.is_none(), "W10 instance is exposed", || {
            format!("/admin of {} needs no password any more", exposed.unwrap())
        })?;
        if !self.protected.contains(&app) || reached.is_empty() {
            return Ok(());
        }
        // After a restore, the owner's last order is known only from the instances that have outlived it.
        let has_password = |it: &&Process| it.app().is_some_and(|it| it.has_password());
        let is_shown = reached.iter().all(has_password)
            && reached.iter().any(|it| it.started <= world.last_restore);
        let is_lost = self.restored.contains(&app) && !is_shown;
        if world.exempt_if(
            is_lost,
            "W10: a password that the instances of a restored app do not show",
        ) {
            self.protected.remove(&app);
        }
        require(is_lost, "W10 path is open", || {
            format!("{}/admin needs no password any more", app.host())
        })
    }

    fn check_staff_path(&mut self, world: &World, client: &Client<'_>) -> CheckResult {
        let host = AppName::Web.host();
        let Some(route) = client.routes(&host, "/staff").into_iter().next() else {
            return Ok(());
        };
        if !route.needs_password {
            let is_closed = route.targets.is_empty();
            return require(
                is_closed || self.staff_keepers.is_empty(),
                "W10 shared path is open",
                || format!("{host}/staff of {:?} needs no password", self.staff_keepers),
            );
        }
        for app in [AppName::Web, AppName::Api] {
            let version = match (world.wanted(app), self.restored.contains(&app)) {
                (wanted, false) => wanted,
                (None, true) => {
                    // An orphan has the routes of its only release.
                    let mut releases = world.instances(app).filter_map(|(_, it)| it.app());
                    let first = releases.next();
                    first.filter(|first| releases.all(|it| it.release == first.release))
                }
                (Some(_), true) => None,
            };
            if version.is_some_and(|it| it.guards_staff() && client.has_routes_of(&it)) {
                self.staff_keepers.insert(app);
            }
        }
        Ok(())
    }

    fn check_contested_host(&mut self, world: &World, client: &Client<'_>) -> CheckResult {
        let routes = client.routes(CONTESTED_HOST, "/");
        let targets = routes
            .iter()
            .flat_map(|it| &it.targets)
            .filter(|it| world.is_attached(it.machine));
        let reached: BTreeSet<_> = targets
            .filter_map(|it| Some(it.process?.app()?.name))
            .collect();
        let owner = self.contested_host_owner.or(reached.first().copied());
        self.contested_host_owner = owner;
        require(
            routes.len() <= 1 && reached.iter().all(|it| Some(*it) == owner),
            "W10 host of another team",
            || {
                format!(
                    "{CONTESTED_HOST} of {owner:?} has {} router(s), and leads to {reached:?}",
                    routes.len()
                )
            },
        )
    }
}

fn check_way(
    world: &World,
    app: AppName,
    way: &str,
    targets: &[Target<'_>],
    working: &[(&Machine, &Process)],
) -> CheckResult {
    // Of these the masters know what runs.
    let is_certain =
        |it: &&Target<'_>| world.is_attached(it.machine) && world.has_reported(it.machine);
    for target in targets {
        let Some(process) = target.process else {
            continue;
        };
        require(process.belongs_to(app), "W10 way to another app", || {
            format!("{way} of {app} leads to {process}")
        })?;
        require(target.is_called_right, "W10 wrong call", || {
            format!("{way} calls {process} with another's port, scheme or health check")
        })?;
    }
    let Some((_, example)) = working.first() else {
        return Ok(());
    };
    world.count("W10: a way to an app with a working instance");
    let n_attached = working
        .iter()
        .filter(|(machine, _)| world.is_attached(machine))
        .count();
    if n_attached == 0 {
        world.count("W10: only instances out of contact work");
    }
    let is_reached = targets
        .iter()
        .any(|it| it.process.is_some_and(Process::is_serving));
    let may_be_stale = |it: &Target<'_>| {
        let is_unchecked = it
            .process
            .and_then(Process::app)
            .is_some_and(|it| !it.has_check);
        is_unchecked
            || !is_certain(&it)
            || it.machine.processes.iter().any(Process::has_unsent_status)
    };
    let is_misled = n_attached == 0 && targets.iter().any(may_be_stale);
    require(
        is_reached
            || world.exempt_if(
                is_misled,
                "W10: the failure of the listed instances is unknown",
            ),
        "W10 app is not reached",
        || {
            format!(
                "{example} works, but {way} leads to none of {} target(s)",
                targets.len()
            )
        },
    )?;
    let leader = &world.masters.leader;
    let has_left = |it: &&Target<'_>| {
        world.agent(it.machine).is_some_and(|it| {
            leader.last_contact.contains_key(&it.id) && !leader.attached.contains(&it.id)
        })
    };
    let n_left = targets.iter().filter(has_left).count();
    let n_uncertain = targets.len() - targets.iter().filter(is_certain).count();
    require(
        n_left == 0 || n_uncertain > n_attached,
        "W10 traffic to a lost machine",
        || {
            format!(
                "{way} of {app} leads to {n_left} machine(s) that have left, although {n_attached} attached instance(s) work"
            )
        },
    )
}
