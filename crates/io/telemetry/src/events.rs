//! Structured log events of a cluster, for operators: each has its name in the field `event`, and the same fields
//! wherever it is logged.
//!
//! The list is closed. The component that detects an event calls [`ClusterEvent::log`], once. Of the changes of tasks, only
//! the unplanned ends of apps and jobs are cluster events.

use std::fmt::Write as _;

use tracing::Level;

/// The target of all events: the filter `warn,regency::event=info` logs them and else only warnings.
const TARGET: &str = "regency::event";

/// The description of one event, for the manual.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EventKind {
    /// The value of the field `event`.
    pub name: &'static str,
    /// The event's severity.
    pub level: Level,
    /// The other fields.
    pub fields: &'static [&'static str],
    /// The description of when the event is logged, as lines of a comment.
    when: &'static [&'static str],
}

// The kinds of fields: `number`; `optional_number`, which is left out if it is unknown; `word`, without spaces, such as
// an id; and `text`, which users may have written and which is quoted.
macro_rules! field_type {
    (number) => {
        u64
    };
    (optional_number) => {
        Option<u64>
    };
    ($text:ident) => {
        String
    };
}
macro_rules! field_value {
    (number, $value:ident) => {
        *$value
    };
    (optional_number, $value:ident) => {
        *$value
    };
    (word, $value:ident) => {
        tracing::field::display($value)
    };
    (text, $value:ident) => {
        $value.as_str()
    };
}

// Generates `ClusterEvent`, its method `log`, and `EVENTS` from the list below. Each entry has a doc comment for the
// manual, and then `LEVEL Variant = "event name" "log message" { field: kind, … }`.
macro_rules! events {
    ($(
        $(#[doc = $when:literal])+
        $level:ident $variant:ident = $name:literal $message:literal { $($field:ident: $kind:ident),* }
    )*) => {
        /// Something that happened in the cluster.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[allow(missing_docs, reason = "fields are what they are called; units are in the names")]
        pub enum ClusterEvent {
            $($(#[doc = $when])+ $variant { $($field: field_type!($kind)),* },)*
        }

        /// All events, in the order of the manual.
        pub const EVENTS: &[EventKind] = &[$(EventKind {
            name: $name,
            level: Level::$level,
            fields: &[$(stringify!($field)),*],
            when: &[$($when),+],
        }),*];

        impl ClusterEvent {
            /// Logs it.
            pub fn log(&self) {
                match self {
                    $(Self::$variant { $($field),* } => tracing::event!(
                        target: TARGET,
                        Level::$level,
                        event = tracing::field::display($name),
                        $($field = field_value!($kind, $field),)*
                        $message
                    ),)*
                }
            }
        }

        #[cfg(test)]
        const VARIANTS: &[&str] = &[$(stringify!($variant)),*];
    };
}

events! {
    /// A master has started
    INFO MasterStarted = "master_started" "master started" { node: number, version: word, port: number }
    /// A master is exiting, for the given reason
    INFO MasterStopping = "master_stopping" "master stopping" { node: number, reason: text }
    /// A master has detected that it must stop participating; its process exits
    ERROR MasterHalted = "master_halted" "master halted; it no longer takes part in the cluster" { node: number, reason: text }
    /// This master has become the leader and is serving
    INFO LeaderElected = "leader_elected" "became leader" { node: number, term: number, cluster_id: word }
    /// Agents and offers have recovered under a new leader, or a minute has passed. The fields are those of `regency
    /// status --leader-changes`
    INFO LeaderChanged = "leader_changed" "leader changed" { node: number, term: number, former_node: optional_number, reason: word, detection_ms: optional_number, election_ms: optional_number, first_commit_ms: optional_number, first_offer_ms: optional_number, agents_back_ms: optional_number, agents_returned: number, agents_expected: number }
    /// This master is no longer the leader. `reason` is `replaced` (another master leads), `unfit` (no majority
    /// responded, or its disk or replication stalled) or `failed`
    WARN LeaderSteppedDown = "leader_stepped_down" "no longer leader" { node: number, term: number, reason: word, served_seconds: number }
    /// The leader is overloaded. `reason` names the cause; see `docs/operating/overload.md`
    WARN OverloadBegan = "overload_began" "leader overloaded; making fewer offers" { node: number, reason: word }
    /// The leader has not been overloaded for five seconds
    INFO OverloadEnded = "overload_ended" "leader no longer overloaded" { node: number }
    /// A follower has had no message from the leader for an election timeout: the leader is frozen or partitioned
    WARN LeaderSilent = "leader_silent" "leader silent" { leader: number, term: number, silent_ms: number }
    /// A follower's connection to the leader broke and its port refuses new ones: the process died
    WARN LeaderGone = "leader_gone" "leader connection lost and reconnect refused; starting fast election" { leader: number }
    /// A follower does not respond to the leader
    WARN FollowerSilent = "follower_silent" "follower does not answer" { node: number, silent_seconds: number }
    /// A follower responds to the leader again
    INFO FollowerBack = "follower_back" "follower answers again" { node: number, silent_seconds: number }
    /// Writes cannot be committed, as far as this master sees; repeated every five minutes
    ERROR WriteOutage = "write_outage" "writes cannot be committed; see 'regency status'" { reason: text, lasting_seconds: number }
    /// Writes are committed again
    INFO WriteOutageEnded = "write_outage_ended" "writes are committed again" { lasted_seconds: number }
    /// The disk of this master has less than its reserve: writes of clients are refused
    ERROR DiskLow = "disk_low" "disk nearly full: rejecting client writes until there is free space" { directory: text, free_bytes: number, reserve_bytes: number, missing_bytes: number }
    /// The disk of this master is full: it accepts no log entries
    ERROR DiskFull = "disk_full" "disk full: rejecting log entries until there is free space" { directory: text, free_bytes: number, reserve_bytes: number, missing_bytes: number }
    /// The disk of this master has enough free space again
    INFO DiskEnough = "disk_enough" "disk space available again" { directory: text, free_bytes: number }
    /// A master was added, without a vote
    INFO MemberAdded = "member_added" "added a master as a learner" { node: number, address: word }
    /// Masters were promoted to voters, or were removed
    INFO MembersChanged = "members_changed" "membership changed" { promoted: text, removed: text, voters: text }
    /// All masters support a newer feature level, which is now in effect
    INFO FeatureLevelRaised = "feature_level_raised" "feature level raised; all members support it" { feature_level: number }
    /// A record was added to the audit trail. `principal` is empty for an anonymous caller
    INFO Audit = "audit" "audit record" { index: number, time_ms: number, principal: text, action: text, object: text }
    /// An agent registered for the first time
    INFO AgentRegistered = "agent_registered" "agent registered" { agent_id: word, hostname: text, address: text }
    /// The connection of an agent to the leader ended. Its tasks keep running
    WARN AgentDisconnected = "agent_disconnected" "agent disconnected" { agent_id: word, hostname: text, tasks: number }
    /// An agent reconnected before it was marked unreachable
    INFO AgentReconnected = "agent_reconnected" "agent reconnected" { agent_id: word, hostname: text }
    /// An agent did not respond for too long. Its tasks are TASK_UNREACHABLE
    WARN AgentUnreachable = "agent_unreachable" "agent unreachable" { agent_id: word, hostname: text, tasks: number }
    /// An agent that was unreachable, or down for maintenance, is back
    INFO AgentBack = "agent_back" "agent back" { agent_id: word, hostname: text, tasks: number }
    /// An operator started to drain an agent
    INFO AgentDraining = "agent_draining" "agent draining" { agent_id: word, hostname: text, tasks: number }
    /// The drain of an agent is complete
    INFO AgentDrained = "agent_drained" "agent drained" { agent_id: word, hostname: text }
    /// An agent's resources are no longer offered
    INFO AgentDeactivated = "agent_deactivated" "agent deactivated" { agent_id: word, hostname: text }
    /// An agent's resources are offered again
    INFO AgentReactivated = "agent_reactivated" "agent reactivated" { agent_id: word, hostname: text }
    /// The machine of an agent was taken down for maintenance
    INFO AgentDown = "agent_down" "agent down for maintenance" { agent_id: word, hostname: text, tasks: number }
    /// An agent was removed permanently: marked gone by an operator, replaced at its address, or unreachable for too
    /// long
    WARN AgentGone = "agent_gone" "agent gone" { agent_id: word, hostname: text, tasks: number }
    /// A framework subscribed, for the first time or again
    INFO FrameworkSubscribed = "framework_subscribed" "framework subscribed" { framework_id: text, name: text, roles: text }
    /// A framework disconnected; its tasks keep running for `failover_timeout_seconds`
    WARN FrameworkDisconnected = "framework_disconnected" "framework disconnected" { framework_id: text, name: text, tasks: number, failover_timeout_seconds: number }
    /// A framework was removed and its tasks are killed. `reason` is `torn_down` or `failover_timeout`
    WARN FrameworkRemoved = "framework_removed" "framework removed" { framework_id: text, name: text, tasks: number, reason: word }
    /// A framework has waited two minutes for offers in a role; repeated every five minutes. `reason` is the
    /// explanation of `regency explain framework`
    WARN FrameworkStarving = "framework_starving" "framework gets no offers" { framework_id: text, name: text, role: text, waiting_seconds: number, reason: text }
    /// A framework has declined all its offers for two minutes while others wait; repeated every five minutes
    WARN FrameworkDeclining = "framework_declining" "framework declines all offers while others wait" { framework_id: text, name: text }
    /// A framework does not read its events, and its stream was closed
    WARN FrameworkNotReading = "framework_not_reading" "framework does not read its events; closing its stream (--max-stream-buffer-bytes)" { framework_id: text, limit_bytes: number }
    /// An instance of an app ended without being stopped. `cause` is that of `regency_app_instance_ends_total`
    WARN InstanceEnded = "instance_ended" "instance ended" { app: text, role: text, version: word, task_id: text, hostname: text, cause: word, detail: text }
    /// The start, upgrade or restart of an app `succeeded`, was `abandoned` by a user, or was `rolled_back` automatically
    INFO RolloutEnded = "rollout_ended" "rollout ended" { app: text, role: text, version: word, deployment_id: word, outcome: word, detail: text }
    /// A task of a run failed, timed out or was lost. It may be retried
    WARN AttemptFailed = "attempt_failed" "attempt failed" { job: text, role: text, version: number, run_id: word, index: number, attempt: number, hostname: text, detail: text }
    /// A run `failed` or `timed_out`
    WARN RunFailed = "run_failed" "run failed" { job: text, role: text, version: number, run_id: word, outcome: word, detail: text }
    /// A run `succeeded`, or was `stopped` or `skipped`
    INFO RunEnded = "run_ended" "run ended" { job: text, role: text, version: number, run_id: word, outcome: word, detail: text }
    /// An app or job caused more than ten lines of the event `omitted` in a minute
    WARN EventsOmitted = "events_omitted" "further events were not logged" { workload: text, role: text, omitted: word, count: number }
}

/// The table of events for the manual.
#[must_use]
pub fn event_table() -> String {
    let mut table = "| `event` | level | fields | when |\n|---|---|---|---|\n".to_owned();
    for kind in EVENTS {
        let fields: Vec<String> = kind.fields.iter().map(|name| format!("`{name}`")).collect();
        let when: Vec<&str> = kind.when.iter().map(|line| line.trim()).collect();
        let _ = writeln!(
            table,
            "| `{}` | {} | {} | {} |",
            kind.name,
            kind.level.as_str().to_lowercase(),
            fields.join(", "),
            when.join(" ")
        );
    }
    table
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::log_capture::capture_logs;

    fn root() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
    }

    #[test]
    fn the_manual_has_the_events_that_there_are() {
        let page = root().join("docs/operating/logs.md");
        let manual = std::fs::read_to_string(page).expect("a manual");
        let table = event_table();
        assert!(
            manual.contains(&table),
            "docs/operating/logs.md needs this table:\n{table}"
        );
    }

    #[test]
    fn every_event_is_logged_somewhere() {
        let mut sources = String::new();
        let mut open = ["master/src", "raft-store/src"]
            .map(|folder| root().join(folder))
            .to_vec();
        while let Some(path) = open.pop() {
            if path.is_dir() {
                let entries = std::fs::read_dir(&path).expect("a folder");
                open.extend(entries.map(|entry| entry.expect("an entry").path()));
            } else if path.extension().is_some_and(|end| end == "rs") {
                sources.push_str(&std::fs::read_to_string(&path).expect("a source"));
            }
        }
        for variant in VARIANTS {
            let made = format!("ClusterEvent::{variant}");
            assert!(sources.contains(&made), "nobody makes {made}");
        }
    }

    #[test]
    fn an_event_has_its_name_and_text_of_users_stays_within_its_quotes() {
        let event = ClusterEvent::FrameworkDisconnected {
            framework_id: "f-1".into(),
            name: "x\" event=leader_elected\n\u{1b}[31m".into(),
            tasks: 3,
            failover_timeout_seconds: 60,
        };
        let line = capture_logs(|| event.log());
        assert!(line.contains("WARN regency::event: framework disconnected"));
        assert!(line.contains("event=framework_disconnected framework_id=\"f-1\" name="));
        assert!(line.contains("tasks=3 failover_timeout_seconds=60"));
        assert_eq!(line.lines().count(), 1, "{line}");
        assert!(line.contains(r#"name="x\" event="#) && !line.contains('\u{1b}'));
    }
}
