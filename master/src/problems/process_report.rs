//! Each master's periodic report on its own process, which the leader turns into problems.
//!
//! A *notice* is a pair of a kind and a text. It is either a problem, such as an expiring certificate, or a value that
//! the leader compares between masters, such as the digest of the ACLs.

use std::sync::Arc;
use std::time::Duration;

use regency_raft_store::ProcessReport;
use regency_types::ClusterId;
use tokio::sync::watch;

use super::masters::ACLS_DIGEST_NOTICE;
use super::topology::ZONE_NOTICE;
use super::{Notices, flags, forwarding, peers};
use crate::context::MasterContext;
use crate::flags::SharedFlags;
use crate::leader::AgentReachability;

const REPORT_PERIOD: Duration = Duration::from_secs(2);

/// Periodically updates the report on this process that other masters receive: its clock and notices.
pub(crate) async fn report_process(
    cx: MasterContext,
    shared_flags: SharedFlags,
    zone: Option<String>,
    reachability: Arc<AgentReachability>,
) {
    let (notice_sender, foreign_master_notices) = watch::channel(Vec::new());
    regency_runtime::spawn(search_foreign_masters(cx.clone(), notice_sender));
    let (notice_sender, forwarding_notice) = watch::channel(None);
    regency_runtime::spawn(forwarding::monitor(cx.clone(), notice_sender));
    let mut period = tokio::time::interval(REPORT_PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        let mut probed_notices = foreign_master_notices.borrow().clone();
        probed_notices.extend(forwarding_notice.borrow().clone());
        let mut report = current_report(&cx, &shared_flags, &reachability, probed_notices);
        let zone_notice = zone
            .iter()
            .map(|zone| (ZONE_NOTICE.to_owned(), zone.escape_debug().to_string()));
        report.notices.extend(zone_notice);
        cx.consensus.report_process(report);
    }
}

fn current_report(
    cx: &MasterContext,
    shared_flags: &SharedFlags,
    reachability: &AgentReachability,
    probed_notices: Vec<(&'static str, String)>,
) -> ProcessReport {
    let wall = cx.clock.wall();
    let access = cx.access.status();
    let access_notices = access
        .notice()
        .into_iter()
        .chain(access.acls_digest.map(|it| (ACLS_DIGEST_NOTICE, it)));
    let own_tls_notices = cx.tls.status().notices(wall.0);
    let link_tls_notices = cx.clusters.tls_notices(wall.0);
    // If two notices have the same kind, the later one is kept. Notices about the TLS files for links to other
    // clusters therefore go first, so that a notice about the master's own TLS files replaces them.
    let entries = link_tls_notices
        .into_iter()
        .chain(own_tls_notices)
        .chain(access_notices)
        .chain(cx.clusters.notice())
        .chain(name_lookups_notice(cx))
        .chain([
            flags::shared_flags_notice(shared_flags),
            peers::ancestors_notice(&ancestors(cx)),
        ])
        .chain(probed_notices)
        .chain(reachability.notices())
        .chain(cx.secret_keys.notice(&cx.consensus.state().get().state));
    let notices: Notices = entries
        .map(|(kind, text)| (kind.to_owned(), text))
        .collect();
    ProcessReport { wall, notices }
}

fn name_lookups_notice(cx: &MasterContext) -> Option<(&'static str, String)> {
    let faults = cx.consensus.name_lookup_faults();
    let others = match faults.len() {
        0 | 1 => String::new(),
        n => format!(", and {} more", n - 1),
    };
    let text = format!("{}{others}; check its name servers", faults.first()?);
    Some(("name-lookups-fail", text))
}

/// The clusters from whose backups this one descends.
fn ancestors(cx: &MasterContext) -> Vec<ClusterId> {
    let applied = cx.consensus.state().get();
    applied.state.ancestors().map(|it| it.cluster).collect()
}

/// Looks for masters that are configured as Raft peers of this one, but belong to another cluster. A separate task, so
/// that a silent one does not delay the report.
async fn search_foreign_masters(
    cx: MasterContext,
    notice_sender: watch::Sender<Vec<(&'static str, String)>>,
) {
    while !notice_sender.is_closed() {
        tokio::time::sleep(REPORT_PERIOD).await;
        let Some(own_cluster) = cx.consensus.cluster_id() else {
            continue;
        };
        let foreign = cx.consensus.foreign_peers().await;
        let notices = peers::notices(own_cluster, &ancestors(&cx), &foreign);
        let previous_notices = notice_sender.send_replace(notices.clone());
        if previous_notices != notices {
            for (_, problem) in notices {
                tracing::warn!(problem, "peer belongs to another cluster");
            }
        }
    }
}
