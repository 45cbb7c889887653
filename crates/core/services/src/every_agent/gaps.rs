//! The search for agents on which an app with `everyAgent` does not run as it should.
//!
//! Such an app should have exactly one serving, up-to-date instance on each of its *target agents*. A *gap* is a target
//! agent for which that is not true. The gaps show whether the app serves everywhere it can, and are used to explain to
//! the user why it cannot start elsewhere.
//!
//! The *shape* of an instance describes what it needs from an agent. A `Mismatch` is the first of those needs that an
//! agent does not meet.

use regency_resources::role;
use regency_types::AgentId;
use regency_workload::constraint::Host;
use regency_workload::explain::nearest_miss;
use regency_workload::fit::Mismatch;

use crate::{AcceptedRoles, Catalog, Definition, Instance, Service, shape};

/// Most agents that a message names.
const NAMES_MAX: usize = 5;

/// The cause of a gap where another instance would exceed the quota limit of the app's pool (its top-level role).
///
/// `Mismatch` describes single agents, and has no variant for a quota. Its lowest variant serves as a placeholder, so
/// that these agents are listed after all others. The user never sees the variant's usual meaning, because
/// `agents_without_room` has its own text for this cause.
const AT_POOL_LIMIT: Mismatch = Mismatch::NoInstanceWanted;

/// A target agent whose instance is missing, outdated, not serving, or not the only one.
struct Gap<'a> {
    agent: &'a AgentId,
    /// Why an instance of the newest configuration cannot start on the agent, either as its first instance or in place
    /// of an outdated one. `None` if a lack of room is not the cause of the gap.
    mismatch: Option<Mismatch>,
}

impl Service {
    /// Whether the newest configuration serves on every target agent that has room for it. False if there are target
    /// agents and none of them has room.
    pub(crate) fn serves_where_it_fits(&self, catalog: &Catalog, definition: &Definition) -> bool {
        let gaps = self.gaps(catalog, definition);
        let serves_somewhere = gaps.len() < self.target_agents.len();
        let all_gaps_lack_room = gaps.iter().all(|gap| gap.mismatch.is_some());
        gaps.is_empty() || (serves_somewhere && all_gaps_lack_room)
    }

    /// The agents that have no room for its newest configuration, in words.
    pub(crate) fn agents_without_room(&self, catalog: &Catalog) -> Option<String> {
        let definition = self
            .definition()
            .filter(|it| it.app.every_agent && !self.has_converged())?;
        let gaps = self.gaps(catalog, definition).into_iter();
        let mut misses: Vec<(Mismatch, &Host)> = gaps
            .filter_map(|gap| Some((gap.mismatch?, &**catalog.hosts.get(gap.agent)?)))
            .collect();
        // A greater `Mismatch` is nearer to fitting, and goes first.
        misses.sort_by(|left, right| right.0.cmp(&left.0));
        let names: Vec<&str> = misses
            .iter()
            .take(NAMES_MAX)
            .map(|(_, host)| host.name.as_str())
            .collect();
        let needs = shape::ignoring_other_instances(catalog, definition, AcceptedRoles::Any).needs;
        let cause = match misses.first()? {
            (mismatch, _) if *mismatch == AT_POOL_LIMIT => format!(
                "it is at the limit of pool '{}'",
                role::top(&definition.app.role)
            ),
            _ => format!(
                "of these, {}",
                nearest_miss(&needs.demand, needs.amounts(), &misses)
            ),
        };
        Some(format!(
            "its newest version cannot start on {} of {} agents, such as {}; {cause}",
            misses.len(),
            self.target_agents.len(),
            names.join(", ")
        ))
    }

    /// Returns the gaps of this app. `definition` is its newest configuration.
    fn gaps(&self, catalog: &Catalog, definition: &Definition) -> Vec<Gap<'_>> {
        let shape = shape::ignoring_other_instances(catalog, definition, AcceptedRoles::Any);
        let by_agent = self.instances_by_agent();
        let would_exceed_pool_limit = catalog.exceeds_pool_limit_test(&shape);
        let gaps = self.target_agents.iter().filter_map(|agent| {
            let instances = by_agent.get(agent).map_or(&[][..], Vec::as_slice);
            let is_covered =
                matches!(instances, [only] if only.runs_config_of(definition) && only.is_serving());
            if is_covered {
                return None;
            }
            // `replaced` is the instance that the new one would replace. Its resources count as free in both checks.
            let obstacle_to_launch = |replaced: Option<&Instance>| {
                if would_exceed_pool_limit(replaced) {
                    Some(AT_POOL_LIMIT)
                } else {
                    catalog.fit_on_agent(&shape, agent, replaced).err()
                }
            };
            let mismatch = match instances {
                [] => obstacle_to_launch(None),
                [old] if !old.runs_config_of(definition) => obstacle_to_launch(Some(*old)),
                // Room is not the problem: the instance does not serve yet, or there are several.
                _ => None,
            };
            Some(Gap { agent, mismatch })
        });
        gaps.collect()
    }
}
