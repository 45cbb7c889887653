//! Faults of the links between masters: partitions, delays, half-open connections, and resets.
//!
//! Masters reach each other through proxies. A fault sets a rule on some *directions*, each a pair of the ids of a
//! sender and a receiver. The counters of the proxies then show whether any traffic was affected.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind};
use crate::links::LinkRule;
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// The shortest delay of messages.
const DELAY_MIN_MS: u64 = 10;
/// The bound of the random time that is added to the shortest delay.
const DELAY_SPREAD_MS: u64 = 200;
/// The time for which the proxies reset every connection, in each burst of resets.
const RESET_BURST: Duration = Duration::from_millis(50);
/// The pause between two bursts of resets, in which the masters can connect again.
const RESET_PAUSE: Duration = Duration::from_millis(150);

/// A rule, and the directions to which it applies.
struct LinkFault {
    directions: Vec<(u64, u64)>,
    rule: LinkRule,
    description: String,
}

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn inject_link_fault(
        &mut self,
        step: &Step,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let Some(links) = self.driver.links().cloned() else {
            return Ok(FaultEffect::none("no proxies between the masters"));
        };
        let ids: Vec<u64> = self
            .members_of_kind(Kind::Master)
            .iter()
            .map(|member| member.id)
            .collect();
        let shuffled = self.choose_members(Kind::Master, step.random_bits, ids.len());
        let shuffled: Vec<u64> = shuffled.iter().map(|member| member.id).collect();
        if ids.len() < 3 {
            return Ok(FaultEffect::none("fewer than three masters"));
        }
        let leader = match self.wait_for_leader().await {
            Some(status) => status.node_id,
            None => return Ok(FaultEffect::none("no leader")),
        };
        let LinkFault {
            directions,
            rule,
            description,
        } = choose_fault(step, &ids, &shuffled, leader);

        let before = links.counters.values();
        if rule == LinkRule::Reset {
            let until = Instant::now() + duration;
            while Instant::now() < until {
                links.set_rules(directions.iter().map(|pair| (*pair, rule)));
                sleep(RESET_BURST).await;
                links.set_rules([]);
                sleep(RESET_PAUSE).await;
            }
        } else {
            links.set_rules(directions.iter().map(|pair| (*pair, rule)));
            sleep(duration).await;
            links.set_rules([]);
        }
        let after = links.counters.values();
        // The growth of each counter during the fault: bytes lost and delayed, and connections reset and blocked.
        let [lost, delayed, resets, blocked] =
            std::array::from_fn(|i| after[i].saturating_sub(before[i]));
        let had_effect = match rule {
            LinkRule::Lose => lost > 0 || blocked > 0,
            LinkRule::Delay(_) => delayed > 0,
            LinkRule::Reset => resets > 0,
            LinkRule::Pass => false,
        };
        Ok(FaultEffect {
            targets: directions
                .iter()
                .map(|(from, to)| format!("{from}→{to}"))
                .collect(),
            n_observed_effects: u64::from(had_effect),
            evidence: format!(
                "{description}: {lost} bytes lost, {delayed} bytes delayed, {resets} connections reset, \
                 {blocked} blocked"
            ),
        })
    }
}

/// The fault of a step among the masters `ids`. `shuffled` has the same ids in random order. `step.nemesis` is the
/// kind of fault.
fn choose_fault(step: &Step, ids: &[u64], shuffled: &[u64], leader: u64) -> LinkFault {
    let all_directions = || {
        let senders = ids.iter().copied();
        senders.flat_map(|from| ids.iter().map(move |to| (from, *to)))
    };
    let follower = shuffled.iter().copied().find(|id| *id != leader);
    let follower = follower.unwrap_or(leader);
    match step.nemesis {
        Nemesis::PartitionAsymmetric => {
            // Randomly, the leader's messages or those to the leader are lost.
            let (from, to) = match step.random_bits % 2 {
                0 => (leader, follower),
                _ => (follower, leader),
            };
            LinkFault {
                directions: vec![(from, to)],
                rule: LinkRule::Lose,
                description: format!("messages from master {from} to master {to} are lost"),
            }
        }
        Nemesis::PartitionLeader => LinkFault {
            directions: all_directions()
                .filter(|(from, to)| *from == leader || *to == leader)
                .collect(),
            rule: LinkRule::Lose,
            description: format!("the leader, master {leader}, is partitioned"),
        },
        Nemesis::PartitionBridge => {
            let (bridge, halves) = shuffled.split_first().unwrap_or((&leader, &[]));
            let first_half = &halves[..halves.len() / 2];
            let are_separated = |from: &u64, to: &u64| {
                from != bridge
                    && to != bridge
                    && first_half.contains(from) != first_half.contains(to)
            };
            let description =
                format!("masters {first_half:?} reach the others only through master {bridge}");
            let directions = all_directions()
                .filter(|(from, to)| are_separated(from, to))
                .collect();
            LinkFault {
                directions,
                rule: LinkRule::Lose,
                description,
            }
        }
        Nemesis::Delay => {
            let delay = Duration::from_millis(DELAY_MIN_MS + step.random_bits % DELAY_SPREAD_MS);
            LinkFault {
                directions: all_directions().collect(),
                rule: LinkRule::Delay(delay),
                description: format!("all messages are delayed by {} ms", delay.as_millis()),
            }
        }
        Nemesis::HalfOpen => LinkFault {
            directions: all_directions()
                .filter(|(from, to)| {
                    [*from, *to].contains(&leader) && [*from, *to].contains(&follower)
                })
                .collect(),
            rule: LinkRule::Lose,
            description: format!(
                "connections between masters {leader} and {follower} carry no data"
            ),
        },
        // `ConnectionDrop`, the only other fault of links.
        _ => LinkFault {
            directions: all_directions().collect(),
            rule: LinkRule::Reset,
            description: format!("connections break every {} ms", RESET_PAUSE.as_millis()),
        },
    }
}
