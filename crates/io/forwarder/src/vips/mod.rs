//! Virtual addresses. The kernel translates them to stable ports, so nothing listens on a VIP's own port.
//!
//! A *stable port* is a local port that is forwarded to the instances of an app. A *numeric* VIP gives its address
//! itself; a *named* one gets an address in `--vip-range`. This module decides the rules, and the *installer* task
//! writes them to nftables.

mod installer;
mod ranges;
mod ruleset;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use regency_api::endpoints::Vip;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) use self::ranges::VipRanges;
use self::ruleset::Ruleset;
use crate::link::Gateway;
use crate::supervisor::PortTarget;

/// The reason that a VIP gets no rule.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum VipError {
    #[error("start regency discovery with --vip-range")]
    NoRange,
    #[error("it is outside of --vip-range")]
    OutOfRange,
    #[error("a named VIP has that address")]
    Taken,
    /// A rule would lead to the process that occupies the port.
    #[error("its stable port {0} is not bound")]
    Unbound(u16),
}

struct InstallerHandle {
    rulesets: watch::Sender<Ruleset>,
    outcome: watch::Receiver<installer::InstallOutcome>,
    task: JoinSet<()>,
}

impl InstallerHandle {
    fn spawn(ruleset: Ruleset) -> Self {
        let rulesets = watch::Sender::new(ruleset);
        let (reporter, outcome) = watch::channel(Ok(Vec::new()));
        let mut task = JoinSet::new();
        task.spawn(installer::run(rulesets.subscribe(), reporter));
        Self {
            rulesets,
            outcome,
            task,
        }
    }
}

pub(crate) struct Vips {
    ranges: Option<VipRanges>,
    installer: Option<InstallerHandle>,
    /// The VIPs that got no rule, each with the reason.
    omitted: Vec<(Vip, VipError)>,
}

impl Vips {
    pub(crate) fn new(ranges: Option<VipRanges>) -> Self {
        Self {
            ranges,
            installer: None,
            omitted: Vec::new(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.ranges.is_some()
    }

    /// Has the rules replaced in the background. `targets` is keyed by stable port, `unbound` has those that could not
    /// be bound, and `gateways` are this machine's addresses on bridges of containers.
    pub(crate) fn update(
        &mut self,
        targets: &BTreeMap<u16, PortTarget>,
        unbound: &BTreeSet<u16>,
        gateways: Vec<Gateway>,
    ) {
        let ports = self.assign_addresses(targets, unbound);
        let Some(ranges) = self.ranges.clone() else {
            return;
        };
        let ruleset = Ruleset {
            ranges,
            gateways,
            ports,
        };
        match &self.installer {
            Some(installer) if *installer.rulesets.borrow() == ruleset => {}
            Some(installer) => drop(installer.rulesets.send_replace(ruleset)),
            None => self.installer = Some(InstallerHandle::spawn(ruleset)),
        }
    }

    /// Returns the stable port of each VIP that can work, and notes the others.
    fn assign_addresses(
        &mut self,
        targets: &BTreeMap<u16, PortTarget>,
        unbound: &BTreeSet<u16>,
    ) -> BTreeMap<SocketAddrV4, u16> {
        let vips = targets
            .iter()
            .filter_map(|(&port, target)| Some((target.vip.as_ref()?, port)));
        let mut vips = Vec::from_iter(vips);
        // Named VIPs take their addresses first: a numeric VIP must never get the connections of a named one, even of
        // one that does not work.
        vips.sort_by_key(|(vip, _)| matches!(vip, Vip::Numeric { .. }));
        let mut taken = BTreeSet::new();
        let mut ports = BTreeMap::new();
        self.omitted.clear();
        for (vip, port) in vips {
            match self.claim_address(vip, &mut taken) {
                Ok(_) if unbound.contains(&port) => {
                    self.omitted.push((vip.clone(), VipError::Unbound(port)));
                }
                Ok(address) => {
                    ports.insert(address, port);
                }
                Err(error) => self.omitted.push((vip.clone(), error)),
            }
        }
        ports
    }

    /// Returns the address of `vip`, and adds that address to `taken`.
    fn claim_address(
        &self,
        vip: &Vip,
        taken: &mut BTreeSet<SocketAddrV4>,
    ) -> Result<SocketAddrV4, VipError> {
        let ranges = self.ranges.as_ref().ok_or(VipError::NoRange)?;
        let address = ranges.address(vip).ok_or(VipError::OutOfRange)?;
        let was_free = taken.insert(address);
        if !was_free {
            return Err(VipError::Taken);
        }
        Ok(address)
    }

    /// Whether the rules for a gateway are about to be installed.
    pub(crate) fn has_pending_rules(&self, gateway: Gateway) -> bool {
        let Some(installer) = &self.installer else {
            return false;
        };
        let outcome = installer.outcome.borrow();
        outcome
            .as_ref()
            .is_ok_and(|installed| !installed.contains(&gateway))
    }

    /// Stops the installer, and leaves the rules as they are.
    pub(crate) async fn stop(&mut self) {
        self.omitted.clear();
        if let Some(mut installer) = self.installer.take() {
            installer.task.shutdown().await;
        }
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        let failure = self.installer.as_ref().and_then(|installer| {
            let outcome = installer.outcome.borrow();
            Some(format!("VIPs do not work: {}", outcome.as_ref().err()?))
        });
        let omitted = self.omitted.iter().map(|(vip, error)| match vip {
            Vip::Named { name, port, .. } => format!("VIP /{name}:{port} does not work: {error}"),
            Vip::Numeric { address, port } => {
                format!("VIP {address}:{port} does not work: {error}")
            }
        });
        failure.into_iter().chain(omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vip_leads_only_to_its_own_bound_port() {
        let numeric = |address: &str| Vip::Numeric {
            address: address.parse().unwrap(),
            port: 80,
        };
        let named = Vip::Named {
            name: "db".to_owned(),
            offset: 257,
            port: 80,
        };
        let all = [
            numeric("198.18.1.1"),
            named,
            numeric("192.0.2.1"),
            numeric("192.0.2.2"),
        ];
        let targets = all.map(|vip| PortTarget {
            backends: Vec::new(),
            vip: Some(vip),
        });
        let mut vips = Vips::new(Some("198.18.0.0/16,192.0.2.1/32".parse().unwrap()));
        let ports = vips.assign_addresses(&(1..).zip(targets).collect(), &[2].into());
        assert_eq!(ports, [("192.0.2.1:80".parse().unwrap(), 3)].into());
        let errors = Vec::from_iter(vips.omitted.into_iter().map(|(_, error)| error));
        assert_eq!(
            errors,
            [VipError::Unbound(2), VipError::Taken, VipError::OutOfRange]
        );
    }
}
