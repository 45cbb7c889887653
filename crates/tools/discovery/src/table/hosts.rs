//! The masters, agents and frameworks of a table, and the domains that frameworks may use.
//!
//! A framework's *domain* is its name in DNS, such as `marathon` in `web.marathon.mesos`. A *built-in* framework runs
//! inside the masters.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use regency_api::endpoints::{ClusterHost, HostKind};

use super::index::NameIndex;
use crate::labels::{framework_domain, strip_domain};

#[derive(Debug, Clone, Default)]
pub(crate) struct Hosts {
    by_kind: BTreeMap<HostKind, OrdMap<String, Arc<ClusterHost>>>,
    /// The frameworks that have a [domain](Self::domain).
    pub(crate) frameworks_by_domain: NameIndex<Arc<ClusterHost>>,
}

impl Hosts {
    /// Masters first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ClusterHost>> {
        self.by_kind.values().flat_map(OrdMap::values)
    }

    pub(crate) fn with_kind(&self, kind: HostKind) -> impl Iterator<Item = &Arc<ClusterHost>> {
        self.by_kind.get(&kind).into_iter().flat_map(OrdMap::values)
    }

    pub(crate) fn frameworks(&self) -> impl Iterator<Item = &Arc<ClusterHost>> {
        self.with_kind(HostKind::BuiltinFramework)
            .chain(self.with_kind(HostKind::Framework))
    }

    pub(crate) fn get(&self, kind: HostKind, id: &str) -> Option<&Arc<ClusterHost>> {
        self.by_kind.get(&kind)?.get(id)
    }

    /// The name of a framework in DNS, unless that is at or below a name of the cluster or of a built-in framework.
    pub(crate) fn domain(&self, framework: &ClusterHost) -> Option<String> {
        let domain = framework_domain(&framework.name)?;
        if framework.kind == HostKind::BuiltinFramework {
            return Some(domain);
        }
        let last_label = domain.rsplit('.').next()?;
        // A parent of a built-in domain is refused too: a task with dots in its name could take a name in that domain.
        let overlaps_builtin = self
            .with_kind(HostKind::BuiltinFramework)
            .filter_map(|builtin| framework_domain(&builtin.name))
            .any(|builtin| is_at_or_below(&domain, &builtin) || is_at_or_below(&builtin, &domain));
        if is_reserved(last_label) || overlaps_builtin {
            return None;
        }
        Some(domain)
    }

    pub(super) fn insert(&mut self, host: Arc<ClusterHost>) {
        let hosts = self.by_kind.entry(host.kind).or_default();
        hosts.insert(host.id.clone(), host);
    }

    pub(super) fn remove(&mut self, kind: HostKind, id: &str) {
        self.by_kind.entry(kind).or_default().remove(id);
    }

    /// Rebuilds `frameworks_by_domain`, which `insert` and `remove` leave as it is. Call it after the last change of an update.
    pub(super) fn rebuild_domain_index(&mut self) {
        let mut frameworks_by_domain = NameIndex::default();
        for framework in self.frameworks() {
            if let Some(domain) = self.domain(framework) {
                frameworks_by_domain.insert(&domain, Arc::clone(framework));
            }
        }
        self.frameworks_by_domain = frameworks_by_domain;
    }
}

/// Whether the cluster itself uses this label before `.mesos`. That includes `master0`, `master1` and so on.
fn is_reserved(label: &str) -> bool {
    matches!(label, "leader" | "slave" | "ns1")
        || label.trim_end_matches(|it: char| it.is_ascii_digit()) == "master"
}

fn is_at_or_below(name: &str, domain: &str) -> bool {
    strip_domain(name, domain).is_some()
}
