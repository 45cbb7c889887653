//! The comparison of the routes, hosts and virtual IPs (VIPs) at which clients reach two versions of an app.

use std::collections::BTreeSet;
use std::fmt;

use super::{AcceptedRouter, Publication};
use crate::claim::Claim;
use crate::dns::literal_host;
use crate::label::quote;
use crate::registry::NameRegistry;
use crate::traefik::rule::Rule;

impl NameRegistry {
    /// The hosts and VIPs that an app had in `earlier`, and that neither it has in `later` nor another app. Each is a phrase
    /// such as `a route for the host "shop.example"`.
    #[must_use]
    pub fn lost_addresses(&self, [earlier, later]: [&Publication; 2]) -> Vec<String> {
        let is_unrestricted = true;
        let claimants = |claim| {
            self.claimants(claim)
                .map(|app| self.publish(&app, is_unrestricted))
        };
        let lost_hosts = &earlier.routed_hosts() - &later.routed_hosts();
        let mut lost: Vec<String> = lost_hosts
            .iter()
            .filter(|host| {
                !claimants(Claim::Host((*host).clone())).any(|it| it.routed_hosts().contains(*host))
            })
            .map(|host| format!("a route for the host {}", quote(host)))
            .collect();
        // A rule need not name a host.
        if lost_hosts.is_empty() && later.routers.is_empty() && !earlier.routers.is_empty() {
            lost.push("any route".to_owned());
        }
        for vip in &earlier.vips {
            let has_vip = |it: &Publication| {
                it.vips
                    .iter()
                    .any(|it| it.host == vip.host && it.port == vip.port)
            };
            if !has_vip(later) && !claimants(Claim::Vip(vip.host.clone())).any(|it| has_vip(&it)) {
                lost.push(format!("the VIP {}:{}", vip.host, vip.port));
            }
        }
        lost
    }
}

impl Publication {
    /// The first route or VIP of `earlier` that this lacks, or whose middlewares it lacks in part, as a phrase.
    #[must_use]
    pub fn first_loss(&self, earlier: &Self) -> Option<String> {
        let of_routers = earlier.routers.iter().find_map(|old| {
            match self.successors(old).map(|it| it.n_middlewares).max() {
                None => Some(format!("the {old}")),
                Some(n) => (n < old.n_middlewares).then(|| format!("a middleware of the {old}")),
            }
        });
        of_routers.or_else(|| {
            let mut vips = earlier.vips.iter();
            let lost = vips.find(|old| {
                !self
                    .vips
                    .iter()
                    .any(|it| it.host == old.host && it.port == old.port)
            })?;
            Some(format!("the VIP {}:{}", lost.host, lost.port))
        })
    }

    /// Its routers with the name or the rule of `old`.
    fn successors(&self, old: &AcceptedRouter) -> impl Iterator<Item = &AcceptedRouter> {
        self.routers
            .iter()
            .filter(|new| new.key == old.key || (new.rule.is_some() && new.rule == old.rule))
    }

    pub(super) fn routed_hosts(&self) -> BTreeSet<String> {
        self.routers
            .iter()
            .flat_map(AcceptedRouter::hosts)
            .collect()
    }
}

impl AcceptedRouter {
    pub(super) fn hosts(&self) -> BTreeSet<String> {
        let rule = self
            .rule
            .iter()
            .map(|it| Rule::parse(self.key.protocol, it).expect("an accepted rule is valid"));
        rule.flat_map(|it| it.routed_hosts)
            .filter_map(|host| literal_host(&host))
            .collect()
    }
}

impl fmt::Display for AcceptedRouter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.rule {
            Some(rule) => write!(formatter, "route {}", quote(rule)),
            None => self.key.fmt(formatter),
        }
    }
}
