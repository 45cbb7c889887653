//! The checker of files with several apps.
//!
//! | rule | |
//! |---|---|
//! | A5 | an older release starts on a volume only by an order that names its app, or by that app's own label |
//! | A6 | a release does not start before the database of its file, or a later one, has served |

use std::collections::{BTreeMap, BTreeSet};

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::definitions::{AppName, AppSpec};
use crate::simulation::machine::Process;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct CommitChecker {
    /// The release that has last written to each volume.
    writers: BTreeMap<String, u64>,
    /// The releases of the database that may start on newer data.
    permitted: BTreeSet<u64>,
    /// Whether the database had the label for rollbacks at the last event.
    has_label: bool,
    /// For each app, its release that waits, and the release of the database that it waits for.
    waits: BTreeMap<AppName, (u64, u64)>,
}

impl Checker for CommitChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        if world.masters.is_isolated {
            return Ok(());
        }
        let db = world.wanted(AppName::Db);
        if self.has_label || matches!(event, Event::Ordered(Order::Define(AppName::Db))) {
            self.permitted.extend(db.map(|it| it.release));
        }
        self.has_label = db.is_some_and(|it| it.rolls_back);
        self.end_waits(world, db);
        match event {
            Event::Ordered(Order::Define(name)) => drop(self.waits.remove(&name)),
            Event::Applied(apps) => self.begin_waits(world, apps),
            // The restore checker judges what the backup starts.
            Event::Restored(_) => *self = Self::default(),
            Event::Starting(process) => self.check_start(world, process)?,
            _ => {}
        }
        Ok(())
    }
}

impl CommitChecker {
    fn begin_waits(&mut self, world: &World, apps: &[AppSpec]) {
        let Some(db) = apps.iter().find(|it| it.name == AppName::Db) else {
            return;
        };
        // The release of a rollback stays in force while this one is at a gate.
        let in_force = world.old_version(AppName::Db).map(|it| it.release);
        self.permitted.retain(|it| Some(*it) == in_force);
        self.permitted.insert(db.release);
        let dependents = apps.iter().filter(|it| it.depends_on_db);
        self.waits
            .extend(dependents.map(|it| (it.name, (it.release, db.release))));
    }

    fn end_waits(&mut self, world: &World, db: Option<AppSpec>) {
        let running = world
            .instances(AppName::Db)
            .filter(|(_, it)| it.is_serving());
        let suspended = db.filter(|it| it.instances == 0);
        let deployed = running.filter_map(|(_, it)| it.app()).chain(suspended);
        if let Some(release) = deployed.map(|it| it.release).max() {
            self.waits.retain(|_, (_, awaited)| {
                if *awaited <= release {
                    world.count("A6: an instance starts after its dependency");
                }
                *awaited > release
            });
        }
    }

    fn check_start(&mut self, world: &World, process: &Process) -> CheckResult {
        let Some(app) = process.app() else {
            return Ok(());
        };
        if let Some(volume) = &process.volume
            && let Some(writer) = self.writers.insert(volume.clone(), app.release)
            && writer > app.release
        {
            world.count("A5: an older release starts on a volume by an order");
            require(
                self.permitted.contains(&app.release),
                "A5 older release on a volume",
                || format!("{process} starts on the data of release {writer}"),
            )?;
        }
        let wait = self
            .waits
            .get(&app.name)
            .filter(|(release, _)| *release == app.release);
        require(wait.is_none(), "A6 start before the dependency", || {
            process.to_string()
        })
    }
}
