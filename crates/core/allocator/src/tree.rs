//! The DRF sorter: a tree of roles and frameworks, in the order in which they are served.
//!
//! A *client* is a framework in one of its roles. Roles nest by their paths. The clients of a role hang below an extra
//! node `.`, the role's *leaf*, so that together they compete with its child roles:
//!
//! ```text
//! root - eng -+- eng/. - the clients in eng
//!             +- eng/web - eng/web/. - the clients in eng/web
//! ```
//!
//! Siblings are served by descending priority, ascending share, fewer allocations, and then by name. Under dominant
//! resource fairness (DRF), a node's share is the largest fraction of any resource that its subtree holds, divided by
//! its weight. An inactive client still counts towards the shares above it, but is never visited.
//!
//! Each node keeps its children in an ordered set, so an allocation moves only the nodes on one path to the root.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use regency_resources::Milli;

use crate::amounts::Amounts;
use crate::share::Share;
use crate::view::RoleView;

/// The order of siblings: the fields are compared from the first to the last, and the least key is served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    priority: Reverse<u32>,
    share: Share,
    allocations: u64,
    rank: u32,
}

#[derive(Debug)]
struct Node {
    parent: Option<usize>,
    weight: Milli,
    priority: u32,
    /// The scalars that the clients of its subtree hold.
    allocated: Amounts,
    /// The number of offers that those clients got.
    allocations: u64,
    /// Its position in the order of names.
    rank: u32,
    /// The key under which its parent lists it.
    sort_key: SortKey,
    /// Whether anything below wants offers.
    active: bool,
    /// The key and the index of each active child, in the order in which they are served.
    active_children: BTreeSet<(SortKey, usize)>,
    /// Set on the leaf of a role; its children are clients.
    role: Option<usize>,
    /// Set on a client.
    client: Option<usize>,
}

/// A framework in a role, as the tree needs it.
pub(crate) struct Client<'a> {
    pub(crate) role: &'a str,
    /// Order of its framework's id among all.
    pub(crate) rank: u32,
    pub(crate) active: bool,
    pub(crate) allocated: Amounts,
    pub(crate) allocations: u64,
}

/// The ordered tree of roles and clients.
#[derive(Debug)]
pub(crate) struct Tree<'a> {
    nodes: Vec<Node>,
    /// Names of the roles with clients, by role number, in order.
    roles: Vec<&'a str>,
    /// For each role number, an index into `nodes`.
    leaf_of_role: Vec<usize>,
    /// For each client number, an index into `nodes`.
    node_of_client: Vec<usize>,
    totals: Amounts,
}

const ROOT: usize = 0;

impl<'a> Tree<'a> {
    /// Builds the tree. Clients are known by their position in `clients` from then on. Shares are fractions of
    /// `totals`, and `zero` is the empty allocation with which each node starts.
    pub(crate) fn new(
        clients: &[Client<'a>],
        configs: &BTreeMap<&str, &RoleView>,
        totals: Amounts,
        zero: &Amounts,
    ) -> Self {
        let names: BTreeSet<&'a str> = clients.iter().map(|c| c.role).collect();
        let roles: Vec<&'a str> = names.into_iter().collect();
        let mut tree = Self {
            nodes: vec![Node::new(None, Milli::from_units(1), zero.clone(), 0)],
            leaf_of_role: Vec::with_capacity(roles.len()),
            node_of_client: Vec::with_capacity(clients.len()),
            roles,
            totals,
        };
        tree.insert_roles(configs, zero);
        for (number, client) in clients.iter().enumerate() {
            tree.insert_client(number, client, zero);
        }
        tree.sort_children();
        tree
    }

    fn insert_roles(&mut self, configs: &BTreeMap<&str, &RoleView>, zero: &Amounts) {
        // The path of each node to create; for a leaf, with the number of its role.
        let mut paths: BTreeMap<String, Option<usize>> = BTreeMap::new();
        for (number, role) in self.roles.iter().enumerate() {
            paths.insert(format!("{role}/."), Some(number));
            paths.insert((*role).to_owned(), None);
            for ancestor in regency_resources::role::ancestors(role) {
                paths.insert(ancestor.to_owned(), None);
            }
        }
        self.leaf_of_role = vec![ROOT; self.roles.len()];
        let mut node_by_path: BTreeMap<&str, usize> = BTreeMap::new();
        // A path sorts after each of its ancestors, so a parent is inserted before its children.
        for (rank, (path, role)) in paths.iter().enumerate() {
            let parent = regency_resources::role::parent(path)
                .and_then(|parent| node_by_path.get(parent).copied())
                .unwrap_or(ROOT);
            let config = configs.get(path.as_str());
            let weight = config.map_or(Milli::from_units(1), |it| it.weight);
            let index = self.nodes.len();
            let mut node = Node::new(Some(parent), weight, zero.clone(), rank as u32);
            node.role = *role;
            // Priorities count only for top-level roles.
            if let Some(config) = config.filter(|_| parent == ROOT) {
                node.priority = config.priority;
            }
            self.nodes.push(node);
            node_by_path.insert(path, index);
            if let Some(role) = role {
                self.leaf_of_role[*role] = index;
            }
        }
    }

    fn insert_client(&mut self, number: usize, client: &Client<'a>, zero: &Amounts) {
        let role = self
            .roles
            .binary_search(&client.role)
            .expect("the roles were taken from the clients");
        let leaf = self.leaf_of_role[role];
        let index = self.nodes.len();
        let mut node = Node::new(Some(leaf), Milli::from_units(1), zero.clone(), client.rank);
        node.client = Some(number);
        self.nodes.push(node);
        self.node_of_client.push(index);
        // What the client holds counts for each node up to the root.
        let mut next = Some(index);
        while let Some(index) = next {
            let node = &mut self.nodes[index];
            node.allocated.add(&client.allocated);
            node.allocations += client.allocations;
            node.active |= client.active;
            next = node.parent;
        }
    }

    /// Puts every active node in its place among its siblings.
    fn sort_children(&mut self) {
        for index in 0..self.nodes.len() {
            let sort_key = self.nodes[index].current_sort_key(&self.totals);
            self.nodes[index].sort_key = sort_key;
            if self.nodes[index].active
                && let Some(parent) = self.nodes[index].parent
            {
                self.nodes[parent].active_children.insert((sort_key, index));
            }
        }
    }

    /// Counts an allocation to a client and moves it and all above it to their new places.
    pub(crate) fn record_allocation(&mut self, client: usize, amounts: &Amounts) {
        let mut next = Some(self.node_of_client[client]);
        while let Some(index) = next {
            let node = &mut self.nodes[index];
            node.allocated.add(amounts);
            node.allocations += 1;
            let old = node.sort_key;
            let new = node.current_sort_key(&self.totals);
            node.sort_key = new;
            let active = node.active;
            let parent = node.parent;
            if active && let Some(parent) = parent {
                let siblings = &mut self.nodes[parent].active_children;
                siblings.remove(&(old, index));
                siblings.insert((new, index));
            }
            next = parent;
        }
    }

    /// Visits the roles that have active clients, in order, until `visit` breaks.
    pub(crate) fn visit_roles(
        &self,
        mut visit: impl FnMut(usize) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.visit_below(ROOT, &mut visit)
    }

    fn visit_below(
        &self,
        index: usize,
        visit: &mut impl FnMut(usize) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        for (_, child) in &self.nodes[index].active_children {
            match self.nodes[*child].role {
                Some(role) => visit(role)?,
                None => self.visit_below(*child, visit)?,
            }
        }
        ControlFlow::Continue(())
    }

    /// The active clients of a role, in order.
    pub(crate) fn clients(&self, role: usize) -> impl Iterator<Item = usize> + '_ {
        self.nodes[self.leaf_of_role[role]]
            .active_children
            .iter()
            .filter_map(|(_, index)| self.nodes[*index].client)
    }

    /// The names of the roles with clients, by number.
    pub(crate) fn roles(&self) -> &[&'a str] {
        &self.roles
    }

    /// Whether a role has active clients.
    pub(crate) fn is_active(&self, role: usize) -> bool {
        self.nodes[self.leaf_of_role[role]].active
    }
}

impl Node {
    fn new(parent: Option<usize>, weight: Milli, allocated: Amounts, rank: u32) -> Self {
        Self {
            parent,
            weight,
            priority: RoleView::DEFAULT_PRIORITY,
            allocated,
            allocations: 0,
            rank,
            sort_key: SortKey {
                priority: Reverse(0),
                share: Share::default(),
                allocations: 0,
                rank,
            },
            active: false,
            active_children: BTreeSet::new(),
            role: None,
            client: None,
        }
    }

    fn current_sort_key(&self, totals: &Amounts) -> SortKey {
        SortKey {
            priority: Reverse(self.priority),
            share: Share::new(&self.allocated, totals, self.weight),
            allocations: self.allocations,
            rank: self.rank,
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_resources::parse;

    use super::*;
    use crate::amounts::ScalarNames;

    /// Clients as (role, framework rank, active, cpus held) of a cluster of 100 cpus.
    fn served(clients: &[(&str, u32, bool, i64)], weights: &[(&str, i64)]) -> Vec<String> {
        let mut names = ScalarNames::default();
        names.register("cpus");
        let cpus = |n: i64| {
            names.amounts_from_quantities(&parse::quantities(&format!("cpus:{n}")).unwrap())
        };
        let list: Vec<Client<'_>> = clients
            .iter()
            .map(|(role, rank, active, held)| Client {
                role,
                rank: *rank,
                active: *active,
                allocated: cpus(*held),
                allocations: u64::from(*held > 0),
            })
            .collect();
        let config = |(role, weight): &(&str, i64)| RoleView {
            weight: Milli::from_units(*weight),
            ..RoleView::new(role)
        };
        let configs: Vec<RoleView> = weights.iter().map(config).collect();
        let configs = configs.iter().map(|it| (it.role.as_str(), it)).collect();
        let tree = Tree::new(&list, &configs, cpus(100), &names.zero());
        let mut order = Vec::new();
        let all = tree.visit_roles(|role| {
            order.extend(
                tree.clients(role)
                    .map(|c| format!("{}#{}", list[c].role, list[c].rank)),
            );
            ControlFlow::Continue(())
        });
        assert!(all.is_continue());
        order
    }

    #[test]
    fn the_smallest_share_is_first_and_names_decide_ties() {
        assert_eq!(
            served(
                &[
                    ("b", 0, true, 0),
                    ("a", 1, true, 10),
                    ("a", 0, true, 5),
                    ("c", 0, true, 0)
                ],
                &[]
            ),
            ["b#0", "c#0", "a#0", "a#1"]
        );
    }

    #[test]
    fn weights_divide_the_share() {
        let clients = [("a", 0, true, 20), ("b", 0, true, 15)];
        assert_eq!(served(&clients, &[]), ["b#0", "a#0"]);
        assert_eq!(served(&clients, &[("a", 2)]), ["a#0", "b#0"]);
    }

    #[test]
    fn a_role_sums_its_subtree_and_competes_with_its_children() {
        assert_eq!(
            served(
                &[
                    ("eng/web", 0, true, 30),
                    ("eng/db", 0, true, 1),
                    ("eng", 0, true, 2),
                    ("ops", 0, true, 20),
                ],
                &[]
            ),
            ["ops#0", "eng/db#0", "eng#0", "eng/web#0"]
        );
    }

    #[test]
    fn an_inactive_client_is_not_visited_but_counts_towards_its_role() {
        assert_eq!(
            served(
                &[
                    ("a", 0, false, 50),
                    ("a", 1, true, 0),
                    ("b", 0, true, 10),
                    ("c", 0, false, 0)
                ],
                &[]
            ),
            ["b#0", "a#1"]
        );
    }

    #[test]
    fn an_allocation_moves_the_client_and_its_role() {
        let mut names = ScalarNames::default();
        names.register("cpus");
        let cpus = |n: i64| {
            names.amounts_from_quantities(&parse::quantities(&format!("cpus:{n}")).unwrap())
        };
        let list: Vec<Client<'_>> = ["a", "a", "b"]
            .into_iter()
            .zip([0, 1, 0])
            .map(|(role, rank)| Client {
                role,
                rank,
                active: true,
                allocated: cpus(0),
                allocations: 0,
            })
            .collect();
        let mut tree = Tree::new(&list, &BTreeMap::new(), cpus(100), &names.zero());
        let first = |tree: &Tree<'_>| {
            let mut first = None;
            let _ = tree.visit_roles(|role| {
                first = tree.clients(role).next();
                ControlFlow::Break(())
            });
            first
        };
        let mut served = Vec::new();
        for _ in 0..4 {
            let client = first(&tree).unwrap();
            tree.record_allocation(client, &cpus(10));
            served.push(client);
        }
        assert_eq!(served, [0, 2, 1, 2]);
    }
}
