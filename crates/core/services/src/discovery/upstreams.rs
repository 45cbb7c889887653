//! Queries that service discovery makes about the ports of apps and about their callers.
//!
//! An *upstream* is a named port of one app, the *target*, that another app or a job calls. The caller reaches it
//! through a stable port number that the masters allocate and tie to the target's role. An upstream that has this
//! number is *bound*. The masters use this file for three purposes:
//!
//! * To allocate and free stable ports, they look up the role of a target and the upstreams that are still in use.
//! * To warn users, they describe each *fault*: a reason why an upstream leads nowhere.
//! * To keep routing a virtual IP to old instances while an upgrade renames a port, they look up the port's other
//!   names.

use std::collections::{BTreeMap, BTreeSet};

use regency_wire::upstreams::{BoundUpstream, BoundUpstreams};
use regency_workload::stable_ports::{PortRecord, UNDECIDED_ROLE};

use crate::app::{App, Labels};
use crate::revision::Revision;
use crate::{Catalog, Definition, PathId, Rights, Service};

/// The app or job that has an upstream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UpstreamCaller {
    Job,
    /// The newest version of an app, of which no instance serves yet.
    StartingApp,
    /// The newest version of an app, with serving instances.
    ServingApp,
    /// A version of an app that an upgrade is to replace.
    OldVersion,
}

impl UpstreamCaller {
    /// The advice on how it gets new ports.
    fn rebinding(self) -> &'static str {
        match self {
            Self::Job => "apply this job again",
            Self::StartingApp | Self::ServingApp => "restart this app",
            Self::OldVersion => "let its upgrade finish",
        }
    }
}

impl Catalog {
    /// The role of an app that exists.
    #[must_use]
    pub fn role_of(&self, app: &str) -> Option<String> {
        Some(self.target(app)?.role.clone())
    }

    /// The role of the instances that run without a definition under this id.
    #[must_use]
    pub fn role_of_orphans(&self, app: &str) -> Option<String> {
        let orphan = self.service(&PathId::new(app).ok()?)?.orphans().next()?;
        Some(orphan.task.role.clone())
    }

    fn target(&self, app: &str) -> Option<&App> {
        Some(&self.definition(&PathId::new(app).ok()?)?.app)
    }

    /// The upstreams of all stored versions of apps and of all instances. Their stable ports must stay allocated.
    pub fn upstreams_in_use(&self) -> impl Iterator<Item = &BoundUpstream> {
        let versions = self
            .services
            .values()
            .flat_map(|service| service.history.values());
        let of_versions = versions
            .filter_map(Revision::definition)
            .map(|it| &it.upstreams);
        let of_instances = self.instances.values().map(|it| &it.labels.upstreams);
        of_versions
            .chain(of_instances)
            .flat_map(BoundUpstreams::values)
    }

    /// A sentence for each upstream of a job that leads nowhere.
    #[must_use]
    pub fn job_upstream_faults(
        &self,
        upstreams: &BoundUpstreams,
        rights: &dyn Rights,
    ) -> Vec<String> {
        self.upstream_faults(upstreams, UpstreamCaller::Job, rights)
    }

    /// A sentence for each upstream of an app that leads nowhere. A target that is scaled to 0 is a fault too, unless
    /// the calling app is also scaled to 0.
    pub(super) fn app_upstream_faults(
        &self,
        definition: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let caller = self.caller(definition);
        let mut faults = self.upstream_faults(&definition.upstreams, caller, rights);
        if definition.app.is_suspended() {
            return faults;
        }
        faults.extend(definition.upstreams.iter().filter_map(|(name, upstream)| {
            let target = self.target(&upstream.app)?;
            (target.is_suspended() && rights.may_view(Some(&target.run_as()))).then(|| {
                format!(
                    "the upstream {name} is {}:{}, but that app is scaled to 0",
                    upstream.app, upstream.port_name
                )
            })
        }));
        faults
    }

    /// The faults of an app's upstreams, with hidden targets as missing ones. So a plan does not tell which apps exist.
    pub(super) fn upstream_warnings(
        &self,
        definition: &Definition,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let mut warnings = self.app_upstream_faults(definition, rights);
        for (name, upstream) in &definition.upstreams {
            let is_hidden = self
                .target(&upstream.app)
                .is_some_and(|it| !rights.may_view(Some(&it.run_as())));
            let warning = fault_sentence(name, upstream, missing_app(rights));
            if is_hidden && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        warnings
    }

    /// Whether the stable port of an upstream leads only to instances of this role.
    pub(super) fn is_tied_to(&self, upstream: &BoundUpstream, role: &str) -> bool {
        PortRecord::read(&self.newest_state, upstream.port).is_some_and(|it| it.role == role)
    }

    fn caller(&self, definition: &Definition) -> UpstreamCaller {
        let id = &definition.app.id;
        let is_serving = |service: &Service| service.has_serving_instance_of(definition.config);
        if self
            .definition(id)
            .is_some_and(|newest| newest.config != definition.config)
        {
            UpstreamCaller::OldVersion
        } else if self.service(id).is_some_and(is_serving) {
            UpstreamCaller::ServingApp
        } else {
            UpstreamCaller::StartingApp
        }
    }

    /// A sentence for each upstream that leads nowhere.
    fn upstream_faults(
        &self,
        upstreams: &BoundUpstreams,
        caller: UpstreamCaller,
        rights: &dyn Rights,
    ) -> Vec<String> {
        let faults = upstreams.iter().filter_map(|(name, upstream)| {
            let fault = self.upstream_fault(upstream, caller, rights)?;
            let is_visible = self
                .target(&upstream.app)
                .is_some_and(|it| rights.may_view(Some(&it.run_as())));
            Some(fault_sentence(
                name,
                upstream,
                if is_visible {
                    &fault
                } else {
                    missing_app(rights)
                },
            ))
        });
        faults.collect()
    }

    fn upstream_fault(
        &self,
        upstream: &BoundUpstream,
        caller: UpstreamCaller,
        rights: &dyn Rights,
    ) -> Option<String> {
        let service = PathId::new(&upstream.app)
            .ok()
            .and_then(|id| self.service(&id));
        let Some((service, newest)) = service.and_then(|it| Some((it, it.definition()?))) else {
            return Some(missing_app(rights).to_owned());
        };
        let target = &newest.app;
        if let Some(fault) = port_fault(service, target, &upstream.port_name, caller) {
            return Some(fault);
        }
        let rebinding = caller.rebinding();
        // The remaining faults are found in the stored record of the stable port. If there is no readable record, no
        // fault is reported here.
        let record = PortRecord::read(&self.newest_state, upstream.port)?;
        if record.is_contested {
            return Some(format!(
                "since a restore its port {} has two targets, and is closed; {rebinding}",
                upstream.port
            ));
        }
        // The role is undecided if the port was given out before its target existed.
        let has_other_role = record.role != target.role && record.role != UNDECIDED_ROLE;
        has_other_role.then(|| {
            let is_postponed = service.version_in_force().is_some_and(|it| it.app.role == record.role);
            let subject = if is_postponed { "the new version of that app" } else { "that app" };
            format!("{subject} has another role than when the upstream got its port; if it is the right one, {rebinding}")
        })
    }
}

fn fault_sentence(name: &str, upstream: &BoundUpstream, fault: &str) -> String {
    format!(
        "the upstream {name} is {}:{}, but {fault}",
        upstream.app, upstream.port_name
    )
}

fn missing_app(rights: &dyn Rights) -> &'static str {
    match rights.has_acls() {
        true => "that app does not exist, or you may not see it",
        false => "that app does not exist",
    }
}

/// The reason why the port `name` of an app is not served, or will not be after its upgrade to `newest`.
fn port_fault(
    service: &Service,
    newest: &App,
    name: &str,
    caller: UpstreamCaller,
) -> Option<String> {
    let names: Vec<String> = newest.tcp_ports().into_keys().collect();
    let is_in_newest = names.iter().any(|it| it == name);
    let counts = service.counts();
    let has_old_instances = counts.serving > counts.up_to_date;
    let is_served = has_old_instances && service.serves_port(name);
    let is_sound = if is_in_newest {
        // A caller that is being deployed may wait for its target, as when both rename the port together.
        is_served || !has_old_instances || caller == UpstreamCaller::StartingApp
    } else {
        is_served && caller == UpstreamCaller::OldVersion
    };
    if is_sound {
        return None;
    }
    if is_in_newest {
        return Some(format!(
            "only the new version of that app has this port, and it does not serve yet; see 'regency service status {}'",
            service.id
        ));
    }
    let subject = if is_served {
        "the new version of that app"
    } else {
        "that app"
    };
    let mut fault = format!("{subject} has no such TCP port");
    if !names.is_empty() {
        fault += &format!("; it has {:.200}", names.join(", "));
    }
    Some(fault)
}

impl Service {
    /// Whether a serving instance has the TCP port `name`.
    fn serves_port(&self, name: &str) -> bool {
        self.versions()
            .filter(|version| self.has_serving_instance_of(version.config))
            .any(|version| version.app.tcp_ports().contains_key(name))
    }

    /// The names that the published port `name` has in other versions. Renames are not recorded, so they are inferred: a
    /// port is the same if it has the same labels, and the published version has no port of its name.
    #[must_use]
    pub fn other_port_names(&self, name: &str) -> BTreeSet<String> {
        let published = self
            .published_version()
            .map(|it| it.app.tcp_ports())
            .unwrap_or_default();
        let renamed =
            self.versions()
                .flat_map(|it| it.app.tcp_ports())
                .filter(|(other, labels)| {
                    !published.contains_key(other) && published.get(name) == Some(labels)
                });
        renamed.map(|(other, _)| other).collect()
    }
}

impl App {
    /// Whether it is scaled to 0.
    pub(super) fn is_suspended(&self) -> bool {
        self.instances == 0 && !self.every_agent
    }

    /// The labels of each TCP port, by the port's name or else its position.
    pub(super) fn tcp_ports(&self) -> BTreeMap<String, &Labels> {
        let ports = self.ports().into_iter().enumerate();
        ports
            .filter(|(_, port)| port.protocols.contains(&"tcp"))
            .map(|(index, port)| {
                (
                    port.name.cloned().unwrap_or_else(|| index.to_string()),
                    port.labels,
                )
            })
            .collect()
    }
}
