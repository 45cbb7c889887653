//! Faults of the links between masters on this machine: partitions, delays, half-open connections, and resets.
//!
//! Masters reach each other through proxies. A fault sets a rule on some *directions*, each a pair of the ids of a
//! sender and a receiver. The counters of the proxies then show whether any traffic was affected.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use super::plan::{FaultPlan, delay};
use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, FaultTarget};
use crate::links::LinkRule;
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// The time for which the proxies reset every connection, in each burst of resets.
const RESET_BURST: Duration = Duration::from_millis(50);
/// The pause between two bursts of resets, in which the masters can connect again.
const RESET_PAUSE: Duration = Duration::from_millis(150);

impl<D: Driver> FaultInjector<'_, D> {
    pub(super) async fn inject_link_fault(
        &mut self,
        step: &Step,
        plan: &FaultPlan,
        duration: Duration,
    ) -> anyhow::Result<FaultEffect> {
        let links = self.driver.links().cloned();
        let links = links.context("no proxies between the masters")?;
        let rule = match step.nemesis {
            Nemesis::Delay => LinkRule::Delay(delay(step.random_bits)),
            Nemesis::ConnectionDrop => LinkRule::Reset,
            _ => LinkRule::Lose,
        };
        let mut rules = Vec::new();
        for target in &plan.targets {
            match *target {
                FaultTarget::Link { from, to } => rules.push(((from, to), rule)),
                FaultTarget::Master(from) => {
                    rules.extend(plan.masters().map(|to| ((from, to), rule)));
                }
            }
        }

        let before = links.counters.values();
        if rule == LinkRule::Reset {
            let until = Instant::now() + duration;
            while Instant::now() < until {
                links.set_rules(rules.clone());
                sleep(RESET_BURST).await;
                links.set_rules([]);
                sleep(RESET_PAUSE).await;
            }
        } else {
            links.set_rules(rules);
            self.hold(duration).await?;
            links.set_rules([]);
        }
        let after = links.counters.values();
        // The growth of each counter during the fault: bytes lost and delayed, and connections reset and blocked.
        let [lost, delayed, resets, blocked] =
            std::array::from_fn(|i| after[i].saturating_sub(before[i]));
        Ok(match rule {
            LinkRule::Delay(delay) => FaultEffect::observed(
                delayed > 0,
                format!("{delayed} bytes by {} ms", delay.as_millis()),
            ),
            LinkRule::Reset => FaultEffect::observed(resets > 0, format!("{resets} were reset")),
            LinkRule::Lose | LinkRule::Pass => FaultEffect::observed(
                lost > 0 || blocked > 0,
                format!("{lost} bytes lost, {blocked} connections blocked"),
            ),
        })
    }
}
