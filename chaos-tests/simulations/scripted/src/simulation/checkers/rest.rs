//! The checker of W6: when nothing changes outside, the masters stop writing, killing, buying and giving back.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::{ClaimChange, ClaimRequest, Command};
use regency_types::{FrameworkId, WallTime};
use regency_workload::{Unrestricted, framework};

use super::{Checker, Event, Finding};
use crate::CheckResult;
use crate::simulation::definitions::{JobKind, Program};
use crate::simulation::machine::Workload;
use crate::simulation::world::World;

/// The time after a change outside in which its effects are not judged.
const SETTLING_MS: u64 = 600_000;
/// The time without activity that counts as rest. It is longer than a decline filter.
const QUIET_MS: u64 = 130_000;

const WRITES: &str = "W6 writes";
const KILLS: &str = "W6 kills";
const MACHINES: &str = "W6 machines";

#[derive(Default)]
pub(super) struct RestChecker {
    /// The last change outside; `None` before the rest.
    last_change: Option<WallTime>,
    /// The last activity under each rule.
    activities: BTreeMap<&'static str, (WallTime, String)>,
    /// The last request for each claim, which its renewals repeat.
    claims: BTreeMap<String, ClaimRequest>,
    /// The attempts that lived at the end of the last tick, and were not being killed.
    attempts: BTreeSet<u64>,
    has_crash_loop: bool,
}

impl Checker for RestChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::RestBegins => self.last_change = Some(world.wall),
            Event::RestEnds => self.last_change = None,
            Event::Committing(command) => {
                let is_routine = self.is_routine(command);
                if !is_routine {
                    self.record(world, WRITES, || format!("{} is written", command.name()));
                }
            }
            _ if self.last_change.is_none() => {}
            Event::Starting(process) => match process.workload {
                Workload::App(app) if app.program == Program::Crashes => self.has_crash_loop = true,
                Workload::Outside => self.last_change = Some(world.wall),
                _ => {}
            },
            Event::Signalling(_, process, _) => {
                self.attempts.remove(&process.pid);
                self.record(world, KILLS, || format!("{process} is killed"));
            }
            Event::MachineCreated => self.record(world, MACHINES, || "one is bought".to_owned()),
            Event::DestroyingMachine(it) => {
                self.record(world, MACHINES, || format!("{} is given back", it.name));
            }
            Event::Tick => self.follow_changes(world),
            _ => {}
        }
        Ok(())
    }

    fn findings(&self, world: &World) -> Vec<Finding> {
        let now = world.wall.0;
        let Some(last_change) = self.last_change else {
            return Vec::new();
        };
        if world.exempt_if(
            now < last_change.0 + SETTLING_MS,
            "W6: a rest of less than 600 s",
        ) {
            return Vec::new();
        }
        world.count("W6: nothing changes outside");
        let recent = self.activities.iter().filter(|(rule, (wall, _))| {
            // Each retry writes, and may need a machine. It may not preempt again.
            now < wall.0 + QUIET_MS
                && (**rule == KILLS
                    || !world.exempt_if(
                        self.has_crash_loop,
                        "W6: the writes and machines of a crash loop",
                    ))
        });
        let findings = recent.map(|(rule, (_, what))| Finding {
            rule,
            subject: String::new(),
            what: format!("the masters do not come to rest: {what}"),
        });
        findings.collect()
    }
}

impl RestChecker {
    fn record(&mut self, world: &World, rule: &'static str, what: impl FnOnce() -> String) {
        if self.last_change.is_some() {
            self.activities.insert(rule, (world.wall, what()));
        }
    }

    /// Whether it is a tick, a renewal of claims, or part of the outside framework's offer cycle.
    fn is_routine(&mut self, command: &Command) -> bool {
        let is_outside = |id: &FrameworkId| !framework::is_builtin_id(id.as_str());
        match command {
            Command::ExpireFilters(_) => true,
            Command::IssueOffers(it) => it.plans.iter().all(|it| is_outside(&it.framework)),
            Command::DeclineOffers(it) => is_outside(&it.framework),
            Command::Transaction(it) => {
                let changes = it.claims.iter().filter(|change| match change {
                    ClaimChange::Put(request) => {
                        let last = self.claims.insert(request.owner.clone(), request.clone());
                        last.as_ref() != Some(request)
                    }
                    _ => true,
                });
                changes.count() == 0
                    && it.writes.is_empty()
                    && it.accepts.is_empty()
                    && it.kills.is_empty()
                    && it.withdrawals.is_empty()
                    && it.acknowledgements.is_empty()
            }
            _ => false,
        }
    }

    /// The end of an attempt, a schedule and an outage of the provider are changes outside.
    fn follow_changes(&mut self, world: &World) {
        let attempts = world
            .processes()
            .filter(|(_, it)| matches!(it.workload, Workload::Job(_)) && it.signalled.is_none());
        let attempts: BTreeSet<_> = attempts.map(|(_, it)| it.pid).collect();
        let mut jobs = world.masters.jobs.visible_jobs(&Unrestricted);
        if !self.attempts.is_subset(&attempts)
            || jobs.any(|it| it.job.id.to_string() == JobKind::Scheduled.id())
            || world.wall < world.provider_fails_until
        {
            self.last_change = Some(world.wall);
        }
        self.attempts = attempts;
    }
}
