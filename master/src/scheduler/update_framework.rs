//! Changes of a framework's description, by UPDATE_FRAMEWORK or a repeated SUBSCRIBE.

use std::collections::BTreeMap;

use prost::Message as _;
use regency_allocator::constraints::AgentFacts;
use regency_state::model::Framework;
use regency_state::{Command, State, UpdateFramework};
use regency_types::{AgentId, FrameworkId, OfferId};
use regency_wire::v1::FrameworkInfo;
use regency_wire::v1::scheduler::call;

use super::authorize;
use super::framework_info::{self, FrameworkRegistration, ParsedRegistration};
use super::{CallContext, CallError};
use crate::access::permissions;
use crate::convert::offer_constraints;
use crate::leader::{Leader, LeaderConfig, could_be_offered};

/// UPDATE_FRAMEWORK: the one call whose refusal is returned to the caller, not sent as an event.
pub(super) async fn update(
    cx: CallContext<'_>,
    framework: FrameworkId,
    call: &call::UpdateFramework,
) -> Result<(), CallError> {
    let leader = cx.leader;
    let registration = framework_info::read(
        FrameworkRegistration::from(call),
        leader.config.pattern_limits,
    )
    .map_err(|error| CallError::Invalid(error.to_string()))?;
    let subject = authorize::acl_subject(cx.access, cx.caller, &registration.spec);
    permissions::authorize_subscription(&subject, &registration.spec)
        .map_err(|denied| CallError::Denied(denied.to_string()))?;
    let command = command(leader, framework, registration, call);
    let verdict = leader.propose(command).await?;
    verdict
        .map(drop)
        .map_err(|refusal| CallError::Invalid(refusal.to_string()))
}

/// The command for an UPDATE_FRAMEWORK, with the outstanding offers that stay valid under the new description.
pub(super) fn command(
    leader: &Leader,
    framework: FrameworkId,
    registration: ParsedRegistration,
    call: &call::UpdateFramework,
) -> Command {
    let applied = leader.state();
    let record = applied.state.framework(&framework);
    let offers_to_keep = record.map_or_else(Vec::new, |record| {
        fitting_offers(&applied.state, record, &registration, &leader.config)
    });
    Command::UpdateFramework(UpdateFramework {
        framework,
        spec: registration.spec,
        suppressed: call.suppressed_roles.clone(),
        offers_to_keep,
    })
}

/// Replaces the user in a registration by the framework's stored one: a repeated SUBSCRIBE cannot change it, as in
/// Mesos (`Framework::update` in `src/master/framework.cpp`). It is replaced in the encoded info too.
pub(super) fn keep_user(state: &State, registration: &mut ParsedRegistration) {
    let record = registration
        .framework
        .as_ref()
        .and_then(|id| state.framework(id));
    let Some(record) = record else { return };
    // A framework that was recovered from an agent without its description has no user yet.
    if record.is_undescribed() || record.spec.user == registration.spec.user {
        return;
    }
    let user = record.spec.user.clone();
    tracing::warn!(
        framework_id = %record.id,
        user,
        ignored_user = registration.spec.user,
        "framework subscribed with another user; it keeps its first one"
    );
    let info =
        FrameworkInfo::decode(registration.spec.info.clone()).expect("this master encoded it");
    registration.spec.user.clone_from(&user);
    registration.spec.info = FrameworkInfo { user, ..info }.encode_to_vec().into();
}

/// The outstanding offers that stay valid when a known framework subscribes with a new description. `None` if the
/// framework is unknown, or its capabilities and offer constraints are unchanged.
pub(super) fn offers_to_keep(
    state: &State,
    registration: &ParsedRegistration,
    config: &LeaderConfig,
) -> Option<Vec<OfferId>> {
    let record = state.framework(registration.framework.as_ref()?)?;
    let old = &record.spec;
    let new = &registration.spec;
    let has_changed =
        old.capabilities != new.capabilities || old.offer_constraints != new.offer_constraints;
    has_changed.then(|| fitting_offers(state, record, registration, config))
}

/// The outstanding offers that could be made to the framework as it describes itself now.
fn fitting_offers(
    state: &State,
    framework: &Framework,
    registration: &ParsedRegistration,
    config: &LeaderConfig,
) -> Vec<OfferId> {
    let mut facts: BTreeMap<AgentId, AgentFacts> = BTreeMap::new();
    let offers = framework.offers.iter().filter_map(|id| state.offer(*id));
    offers
        .filter(|offer| {
            let Some(agent) = state.agent(&offer.agent) else {
                return false;
            };
            let capabilities = &registration.spec.capabilities;
            if !could_be_offered(agent, &offer.role, &offer.resources, capabilities, config) {
                return false;
            }
            let Some(constraints) = registration.constraints.get(&offer.role) else {
                return true;
            };
            let facts = facts
                .entry(agent.id.clone())
                .or_insert_with(|| offer_constraints::facts(agent));
            constraints.admit(facts)
        })
        .map(|offer| offer.id)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_allocator::constraints::PatternLimits;
    use regency_state::model::Capabilities;
    use regency_wire::v1::scheduler::OfferConstraints;

    fn parsed(
        framework: &FrameworkId,
        capabilities: &str,
        constraints: &str,
    ) -> ParsedRegistration {
        let info: FrameworkInfo = regency_wire::json::from_slice(
            format!(
                r#"{{"user":"root","name":"golden","principal":"golden-principal","role":"eng",
                    "id":{{"value":"{framework}"}},"failover_timeout":60.0,
                    "capabilities":[{capabilities}]}}"#
            )
            .as_bytes(),
        )
        .expect("it reads");
        let constraints: OfferConstraints =
            regency_wire::json::from_slice(constraints.as_bytes()).expect("it reads");
        let registration = FrameworkRegistration {
            info: &info,
            suppressed: &[],
            constraints: Some(&constraints),
        };
        framework_info::read(registration, PatternLimits::NONE).expect("it is taken")
    }

    fn hostname(pattern: &str) -> String {
        format!(
            r#"{{"role_constraints":{{"eng":{{"groups":[{{"attribute_constraints":[{{
                "selector":{{"pseudoattribute_type":"HOSTNAME"}},
                "predicate":{{"text_matches":{{"regex":"{pattern}"}}}}}}]}}]}}}}}}"#
        )
    }

    /// Two agents, the second one with a GPU, and a framework that holds an offer of each.
    fn world() -> (Cluster, FrameworkId, [OfferId; 2]) {
        let mut cluster = Cluster::new();
        let agents = [
            cluster.agent(1, "cpus:2;mem:64"),
            cluster.agent(2, "cpus:2;mem:64;gpus:1"),
        ];
        let framework = cluster.subscribe(
            "eng",
            Capabilities {
                gpu_resources: true,
                ..Capabilities::default()
            },
        );
        let offers = agents.map(|agent| cluster.offer(&framework, "eng", &agent, "cpus:1"));
        (cluster, framework, offers)
    }

    #[test]
    fn an_offer_fits_while_capabilities_and_constraints_would_let_it_be_made() {
        let (cluster, framework, [one, two]) = world();
        let config = LeaderConfig::for_tests();
        let known = cluster.state.framework(&framework).expect("known");
        let fitting = |capabilities: &str, constraints: &str| {
            let now = parsed(&framework, capabilities, constraints);
            fitting_offers(&cluster.state, known, &now, &config)
        };
        let gpus = r#"{"type":"GPU_RESOURCES"}"#;
        assert_eq!(fitting(gpus, "{}"), [one, two]);
        assert_eq!(fitting("", "{}"), [one]);
        assert_eq!(fitting(gpus, &hostname("agent2.*")), [two]);
        assert_eq!(fitting("", &hostname("agent2.*")), []);
    }

    #[test]
    fn another_user_is_not_stored() {
        let (cluster, framework, _) = world();
        let first = parsed(&framework, "", "{}");
        let mut further = parsed(&framework, "", "{}");
        let mut info = FrameworkInfo::decode(first.spec.info.clone()).expect("a description");
        info.user = "another".to_owned();
        further.spec.info = info.encode_to_vec().into();
        further.spec.user = info.user;
        keep_user(&cluster.state, &mut further);
        assert_eq!(further.spec, first.spec);
    }

    #[test]
    fn a_subscription_that_repeats_itself_keeps_all() {
        let (cluster, framework, [one, _]) = world();
        let config = LeaderConfig::for_tests();
        let kept = |capabilities: &str, constraints: &str| {
            let mut now = parsed(&framework, capabilities, constraints);
            if constraints == "{}" {
                now.spec.offer_constraints = bytes::Bytes::new();
            }
            offers_to_keep(&cluster.state, &now, &config)
        };
        assert_eq!(kept(r#"{"type":"GPU_RESOURCES"}"#, "{}"), None);
        assert_eq!(kept("", "{}"), Some(vec![one]));
        assert_eq!(kept("", &hostname("x")), Some(vec![]));
    }
}
