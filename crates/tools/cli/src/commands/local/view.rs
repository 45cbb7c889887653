//! The live terminal view of `regency local`: a few lines that are redrawn in place with escape sequences.

use std::fmt::Write;
use std::time::Duration;

use regency_client::{MasterStatus, Role};
use regency_local::{MemberInfo, RunState};

use super::next_steps::next_steps;

/// Disables line wrapping, which would invalidate the count of lines to redraw.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";
/// The start of an escape sequence. With a number and `F` it moves the cursor up by that many lines.
const ESCAPE_START: &str = "\x1b[";
/// Clear to the end of the line, and of the screen.
const CLEAR_LINE: &str = "\x1b[K";
const CLEAR_BELOW: &str = "\x1b[J";

/// Draws frames over each other.
#[derive(Debug, Default)]
pub(crate) struct LiveView {
    /// Lines of the frame before.
    n_lines: usize,
}

impl LiveView {
    /// The next frame, with the escape sequences that replace the previous one.
    pub(crate) fn frame(&mut self, state: &RunState, elapsed: Duration) -> String {
        let lines = lines(state, elapsed);
        let mut frame = match self.n_lines {
            0 => WRAP_OFF.to_owned(),
            n_lines => format!("{WRAP_OFF}{ESCAPE_START}{n_lines}F"),
        };
        for line in &lines {
            frame.push_str(line);
            frame.push_str(CLEAR_LINE);
            frame.push('\n');
        }
        frame.push_str(CLEAR_BELOW);
        frame.push_str(WRAP_ON);
        self.n_lines = lines.len();
        frame
    }
}

fn lines(state: &RunState, elapsed: Duration) -> Vec<String> {
    let mut lines = vec![headline(state, elapsed), String::new()];
    for (member, status) in state.cluster.masters.iter().zip(&state.statuses) {
        lines.push(master_line(member, status.as_ref()));
    }
    let leader = state.leader();
    let (attached, offers) = leader.map_or((0, 0), |leader| {
        (leader.agents_attached, leader.offers_outstanding)
    });
    lines.push(format!(
        "  agents    {attached} of {} attached, {offers} offers outstanding",
        state.cluster.agents.len()
    ));
    lines.extend(state.cluster.discovery.as_ref().map(discovery_line));
    if let Some(totals) = &state.totals {
        lines.push(format!(
            "  tasks     {} launched, {} running, {} done, {} lost",
            totals.launched, totals.running, totals.finished, totals.lost
        ));
        lines.push(format!("  updates   {} late", totals.overdue));
        lines.push(format!(
            "  offers    {} received, {} carried over a failover, {} lost",
            totals.offers.received, totals.offers.carried_over, totals.offers.lost
        ));
    }
    let n_failovers = state.failovers.len();
    lines.push(match state.failovers.last() {
        None => "  failovers none yet".to_owned(),
        Some(last) => format!("  failovers {n_failovers}; last: {}", last.durations_text()),
    });
    lines.push(String::new());
    for (at_ms, text) in &state.recent {
        lines.push(format!("{:8.3} {text}", *at_ms as f64 / 1000.0));
    }
    lines.push(String::new());
    let leader_pid = leader.and_then(|leader| {
        let member = state
            .cluster
            .masters
            .iter()
            .find(|m| m.id == leader.node_id);
        member.and_then(|member| member.pid)
    });
    if let Some(pid) = leader_pid {
        lines.push(format!(
            "  to kill the leader: kill -9 {pid}    to stop: Ctrl-C"
        ));
    }
    let suggests_cluster_list = false;
    let steps = next_steps(&state.cluster, suggests_cluster_list);
    if state.cluster.uses_tls() {
        lines.push("  in another terminal:".to_owned());
        lines.extend(steps.iter().map(|step| format!("    {step}")));
    } else {
        lines.push(format!("  in another terminal: {}", steps.join("    ")));
    }
    lines.push(format!("  data and logs: {}", state.cluster.dir.display()));
    lines
}

fn headline(state: &RunState, elapsed: Duration) -> String {
    let clock = |duration: Duration| {
        let seconds = duration.as_secs();
        format!("{:02}:{:02}", seconds / 60, seconds % 60)
    };
    let mut text = format!(
        "regency: {} masters, {} agents, {}",
        state.cluster.masters.len(),
        state.cluster.agents.len(),
        clock(elapsed)
    );
    if let Some(run_for) = state.run_for {
        // Writing to a string does not fail.
        let _ = write!(text, " of {}", clock(run_for));
    }
    if state.ending {
        text.push_str("; ending, waiting for tasks");
    }
    text
}

fn discovery_line(member: &MemberInfo) -> String {
    match (member.pid, &member.dns) {
        (Some(_), Some(dns)) => format!("  discovery {}  DNS at {dns}", member.url()),
        _ => format!("  discovery {}  down", member.url()),
    }
}

fn master_line(member: &MemberInfo, status: Option<&MasterStatus>) -> String {
    let part = match (member.pid, status) {
        (None, _) => "down".to_owned(),
        (Some(_), None) => "no response".to_owned(),
        (Some(_), Some(status)) => {
            let role = match status.role {
                Role::Leader if status.serving => "leader",
                Role::Leader => "elected",
                Role::Follower => "follower",
                Role::Candidate => "candidate",
                Role::Learner => "learner",
                Role::Other => "?",
            };
            format!(
                "{role:<10} term {:<5} log {}",
                status.term, status.applied_index
            )
        }
    };
    format!("  master {}  {}  {part}", member.id, member.url())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use regency_local::{ClusterInfo, Event, MemberKind};

    use super::*;

    fn run_state(masters: Vec<MemberInfo>) -> RunState {
        let cluster = ClusterInfo {
            masters,
            agents: Vec::new(),
            discovery: None,
            dir: PathBuf::from("/d"),
        };
        RunState::new(cluster, None)
    }

    fn member(id: u16) -> MemberInfo {
        MemberInfo {
            id: id.into(),
            http: format!("127.0.0.1:{id}"),
            tls: false,
            grpc: None,
            raft: None,
            zk: None,
            dns: None,
            pid: Some(1000 + i32::from(id)),
            dir: PathBuf::new(),
            log: PathBuf::new(),
            argv: Vec::new(),
        }
    }

    #[test]
    fn the_leader_of_the_latest_term_is_the_one_to_kill() {
        let masters = vec![member(1), member(2)];
        let mut state = run_state(masters);
        let status = |id: u64, term: u64| {
            let text = format!(
                r#"{{"node_id":{id},"term":{term},"role":"leader","leader":null,"serving":true}}"#
            );
            Some(serde_json::from_str(&text).expect("a status"))
        };
        state.statuses = vec![status(1, 4), status(2, 5)];
        let text = lines(&state, Duration::from_secs(61)).join("\n");
        state.ending = true;
        assert!(headline(&state, Duration::ZERO).ends_with("00:00; ending, waiting for tasks"));
        assert!(text.contains("kill -9 1002"), "{text}");
        assert!(
            text.starts_with("regency: 2 masters, 0 agents, 01:01\n"),
            "{text}"
        );
    }

    #[test]
    fn a_frame_goes_over_the_one_before_and_events_are_bounded() {
        let mut state = run_state(vec![member(1)]);
        for i in 0..20 {
            let reason = format!("reason {i}");
            state.record(i, Event::Disconnected { reason });
        }
        let mut view = LiveView::default();
        let first = view.frame(&state, Duration::ZERO);
        assert!(
            first.starts_with(&format!("{WRAP_OFF}regency: ")),
            "the first frame starts where the cursor is: {first:?}"
        );
        assert!(first.contains("reason 19") && !first.contains("reason 11\x1b"));
        let n_lines = first.matches('\n').count();
        let second = view.frame(&state, Duration::ZERO);
        assert!(second.starts_with(&format!("{WRAP_OFF}\x1b[{n_lines}F")));
    }

    #[test]
    fn a_killed_master_is_displayed_as_down_until_it_starts_again() {
        let mut state = run_state(vec![member(1)]);
        state.record(
            0,
            Event::Killed {
                kind: MemberKind::Master,
                id: 1,
                pid: 1001,
            },
        );
        assert!(lines(&state, Duration::ZERO).join("\n").contains("down"));
        state.record(
            0,
            Event::Started {
                kind: MemberKind::Master,
                id: 1,
                pid: 7,
            },
        );
        assert!(!lines(&state, Duration::ZERO).join("\n").contains("down"));
    }
}
