//! Process faults: `kill -9`, SIGSTOP, restart loops, and CPU starvation.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Member, MemberAction, ProcessState};
use crate::finding::ensure_or_finding;
use crate::process::sched_stats;

/// Time that a master runs between two exits of a restart loop.
const LOOP_PAUSE: Duration = Duration::from_millis(400);
/// CPU hogs per CPU.
const HOGS_PER_CPU: usize = 3;

impl<D: Driver> FaultInjector<'_, D> {
    /// Kills members at the same time, waits, and restarts them.
    pub(super) async fn kill_and_restart(
        &mut self,
        members: &[Member],
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        self.begin_absence(members, "kill -9");
        let mut effect = FaultEffect::default();
        let mut observations = Vec::new();
        for member in members {
            let pid = self.driver.pid(*member);
            let was_running = self.driver.kill(*member).await?;
            effect.targets.push(member.to_string());
            if !was_running {
                observations.push(format!("{member} had already exited"));
            } else if self.wait_for_state(*member, ProcessState::Gone).await? {
                effect.n_observed_effects += 1;
                observations.push(match pid {
                    Some(pid) => format!("{member} (pid {pid}) is gone"),
                    None => format!("{member} is gone"),
                });
            } else {
                observations.push(format!("{member} is still running"));
            }
        }
        // The fault counts only if all of them were killed.
        if effect.n_observed_effects < members.len() as u64 {
            effect.n_observed_effects = 0;
        }
        effect.evidence = observations.join(", ");
        self.hold(duration).await?;
        for member in members {
            self.start_and_wait(*member).await?;
        }
        Ok(effect)
    }

    /// Stops a member, waits, and resumes it.
    pub(super) async fn freeze_and_thaw(
        &mut self,
        member: Member,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        self.begin_absence(&[member], "SIGSTOP");
        self.driver.freeze(member).await?;
        let frozen = self
            .wait_for_effect(member, MemberAction::Freeze, ProcessState::Frozen)
            .await?;
        self.hold(duration).await?;
        self.driver.thaw(member).await?;
        let runs = self
            .wait_for_effect(member, MemberAction::Thaw, ProcessState::Runs)
            .await?;
        ensure_or_finding(runs, || format!("{member} did not resume after SIGCONT"))?;
        Ok(FaultEffect {
            targets: vec![member.to_string()],
            n_observed_effects: u64::from(frozen),
            evidence: if frozen {
                format!("{member} was stopped")
            } else {
                format!("{member} was not stopped")
            },
        })
    }

    /// Kills a member each time it runs.
    pub(super) async fn restart_loop(
        &mut self,
        members: &[Member],
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        self.begin_absence(members, "repeated kill -9");
        let since_us = self.record.now_us();
        let until = Instant::now() + duration;
        let mut effect = FaultEffect {
            targets: members.iter().map(Member::to_string).collect(),
            ..FaultEffect::default()
        };
        while Instant::now() < until || self.awaits_write(since_us) {
            for member in members {
                let was_running = self.driver.kill(*member).await?;
                let gone = self.wait_for_state(*member, ProcessState::Gone).await?;
                effect.n_observed_effects += u64::from(was_running && gone);
                self.start_and_wait(*member).await?;
            }
            sleep(LOOP_PAUSE).await;
        }
        effect.evidence = format!("killed {} times", effect.n_observed_effects);
        Ok(effect)
    }

    /// Starts CPU hogs on this machine.
    pub(super) async fn starve_cpus(&mut self, duration: Duration) -> anyhow::Result<FaultEffect> {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let mut hogs = CpuHogs(Vec::new());
        for _ in 0..cpus * HOGS_PER_CPU {
            let hog = Command::new("/bin/sh")
                .args(["-c", "while :; do :; done"])
                .stdin(Stdio::null())
                .spawn()
                .context("cannot start a CPU hog")?;
            hogs.0.push(hog);
        }
        sleep(duration).await;
        let mut ran = Duration::ZERO;
        let mut waited = Duration::ZERO;
        for hog in &hogs.0 {
            let stats = sched_stats(hog.id());
            ran += stats.ran;
            waited += stats.waited;
        }
        let evidence = format!(
            "{} processes on {cpus} CPUs ran for {} ms, and waited {} ms for more",
            hogs.0.len(),
            ran.as_millis(),
            waited.as_millis()
        );
        // The CPUs were saturated if, on average, more than one hog was waiting.
        Ok(FaultEffect::observed(waited > duration, evidence))
    }
}

/// Busy-looping child processes, which are killed on drop.
struct CpuHogs(Vec<Child>);

impl Drop for CpuHogs {
    fn drop(&mut self) {
        for hog in &mut self.0 {
            // An error means that it has already exited.
            let _ = hog.kill();
            let _ = hog.wait();
        }
    }
}
