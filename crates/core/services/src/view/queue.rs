//! The JSON of `/v2/queue`: the reasons for which an app's instances are not launched. They are computed on request
//! from all agents, not remembered from past offers.

use std::collections::BTreeSet;

use regency_resources::Resources;
use regency_state::model::Agent;
use regency_types::{AgentId, ClusterTime, WallTime};
use regency_workload::constraint::Host;
use regency_workload::explain;
use regency_workload::fit::Mismatch;
use regency_workload::json::timestamp;
use serde_json::{Value, json};

use super::app;
use super::bodies::{DeclineCount, LaunchDelay, OfferSummary, QueueItem};
use crate::Catalog;
use crate::engine::{Demand, LaunchHold};
use crate::fit::AppRequirements;

/// Marathon's names for what an offer lacks, in the order in which it is tried.
const REASONS: [&str; 8] = [
    "NoCorrespondingReservationFound",
    "UnfulfilledRole",
    "UnfulfilledConstraint",
    "InsufficientCpus",
    "InsufficientMemory",
    "InsufficientDisk",
    "InsufficientGpus",
    "InsufficientPorts",
];
/// Most unused offers listed for one app, the nearest misses first.
const UNUSED_OFFERS_MAX: usize = 10;

/// The agents that could run an instance now, with their free resources.
#[derive(Debug)]
pub struct AgentSurvey<'a> {
    catalog: &'a Catalog,
    region: Option<&'a str>,
    now: ClusterTime,
    wall: WallTime,
    candidates: Vec<Candidate<'a>>,
}

#[derive(Debug)]
struct Candidate<'a> {
    agent: &'a Agent,
    host: &'a Host,
    /// The resources that no task uses, whether or not they are offered.
    free: Resources,
}

impl<'a> AgentSurvey<'a> {
    /// `region` is that of the masters.
    #[must_use]
    pub fn new(
        catalog: &'a Catalog,
        attached: &BTreeSet<AgentId>,
        region: Option<&'a str>,
        now: ClusterTime,
        wall: WallTime,
    ) -> Self {
        let agents = catalog
            .state
            .agents()
            .filter(|it| it.is_active() && attached.contains(&it.id));
        let candidates = agents.filter_map(|agent| {
            Some(Candidate {
                agent,
                host: catalog.hosts.get(&agent.id)?,
                free: agent.total.without_used(&agent.allocated).ok()?,
            })
        });
        Self {
            catalog,
            region,
            now,
            wall,
            candidates: candidates.collect(),
        }
    }

    /// Builds an item of `/v2/queue`; each agent counts as one offer. The explanation goes in
    /// `processedOffersSummary.reason`, where clients tolerate an extra key. If an agent has room, `why_no_offers` is
    /// called with the role.
    pub fn item(
        &self,
        demand: &Demand,
        with_offers: bool,
        why_no_offers: &mut dyn FnMut(&str) -> Option<String>,
    ) -> Value {
        let needs = AppRequirements::new(self.catalog, demand, self.region);
        let tried = self
            .candidates
            .iter()
            .filter_map(|it| Some((needs.fit(it.agent, it.host, &it.free, 0).err()?, it)));
        let mut misses: Vec<(Mismatch, &Candidate<'_>)> = tried.collect();
        misses.sort_by(|a, b| b.0.cmp(&a.0));
        let n_fitting = self.candidates.len() - misses.len();
        let mut seconds_left = 0;
        let reason = match &demand.hold {
            Some(LaunchHold::Backoff {
                until,
                failures,
                last,
            }) => {
                seconds_left = until.since(self.now).0.div_ceil(1000);
                format!(
                    "next launch in {seconds_left} s, after {failures} failed round(s); the last was {last}"
                )
            }
            Some(LaunchHold::Dependency(app)) => {
                format!("waits for {app}, which comes earlier in its deployment")
            }
            Some(LaunchHold::Refused(why)) => format!("may not be launched: {why}"),
            None if n_fitting > 0 => {
                let why = why_no_offers(&demand.definition.app.role);
                let next = why.map_or_else(|| "launching".to_owned(), |why| format!("but {why}"));
                format!("{} room; {next}", explain::agents(n_fitting, "has", "have"))
            }
            None => self.nearest_miss(demand, &needs, &misses),
        };
        let mut processed = self.candidates.len();
        let funnel = REASONS.map(|reason| {
            let declined = misses
                .iter()
                .filter(|(miss, _)| name(miss) == reason)
                .count();
            processed -= declined;
            DeclineCount {
                reason,
                declined,
                processed: processed + declined,
            }
        });
        let unused = misses.iter().take(UNUSED_OFFERS_MAX).map(|(miss, it)| {
            let offer = it.offer(&demand.definition.app.role);
            json!({"offer": offer, "reason": [name(miss)], "timestamp": timestamp(self.wall)})
        });
        json!(QueueItem {
            app: app::definition(&demand.definition),
            count: demand.count,
            since: timestamp(demand.since),
            delay: LaunchDelay {
                time_left_seconds: seconds_left,
                overdue: seconds_left == 0
            },
            processed_offers_summary: OfferSummary {
                reason,
                processed_offers_count: self.candidates.len(),
                unused_offers_count: misses.len(),
                reject_summary_last_offers: &funnel,
                reject_summary_launch_attempt: &funnel
            },
            last_unused_offers: with_offers.then(|| unused.collect())
        })
    }

    /// Describes which requirements the best agents meet, and what they lack. `misses` begins with the nearest.
    fn nearest_miss(
        &self,
        demand: &Demand,
        needs: &AppRequirements<'_>,
        misses: &[(Mismatch, &Candidate<'_>)],
    ) -> String {
        let volumes = demand.idle_volumes.first();
        if let Some((Mismatch::Volumes, _)) = misses.first()
            && let Some(host) = volumes.and_then(|set| self.catalog.hosts.get(&set.agent))
        {
            let is_available = self
                .candidates
                .iter()
                .any(|it| volumes.is_some_and(|set| set.agent == it.agent.id));
            let obstacle = if is_available {
                "and are in use"
            } else {
                "which is not available"
            };
            return format!("its persistent volumes are on {}, {obstacle}", host.name);
        }
        let mut amounts = needs.task.amounts();
        if demand.n_new_volumes > 0 {
            amounts[2] += needs.volumes_size();
        }
        let misses: Vec<_> = misses
            .iter()
            .map(|(miss, it)| (miss.clone(), it.host))
            .collect();
        explain::nearest_miss(&needs.task.demand, amounts, &misses)
    }
}

impl Candidate<'_> {
    /// Returns the offer that the agent could make to a role, as JSON.
    fn offer(&self, role: &str) -> Value {
        let free = self.free.allocatable_to(role);
        let resources = free.iter().map(|(key, value)| {
            let mut json = json!({"name": key.name, "role": key.reserved_role().unwrap_or("*")});
            match value {
                regency_resources::Value::Scalar(amount) => json["scalar"] = amount.to_f64().into(),
                regency_resources::Value::Ranges(ranges) => json["ranges"] = json!(ranges),
                regency_resources::Value::Set(set) => json["set"] = set.iter().collect(),
            }
            json
        });
        let id = &self.agent.id;
        json!({"id": id, "agentId": id, "hostname": self.host.name, "resources": resources.collect::<Value>(), "attributes": []})
    }
}

fn name(miss: &Mismatch) -> &'static str {
    REASONS[miss.stage()]
}
