//! The virtual znode tree: the base path, its ancestors, and the leader's `json.info_` node.
//!
//! Mesos clients find the leader by reading that node. A *znode* is a node of ZooKeeper, and a *zxid* numbers a change.

use std::str::FromStr;

use bytes::Bytes;

use crate::protocol::Stat;

/// The leader as the facade exposes it. The same on every master that knows the same leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderView {
    /// The leader's Raft term. It is the number in the name of the leader's znode, and the zxid of that znode.
    pub term: u64,
    /// The leader's election time, in wall-clock milliseconds.
    pub elected_ms: i64,
    /// Its `MasterInfo` as JSON.
    pub master_info: Bytes,
}

impl LeaderView {
    pub(crate) fn zxid(&self) -> i64 {
        i64::try_from(self.term).unwrap_or(i64::MAX)
    }

    /// The name of the leader's node.
    pub(crate) fn name(&self) -> String {
        format!("json.info_{:010}", self.term)
    }
}

/// The node below which the leader is shown, such as `/mesos`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BasePath(String);

/// An invalid base path.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a node path; expected a form such as /mesos")]
pub struct BasePathError(String);

impl FromStr for BasePath {
    type Err = BasePathError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_valid = text.strip_prefix('/').is_some_and(|names| {
            names
                .split('/')
                .all(|name| !matches!(name, "" | "." | "..") && !name.chars().any(char::is_control))
        });
        if is_valid {
            Ok(Self(text.to_owned()))
        } else {
            Err(BasePathError(text.to_owned()))
        }
    }
}

impl std::fmt::Display for BasePath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// A node, as it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) children: Vec<String>,
    pub(crate) data: Bytes,
    pub(crate) stat: Stat,
}

impl BasePath {
    /// The path itself.
    pub(crate) fn path(&self) -> &str {
        &self.0
    }

    /// Returns the path of a leader's znode.
    pub(crate) fn leader_path(&self, view: &LeaderView) -> String {
        format!("{}/{}", self.0, view.name())
    }

    /// The node at `path`: the leader's, the base, or one above it.
    pub(crate) fn node(&self, view: &LeaderView, path: &str) -> Option<Node> {
        if path == self.leader_path(view) {
            return Some(leader_node(view));
        }
        if path == self.0 {
            return Some(directory_node(view.name(), view.zxid()));
        }
        // With the base path `/a/b/c`, the rest below the ancestor `/a` is `b/c`, and its child is `b`.
        let rest = match path {
            "" => return None,
            "/" => &self.0[1..],
            _ => self.0.strip_prefix(path)?.strip_prefix('/')?,
        };
        let child = rest.split('/').next()?;
        // The child of an ancestor never changes, so the zxid is 0.
        Some(directory_node(child.to_owned(), 0))
    }

    /// Returns the number of znodes: the root, one for each name in the path, and the leader's.
    pub(crate) fn n_nodes(&self) -> usize {
        self.0.split('/').count() + 1
    }
}

fn leader_node(view: &LeaderView) -> Node {
    let zxid = view.zxid();
    Node {
        children: Vec::new(),
        data: view.master_info.clone(),
        stat: Stat {
            created_zxid: zxid,
            created_ms: view.elected_ms,
            children_version: 0,
            // A non-zero owner marks the node as ephemeral.
            owner: zxid,
            data_bytes: i32::try_from(view.master_info.len()).unwrap_or(i32::MAX),
            n_children: 0,
            children_zxid: zxid,
        },
    }
}

/// A node that is always there, and whose one child changed last at `zxid`.
fn directory_node(child: String, zxid: i64) -> Node {
    Node {
        children: vec![child],
        data: Bytes::new(),
        stat: Stat {
            children_version: i32::try_from(zxid).unwrap_or(i32::MAX),
            n_children: 1,
            children_zxid: zxid,
            ..Stat::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> LeaderView {
        LeaderView {
            term: 12,
            elected_ms: 5,
            master_info: Bytes::from_static(b"{}"),
        }
    }

    #[test]
    fn the_path_and_all_above_it_are_there_and_nothing_else() {
        let base: BasePath = "/prod/mesos".parse().expect("a path");
        let children = |path| base.node(&view(), path).map(|node| node.children);
        assert_eq!(children("/"), Some(vec!["prod".into()]));
        assert_eq!(children("/prod"), Some(vec!["mesos".into()]));
        assert_eq!(
            children("/prod/mesos"),
            Some(vec!["json.info_0000000012".into()])
        );
        let leader = base.node(&view(), "/prod/mesos/json.info_0000000012");
        assert_eq!(leader.expect("there").data, "{}");
        for absent in [
            "",
            "/pro",
            "/prod/",
            "/prod/mesos/",
            "/mesos",
            "/prod/mesos/x",
        ] {
            assert_eq!(base.node(&view(), absent), None, "{absent}");
        }
        assert_eq!(base.n_nodes(), 4);
    }

    #[test]
    fn an_invalid_base_path_is_named_in_the_error() {
        for bad in ["", "mesos", "/", "/a//b", "/a/", "/../b", "/a\n"] {
            let error = bad.parse::<BasePath>().expect_err(bad);
            assert!(error.to_string().contains(&format!("'{bad}'")), "{error}");
        }
    }
}
