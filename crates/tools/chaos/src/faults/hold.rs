//! The duration of a fault. One that leaves a sound majority lasts until a write succeeds or `write_within` has passed;
//! otherwise its end would hide a cluster that cannot replace its leader.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::sleep;

use super::{FaultInjector, POLL_INTERVAL};
use crate::driver::Driver;
use crate::history::Operation;
use crate::majority::Impairment;
use crate::report::InjectedFault;

/// An older write does not show that writes still succeed: a leader may commit for a while after a fault began.
const WRITE_AGE_MAX_US: u64 = 1_000_000;

impl<D: Driver> FaultInjector<'_, D> {
    /// Records the consequences of the current fault. Call it before the fault can have any.
    pub(super) fn begin(&mut self, description: &str, impairments: Vec<Impairment>) {
        let now_us = self.record.now_us();
        let voters = self.record.voters();
        let phase = self.faults.begin(now_us, &voters, description, impairments);
        self.record.history().phases.extend(phase);
    }

    /// Keeps the current fault, which has just taken effect, for `duration` and until writes have been judged. If the
    /// next step overlaps it, that step follows, from its beginning to its end.
    pub(super) async fn hold(&mut self, duration: Duration) -> anyhow::Result<()> {
        let since_us = self.record.now_us();
        sleep(duration).await;
        self.wait_for_write(since_us).await;
        let following = self.faults.current_step().map(|step| step + 1);
        let next = self.steps.front();
        if next.is_some_and(|(number, step)| step.overlaps && Some(*number) == following)
            && let Some((number, step)) = self.steps.pop_front()
        {
            // The recursion needs a future of a known size.
            let injection: Pin<Box<dyn Future<Output = anyhow::Result<InjectedFault>> + '_>> =
                Box::pin(self.inject(number, &step));
            let fault = injection.await?;
            self.wait_for_write(fault.to_us).await;
            self.overlapped.push(fault);
        }
        Ok(())
    }

    pub(super) async fn wait_for_write(&self, since_us: u64) {
        while self.awaits_write(since_us) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a fault that took effect at `since_us` must go on.
    pub(super) fn awaits_write(&self, since_us: u64) -> bool {
        let Some(promised_since_us) = self.faults.promised_since_us() else {
            return false;
        };
        let history = self.record.history();
        let wait = WriteWait {
            promised_since_us,
            effect_us: since_us,
            limit_ms: history.write_within_ms,
        };
        let last_write = history.acknowledged_writes().next_back();
        !wait.is_over(last_write, self.record.now_us())
    }
}

struct WriteWait {
    promised_since_us: u64,
    /// Only a write that began after this time met the fault.
    effect_us: u64,
    limit_ms: u64,
}

impl WriteWait {
    /// Whether writes succeed, or the outage is long enough to violate I16.
    fn is_over(&self, last_write: Option<&Operation>, now_us: u64) -> bool {
        let written_us = last_write.map_or(0, |write| write.to_us);
        let is_writing = last_write.is_some_and(|write| write.from_us > self.effect_us)
            && now_us.saturating_sub(written_us) <= WRITE_AGE_MAX_US;
        let outage_us = now_us.saturating_sub(written_us.max(self.promised_since_us));
        is_writing || outage_us / 1000 > self.limit_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::write;

    #[test]
    fn a_fault_lasts_until_a_recent_write_has_met_it_or_the_limit_has_passed() {
        let wait = WriteWait {
            promised_since_us: 1_000_000,
            effect_us: 1_100_000,
            limit_ms: 15_000,
        };
        let is_over = |from_ms: u64, to_ms: u64, now_ms: u64| {
            wait.is_over(Some(&write(from_ms * 1000, to_ms * 1000, 1)), now_ms * 1000)
        };
        assert!(is_over(1_200, 1_300, 1_400));
        assert!(!is_over(1_050, 1_300, 1_400), "it began before the effect");
        assert!(!is_over(1_200, 1_300, 5_000), "writes have stopped since");
        assert!(!is_over(800, 900, 16_000) && is_over(800, 900, 16_001));
        assert!(!is_over(1_200, 1_300, 16_300) && is_over(1_200, 1_300, 16_301));
    }
}
