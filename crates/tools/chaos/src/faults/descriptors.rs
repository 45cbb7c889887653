//! The `descriptor-exhaustion` fault: a master can open no file and no connection, and keeps those that it has.

use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector, HALTS_WITHIN, POLL_INTERVAL, STATE_CHANGE_TIMEOUT};
use crate::driver::{Driver, Member, ProcessState};
use crate::finding::Finding;

/// Timeout of the request that shows whether a master accepts connections.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn exhaust_descriptors(
        &mut self,
        victim: Member,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let pid = self.driver.pid(victim).and_then(Pid::from_raw);
        let pid = pid.with_context(|| format!("{victim} is not running"))?;
        let master = self.record.masters().remove(&victim.id);
        let master = master.with_context(|| format!("{victim} is unknown"))?;
        let _limit = LoweredLimit::new(pid)
            .with_context(|| format!("cannot limit the open files of {victim}"))?;
        let new_client = self.record.http();
        let probe = new_client.get(&master.http, "/health", PROBE_TIMEOUT).await;
        self.hold(duration).await?;
        Ok(match probe {
            Ok(_) => FaultEffect::none("it still accepted a connection"),
            Err(_) => FaultEffect::observed(true, "it accepted no connection".to_owned()),
        })
    }

    /// Restarts a master that has exited for lack of descriptors, as it may if its log needs one. Returns what it did.
    pub(super) async fn restart_if_exited(&mut self, victim: Member) -> anyhow::Result<String> {
        sleep(HALTS_WITHIN).await;
        let deadline = Instant::now() + STATE_CHANGE_TIMEOUT;
        while Instant::now() < deadline {
            if self.driver.observe(victim).await? == ProcessState::Gone {
                let exits = self.driver.crashes()?.into_iter();
                let (expected, crashes): (Vec<_>, Vec<_>) =
                    exits.partition(|exit| exit.member == victim && exit.is_orderly());
                self.record.add_crashes(&crashes);
                self.start_and_wait(victim).await?;
                let exit = expected.first().map(ToString::to_string);
                return Ok(exit.unwrap_or_else(|| format!("{victim} exited")));
            }
            let statuses = self.statuses().await;
            let status = statuses.iter().find(|status| status.node_id == victim.id);
            if status.is_some_and(|status| status.halted.is_none()) {
                return Ok("it responds again".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
        let what = format!("{victim} neither responds nor exits, though it has descriptors again");
        Err(Finding(what).into())
    }
}

/// A limit of 0 open files for a child of this process, until it is dropped.
struct LoweredLimit {
    pid: Pid,
    before: Rlimit,
}

impl LoweredLimit {
    fn new(pid: Pid) -> std::io::Result<Self> {
        // The hard limit, which the child has inherited, stays: only root could raise it again (getrlimit(2)).
        let none = Rlimit {
            current: Some(0),
            ..getrlimit(Resource::Nofile)
        };
        let before = prlimit(Some(pid), Resource::Nofile, none)?;
        Ok(Self { pid, before })
    }
}

impl Drop for LoweredLimit {
    fn drop(&mut self) {
        // An error means that the process has exited.
        let _ = prlimit(Some(self.pid), Resource::Nofile, self.before);
    }
}
