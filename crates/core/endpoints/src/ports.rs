//! The leader's upkeep of the table of stable ports.
//!
//! A *stable port* is a port number that leads to the same target on every agent. The target is either an
//! *upstream*, a port of an app that other apps or jobs declare that they call, or a *VIP*, a virtual address
//! from an app's labels. The *users* of a port are the declarations of upstreams that are bound to it.
//!
//! The port of an upstream is allocated by the request that declares it. This module does the rest: it
//! repairs records, frees unused ports, and allocates those of VIPs.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::endpoints::Vip;
use regency_routing::VipHost;
use regency_services::Catalog;
use regency_state::DocumentWrite;
use regency_state::bounds::DocumentLimits;
use regency_wire::upstreams::BoundUpstream;
use regency_workload::restore;
use regency_workload::stable_ports::{
    PortRange, PortRecord, PortTable, PortTarget, UNDECIDED_ROLE,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::vips::{self, DeclaredVip, VipKey};

/// The address of a named VIP is an offset in a /16 network. This is the offset of its last host.
const OFFSET_MAX: u16 = u16::MAX - 1;

/// The writes that bring the table up to date, as many as fit in one log entry. `jobs` must not be of an
/// earlier state than `apps`.
#[must_use]
pub fn port_writes(
    apps: &Catalog,
    jobs: &regency_jobs::Catalog,
    range: PortRange,
) -> Vec<DocumentWrite> {
    let state = apps.newest_state();
    let mut table = PortTable::read(state);
    let job_upstreams: Vec<BoundUpstream> = jobs.upstreams_in_use().collect();
    let mut users: BTreeMap<u16, Vec<&BoundUpstream>> = BTreeMap::new();
    for upstream in apps.upstreams_in_use().chain(&job_upstreams) {
        users.entry(upstream.port).or_default().push(upstream);
    }
    for (port, upstreams) in &users {
        update_record(&mut table, apps, *port, upstreams);
    }
    let (vip_ports, vips_without_port) = find_vip_ports(&table, vips::declared(apps));
    // No port is freed while it may have unknown users: tasks that the agents have not reported yet after
    // the restore of a backup, or an app or job whose stored definition cannot be decoded.
    let are_users_known = !restore::awaits_agents(state)
        && apps.unreadable().chain(jobs.unreadable()).next().is_none();
    if are_users_known {
        let is_in_use = |port: &u16| vip_ports.contains(port) || users.contains_key(port);
        free_unused_ports(&mut table, is_in_use);
    }
    allocate_vips(&mut table, vips_without_port, range);
    let mut writes = table.into_writes();
    writes.truncate(DocumentLimits::FIRST.writes);
    writes
}

/// Updates the record of a port that has users:
///
/// - If it is missing or matches no user, as after a restore, it is rebuilt from the first user.
/// - If its role is undecided because the target app did not exist, it gets the role that is known now.
/// - If any user expects another target, it is marked as contested, and the port is not forwarded.
fn update_record(table: &mut PortTable<'_>, apps: &Catalog, port: u16, users: &[&BoundUpstream]) {
    let stored = table.records().get(&port);
    // The port has a document that cannot be read as a record. It is left as it is.
    if stored.is_none() && !table.is_free(port) {
        return;
    }
    let matching = stored.filter(|record| users.iter().any(|user| record.matches(user)));
    let mut record = matching
        .cloned()
        .unwrap_or_else(|| PortRecord::from_upstream(users[0]));
    if record.role == UNDECIDED_ROLE
        && let PortTarget::App(target) = &record.target
    {
        let decided = users
            .iter()
            .find(|user| user.app == target.app && user.role != UNDECIDED_ROLE);
        let role = decided
            .map(|user| user.role.clone())
            .or_else(|| apps.role_of(&target.app))
            .or_else(|| apps.role_of_orphans(&target.app));
        record.role = role.unwrap_or(record.role);
    }
    record.is_contested = !users.iter().all(|user| record.matches(user));
    if stored != Some(&record) {
        table.put(port, record, None);
    }
}

/// Returns the ports that these VIPs already have, and the VIPs that have none.
fn find_vip_ports(
    table: &PortTable<'_>,
    mut vips: BTreeMap<VipKey, DeclaredVip>,
) -> (BTreeSet<u16>, BTreeMap<VipKey, DeclaredVip>) {
    let mut ports = BTreeSet::new();
    for (port, record) in table.records() {
        if let Some(key) = VipKey::from_record(record)
            && vips.remove(&key).is_some()
        {
            ports.insert(*port);
        }
    }
    (ports, vips)
}

fn free_unused_ports(table: &mut PortTable<'_>, is_in_use: impl Fn(&u16) -> bool) {
    let ports = table.records().keys().copied();
    let unused: Vec<u16> = ports.filter(|port| !is_in_use(port)).collect();
    for port in unused {
        table.remove(port);
    }
}

/// Gives each VIP a stable port, and each named VIP an offset. VIPs of the same role and name share their
/// offset, and so their address.
fn allocate_vips(table: &mut PortTable<'_>, vips: BTreeMap<VipKey, DeclaredVip>, range: PortRange) {
    let mut offsets = BTreeMap::new();
    for record in table.records().values() {
        if let PortTarget::Vip(Vip::Named { name, offset, .. }) = &record.target {
            offsets.insert((record.role.clone(), name.clone()), *offset);
        }
    }
    let mut taken: BTreeSet<u16> = offsets.values().copied().collect();
    for (VipKey { role, host, port }, declared) in vips {
        let vip = match host {
            VipHost::Address(address) => Vip::Numeric { address, port },
            VipHost::Name(name) => {
                let key = (role.clone(), name.clone());
                let new_offset = || take_free_offset(&mut taken, &role, &name);
                let Some(offset) = offsets.get(&key).copied().or_else(new_offset) else {
                    // All offsets are taken. The remaining VIPs get no port.
                    return;
                };
                offsets.insert(key, offset);
                Vip::Named { name, offset, port }
            }
        };
        // The result is ignored: `problems` reports a VIP that gets no port.
        table.allocate(
            PortRecord::new(role, PortTarget::Vip(vip)),
            range,
            declared.author.as_deref(),
        );
    }
}

/// Adds a free offset to `taken`, and returns it. The search starts at a hash of role and name, and wraps around.
fn take_free_offset(taken: &mut BTreeSet<u16>, role: &str, name: &str) -> Option<u16> {
    let hash = xxh3_64(format!("{role} {name}").as_bytes());
    let start = 1 + (hash % u64::from(OFFSET_MAX)) as u16;
    let free = (start..=OFFSET_MAX)
        .chain(1..start)
        .find(|offset| !taken.contains(offset))?;
    taken.insert(free);
    Some(free)
}
