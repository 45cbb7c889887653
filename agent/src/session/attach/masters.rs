//! The addresses at which the agent looks for the leader: all of `--master`, and the members that it has learnt.
//!
//! *Members* are the addresses of all masters, which the leader sends in its pings. A *round* is one pass over the
//! known addresses. A host name in `--master` may stand for several masters, and is *expanded* to its IP addresses.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use tokio::task::JoinHandle;

use crate::store::members::StoredMembers;

/// Most members that are kept, and most addresses of one name that are tried.
const ADDRESSES_MAX: usize = 64;
/// Enough for a second name server: the resolver waits 5 s for the first (resolv.conf(5)).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// The destination of one attempt to attach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    /// "host:port".
    pub(super) address: String,
    /// One of the addresses of the host name.
    pub(super) socket: Option<SocketAddr>,
    /// Whether the address came from a master, not from `--master`. At such an address the agent never joins another
    /// cluster.
    pub(super) is_learnt: bool,
}

impl Target {
    pub(super) fn new(address: &str, is_learnt: bool) -> Self {
        Self {
            address: address.to_owned(),
            socket: None,
            is_learnt,
        }
    }

    fn configured(address: &str) -> Self {
        Self::new(address, false)
    }

    pub(super) fn learnt(address: &str) -> Self {
        Self::new(address, true)
    }

    /// Whether the address is a host name that may stand for several masters. A learnt address is that of one master,
    /// and simulation tests do not use the real resolver.
    pub(super) fn needs_lookup(&self) -> bool {
        let is_name = self.socket.is_none() && self.address.parse::<SocketAddr>().is_err();
        is_name && !self.is_learnt && !regency_runtime::simulated()
    }

    pub(super) async fn lookup(&self) -> io::Result<Vec<SocketAddr>> {
        let lookup = tokio::net::lookup_host(self.address.clone());
        let sockets = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await??;
        Ok(sockets.take(ADDRESSES_MAX).collect())
    }

    fn is_same_master(&self, other: &Self) -> bool {
        match (self.socket, other.socket) {
            // They may share a host name, which stands for several masters.
            (Some(socket), Some(other_socket)) => socket == other_socket,
            _ => self.is_at(&other.address) || other.is_at(&self.address),
        }
    }

    pub(super) fn is_at(&self, address: &str) -> bool {
        self.address == address
            || self
                .socket
                .is_some_and(|socket| address.parse() == Ok(socket))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket {
            Some(socket) => write!(f, "{} ({socket})", self.address),
            None => f.write_str(&self.address),
        }
    }
}

/// The masters that an agent knows.
#[derive(Debug)]
pub struct MasterList {
    configured: Vec<String>,
    /// The addresses of the configured names at their last lookup.
    resolved: Vec<Target>,
    /// The members that the leader sent. They are kept only once `--master` has named one of them, which shows that the
    /// agent reaches the masters directly. Until then this list is empty, because `--master` may be the address of a
    /// proxy, which the agent must not bypass.
    members: Vec<String>,
    /// Whether `--master` names no member, and so is taken for a proxy, and the cluster has several members. Only with
    /// several members can a second connection to the proxy reach a different master.
    has_proxy_to_several_masters: bool,
    /// The master of the last attachment that ended.
    lost_leader: Option<Target>,
    file: Option<PathBuf>,
    save_task: Option<JoinHandle<()>>,
}

impl MasterList {
    /// A list of these "host:port" addresses, which learns members only in memory.
    #[must_use]
    pub fn new(configured: Vec<String>) -> Self {
        Self {
            configured,
            resolved: Vec::new(),
            members: Vec::new(),
            has_proxy_to_several_masters: false,
            lost_leader: None,
            file: None,
            save_task: None,
        }
    }

    /// A list that keeps the members in `file`. Those of an earlier agent, or of another `--master`, are ignored.
    pub(crate) fn stored(configured: Vec<String>, file: PathBuf, is_new_agent: bool) -> Self {
        let mut list = Self::new(configured);
        match StoredMembers::read(&file) {
            Ok(stored) if stored.configured == list.configured && !is_new_agent => {
                list.members = stored.members
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(file = %file.display(), %error, "cannot read stored masters; using only --master")
            }
        }
        list.file = Some(file);
        list
    }

    /// The targets of one round: the configured addresses, then the learnt ones. A lost leader is last, since it is
    /// most likely down. The others keep their order: masters are usually listed by id, and the survivor with the
    /// lowest id campaigns first.
    pub(super) fn targets_for_round(&self) -> VecDeque<Target> {
        let configured = self
            .configured
            .iter()
            .map(|address| Target::configured(address));
        let learnt = self
            .members
            .iter()
            .filter(|address| !self.configured.contains(address));
        let mut round: Vec<_> = configured
            .chain(learnt.map(|address| Target::learnt(address)))
            .collect();
        let is_lost_leader = |target: &Target| {
            self.lost_leader
                .as_ref()
                .is_some_and(|leader| leader.is_at(&target.address))
        };
        round.sort_by_key(is_lost_leader);
        round.into()
    }

    /// Puts the addresses of a configured name at the front of `round`, in their order, but that of a lost leader at
    /// the back. They replace learnt targets with the same address.
    pub(super) fn expand_host_name(
        &mut self,
        name: &Target,
        sockets: &[SocketAddr],
        round: &mut VecDeque<Target>,
    ) {
        self.resolved
            .retain(|target| target.address != name.address);
        for socket in sockets.iter().rev() {
            let target = Target {
                socket: Some(*socket),
                ..name.clone()
            };
            let is_learnt_duplicate =
                |other: &Target| other.is_learnt && target.is_at(&other.address);
            round.retain(|other| !is_learnt_duplicate(other));
            self.resolved.push(target.clone());
            match &self.lost_leader {
                Some(leader) if leader.is_at(&socket.to_string()) => round.push_back(target),
                _ => round.push_front(target),
            }
        }
    }

    /// The addresses at which masters other than `current` may answer. If the only address is a proxy, it is returned
    /// even if it is `current`, since it may lead to another master.
    pub(super) fn other_masters(&self, current: &Target) -> Vec<Target> {
        let is_resolved = |target: &Target| {
            self.resolved
                .iter()
                .any(|resolved| resolved.is_at(&target.address))
        };
        let unresolved = self
            .targets_for_round()
            .into_iter()
            .filter(|target| !is_resolved(target));
        let mut targets: Vec<Target> = unresolved.chain(self.resolved.iter().cloned()).collect();
        let has_only_proxy = self.has_proxy_to_several_masters && targets.len() <= 1;
        if !has_only_proxy {
            targets.retain(|target| !target.is_same_master(current));
        }
        targets
    }

    pub(super) fn note_lost_leader(&mut self, leader: Target) {
        self.lost_leader = Some(leader);
    }

    /// Adopts the members of a ping. An empty list means no change.
    pub(super) fn learn_members(&mut self, members: &[String]) {
        if members.is_empty() {
            return;
        }
        let members = &members[..members.len().min(ADDRESSES_MAX)];
        let is_configured = |member: &String| {
            self.configured.contains(member)
                || self.resolved.iter().any(|target| target.is_at(member))
        };
        // The agent reaches the masters directly, without a proxy, if `--master` has ever named a member. Members are
        // kept only in that case, so having any means that it has happened before.
        let was_direct = !self.members.is_empty();
        let is_direct = was_direct || members.iter().any(is_configured);
        self.has_proxy_to_several_masters = !is_direct && members.len() > 1;
        if is_direct && self.members != members {
            self.members = members.to_vec();
            self.save();
        }
    }

    /// Stores the members in the background, so that a slow disk delays no ping.
    fn save(&mut self) {
        let Some(file) = self.file.clone() else {
            return;
        };
        let stored = StoredMembers {
            configured: self.configured.clone(),
            members: self.members.clone(),
        };
        let previous_save = self.save_task.take();
        let save = async move {
            if let Some(previous_save) = previous_save {
                previous_save.await?;
            }
            regency_runtime::spawn_blocking(move || stored.write(&file)).await?
        };
        self.save_task = Some(regency_runtime::spawn(async move {
            let result: io::Result<()> = save.await;
            if let Err(error) = result {
                tracing::warn!(%error, "cannot store the addresses of the masters in --work-dir");
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(list: &str) -> Vec<String> {
        list.split(' ').map(str::to_owned).collect()
    }

    /// Learnt targets have a question mark.
    fn text(round: &VecDeque<Target>) -> String {
        let mark = |target: &Target| format!("{target}{}", if target.is_learnt { "?" } else { "" });
        round.iter().map(mark).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_lost_leader_is_tried_last() {
        let mut list = MasterList::new(addresses("a b c"));
        list.note_lost_leader(Target::new("b", true));
        assert_eq!(text(&list.targets_for_round()), "a c b");
        list.note_lost_leader(Target::new("by another name", true));
        assert_eq!(text(&list.targets_for_round()), "a b c");
    }

    #[test]
    fn members_are_tried_besides_the_flag_unless_it_names_a_proxy() {
        for (flag, round) in [("a", "a c? d?"), ("proxy", "proxy")] {
            let mut list = MasterList::new(addresses(flag));
            list.learn_members(&addresses("a b"));
            list.learn_members(&addresses("c d"));
            list.learn_members(&[]);
            assert_eq!(text(&list.targets_for_round()), round);
        }
    }

    #[test]
    fn the_other_masters_are_watched_or_their_load_balancer() {
        for (flag, members, others) in [
            ("a b", "a b c", "b c?"),
            ("a", "a", ""),
            ("a", "x", ""),
            ("a", "x y z", "a"),
            ("a b", "x y z", "b"),
        ] {
            let mut list = MasterList::new(addresses(flag));
            list.learn_members(&addresses(members));
            assert_eq!(
                text(&list.other_masters(&Target::new("a", true)).into()),
                others
            );
        }
    }

    #[test]
    fn each_address_of_a_name_is_tried_once() {
        let mut list = MasterList::new(addresses("all:1"));
        let sockets = [1, 2].map(|n| SocketAddr::from(([127, 0, 0, n], 1)));
        for expected in [
            "all:1 (127.0.0.1:1) all:1 (127.0.0.2:1)",
            "all:1 (127.0.0.2:1) 127.0.0.3:1? all:1 (127.0.0.1:1)",
        ] {
            let mut round = list.targets_for_round();
            let name = round.pop_front().expect("the name");
            assert!(name.needs_lookup());
            list.expand_host_name(&name, &sockets, &mut round);
            assert_eq!(text(&round), expected);
            list.learn_members(&addresses("127.0.0.1:1 127.0.0.2:1 127.0.0.3:1"));
            list.note_lost_leader(Target::new("127.0.0.1:1", true));
        }
    }

    #[tokio::test]
    async fn members_outlive_a_restart_of_the_same_agent_with_the_same_flag() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("members.json");
        std::fs::write(&file, "damaged").expect("a file");
        let open =
            |flag, is_new_agent| MasterList::stored(addresses(flag), file.clone(), is_new_agent);
        let mut list = open("a", false);
        list.learn_members(&addresses("a b"));
        list.learn_members(&addresses("a c"));
        list.save_task.expect("a write").await.expect("no panic");
        assert_eq!(text(&open("a", false).targets_for_round()), "a c?");
        assert_eq!(text(&open("a", true).targets_for_round()), "a");
        assert_eq!(text(&open("other", false).targets_for_round()), "other");
    }
}
