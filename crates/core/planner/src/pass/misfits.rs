//! The one thing that passes remember of a demand: that it is too large for every agent. Only the agents that have
//! changed since are tried again.

use std::collections::{BTreeMap, BTreeSet};

use super::queue::Contender;
use crate::cluster::{Cluster, Horizon, Node};
use crate::demand::Lane;
use crate::shape::Shape;

/// The digest of a lane, and the index of one of its roles.
type ShapeKey = (u128, usize);

/// For each shape, the widest horizon at which no agent has room for one task, whatever claims and pools allow.
#[derive(Debug, Default)]
pub(crate) struct Misfits(BTreeMap<ShapeKey, Horizon>);

impl Misfits {
    /// Whether a lane is too large at least up to `horizon` in all its roles, and no changed node comes near it. If
    /// so, that is taken over from `earlier`, and the pass need not build anything for the lane.
    pub(super) fn carry_over_whole(
        &mut self,
        earlier: &Self,
        lane: &Lane<'_>,
        horizon: Horizon,
        changed: &[&Node<'_>],
    ) -> bool {
        (0..lane.roles.len()).all(|index| {
            let key = (lane.digest, index);
            let known = earlier.0.get(&key).copied().filter(|known| {
                *known >= horizon && !changed.iter().any(|it| it.may_hold(&lane.amounts, *known))
            });
            self.0.extend(known.map(|it| (key, it)));
            known.is_some()
        })
    }

    /// Takes over from `earlier` what still holds of a lane, and marks its choices.
    pub(super) fn carry_over<'a>(
        &mut self,
        earlier: &Self,
        contender: &mut Contender<'a>,
        cluster: &Cluster<'a>,
        changed: &BTreeSet<usize>,
    ) {
        for index in 0..contender.choices.len() {
            let role = contender.choices[index].role;
            let key = key(contender, role);
            let Some(horizon) = earlier.0.get(&key).copied() else {
                continue;
            };
            let may_hold = |at: &usize| cluster.nodes[*at].may_hold(&contender.amounts, horizon);
            let mut nodes = changed.iter().copied().filter(may_hold).peekable();
            let has_grown = nodes.peek().is_some()
                && contender
                    .bare_shape(role)
                    .is_some_and(|shape| fits_any(cluster, nodes, &shape, horizon));
            if !has_grown {
                self.0.insert(key, horizon);
                contender.choices[index].misfit = Some(horizon);
            }
        }
    }

    /// Remembers a lane if it fits no agent at this horizon.
    pub(super) fn record<'a>(
        &mut self,
        contender: &mut Contender<'a>,
        role: &str,
        cluster: &Cluster<'a>,
        horizon: Horizon,
    ) {
        let key = key(contender, role);
        let is_own_shape = !contender.has_planned_tasks
            && contender
                .head
                .as_ref()
                .is_some_and(|it| it.restart.predecessor.is_none());
        let may_hold = |at: &usize| cluster.nodes[*at].may_hold(&contender.amounts, horizon);
        let nodes = (0..cluster.nodes.len()).filter(may_hold);
        if let Some(choice) = contender.choices.iter_mut().find(|it| it.role == role)
            && let Some(shape) = &choice.shape
            && is_own_shape
            && choice.misfit < Some(horizon)
            && !fits_any(cluster, nodes, shape, horizon)
        {
            self.0.insert(key, horizon);
            choice.misfit = Some(horizon);
        }
    }
}

fn key(contender: &Contender<'_>, role: &str) -> ShapeKey {
    let index = contender.roles.iter().position(|it| it == role);
    (contender.digest, index.unwrap_or_default())
}

fn fits_any(
    cluster: &Cluster<'_>,
    mut nodes: impl Iterator<Item = usize>,
    shape: &Shape<'_>,
    horizon: Horizon,
) -> bool {
    nodes.any(|at| {
        let node = &cluster.nodes[at];
        node.is_in_use
            && cluster
                .fit(at, shape, &node.room_with_claims(horizon), 0)
                .is_ok()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::fixture::{Site, Work};

    #[test]
    fn a_demand_that_is_too_large_costs_nothing_until_an_agent_has_room() {
        let mut site = Site::new(&["cpus:2", "cpus:2"]);
        site.want(Work::run("large", 3, 1));
        site.settle();
        let n_shapes = site.n_shapes_built.get();
        site.want(Work::run("small", 1, 1));
        site.settle();
        assert_eq!(
            site.n_shapes_built.get(),
            n_shapes + 1,
            "only that of small"
        );
        site.add_agent("cpus:3");
        site.settle();
        assert_eq!(site.running(), json!({"large": 1, "small": 1}));
    }
}
