//! Formatting of names, amounts and durations for explanations.
//!
//! Names come from frameworks and agents, so control characters in them are escaped.

use std::time::Duration;

use regency_resources::Quantities;
use regency_types::{AgentId, ClusterTime, DurationMs, FrameworkId, WallTime};

use super::ExplainInput;

/// Escapes untrusted text, so that it is one line without control characters.
pub(super) fn escape_control(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\'' | '"' | '\\' => escaped.push(c),
            other => escaped.extend(other.escape_debug()),
        }
    }
    escaped
}

/// Formats a duration in its two largest units, which is precise enough to act on.
pub(super) fn short_duration(duration: Duration) -> String {
    let exact = humantime::format_duration(Duration::from_secs(duration.as_secs())).to_string();
    exact.split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// `one agent`, `3 agents`.
pub(super) fn count_text(n: usize, noun: &str) -> String {
    match n {
        1 => format!("one {noun}"),
        n => format!("{n} {noun}s"),
    }
}

/// Formats amounts in the syntax of flags.
pub(super) fn amounts_text(amounts: &Quantities) -> String {
    if amounts.is_empty() {
        "nothing".to_owned()
    } else {
        amounts.to_string()
    }
}

impl ExplainInput {
    /// The label of a framework: its name, with its id unless the name is unique.
    pub(super) fn framework_label(&self, id: &FrameworkId) -> String {
        let Some(framework) = self.state.framework(id) else {
            return format!("'{id}'");
        };
        let name = &framework.spec.name;
        if name.is_empty() {
            return format!("'{id}'");
        }
        let namesakes = self
            .state
            .frameworks()
            .filter(|other| other.spec.name == *name);
        match namesakes.count() {
            1 => format!("'{}'", escape_control(name)),
            _ => format!("'{}' ({id})", escape_control(name)),
        }
    }

    /// The label of an agent: its host name, with its id unless the host name is unique.
    pub(super) fn agent_label(&self, id: &AgentId) -> String {
        let Some(agent) = self.state.agent(id) else {
            return format!("agent {id}");
        };
        let hostname = &agent.spec.hostname;
        if hostname.is_empty() {
            return format!("agent {id}");
        }
        let namesakes = self
            .state
            .agents()
            .filter(|other| other.spec.hostname == *hostname);
        match namesakes.count() {
            1 => format!("agent {}", escape_control(hostname)),
            _ => format!("agent {id} on {}", escape_control(hostname)),
        }
    }

    /// The time since `at` in wall-clock time, as text.
    pub(super) fn wall_time_since(&self, at: WallTime) -> String {
        short_duration(DurationMs(self.local.now.0.saturating_sub(at.0)).to_std())
    }

    /// The time since `at` in cluster time, as text.
    pub(super) fn cluster_time_since(&self, at: ClusterTime) -> String {
        short_duration(self.cycle.now.since(at).to_std())
    }

    /// For how long an agent has been silent, if it is not attached.
    pub(super) fn silence(&self, agent: &AgentId) -> Option<String> {
        self.silences
            .get(agent)
            .map(|silence| short_duration(*silence))
    }
}
