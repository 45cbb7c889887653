//! Lookup of frameworks and roles by name for explanations, with suggestions of similar names.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_api::names;
use regency_resources::role;
use regency_state::State;
use regency_state::model::Framework;

use super::formatting::escape_control;

/// Maximum number of suggested names.
const SUGGESTIONS_MAX: usize = 3;

/// The error for an unknown name. Its text has the name and similar ones.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotFound(pub(super) String);

impl NotFound {
    /// The message `what`, followed by the `known` names that are most similar to `name`.
    pub(super) fn new<'a>(
        what: impl Into<String>,
        name: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let mut text = what.into();
        let close = closest(name, known);
        if !close.is_empty() {
            let close: Vec<String> = close
                .iter()
                .map(|one| format!("'{}'", escape_control(one)))
                .collect();
            text.push_str(&format!("; similar: {}", close.join(", ")));
        }
        Self(text)
    }
}

/// The names most similar to `name`: those that contain it, or are within a small edit distance.
fn closest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let slips_max = 1 + name.len() / 6;
    let known: BTreeSet<&str> = known.into_iter().filter(|one| !one.is_empty()).collect();
    let slips = known.into_iter().map(|other| {
        let contains = !name.is_empty() && other.contains(name);
        let slips = if contains {
            0
        } else {
            strsim::osa_distance(name, other)
        };
        (slips, other)
    });
    let mut close: Vec<(usize, &str)> = slips.filter(|(slips, _)| *slips <= slips_max).collect();
    close.sort_unstable();
    close.truncate(SUGGESTIONS_MAX);
    close.into_iter().map(|(_, name)| name).collect()
}

/// The frameworks with this id or name.
pub(super) fn frameworks<'s>(
    state: &'s State,
    name: &str,
) -> Result<Vec<&'s Arc<Framework>>, NotFound> {
    let matcher = |it: &Framework| names::match_framework(name, it.id.as_str(), &it.spec.name);
    let found = names::resolve(state.frameworks(), |it| matcher(it));
    if !found.is_empty() {
        return Ok(found);
    }
    let mut ended = state.completed_frameworks().rev();
    let ended = ended.any(|one| matcher(&one.framework).is_some());
    let shown = escape_control(name);
    let what = match ended {
        true => format!(
            "framework '{shown}' has ended: it was torn down, or did not return within its failover timeout"
        ),
        false => format!("no framework has the id or name '{shown}'"),
    };
    let known = state.frameworks();
    let known = known.flat_map(|one| [one.id.as_str(), one.spec.name.as_str()]);
    Err(NotFound::new(what, name, known))
}

/// All known roles: those with subscribed frameworks, tasks, reservations, a quota or a weight, and their ancestors.
pub(super) fn roles(state: &State) -> BTreeSet<&str> {
    let subscribed = state.frameworks().flat_map(|one| &one.spec.roles);
    let configured = state.role_configs().map(|one| &one.role);
    let used = state.tasks().map(|task| &task.role);
    let named = subscribed.chain(configured).chain(used).map(String::as_str);
    let entries = state.agents().flat_map(|agent| agent.total.entries());
    let reserved = entries.filter_map(|entry| entry.key.reserved_role());
    let all = named.chain(reserved);
    all.flat_map(|name| std::iter::once(name).chain(role::ancestors(name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["analytics", "analysis", "web", "web/blue", "ops"];
        assert_eq!(closest("analitics", known), ["analytics"]);
        assert_eq!(closest("osp", known), ["ops"]);
        assert_eq!(closest("blue", known), ["web/blue"]);
        assert_eq!(closest("zzz", known), [""; 0]);
        let error = NotFound::new("no role 'wep'", "wep", known);
        assert_eq!(error.to_string(), "no role 'wep'; similar: 'web'");
    }
}
