//! Tests of demand and role statistics: waiting for offers, declining all offers, offer ends, aggregation of roles.

use std::collections::BTreeSet;

use regency_resources::{Milli, parse};
use regency_state::model::{AgentSpec, Capabilities, FrameworkSpec, Quota};
use regency_state::{
    BeginTerm, Command, DeclineOffers, ExpireOffers, FEATURE_LEVEL, IssueOffers, MasterInfo,
    OfferPlan, Outcome, Proposal, QuotaConfig, RaiseFeatureLevel, RegisterAgent, RescindOffers,
    ReviveOffers, State, SubscribeFramework, SuppressOffers, UpdateQuota, UpdateWeights,
};
use regency_stats::{ClusterStats, EndCounts, OTHER_ROLES, OfferEnd};
use regency_types::{
    AgentEpoch, AgentId, BootId, ClusterId, ClusterTime, DurationMs, FrameworkId, Incarnation,
    NodeId, OfferId, StreamId, Term, WallTime,
};

const WALL: u64 = 1_795_156_131_000;

struct Cluster {
    state: State,
    stats: ClusterStats,
    now: u64,
}

impl Cluster {
    /// A cluster with one agent and no framework.
    fn new() -> (Self, AgentId) {
        let mut cluster = Self {
            state: State::default(),
            stats: ClusterStats::default(),
            now: 0,
        };
        let level = FEATURE_LEVEL;
        cluster.ok(Command::RaiseFeatureLevel(RaiseFeatureLevel { level }));
        cluster.ok(Command::BeginTerm(BeginTerm {
            cluster: ClusterId(7),
            term: Term(1),
            master: MasterInfo {
                node: NodeId(1),
                incarnation: Incarnation(1),
                process: 11,
                hostname: "m1".into(),
                http: "m1:5050".into(),
                address_for_agents: "m1:5061".into(),
                version: "0".into(),
            },
        }));
        let registered = cluster.ok(Command::RegisterAgent(RegisterAgent {
            epoch: AgentEpoch(1),
            boot: BootId(1),
            spec: AgentSpec {
                info: empty(),
                hostname: "a1".into(),
                address: "10.0.0.1:5051".into(),
                total: parse::resources("cpus:8;mem:800", "*").expect("resources"),
                version: "0".into(),
                abilities: Vec::new(),
            },
        }));
        match registered.0 {
            Outcome::AgentRegistered { agent } => (cluster, agent),
            other => panic!("{other:?}"),
        }
    }

    fn at(&mut self, seconds: u64) -> &mut Self {
        self.now = seconds * 1000;
        self
    }

    fn ok(&mut self, command: Command) -> (Outcome, EndCounts) {
        let applied = self.state.apply(&Proposal {
            proposed_at: ClusterTime(self.now),
            wall: WallTime(WALL + self.now),
            command,
        });
        let ends = self.stats.follow(&self.state);
        (applied.verdict.expect("it is accepted"), ends)
    }

    fn subscribe(&mut self, role: &str, stream: u128) -> FrameworkId {
        let subscribed = self.ok(Command::SubscribeFramework(SubscribeFramework {
            framework: None,
            spec: FrameworkSpec {
                info: empty(),
                name: "f".into(),
                user: "u".into(),
                principal: None,
                roles: BTreeSet::from([role.to_owned()]),
                failover_timeout: DurationMs::from_secs(60),
                checkpoint: false,
                capabilities: Capabilities::default(),
                offer_constraints: empty(),
            },
            suppressed: Vec::new(),
            stream: StreamId(stream),
            offers_to_keep: None,
        }));
        match subscribed.0 {
            Outcome::Subscribed { framework } => framework,
            other => panic!("{other:?}"),
        }
    }

    fn offer(&mut self, to: &FrameworkId, role: &str, on: &AgentId) -> OfferId {
        let issued = self.ok(Command::IssueOffers(IssueOffers {
            plans: vec![OfferPlan {
                framework: to.clone(),
                role: role.into(),
                agent: on.clone(),
                resources: parse::resources("cpus:1", "*").expect("resources"),
                description_version: 0,
            }],
            timeout: Some(DurationMs::from_secs(30)),
        }));
        match issued.0 {
            Outcome::OffersIssued { offers, .. } => offers[0],
            other => panic!("{other:?}"),
        }
    }

    fn decline(
        &mut self,
        framework: &FrameworkId,
        offer: OfferId,
        refuse_for_secs: u64,
    ) -> EndCounts {
        let declined = self.ok(Command::DeclineOffers(DeclineOffers {
            framework: framework.clone(),
            offers: vec![offer],
            refuse_for: DurationMs::from_secs(refuse_for_secs),
        }));
        declined.1
    }

    /// Seconds that each role waits, now.
    fn waiting(&self) -> Vec<(&str, u64)> {
        let waiting = self.stats.waiting(ClusterTime(self.now));
        waiting.map(|one| (one.role, one.waited.0 / 1000)).collect()
    }
}

/// Returns a placeholder for bytes that are never read.
fn empty<T: Default>() -> T {
    T::default()
}

fn one(end: OfferEnd) -> EndCounts {
    EndCounts {
        offers: [(end, 1)].into(),
        ..EndCounts::default()
    }
}

#[test]
fn a_role_waits_from_when_it_wants_offers_and_has_none() {
    let (mut cluster, agent) = Cluster::new();
    let framework = cluster.at(10).subscribe("eng", 1);
    assert_eq!(cluster.at(15).waiting(), [("eng", 5)]);
    let offer = cluster.offer(&framework, "eng", &agent);
    assert_eq!(cluster.at(40).waiting(), []);
    assert_eq!(cluster.stats.offer_age_max(ClusterTime(40_000)).0, 25_000);
    let ends = cluster.decline(&framework, offer, 0);
    assert_eq!(ends, one(OfferEnd::Declined));
    assert_eq!(cluster.at(43).waiting(), [("eng", 3)]);

    let suppress = SuppressOffers {
        framework: framework.clone(),
        roles: Vec::new(),
    };
    cluster.ok(Command::SuppressOffers(suppress));
    assert_eq!(cluster.waiting(), []);
}

#[test]
fn a_framework_does_not_wait_before_its_decline_filter_expires() {
    let (mut cluster, agent) = Cluster::new();
    let framework = cluster.subscribe("eng", 1);
    let offer = cluster.offer(&framework, "eng", &agent);
    cluster.decline(&framework, offer, 100);
    assert_eq!(cluster.at(90).waiting(), [("eng", 0)]);
    assert_eq!(cluster.at(107).waiting(), [("eng", 7)]);

    let offer = cluster.offer(&framework, "eng", &agent);
    cluster.decline(&framework, offer, 1000);
    let revive = ReviveOffers {
        framework,
        roles: Vec::new(),
    };
    cluster.at(110).ok(Command::ReviveOffers(revive));
    assert_eq!(cluster.at(112).waiting(), [("eng", 2)]);
}

#[test]
fn withdrawn_offers_count_as_rescinded_or_expired_by_their_deadline() {
    let (mut cluster, agent) = Cluster::new();
    let framework = cluster.subscribe("eng", 1);
    let offers = vec![cluster.offer(&framework, "eng", &agent)];
    let rescinded = cluster.ok(Command::RescindOffers(RescindOffers { offers }));
    assert_eq!(rescinded.1, one(OfferEnd::Rescinded));
    let offers = vec![cluster.offer(&framework, "eng", &agent)];
    let expire = Command::ExpireOffers(ExpireOffers { offers });
    assert_eq!(cluster.at(30).ok(expire).1, one(OfferEnd::Expired));
}

#[test]
fn a_framework_declines_everything_when_it_did_for_minutes_and_others_wait() {
    let (mut cluster, agent) = Cluster::new();
    let framework = cluster.subscribe("eng", 1);
    let declining = |cluster: &Cluster| {
        let declining = cluster.stats.declining(ClusterTime(cluster.now));
        declining.into_iter().cloned().collect::<Vec<_>>()
    };
    for seconds in (0..=130).step_by(10) {
        assert_eq!(declining(&cluster), [], "{seconds}");
        let offer = cluster.at(seconds).offer(&framework, "eng", &agent);
        cluster.decline(&framework, offer, 0);
    }
    assert_eq!(declining(&cluster), [], "nobody else is there");
    cluster.subscribe("ops", 2);
    assert_eq!(declining(cluster.at(135)), [], "it only just came");
    assert_eq!(declining(cluster.at(140)), [framework]);
    assert_eq!(declining(cluster.at(300)), [], "it got nothing since");
}

#[test]
fn only_the_largest_roles_are_listed_separately() {
    let (mut cluster, agent) = Cluster::new();
    let none = BTreeSet::new();
    let now = ClusterTime(0);
    cluster.ok(Command::UpdateWeights(UpdateWeights {
        weights: vec![("d".into(), Milli(2000))],
        only_if_none_set: false,
    }));
    cluster.ok(Command::UpdateQuota(UpdateQuota {
        configs: vec![QuotaConfig {
            role: "b".into(),
            quota: Quota {
                guarantees: parse::quantities("cpus:2").expect("amounts"),
                ..Quota::default()
            },
        }],
        force: false,
    }));
    // One role has the name that is used for the aggregate of the other roles.
    for (n, role) in ["a", "b/c", OTHER_ROLES, "d"].into_iter().enumerate() {
        let framework = cluster.subscribe(role, n as u128);
        for _ in 0..n {
            cluster.offer(&framework, role, &agent);
        }
    }
    let shares = |max| {
        let roles = cluster.stats.roles(max, &none, now);
        let shares = roles.into_iter().map(|role| (role.role, role.share));
        shares.collect::<Vec<_>>()
    };
    let expect = |expected: &[(&str, f64)]| -> Vec<(String, f64)> {
        let expected = expected
            .iter()
            .map(|(role, share)| ((*role).to_owned(), *share));
        expected.collect()
    };
    let all = [
        ("other", 0.25),
        ("d", 0.1875),
        ("b", 0.125),
        ("b/c", 0.125),
        ("a", 0.0),
    ];
    assert_eq!(shares(5), expect(&all));
    // What 'b/c' has is a part of what 'b' has.
    assert_eq!(shares(1), expect(&[("d", 0.1875), ("other", 0.375)]));
    let rest = cluster.stats.roles(1, &none, now).pop().expect("others");
    assert_eq!(rest.frameworks.wanting, 3);
    assert_eq!(rest.guarantees.get("cpus"), Milli(2000));
}
