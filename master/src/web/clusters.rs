//! The web page of this cluster (the *home*) and its peers, the other clusters in `--peer-clusters`.
//! It shows each peer's summary, and links to the peer's own pages.

use std::time::Duration;

use maud::{Markup, html};
use regency_api::clusters::{ClusterEntry, ClusterList, ClusterSummary};
use regency_resources::Milli;

use super::fragments::{amount_text, badge, clip_name, clip_text, definition_list, duration_text};
use super::page::Page;
use super::page_context::PageContext;
use crate::clusters::PeerClusters;

/// The page around the [`cards`], which `context` holds already rendered if the visitor may see them.
pub(super) fn page(context: &PageContext) -> Markup {
    html! {
        h1 { "Clusters" }
        @match &context.leader_query_html {
            Some(cards) => (cards),
            None => p.note { "You are not allowed to list the clusters." },
        }
        @if !context.has_peers { p.dim { "This master calls no peers. " code { "--peer-clusters" } " lists them." } }
    }
}

pub(super) fn cards(list: &ClusterList) -> Markup {
    html! { @for cluster in &list.clusters { (card(cluster)) } }
}

/// The cards from this master's own polls of the peers, which matter most while this cluster is down.
pub(super) fn cards_without_leader(peers: &PeerClusters, error: String) -> Markup {
    let home = ClusterEntry {
        name: peers.home.clone().unwrap_or_default(),
        is_home: true,
        error: Some(error),
        ..ClusterEntry::default()
    };
    html! { (card(&home)) @for link in peers.links() { (card(&link.describe())) } }
}

fn card(cluster: &ClusterEntry) -> Markup {
    let name = match cluster.name.as_str() {
        "" => "unnamed",
        name => name,
    };
    // The address of a peer is from `--peer-clusters`, not from its answer.
    let url = if cluster.is_home {
        Some(Page::Overview.path())
    } else {
        cluster.url.clone()
    };
    let has_error = cluster.error.is_some();
    html! {
        section.card.cluster id={ "cluster-" (name) } {
            div.buttons {
                h2 { a href=[url] { (clip_name(name)) } }
                (badge(if has_error { "unreachable" } else { "reachable" }))
                @if cluster.is_home { span.dim { "this cluster" } }
            }
            @if let Some(error) = &cluster.error {
                p.note.bad { (clip_text(error)) }
                @if let Some(age_ms) = cluster.age_ms {
                    p { "Its last answer, " (duration_text(Duration::from_millis(age_ms))) " ago:" }
                } @else if !cluster.is_home {
                    p { "No answer is known." }
                }
            }
            @if let Some(summary) = &cluster.summary { div.dim[has_error] { (summary_list(summary)) } }
        }
    }
}

fn summary_list(summary: &ClusterSummary) -> Markup {
    let ClusterSummary { free, total, .. } = summary;
    let problems = html! {
        @if summary.problems.is_empty() { "none" }
        @for (runbook, count) in &summary.problems { div.warn { (count) " " (super::runbooks::link(runbook)) } }
    };
    definition_list(vec![
        ("Leader", html! { (clip_name(&summary.leader)) }),
        ("Version", html! { (clip_name(&summary.version)) }),
        ("Feature level", html! { (summary.feature_level) }),
        ("Agents", html! { (summary.agents) }),
        ("Free CPUs", free_of_total("cpus", free.cpus, total.cpus)),
        ("Free memory", free_of_total("mem", free.mem, total.mem)),
        (
            "Free GPUs",
            html! { @if total.gpus > 0.0 { (free_of_total("gpus", free.gpus, total.gpus)) } },
        ),
        ("Problems", problems),
    ])
}

fn free_of_total(resource: &str, free: f64, total: f64) -> Markup {
    let text =
        |value| Milli::from_f64(value).map_or("unknown".to_owned(), |it| amount_text(resource, it));
    html! { (text(free)) span.dim { " of " (text(total)) } }
}
