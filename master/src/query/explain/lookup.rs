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
    /// The `message`, followed by the `candidates` that are most similar to `name`.
    pub(super) fn new<'a>(
        message: impl Into<String>,
        name: &str,
        candidates: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let mut text = message.into();
        let suggestions = most_similar_names(name, candidates);
        if !suggestions.is_empty() {
            let suggestions: Vec<String> = suggestions
                .iter()
                .map(|it| format!("'{}'", escape_control(it)))
                .collect();
            text.push_str(&format!("; similar: {}", suggestions.join(", ")));
        }
        Self(text)
    }
}

/// The names most similar to `name`: those that contain it, or are within a small edit distance.
fn most_similar_names<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Vec<&'a str> {
    let distance_max = 1 + name.len() / 6;
    let candidates: BTreeSet<&str> = candidates.into_iter().filter(|it| !it.is_empty()).collect();
    let distances = candidates.into_iter().map(|other| {
        let contains = !name.is_empty() && other.contains(name);
        let distance = if contains {
            0
        } else {
            strsim::osa_distance(name, other)
        };
        (distance, other)
    });
    let mut suggestions: Vec<(usize, &str)> = distances
        .filter(|(distance, _)| *distance <= distance_max)
        .collect();
    suggestions.sort_unstable();
    suggestions.truncate(SUGGESTIONS_MAX);
    suggestions.into_iter().map(|(_, name)| name).collect()
}

/// The frameworks with this id or name.
pub(super) fn find_frameworks<'s>(
    state: &'s State,
    name: &str,
) -> Result<Vec<&'s Arc<Framework>>, NotFound> {
    let match_name = |it: &Framework| names::match_framework(name, it.id.as_str(), &it.spec.name);
    let matches = names::resolve(state.frameworks(), |it| match_name(it));
    if !matches.is_empty() {
        return Ok(matches);
    }
    let mut completed_frameworks = state.completed_frameworks().rev();
    let has_ended = completed_frameworks.any(|it| match_name(&it.framework).is_some());
    let escaped_name = escape_control(name);
    let message = if has_ended {
        format!(
            "framework '{escaped_name}' has ended: it was torn down, or did not return within its failover timeout"
        )
    } else {
        format!("no framework has the id or name '{escaped_name}'")
    };
    let candidates = state.frameworks();
    let candidates = candidates.flat_map(|it| [it.id.as_str(), it.spec.name.as_str()]);
    Err(NotFound::new(message, name, candidates))
}

/// All known roles: those with subscribed frameworks, tasks, reservations, a quota or a weight, and their ancestors.
pub(super) fn known_roles(state: &State) -> BTreeSet<&str> {
    let subscribed = state.frameworks().flat_map(|it| &it.spec.roles);
    let configured = state.role_configs().map(|it| &it.role);
    let used = state.tasks().map(|task| &task.role);
    let named = subscribed.chain(configured).chain(used).map(String::as_str);
    let entries = state.agents().flat_map(|agent| agent.total.entries());
    let reserved = entries.filter_map(|entry| entry.key.reserved_role());
    let names = named.chain(reserved);
    names
        .flat_map(|name| std::iter::once(name).chain(role::ancestors(name)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["analytics", "analysis", "web", "web/blue", "ops"];
        assert_eq!(most_similar_names("analitics", known), ["analytics"]);
        assert_eq!(most_similar_names("osp", known), ["ops"]);
        assert_eq!(most_similar_names("blue", known), ["web/blue"]);
        assert_eq!(most_similar_names("zzz", known), [""; 0]);
        let error = NotFound::new("no role 'wep'", "wep", known);
        assert_eq!(error.to_string(), "no role 'wep'; similar: 'web'");
    }
}
