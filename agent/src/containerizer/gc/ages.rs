//! Ages of sandboxes, unaffected by steps of the wall clock.
//!
//! File times come from a clock that may be years off after a boot, until it is corrected. So the agent counts ages
//! itself while it runs. A sandbox that the corrected clock makes too old gets a later modification time, so that the
//! next start of the agent does not take it for an old one.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::sandboxes::Sandbox;
use crate::os::clock::{CLOCK_STEP_MIN, ClockReading};

/// The age that a sandbox had at some uptime.
#[derive(Debug, Clone, Copy)]
struct AgeSample {
    age: Duration,
    uptime: Duration,
}

/// The tracked ages of all sandboxes.
#[derive(Debug, Clone, Default)]
pub(super) struct SandboxAges {
    samples: BTreeMap<PathBuf, AgeSample>,
    /// Uptime at the last round.
    last_round: Option<Duration>,
}

impl SandboxAges {
    /// Returns the unneeded sandboxes that are too old, and the number of other unneeded ones.
    pub(super) fn find_expired(
        &mut self,
        sandboxes: Vec<Sandbox>,
        needed: &BTreeSet<String>,
        now: ClockReading,
        age_max: Duration,
    ) -> (Vec<Sandbox>, usize) {
        let old_samples = std::mem::take(&mut self.samples);
        let mut expired = Vec::new();
        let mut n_young = 0;
        for sandbox in sandboxes {
            if needed.contains(&sandbox.container) {
                // A sandbox begins to age only when it is no longer needed.
                self.record_age(&sandbox, Duration::ZERO, now.uptime);
                continue;
            }
            let mtime_age = now.wall.duration_since(sandbox.mtime).unwrap_or_default();
            let age = self.age(old_samples.get(&sandbox.path), mtime_age, now.uptime);
            if age >= age_max {
                // No sample is kept. If a mount prevents the removal, what is left begins to age again.
                expired.push(sandbox);
                continue;
            }
            self.record_age(&sandbox, age, now.uptime);
            n_young += 1;
            let has_clock_jumped_forward = mtime_age > age + CLOCK_STEP_MIN;
            if has_clock_jumped_forward {
                set_mtime(&sandbox, now.wall - age);
            }
        }
        self.last_round = Some(now.uptime);
        (expired, n_young)
    }

    /// The age of an unneeded sandbox, from its sample of the last round or else from its modification time.
    fn age(&self, sample: Option<&AgeSample>, mtime_age: Duration, uptime: Duration) -> Duration {
        if let Some(sample) = sample {
            return sample.age + uptime.saturating_sub(sample.uptime);
        }
        match self.last_round {
            // A sandbox without a sample was created after the last round.
            Some(last_round) => mtime_age.min(uptime.saturating_sub(last_round)),
            None => mtime_age,
        }
    }

    fn record_age(&mut self, sandbox: &Sandbox, age: Duration, uptime: Duration) {
        self.samples
            .insert(sandbox.path.clone(), AgeSample { age, uptime });
    }
}

fn set_mtime(sandbox: &Sandbox, mtime: SystemTime) {
    let result = File::open(&sandbox.path).and_then(|folder| folder.set_modified(mtime));
    if let Err(error) = result {
        let path = sandbox.path.display();
        tracing::debug!(sandbox = %path, %error, "cannot correct the time of a sandbox");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600;
    const AGE_MAX: Duration = Duration::from_secs(7 * DAY);

    fn at(secs: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(secs)
    }

    fn now(wall: u64, uptime: u64) -> ClockReading {
        ClockReading {
            wall: at(wall),
            uptime: Duration::from_secs(uptime),
        }
    }

    fn sandbox(container: &str, mtime: u64) -> Sandbox {
        Sandbox {
            path: format!("/nowhere/{container}").into(),
            container: container.to_owned(),
            mtime: at(mtime),
        }
    }

    /// The containers whose sandboxes go.
    fn old(
        ages: &mut SandboxAges,
        sandboxes: &[Sandbox],
        needed: &[&str],
        now: ClockReading,
    ) -> Vec<String> {
        let needed = needed.iter().map(|name| (*name).to_owned()).collect();
        let (expired, kept) = ages.find_expired(sandboxes.to_vec(), &needed, now, AGE_MAX);
        assert_eq!(expired.len() + kept + needed.len(), sandboxes.len());
        expired
            .into_iter()
            .map(|sandbox| sandbox.container)
            .collect()
    }

    #[test]
    fn at_the_first_look_the_times_of_the_files_count() {
        let sandboxes = [
            sandbox("old", 3 * DAY),
            sandbox("young", 3 * DAY + 1),
            sandbox("of the future", 99 * DAY),
            sandbox("needed", DAY),
        ];
        let mut ages = SandboxAges::default();
        assert_eq!(
            old(&mut ages, &sandboxes, &["needed"], now(10 * DAY, 5)),
            ["old"]
        );
        assert_eq!(
            old(
                &mut ages,
                &sandboxes[1..],
                &["needed"],
                now(10 * DAY + 1, 6)
            ),
            ["young"]
        );
        // Its time comes a week after it was seen first.
        let later = now(17 * DAY, 5 + 7 * DAY);
        assert_eq!(
            old(&mut ages, &sandboxes[2..3], &[], later),
            ["of the future"]
        );
    }

    #[test]
    fn a_clock_that_is_set_forward_removes_nothing_and_set_back_keeps_nothing() {
        // The machine boots in 1970, as it believes.
        let mut ages = SandboxAges::default();
        let sandboxes = [sandbox("ended", 10), sandbox("runs", 20)];
        let none: [&str; 0] = [];
        assert_eq!(old(&mut ages, &sandboxes, &["runs"], now(30, 30)), none);
        // The clock is set right. One more ran and ended in between.
        let sandboxes = [&sandboxes[..], &[sandbox("quick", 50)]].concat();
        let corrected = 20_000 * DAY;
        assert_eq!(old(&mut ages, &sandboxes, &[], now(corrected, 90)), none);
        // And back again.
        assert_eq!(old(&mut ages, &sandboxes, &[], now(200, 200)), none);
        let a_week_later = now(300, 7 * DAY + 90);
        assert_eq!(
            old(&mut ages, &sandboxes, &[], a_week_later),
            ["ended", "runs", "quick"]
        );
    }

    #[test]
    fn a_later_run_of_the_agent_knows_that_the_clock_was_set() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut ended = sandbox("ended", 10);
        ended.path = folder.path().to_owned();
        let sandboxes = [ended];
        let none: [&str; 0] = [];
        let mut ages = SandboxAges::default();
        assert_eq!(old(&mut ages, &sandboxes, &[], now(30, 30)), none);
        assert_eq!(old(&mut ages, &sandboxes, &[], now(20_000 * DAY, 90)), none);
        let mtime = folder.path().metadata().and_then(|facts| facts.modified());
        assert_eq!(mtime.expect("a folder"), at(20_000 * DAY - 80));
    }
}
