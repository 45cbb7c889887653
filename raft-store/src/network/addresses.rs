//! The address book in which each master records where it can reach the other members of the Raft cluster.
//!
//! A master learns a member's address from four sources, any of which may be wrong or outdated:
//!
//! - the *configured* address is the one in this master's `--peers`;
//! - the replicated membership stores an address in the member's `MemberInfo`;
//! - a *claimed* address was named in a call from the member, or by another master;
//! - the *advertised* address is the one that the member reports as its own when it responds.
//!
//! All of them are tried. An address is verified when the member responds there with its node id and its incarnation,
//! which identifies its data directory. The address of the last such response is the *found* address. So a master that
//! restarts at another address is found again, and one whose address is mistyped in `--peers` is not lost. The leader
//! also uses the book to correct the membership.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::NodeId;

use crate::convert;
use crate::types::{Member, MemberInfo};

/// Longest accepted address: a host name has at most 253 characters.
const ADDRESS_BYTES_MAX: usize = 300;
/// Number of unverified addresses that are kept and tried for each member; the newest win.
const CLAIMS_MAX: usize = 4;
/// A member's address is shared with other masters for this long after it responded there.
const SHARE_FOR: Duration = Duration::from_secs(5);
/// Interval at which a member's advertised address is retried while it responds at another one.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The addresses that a member advertises for itself. All but `raft` are left empty if they cannot be trusted; see
/// `from_response`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdvertisedAddresses {
    pub(crate) raft: String,
    pub(crate) http: String,
    pub(crate) agent: String,
    pub(crate) hostname: String,
}

/// A member that answers elsewhere than it was configured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MisconfiguredPeer {
    /// The peer's node id.
    pub node: NodeId,
    /// The address in `--peers`.
    pub configured: String,
    /// The address at which the peer responds.
    pub found: String,
}

/// The found, claimed and advertised addresses of one member.
#[derive(Debug, Default)]
struct AddressRecord {
    /// Address and time of the member's last response.
    found: Option<(String, Instant)>,
    /// Addresses that the member claimed in its calls, or at which another member reaches it.
    claimed: Vec<String>,
    advertisement: Option<Advertisement>,
}

/// A member's advertised addresses, and the result of the last probe there.
#[derive(Debug)]
struct Advertisement {
    addresses: AdvertisedAddresses,
    is_reachable: bool,
    checked_at: Instant,
}

/// The address records of all members.
#[derive(Debug, Default)]
pub(crate) struct AddressBook(Mutex<BTreeMap<Member, AddressRecord>>);

impl AddressBook {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Member, AddressRecord>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the address at which a member last responded.
    pub(crate) fn last_responding_address(&self, member: Member) -> Option<String> {
        let records = self.lock();
        let (found, _) = records.get(&member)?.found.as_ref()?;
        Some(found.clone())
    }

    /// Returns the address at which each member last responded.
    pub(crate) fn all_found(&self) -> Vec<(NodeId, String)> {
        let records = self.lock();
        let found = records.iter().filter_map(|(member, record)| {
            let (found, _) = record.found.as_ref()?;
            Some((member.node, found.clone()))
        });
        found.collect()
    }

    /// Records the address at which a member responded.
    pub(crate) fn note_response(&self, member: Member, address: &str) {
        let mut records = self.lock();
        let record = records.entry(member).or_default();
        record.found = Some((address.to_owned(), Instant::now()));
    }

    /// Returns the addresses to report to other masters.
    pub(crate) fn to_proto(&self) -> Vec<proto::Address> {
        let records = self.lock();
        let entries = records.iter().filter_map(|(member, record)| {
            let (found, at) = record.found.as_ref()?;
            (at.elapsed() < SHARE_FOR).then(|| proto::Address {
                member: Some(convert::member_to_proto(*member)),
                raft_address: found.clone(),
            })
        });
        entries.collect()
    }

    /// Records the addresses at which another member reaches its peers.
    pub(crate) fn note_claims_in(&self, response: &proto::IdentifyResponse) {
        for entry in &response.addresses {
            let member = entry.member.as_ref().map(convert::member_from_proto);
            if let Some(Ok(member)) = member {
                self.note_claim(member, &entry.raft_address);
            }
        }
    }

    /// Records a claimed address of a member. It is not trusted until the member responds there.
    pub(crate) fn note_claim(&self, member: Member, address: &str) {
        if address.is_empty() || address.len() > ADDRESS_BYTES_MAX {
            return;
        }
        // A claim about a node without a record is dropped; see `accept_claims_for`.
        if let Some(record) = self.lock().get_mut(&member) {
            record.claimed.retain(|claimed| claimed != address);
            record.claimed.push(address.to_owned());
            let n_old = record.claimed.len().saturating_sub(CLAIMS_MAX);
            record.claimed.drain(..n_old);
        }
    }

    /// Creates a member's record, so that claims about its address are kept.
    pub(crate) fn accept_claims_for(&self, member: Member) {
        self.lock().entry(member).or_default();
    }

    /// Drops the entries of all non-members.
    pub(crate) fn retain(&self, is_member: impl Fn(&Member) -> bool) {
        self.lock().retain(|member, _| is_member(member));
    }

    /// Returns the other addresses to try when a member does not respond at `failed_address`.
    pub(crate) fn alternatives(
        &self,
        member: Member,
        configured: Option<&str>,
        info: &MemberInfo,
        failed_address: &str,
    ) -> Vec<String> {
        let claimed = self
            .lock()
            .get(&member)
            .map(|record| record.claimed.clone());
        let mut candidates = claimed.unwrap_or_default();
        candidates.push(info.raft.clone());
        candidates.extend(configured.map(str::to_owned));
        candidates.retain(|address| !address.is_empty() && address != failed_address);
        candidates.sort_unstable();
        candidates.dedup();
        candidates
    }

    /// Returns the advertised address of a member that responded at `address`, if it must be probed too.
    pub(crate) fn advertised_to_probe(
        &self,
        member: Member,
        response: &proto::IdentifyResponse,
        address: &str,
    ) -> Option<String> {
        let advertised = AdvertisedAddresses::from_response(response);
        if advertised.raft == address
            || advertised.raft.is_empty()
            || advertised.raft.len() > ADDRESS_BYTES_MAX
        {
            return None;
        }
        let records = self.lock();
        let previous = records
            .get(&member)
            .and_then(|record| record.advertisement.as_ref());
        let was_checked_recently = previous.is_some_and(|previous| {
            previous.addresses == advertised && previous.checked_at.elapsed() < RECHECK_INTERVAL
        });
        (!was_checked_recently).then_some(advertised.raft)
    }

    /// Records a member's advertised addresses, and whether it responds there.
    pub(crate) fn note_advertised(
        &self,
        member: Member,
        response: &proto::IdentifyResponse,
        is_reachable: bool,
    ) {
        let advertisement = Advertisement {
            addresses: AdvertisedAddresses::from_response(response),
            is_reachable,
            checked_at: Instant::now(),
        };
        self.lock().entry(member).or_default().advertisement = Some(advertisement);
    }

    /// Marks this master's advertised address as verified if the responding member reaches it there. Probing itself
    /// would prove nothing: that succeeds even at a loopback address, which no other master can reach.
    pub(crate) fn confirm_own(
        &self,
        own: Member,
        advertised: &MemberInfo,
        listens_on_advertised_ports: bool,
        response: &proto::IdentifyResponse,
    ) {
        let own_member = Some(convert::member_to_proto(own));
        let mut entries = response.addresses.iter();
        let is_reached_there =
            entries.any(|at| at.member == own_member && at.raft_address == advertised.raft);
        if is_reached_there {
            // `note_advertised` takes a member's response to a probe. Build the one that this master would give, so
            // that its own addresses are checked and recorded like those of any other member.
            let own_response = proto::IdentifyResponse {
                raft_address: advertised.raft.clone(),
                http_address: advertised.http.clone(),
                agent_address: advertised.agent.clone(),
                hostname: advertised.hostname.clone(),
                listens_there: listens_on_advertised_ports,
                ..proto::IdentifyResponse::default()
            };
            let is_reachable = true;
            self.note_advertised(own, &own_response, is_reachable);
        }
    }

    /// Returns a member's advertised addresses, if it responded there.
    pub(crate) fn verified_addresses(&self, member: Member) -> Option<AdvertisedAddresses> {
        let records = self.lock();
        let advertisement = records.get(&member)?.advertisement.as_ref()?;
        let advertised = &advertisement.addresses;
        (advertisement.is_reachable && advertised.has_client_addresses())
            .then(|| advertised.clone())
    }

    /// Returns a member's advertised address, if it does not respond there.
    pub(crate) fn unreachable_advertised(&self, member: Member) -> Option<String> {
        let records = self.lock();
        let advertisement = records.get(&member)?.advertisement.as_ref()?;
        let advertised = &advertisement.addresses;
        (!advertisement.is_reachable).then(|| advertised.raft.clone())
    }

    /// Returns the corrected membership record of a member, if it differs from `info`.
    pub(crate) fn correction(&self, member: Member, info: &MemberInfo) -> Option<MemberInfo> {
        let records = self.lock();
        let record = records.get(&member)?;
        let advertisement = record.advertisement.as_ref()?;
        let advertised = &advertisement.addresses;
        let mut corrected = info.clone();
        if advertisement.is_reachable {
            corrected.raft.clone_from(&advertised.raft);
            if advertised.has_client_addresses() {
                corrected.http.clone_from(&advertised.http);
                corrected.agent.clone_from(&advertised.agent);
                corrected.hostname.clone_from(&advertised.hostname);
            }
        } else if info.raft == advertised.raft {
            // The membership has the unreachable advertised address; use the one at which the member responds.
            let (found, _) = record.found.as_ref()?;
            corrected.raft.clone_from(found);
        }
        (corrected != *info).then_some(corrected)
    }
}

impl AdvertisedAddresses {
    /// Whether `from_response` trusted the addresses for clients and agents. Otherwise it left them empty.
    fn has_client_addresses(&self) -> bool {
        !self.http.is_empty()
    }

    /// Extracts the advertised addresses. Only `raft` is probed. So the others stay empty if the member advertises other
    /// ports than it listens on, which may be a mistake in its flags.
    fn from_response(response: &proto::IdentifyResponse) -> Self {
        let if_trusted = |address: &String| {
            if response.listens_there && address.len() <= ADDRESS_BYTES_MAX {
                address.clone()
            } else {
                String::new()
            }
        };
        Self {
            raft: response.raft_address.clone(),
            http: if_trusted(&response.http_address),
            agent: if_trusted(&response.agent_address),
            hostname: if_trusted(&response.hostname),
        }
    }
}

impl MisconfiguredPeer {
    pub(crate) fn to_proto(&self) -> proto::WrongPeer {
        proto::WrongPeer {
            node_id: self.node.0,
            configured: self.configured.clone(),
            found: self.found.clone(),
        }
    }

    pub(crate) fn from_proto(wrong: &proto::WrongPeer) -> Self {
        Self {
            node: NodeId(wrong.node_id),
            configured: wrong.configured.clone(),
            found: wrong.found.clone(),
        }
    }
}

/// The reason that a response is not from the expected member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResponderError {
    #[error("node {0} answers there")]
    OtherNode(NodeId),
    #[error("node {0} answers there with another data directory")]
    OtherIncarnation(NodeId),
    #[error("whoever answers there does not say who it is")]
    Anonymous,
    #[error(transparent)]
    Malformed(#[from] convert::ConvertError),
}

/// Checks that the response comes from `member`. The error names the actual responder.
pub(crate) fn verify_responder(
    member: Member,
    response: &proto::IdentifyResponse,
) -> Result<(), ResponderError> {
    let responder = response.member.as_ref().ok_or(ResponderError::Anonymous)?;
    let responder = convert::member_from_proto(responder)?;
    if responder.node != member.node {
        return Err(ResponderError::OtherNode(responder.node));
    }
    if responder.incarnation != member.incarnation {
        return Err(ResponderError::OtherIncarnation(responder.node));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use regency_types::Incarnation;

    use super::*;

    const TWO: Member = Member {
        node: NodeId(2),
        incarnation: Incarnation(22),
    };

    fn known(raft: &str) -> MemberInfo {
        MemberInfo {
            incarnation: TWO.incarnation,
            raft: raft.to_owned(),
            http: "h:old".to_owned(),
            agent: "a:old".to_owned(),
            ..MemberInfo::default()
        }
    }

    fn answer(raft: &str, listens_there: bool) -> proto::IdentifyResponse {
        proto::IdentifyResponse {
            raft_address: raft.to_owned(),
            http_address: "h:new".to_owned(),
            agent_address: "a:new".to_owned(),
            listens_there,
            ..Default::default()
        }
    }

    #[test]
    fn a_member_is_looked_for_wherever_it_may_be() {
        let addresses = AddressBook::default();
        let elsewhere = || addresses.alternatives(TWO, Some("typed"), &known("old"), "typed");
        addresses.note_claim(TWO, "nobody looks for it");
        assert_eq!(elsewhere(), ["old"]);
        addresses.accept_claims_for(TWO);
        addresses.note_claim(TWO, "new");
        addresses.note_claim(TWO, &"x".repeat(ADDRESS_BYTES_MAX + 1));
        addresses.note_claim(TWO, "");
        assert_eq!(elsewhere(), ["new", "old"]);
        addresses.note_response(TWO, "new");
        assert_eq!(
            addresses.last_responding_address(TWO).as_deref(),
            Some("new")
        );
        // Another master that is looking for the member learns this address.
        let others = AddressBook::default();
        let entries = addresses.to_proto();
        others.accept_claims_for(TWO);
        others.note_claims_in(&proto::IdentifyResponse {
            addresses: entries,
            ..Default::default()
        });
        assert_eq!(
            others.alternatives(TWO, None, &known("old"), "old"),
            ["new"]
        );
        for n in 0..2 * CLAIMS_MAX {
            others.note_claim(TWO, &n.to_string());
        }
        let tried = others.alternatives(TWO, None, &known("old"), "old");
        assert_eq!(tried, ["4", "5", "6", "7"]);
        addresses.retain(|_| false);
        assert_eq!(addresses.last_responding_address(TWO), None);
    }

    #[test]
    fn the_membership_follows_an_address_that_proved_right() {
        let addresses = AddressBook::default();
        let new = answer("new", true);
        assert_eq!(addresses.correction(TWO, &known("old")), None);
        addresses.note_response(TWO, "new");
        assert_eq!(addresses.advertised_to_probe(TWO, &new, "new"), None);
        addresses.note_advertised(TWO, &new, true);
        let corrected = addresses.correction(TWO, &known("old")).expect("it moved");
        assert_eq!(
            (corrected.raft.as_str(), corrected.http.as_str()),
            ("new", "h:new")
        );
        assert_eq!(addresses.correction(TWO, &corrected), None);

        // Behind a port that is mapped, or mistyped, only others know where clients reach it.
        addresses.note_advertised(TWO, &answer("new", false), true);
        assert_eq!(addresses.verified_addresses(TWO), None);
        let corrected = addresses.correction(TWO, &known("old")).expect("it moved");
        assert_eq!(
            (corrected.raft.as_str(), corrected.http.as_str()),
            ("new", "h:old")
        );
    }

    #[test]
    fn a_wrong_advertised_address_does_not_replace_a_working_one() {
        let addresses = AddressBook::default();
        let typed = answer("typed wrong", true);
        addresses.note_response(TWO, "right");
        assert_eq!(
            addresses
                .advertised_to_probe(TWO, &typed, "right")
                .as_deref(),
            Some("typed wrong")
        );
        addresses.note_advertised(TWO, &typed, false);
        assert_eq!(
            addresses.advertised_to_probe(TWO, &typed, "right"),
            None,
            "not again at once"
        );
        assert_eq!(addresses.verified_addresses(TWO), None);
        assert_eq!(
            addresses.unreachable_advertised(TWO).as_deref(),
            Some("typed wrong")
        );
        assert_eq!(addresses.correction(TWO, &known("right")), None);
        // The cluster was founded with the wrong one.
        let corrected = addresses.correction(TWO, &known("typed wrong"));
        assert_eq!(corrected.expect("corrected").raft, "right");
    }
}
