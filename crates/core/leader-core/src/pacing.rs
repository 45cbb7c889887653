//! Rate limits of the leader: ping intervals and reattach delays by cluster size, retry times of deferred
//! registrations, and offers per round under overload.
//!
//! For example, 2,000 agents with an agent timeout of 75 s are pinged every 4 s, and give up a stream after 14 s of
//! silence. If they lose a leader that serves them on two processors, they spread their returns over 200 ms.

use std::time::Duration;

/// The ping interval of a small cluster.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// When a new agent claims the id or address of a known one, the known agent has 10 s to show that it is alive (see
/// `last_contact`). A ping must reach it in that time.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(8);
/// The targeted rate of pings: the interval grows by one second for every 500 agents.
const PINGS_PER_SECOND: usize = 500;
/// An agent is pinged at least this often before it is marked unreachable.
const PINGS_PER_AGENT_TIMEOUT: u32 = 12;
/// Agents of a lost leader look for the next one at this rate, for each processor on which a master serves them.
const RETURNS_PER_PROCESSOR_SECOND: usize = 5000;
/// The longest spacing between the retries of two agents whose registrations were deferred.
const REGISTRATION_INTERVAL_MAX: Duration = Duration::from_micros(600);
/// The longest retry delay that agents accept.
const REGISTRATION_DELAY_MAX: Duration = Duration::from_secs(30);
/// The retry delay of a refused agent grows by this much for each agent that is not attached, within the bounds below.
const RETRY_AFTER_PER_ABSENT_AGENT_MS: u64 = 2;
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);
/// Offers of one round while the leader is overloaded.
pub const OVERLOAD_OFFERS_MAX: usize = 50;

/// The timing that a leader sends to its agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PingSchedule {
    /// Between two pings.
    pub interval: Duration,
    /// Silence after which either side gives the stream up.
    pub timeout: Duration,
    /// An agent whose stream ended waits for a random part of this before it attaches again.
    pub reattach_spread: Duration,
}

impl PingSchedule {
    /// For a cluster of this size, whose agents are marked unreachable after `agent_timeout`, and are served on
    /// `n_processors`.
    #[must_use]
    pub fn for_cluster(n_agents: usize, agent_timeout: Duration, n_processors: usize) -> Self {
        let longest = agent_timeout / PINGS_PER_AGENT_TIMEOUT;
        let longest = longest.clamp(PING_INTERVAL_MIN, PING_INTERVAL_MAX);
        let seconds_to_ping_all = n_agents / PINGS_PER_SECOND;
        let interval =
            Duration::from_secs(seconds_to_ping_all as u64).clamp(PING_INTERVAL_MIN, longest);
        // The count is rounded down to a multiple of 500, so that the agents of a smaller cluster return without delay.
        let n_agents_rounded = n_agents - n_agents % PINGS_PER_SECOND;
        let spread_ms = n_agents_rounded * 1000 / RETURNS_PER_PROCESSOR_SECOND / n_processors;
        Self {
            interval,
            // Three intervals in a small cluster, and nearly four in a large one.
            timeout: interval * 4 - PING_INTERVAL_MIN,
            reattach_spread: Duration::from_millis(spread_ms as u64),
        }
    }

    /// The time after an attachment in which the agent is not pinged: the others may still be returning. It takes at
    /// most one of the intervals that the timeout allows.
    #[must_use]
    pub fn quiet_after_attachment(&self) -> Duration {
        (self.reattach_spread * 2).min(self.interval)
    }
}

/// Returns the maximum retry delay for a refused agent, if `n_absent` agents are not attached.
#[must_use]
pub fn retry_after(n_absent: usize) -> Duration {
    let retry_after = Duration::from_millis(n_absent as u64 * RETRY_AFTER_PER_ABSENT_AGENT_MS);
    retry_after.clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX)
}

/// The retry times of new agents whose registrations are deferred. The leader does not know how many there are, so
/// it queues each one behind those before it. With one delay for all, their attempts would grow with the square of
/// their number.
#[derive(Debug, Default)]
pub struct RegistrationSchedule {
    /// The end of that queue: the latest retry time given out, on the leader's clock.
    last_retry: Duration,
    /// The current second of the leader's clock.
    second: u64,
    registered_in_previous_second: u32,
    registered_in_current_second: u32,
}

impl RegistrationSchedule {
    /// Counts a committed registration.
    pub fn count(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.registered_in_current_second += 1;
    }

    /// Shifts the counts of registrations to the second of `now_ms`.
    fn advance(&mut self, now_ms: u64) {
        let second = now_ms / 1000;
        if second <= self.second {
            return;
        }
        self.registered_in_previous_second = if second == self.second + 1 {
            self.registered_in_current_second
        } else {
            0
        };
        self.registered_in_current_second = 0;
        self.second = second;
    }

    /// Returns the maximum retry delay of one more agent.
    pub fn defer(&mut self, now_ms: u64) -> Duration {
        let now = Duration::from_millis(now_ms);
        self.advance(now_ms);
        let per_second = self
            .registered_in_previous_second
            .max(self.registered_in_current_second)
            .max(1);
        // Agents return at half of the rate at which the leader has lately registered them.
        let interval = (Duration::from_secs(2) / per_second).min(REGISTRATION_INTERVAL_MAX);
        let queue_time = self.last_retry.saturating_sub(now);
        let delay = (queue_time + interval).min(REGISTRATION_DELAY_MAX);
        self.last_retry = now + delay;
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_of_a_new_agent_follows_the_number_that_wait() {
        let mut schedule = RegistrationSchedule::default();
        let mut longest_ms = |n, now_ms| (0..n).map(|_| schedule.defer(now_ms).as_millis()).max();
        assert_eq!(longest_ms(10_000, 0), Some(6_000));
        assert_eq!(longest_ms(1, 4_000), Some(2_000));
        assert_eq!(longest_ms(100_000, 4_000), Some(30_000));
        assert_eq!(longest_ms(1, 34_000), Some(0));
    }

    #[test]
    fn new_agents_return_sooner_while_the_leader_is_fast() {
        let mut schedule = RegistrationSchedule::default();
        (0..10_000).for_each(|_| schedule.count(500));
        assert_eq!(schedule.defer(1_500), Duration::from_micros(200));
        assert_eq!(schedule.defer(2_500), REGISTRATION_INTERVAL_MAX);
    }

    #[test]
    fn the_first_ping_waits_for_the_returns_but_comes_well_within_the_timeout() {
        for (n_agents, timeout_s, quiet_ms) in [
            (499, 75, 0),
            (10_000, 75, 2_000),
            (40_000, 75, 6_250),
            (40_000, 15, 2_000),
        ] {
            let schedule = PingSchedule::for_cluster(n_agents, Duration::from_secs(timeout_s), 2);
            let quiet = schedule.quiet_after_attachment();
            assert_eq!(quiet.as_millis(), quiet_ms);
            assert!(quiet + schedule.interval * 2 <= schedule.timeout);
        }
    }

    #[test]
    fn pings_get_rarer_with_size_but_never_too_rare_for_the_agent_timeout() {
        let times = |n_agents, timeout_s| {
            let schedule = PingSchedule::for_cluster(n_agents, Duration::from_secs(timeout_s), 1);
            [
                schedule.interval,
                schedule.timeout,
                schedule.reattach_spread,
            ]
            .map(|t| t.as_millis())
        };
        assert_eq!(times(3, 75), [2_000, 6_000, 0]);
        assert_eq!(times(2_000, 75), [4_000, 14_000, 400]);
        assert_eq!(times(10_000, 75), [6_250, 23_000, 2_000]);
        assert_eq!(times(10_000, 10), [2_000, 6_000, 2_000]);
        assert_eq!(times(40_000, 3_600), [8_000, 30_000, 8_000]);
    }

    #[test]
    fn agents_return_sooner_to_a_larger_master() {
        let spread_ms = |n_agents, n_processors| {
            let schedule = PingSchedule::for_cluster(n_agents, Duration::MAX, n_processors);
            schedule.reattach_spread.as_millis()
        };
        assert_eq!(
            [1, 2, 8].map(|n| spread_ms(40_000, n)),
            [8_000, 4_000, 1_000]
        );
        // Agents take a spread of zero for a small cluster.
        assert_eq!([499, 500].map(|n| spread_ms(n, 8)), [0, 12]);
    }
}
