//! The JSON of `/v2/queue`: the reasons for which an app's instances are not launched. The planner finds them on
//! request, from all agents.
//!
//! A *demand* is the instances that one app lacks. A *miss* is an agent that cannot take one, with the first
//! requirement that it fails.

use regency_planner::{Cluster, Node, Rival};
use regency_resources::Resources;
use regency_types::{ClusterTime, WallTime};
use regency_workload::fit::Mismatch;
use regency_workload::json::timestamp;
use serde_json::{Value, json};

use super::app;
use super::bodies::{DeclineCount, LaunchDelay, OfferSummary, QueueItem};
use crate::engine::{Demand, LaunchHold};
use crate::{Catalog, PathId, Rights};

/// Marathon's names for what an offer lacks, in the order of the checks. `Mismatch::n_checks_passed` is the index.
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

/// The queue as one reader sees it.
pub struct QueueView<'a> {
    /// The apps.
    pub catalog: &'a Catalog,
    /// The planner's model of the same state.
    pub cluster: Cluster<'a>,
    /// The reader's permissions.
    pub rights: &'a dyn Rights,
    /// The region of the masters.
    pub region: Option<&'a str>,
    /// Cluster time.
    pub now: ClusterTime,
    /// The wall clock.
    pub wall: WallTime,
}

/// Whether an explanation may name a rival: an app, run, pool or framework that competes for the same resources.
pub(super) fn may_see(catalog: &Catalog, rights: &dyn Rights, rival: Rival<'_>) -> bool {
    rival.is_visible(rights, |owner| {
        let app = owner.as_app().and_then(|id| PathId::new(id).ok());
        let is_administrator = rights.may_view(None);
        is_administrator || app.is_some_and(|id| catalog.app(&id, rights).is_ok())
    })
}

impl<'a> QueueView<'a> {
    /// The reason why an app's next instance is not launched.
    pub fn reason(&mut self, demand: &'a Demand) -> String {
        let cause = self.cause(demand);
        // Until a new version can take over, instances that end are replaced with the old one.
        if demand.is_fallback {
            format!("the old version: {cause}")
        } else {
            cause
        }
    }

    fn cause(&mut self, demand: &'a Demand) -> String {
        match &demand.hold {
            Some(LaunchHold::BeforeDeploy) => {
                let service = self.catalog.service(&demand.definition.app.id);
                service
                    .and_then(crate::Service::gate_message)
                    .unwrap_or_else(|| "waits for its beforeDeploy".to_owned())
            }
            Some(LaunchHold::Backoff { failures, last, .. }) => format!(
                "next launch in {} s, after {failures} failed round(s); the last was {last}",
                self.seconds_left(demand)
            ),
            Some(LaunchHold::Dependency(app)) => {
                format!("waits for {app}, which comes earlier in its deployment")
            }
            Some(LaunchHold::Refused(reason)) => format!("may not be launched: {reason}"),
            None => {
                let cause = demand
                    .diagnose(self.catalog, self.region, &mut self.cluster)
                    .cause;
                let reason = cause.describe(&|rival| may_see(self.catalog, self.rights, rival));
                // `count` is the number of instances to launch now. It is 0 if the app is in the queue only to replace
                // an instance that must stop first.
                let is_only_replacing = demand.count == 0;
                if is_only_replacing {
                    format!("the old instance keeps running until its successor has room: {reason}")
                } else {
                    reason
                }
            }
        }
    }

    fn seconds_left(&self, demand: &Demand) -> u64 {
        match &demand.hold {
            Some(LaunchHold::Backoff { until, .. }) => until.since(self.now).0.div_ceil(1000),
            _ => 0,
        }
    }

    /// Builds an item of `/v2/queue`; each agent counts as one offer. The explanation goes in
    /// `processedOffersSummary.reason`, where clients tolerate an extra key.
    pub fn item(&mut self, demand: &'a Demand, with_offers: bool) -> Value {
        let reason = self.reason(demand);
        let seconds_left = self.seconds_left(demand);
        // Each miss consists of the requirement that failed, the agent, and the resources that are free on it.
        let misses = self
            .cluster
            .misses(&demand.shape(self.catalog, self.region));
        let n_agents = self.cluster.n_available_agents();
        let declines = declines_by_check(&misses, n_agents);
        let unused = misses
            .iter()
            .take(UNUSED_OFFERS_MAX)
            .map(|(miss, node, room)| {
                let offer = offer(node, room, &demand.definition.app.role);
                json!({"offer": offer, "reason": [reason_name(miss)], "timestamp": timestamp(self.wall)})
            });
        json!(QueueItem {
            app: app::definition(&demand.definition),
            // Unlike `demand.count`, this is 1 while a replacement waits for the old instance to stop.
            count: demand.n_wanted(),
            since: timestamp(demand.since),
            delay: LaunchDelay {
                time_left_seconds: seconds_left,
                overdue: seconds_left == 0
            },
            processed_offers_summary: OfferSummary {
                reason,
                processed_offers_count: n_agents,
                unused_offers_count: misses.len(),
                reject_summary_last_offers: &declines,
                reject_summary_launch_attempt: &declines
            },
            last_unused_offers: with_offers.then(|| unused.collect())
        })
    }
}

/// The number of agents that fail each check. A check processes the agents that passed those before it: if 3 of 10
/// fail the first, the second processes 7.
fn declines_by_check(
    misses: &[(Mismatch, &Node<'_>, Resources)],
    n_agents: usize,
) -> [DeclineCount; REASONS.len()] {
    let mut n_remaining = n_agents;
    REASONS.map(|reason| {
        let declined = misses
            .iter()
            .filter(|(miss, ..)| reason_name(miss) == reason)
            .count();
        let processed = n_remaining;
        n_remaining -= declined;
        DeclineCount {
            reason,
            declined,
            processed,
        }
    })
}

/// Returns the offer that an agent could make to a role, as JSON.
fn offer(node: &Node<'_>, room: &Resources, role: &str) -> Value {
    let free = room.allocatable_to(role);
    let resources = free.iter().map(|(key, value)| {
        let mut json = json!({"name": key.name, "role": key.reserved_role().unwrap_or("*")});
        match value {
            regency_resources::Value::Scalar(amount) => json["scalar"] = amount.to_f64().into(),
            regency_resources::Value::Ranges(ranges) => json["ranges"] = json!(ranges),
            regency_resources::Value::Set(set) => json["set"] = set.iter().collect(),
        }
        json
    });
    let id = &node.agent.id;
    json!({"id": id, "agentId": id, "hostname": node.host.name, "resources": resources.collect::<Value>(), "attributes": []})
}

fn reason_name(miss: &Mismatch) -> &'static str {
    REASONS[miss.n_checks_passed()]
}
