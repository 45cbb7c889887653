//! The one comparison of the ways to an app before and after a request: its routes, its VIPs, and the upstreams that call it.
//!
//! *Before* is what is published and what runs now. *After* is what the newest versions of all apps will have, once their
//! rollouts are complete. So two apps that exchange a host in one request lose nothing.

use std::collections::BTreeSet;

use prost::Message as _;
use regency_routing::Publication;
use regency_wire::upstreams::{self, BoundUpstream, BoundUpstreams};
use regency_wire::v1::TaskInfo;
use regency_workload::framework::JOBS;

use super::old_version::is_visible;
use crate::{Catalog, Definition, Deployment, PathId, Rights, Service, Unrestricted};

/// Traffic that a change of an app cuts off.
#[derive(Debug)]
pub(crate) struct Loss {
    pub(crate) text: String,
    /// Whether the change cannot have been meant so: a label is rejected, or callers are left behind.
    is_mistake: bool,
}

impl Loss {
    fn warning(text: String) -> Self {
        Self {
            text,
            is_mistake: false,
        }
    }
}

/// An app or a task of a job that runs, and has an upstream.
struct Caller {
    upstream: BoundUpstream,
    /// `None` for a job.
    app: Option<PathId>,
}

impl Catalog {
    /// The reason to refuse the change of an app by `request`, which leads from `before` to this catalog. Scaling, restarts
    /// and rollbacks are never refused.
    #[must_use]
    pub fn refusal(
        &self,
        before: &Self,
        request: &Deployment,
        app: &PathId,
        rights: &dyn Rights,
    ) -> Option<String> {
        let old = before.service(app)?;
        let new = self.service(app)?;
        let newest = new.definition()?;
        let is_upgrade = newest.config == request.version
            && old
                .definition()
                .is_none_or(|it| !it.app.has_config_of(&newest.app));
        let is_promotion = old.rollout.canary().is_some()
            && new.rollout.canary().is_none()
            && newest.version != request.version;
        let losses = (is_upgrade || is_promotion).then(|| self.losses(before, app, rights))?;
        losses
            .into_iter()
            .find(|it| it.is_mistake)
            .map(|it| it.text)
    }

    /// The reason to refuse the pruning of an app, which leads from `before` to this catalog: something still calls it.
    #[must_use]
    pub fn pruning_refusal(
        &self,
        before: &Self,
        app: &PathId,
        rights: &dyn Rights,
    ) -> Option<String> {
        let losses = self.lost_callers(before.service(app)?, None, rights);
        losses.into_iter().next().map(|it| it.text)
    }

    /// The losses by the newest version of an app. With this catalog as `before`, those that its rollout has yet to cause.
    pub(crate) fn losses(&self, before: &Self, app: &PathId, rights: &dyn Rights) -> Vec<Loss> {
        let Some(old) = before.service(app) else {
            return Vec::new();
        };
        let newest = self.definition(app).map(AsRef::as_ref);
        let mut losses = self.lost_callers(old, newest, rights);
        let published = old.published_version();
        let differs = |it: &Definition| {
            newest.is_none_or(|new| {
                it.config != new.config
                    && !(it.app.has_names_of(&new.app) && it.app.tcp_ports() == new.app.tcp_ports())
            })
        };
        let has_other_names =
            old.reported_instance().is_some() || published.is_some_and(|it| differs(it));
        if !has_other_names || !published.is_none_or(|it| is_visible(it, rights)) {
            return losses;
        }
        losses.extend(match newest {
            Some(newest) => self.lost_names(before, old, newest, rights),
            None => {
                let earlier = before.publication_in_force(old, rights.has_acls());
                Vec::from_iter(
                    self.opened_route([&earlier, &Publication::default()])
                        .map(Loss::warning),
                )
            }
        });
        let dependents = before.names.dependents(app.as_str());
        losses.extend(dependents.filter_map(|id| {
            let id = PathId::new(id).ok()?;
            let (_, newest) = self.app(&id, rights).ok()?;
            // An app that changes too reports its own warnings.
            let is_unchanged = before.service(&id)?.published_version()?.config == newest.config;
            let lost = self.lost_names(before, before.service(&id)?, newest, rights);
            let loss = lost.into_iter().find(|it| it.is_mistake || is_unchanged)?;
            Some(Loss {
                text: format!("it is needed by {id}: {}", loss.text),
                ..loss
            })
        }));
        losses
    }

    /// The traffic that a held app loses if it returns to its version in the backup.
    #[must_use]
    pub fn losses_by_release(&self, app: &PathId) -> Vec<String> {
        let losses = self.losses(self, app, &Unrestricted);
        losses.into_iter().map(|it| it.text).collect()
    }

    fn lost_names(
        &self,
        before: &Self,
        old: &Service,
        newest: &Definition,
        rights: &dyn Rights,
    ) -> Vec<Loss> {
        let earlier = before.publication_in_force(old, rights.has_acls());
        let later = self.publication(newest, rights.has_acls());
        let rejection = later
            .rejections
            .iter()
            .find(|it| !earlier.rejections.contains(it));
        if let Some((rejection, lost)) = rejection.zip(later.first_loss(&earlier)) {
            let text = format!("it loses {lost}, because {rejection}");
            return vec![Loss {
                text,
                is_mistake: true,
            }];
        }
        let lost = self.names.lost_addresses([&earlier, &later]);
        let rest = match lost.len() {
            0 | 1 => String::new(),
            n => format!(", nor {} other host(s) or VIP(s)", n - 1),
        };
        let of_addresses = lost
            .first()
            .map(|first| format!("it no longer has {first}{rest}, which cuts off those clients"));
        let has_other_role = old
            .publisher()
            .is_some_and(|(role, _)| role != newest.app.role);
        let of_role = (has_other_role && !later.vips.is_empty()).then(|| {
            "its role changes, so its VIPs lead only to new instances, and named ones may get other addresses".to_owned()
        });
        let of_guards = self.opened_route([&earlier, &later]);
        of_addresses
            .into_iter()
            .chain(of_guards)
            .chain(of_role)
            .map(Loss::warning)
            .collect()
    }

    fn opened_route(&self, publications: [&Publication; 2]) -> Option<String> {
        let route = self.names.first_opened_route(publications)?;
        Some(format!(
            "it no longer has a middleware that protects {route}, so anyone may reach that"
        ))
    }

    /// The upstreams of running callers that lead to instances of `old`, and will not lead to those of `newest`.
    fn lost_callers(
        &self,
        old: &Service,
        newest: Option<&Definition>,
        rights: &dyn Rights,
    ) -> Vec<Loss> {
        let id = &old.id;
        let Some(newest) = newest.filter(|it| !it.app.is_suspended()) else {
            if !old.instances.values().any(|it| it.is_active()) {
                return Vec::new();
            }
            let callers = self.callers(id);
            let caller = callers.iter().find(|it| self.keeps_calling(it));
            return Vec::from_iter(
                caller
                    .map(|it| Loss::warning(format!("it stops, {}", self.cutting_off(it, rights)))),
            );
        };
        let ports = newest.app.tcp_ports();
        let running = old
            .versions()
            .filter(|it| old.instances.by_config.contains_key(&it.config));
        let mut lost_ports = BTreeSet::new();
        let mut lost_roles = BTreeSet::new();
        for version in running.filter(|it| it.config != newest.config) {
            lost_ports.extend(
                version
                    .app
                    .tcp_ports()
                    .into_keys()
                    .filter(|it| !ports.contains_key(it)),
            );
            lost_roles.extend(Some(&version.app.role).filter(|it| **it != newest.app.role));
        }
        if lost_ports.is_empty() && lost_roles.is_empty() {
            return Vec::new();
        }
        let callers = self.callers(id);
        let of_ports = lost_ports.iter().filter_map(|port| {
            let of_port = callers.iter().filter(|it| it.upstream.port_name == *port);
            let caller = of_port.max_by_key(|it| self.keeps_calling(it))?;
            Some(Loss {
                text: format!(
                    "it no longer has the port '{port}', {}",
                    self.cutting_off(caller, rights)
                ),
                // A caller that gives the upstream up in the same request is cut off only until it is replaced.
                is_mistake: self.keeps_calling(caller),
            })
        });
        let is_tied = |it: &&Caller| {
            lost_roles
                .iter()
                .any(|role| self.is_tied_to(&it.upstream, role))
        };
        let of_role = callers.iter().find(is_tied).map(|caller| {
            Loss::warning(format!(
                "its role changes, {} until that is restarted",
                self.cutting_off(caller, rights)
            ))
        });
        of_ports.chain(of_role).collect()
    }

    /// Whether a caller is meant to go on running with its upstream.
    fn keeps_calling(&self, caller: &Caller) -> bool {
        caller.app.as_ref().is_none_or(|app| {
            let newest = self.definition(app).filter(|it| !it.app.is_suspended());
            let mut upstreams = newest.into_iter().flat_map(|it| it.upstreams.values());
            upstreams.any(|it| {
                it.app == caller.upstream.app && it.port_name == caller.upstream.port_name
            })
        })
    }

    fn cutting_off(&self, caller: &Caller, rights: &dyn Rights) -> String {
        let visible = caller
            .app
            .as_ref()
            .filter(|it| self.app(it, rights).is_ok());
        let name = visible.map_or("a running app or job", PathId::as_str);
        let BoundUpstream { app, port_name, .. } = &caller.upstream;
        format!("which cuts off {name} with the upstream {app}:{port_name}")
    }

    fn callers(&self, target: &PathId) -> Vec<Caller> {
        let calls_of = |upstreams: &BoundUpstreams, app: Option<&PathId>| {
            let to_target = upstreams.values().filter(|it| it.app == target.as_str());
            Vec::from_iter(to_target.map(|it| Caller {
                upstream: it.clone(),
                app: app.cloned(),
            }))
        };
        let instances = self.instances.values().filter(|it| it.is_active());
        let of_apps = instances.flat_map(|it| calls_of(&it.labels.upstreams, Some(it.app())));
        let state = &self.newest_state;
        let tasks = JOBS
            .current(state)
            .into_iter()
            .flat_map(|it| state.tasks_of(it));
        let of_jobs = tasks
            .filter(|it| !it.is_terminal())
            .filter_map(|it| upstreams::from_task(&TaskInfo::decode(it.info.to_bytes()).ok()?).ok())
            .flat_map(|it| calls_of(&it, None));
        of_apps.chain(of_jobs).collect()
    }
}
