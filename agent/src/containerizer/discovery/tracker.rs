//! The report that follows from the responses of the discovery. Short outages do not change it, since each change
//! is an entry in the masters' log.
//!
//! The *discovery* is the `regency discovery` process on the agent's machine, which forwards local ports to apps. It is
//! *stale* when its list of apps may be outdated. The *report* goes to the masters. It has notices for operators, and
//! `unbound_ports`: the ports that the discovery cannot bind, or `None` if it is not usable at all.

use std::time::{Duration, Instant};

use regency_forwarder::link::{LinkError, Response, UNBOUND_PORTS_MAX};

use crate::state::discovery::{DiscoveryReport, NoticeKind};

/// How long a discovery may be silent, or stale although the agent has a leader.
const OUTAGE_GRACE: Duration = Duration::from_secs(10);

const RELEASE: &str = env!("CARGO_PKG_VERSION");

pub(super) struct ReportTracker {
    report: DiscoveryReport,
    responded_at: Instant,
    stale_since: Option<Instant>,
}

impl ReportTracker {
    pub(super) fn new(report: DiscoveryReport, now: Instant) -> Self {
        Self {
            report,
            responded_at: now,
            stale_since: None,
        }
    }

    /// Takes the result of a poll. `is_attached` is whether the agent has a leader.
    ///
    /// A discovery that stays silent is reported as [`NoticeKind::Missing`]. The caller drops that notice if no task has
    /// upstreams, which are the apps that it calls through the discovery.
    pub(super) fn observe(
        &mut self,
        poll: Result<Response, LinkError>,
        is_attached: bool,
        now: Instant,
    ) -> DiscoveryReport {
        match poll {
            Ok(response) => self.observe_response(response, is_attached, now),
            Err(_) if now - self.responded_at < OUTAGE_GRACE => {}
            Err(error) => {
                let text = format!("tasks with upstreams need regency discovery: {error}");
                self.stale_since = None;
                self.report = DiscoveryReport {
                    unbound_ports: None,
                    notices: [(NoticeKind::Missing, text)].into(),
                };
            }
        }
        self.report.clone()
    }

    fn observe_response(&mut self, response: Response, is_attached: bool, now: Instant) {
        self.responded_at = now;
        let report = &mut self.report;
        report.notices.clear();
        if let Some((first, others)) = response.problems.split_first() {
            let text = match others.len() {
                0 => format!("discovery: {first}"),
                count => format!("discovery: {first} (and {count} more in its log)"),
            };
            report.notices.insert(NoticeKind::Ports, text);
        }
        report
            .notices
            .extend(outdated_notice(&response.version).map(|it| (NoticeKind::Outdated, it)));
        match response.staleness {
            None => {
                self.stale_since = None;
                let is_usable = response.unbound_ports.len() <= UNBOUND_PORTS_MAX;
                report.unbound_ports = is_usable.then_some(response.unbound_ports);
            }
            // Without masters every discovery is stale.
            Some(_) if !is_attached => self.stale_since = None,
            Some(reason) => {
                let stale_since = *self.stale_since.get_or_insert(now);
                if now - stale_since >= OUTAGE_GRACE {
                    report.unbound_ports = None;
                    report
                        .notices
                        .insert(NoticeKind::Stale, format!("discovery is stale: {reason}"));
                }
            }
        }
    }
}

/// An upgrade of the package restarts no discovery, because that resets its connections.
fn outdated_notice(version: &str) -> Option<String> {
    let numbers =
        |text: &str| Vec::from_iter(text.split('.').map_while(|it| it.parse::<u64>().ok()));
    let release = if version.is_empty() { "0.4" } else { version };
    (numbers(version) < numbers(RELEASE)).then(|| {
        format!("discovery still runs release {release:.20}, and its agent {RELEASE}; restart it")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(version: &str) -> Response {
        Response {
            version: version.to_owned(),
            ..Response::default()
        }
    }

    #[test]
    fn a_discovery_of_an_earlier_release_is_named_and_stays_in_use() {
        let now = Instant::now();
        let mut tracker = ReportTracker::new(DiscoveryReport::default(), now);
        for (version, is_named) in [
            ("", true),
            ("0.4.12", true),
            (RELEASE, false),
            ("10.0.0", false),
        ] {
            let report = tracker.observe(Ok(response(version)), true, now);
            assert_eq!(
                report.notices.contains_key(&NoticeKind::Outdated),
                is_named,
                "{version}"
            );
            assert!(report.unbound_ports.is_some());
        }
    }

    #[test]
    fn only_lasting_silence_or_staleness_withdraws_a_discovery() {
        let fresh = || Ok(response(RELEASE));
        let frozen = || Err(LinkError::Unresponsive);
        let stale = || {
            Ok(Response {
                staleness: Some("no master".to_owned()),
                ..response(RELEASE)
            })
        };
        let start = Instant::now();
        let mut tracker = ReportTracker::new(DiscoveryReport::default(), start);
        for (second, poll, is_attached, notice) in [
            (0, fresh(), true, None),
            (9, frozen(), true, None),
            (10, frozen(), true, Some(NoticeKind::Missing)),
            (11, fresh(), true, None),
            (12, stale(), false, None),
            (300, stale(), true, None),
            (310, stale(), true, Some(NoticeKind::Stale)),
            (311, fresh(), true, None),
        ] {
            let report = tracker.observe(poll, is_attached, start + Duration::from_secs(second));
            assert_eq!(report.unbound_ports.is_some(), notice.is_none(), "{second}");
            assert!(report.notices.into_keys().eq(notice), "{second}");
        }
    }
}
