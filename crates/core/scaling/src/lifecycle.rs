//! The next step of each machine, from its record, its agent and the program's listings. A call is made only for a
//! phase that is committed.

use std::collections::BTreeMap;

use regency_state::{Command, DocumentWrite, MarkAgentGone, WriteDocuments};
use regency_types::{ClusterTime, DurationMs};

use crate::ScalerInputs;
use crate::document::{Machine, MachinePhase, ScalingDocument as _};
use crate::name::{GroupName, MachineName};
use crate::program::{
    CallLog, ListingError, MachineListing, Operation, ProgramCall, ProgramSettings, parse_listing,
};
use crate::snapshot::{GroupSnapshot, Member};

/// An unreachable agent is marked gone when so many listings in a row lack its machine.
const ABSENCES_MAX: u32 = 2;
/// Most documents in one entry.
const WRITES_MAX: usize = 500;
/// Listings of clouds lag behind: a machine may be missing for this long after its agent came.
const LISTING_LAG: DurationMs = DurationMs::from_secs(60);

/// The leader's knowledge of the machines that exist.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) calls: CallLog,
    /// The listed machines that are no members, each with the time since which it has had no record.
    unrecorded: BTreeMap<MachineName, ClusterTime>,
    /// For the recorded machines that were not listed, how often in a row.
    absences: BTreeMap<MachineName, u32>,
}

impl Inventory {
    /// Takes over a new listing, unless it cannot be true.
    pub(crate) fn check_listing(
        &mut self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
    ) {
        if let Some(listing) = self.calls.listing.take() {
            let failure = self
                .accept_listing(inputs, program, snapshot, &listing)
                .err();
            self.calls
                .end(&Operation::List, failure.map(|it| it.to_string()));
        }
        for member in &snapshot.members {
            self.unrecorded.remove(&member.name);
        }
        // They stay known, so that one whose record is removed is adopted before its group buys another.
        for name in &snapshot.exempt {
            if let Some(since) = self.unrecorded.get_mut(name) {
                *since = inputs.now;
            }
        }
    }

    fn accept_listing(
        &mut self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
        listing: &MachineListing,
    ) -> Result<(), ListingError> {
        let before = std::mem::take(&mut self.absences);
        let names = parse_listing(&listing.output, program.cluster)?;
        let mut absences = BTreeMap::new();
        for member in snapshot
            .members
            .iter()
            .filter(|it| !names.contains(&it.name))
        {
            let Some(agent) = member
                .agent
                .filter(|_| member.record.phase != MachinePhase::Requested)
            else {
                continue;
            };
            if !(inputs.is_attached)(&agent.id) {
                absences.insert(
                    member.name.clone(),
                    before.get(&member.name).unwrap_or(&0) + 1,
                );
            } else if listing.began.since(member.record.since) > LISTING_LAG {
                return Err(ListingError::MachineMissing(member.name.clone()));
            }
        }
        let since = |name: &MachineName| self.unrecorded.get(name).copied().unwrap_or(inputs.now);
        self.unrecorded = names
            .iter()
            .map(|name| (name.clone(), since(name)))
            .collect();
        self.absences = absences;
        Ok(())
    }

    pub(crate) fn strays<'i>(
        &'i self,
        snapshot: &'i GroupSnapshot<'_>,
    ) -> impl Iterator<Item = &'i MachineName> {
        self.unrecorded.keys().filter(|name| {
            !snapshot.unrecorded.contains_key(*name) && !snapshot.exempt.contains(*name)
        })
    }

    /// Whether this round adopts a machine.
    pub(crate) fn adopts(&self, snapshot: &GroupSnapshot<'_>) -> bool {
        let mut agents = self
            .unrecorded
            .keys()
            .filter_map(|name| snapshot.unrecorded.get(name));
        agents.any(|agent| snapshot.group_named_by(agent).is_some())
    }

    /// The commands that bring records and agents up to date.
    pub(crate) fn transitions(
        &self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
    ) -> Vec<Command> {
        let (state, mut groups) = (inputs.state, snapshot.groups.clone());
        let (mut writes, mut commands) = (Vec::new(), Vec::new());
        for Member {
            name,
            record,
            agent,
        } in &snapshot.members
        {
            let enter = |phase| {
                Machine {
                    phase,
                    since: inputs.now,
                    ..record.clone()
                }
                .put(state, name)
            };
            let group = groups.get_mut(&record.group);
            match (&record.phase, agent) {
                (MachinePhase::Running(id), Some(agent)) if *id == agent.id => {
                    if !agent.is_registered() && self.absences.get(name) >= Some(&ABSENCES_MAX) {
                        commands.push(Command::MarkAgentGone(MarkAgentGone { agent: id.clone() }));
                    }
                }
                (_, Some(agent)) => {
                    writes.push(enter(MachinePhase::Running(agent.id.clone())));
                    if let Some(group) =
                        group.filter(|it| Some(it.template.revision) == record.revision)
                    {
                        group.template.observe(agent);
                        group.boot_failure = None;
                    }
                }
                (MachinePhase::Running(id), None) if state.is_gone(id) => {
                    writes.push(enter(MachinePhase::Destroying))
                }
                // Its agent was forgotten. If the machine exists, it is a stray one.
                (MachinePhase::Running(_), None) => writes.push(Machine::remove(state, name)),
                (MachinePhase::Requested, None)
                    if inputs.now.since(record.since) >= program.boot_timeout =>
                {
                    writes.push(enter(MachinePhase::Destroying));
                    let why = match self.calls.failure(&Operation::Create(name.clone())) {
                        Some(error) => format!("{name} could not be created: {error}"),
                        None => format!(
                            "no agent with the attribute regency_machine:{name} registered within --machine-boot-timeout"
                        ),
                    };
                    if let Some(group) = group {
                        group.boot_failure = Some((inputs.now, why));
                    }
                }
                // A machine that cannot be created must not keep a group from being emptied.
                (MachinePhase::Requested, None) if group.is_none_or(|it| it.max == 0) => {
                    writes.push(enter(MachinePhase::Destroying))
                }
                (MachinePhase::Destroying, None)
                    if self.calls.has_succeeded(&Operation::Destroy(name.clone())) =>
                {
                    writes.push(Machine::remove(state, name));
                }
                (MachinePhase::Requested | MachinePhase::Destroying, None) => {}
            }
        }
        writes.extend(self.records_of_listed(inputs, program, snapshot));
        // Groups first, so that what they learn is not in a later entry than the step that taught it.
        let changed = groups
            .iter()
            .filter(|(name, it)| snapshot.groups[*name] != **it);
        let writes: Vec<_> = changed
            .map(|(name, it)| it.put(state, name))
            .chain(writes)
            .collect();
        commands.extend(writes.chunks(WRITES_MAX).map(|it| {
            Command::WriteDocuments(WriteDocuments {
                writes: it.to_vec(),
            })
        }));
        commands
    }

    /// Adopts the listed machines that have an agent of a group, and gives up those that got no agent in time.
    fn records_of_listed(
        &self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
    ) -> Vec<DocumentWrite> {
        let may_destroy = !snapshot.has_outage && self.calls.has_succeeded(&Operation::List);
        let records = self.unrecorded.iter().filter_map(|(name, since)| {
            let (group, phase) = match snapshot.unrecorded.get(name) {
                _ if snapshot.exempt.contains(name) => return None,
                Some(agent) => (
                    snapshot.group_named_by(agent)?.clone(),
                    MachinePhase::Running(agent.id.clone()),
                ),
                None if may_destroy && inputs.now.since(*since) >= program.boot_timeout => {
                    (GroupName::from(""), MachinePhase::Destroying)
                }
                None => return None,
            };
            Some(
                Machine {
                    group,
                    revision: None,
                    phase,
                    since: inputs.now,
                }
                .put(inputs.state, name),
            )
        });
        records.collect()
    }
}

/// The calls that the records ask for.
pub(crate) fn needed_calls(snapshot: &GroupSnapshot<'_>) -> Vec<ProgramCall> {
    let of_machines = snapshot
        .members
        .iter()
        .filter(|it| it.agent.is_none())
        .filter_map(|Member { name, record, .. }| {
            let mut environment = BTreeMap::from([("MACHINE_GROUP", record.group.to_string())]);
            let operation = match record.phase {
                MachinePhase::Running(_) => return None,
                MachinePhase::Destroying => Operation::Destroy(name.clone()),
                MachinePhase::Requested => {
                    let template = &snapshot.groups.get(&record.group)?.template;
                    environment.insert("MACHINE_RESOURCES", template.resources.clone());
                    environment.insert(
                        "MACHINE_ATTRIBUTES",
                        template.attributes_for(&record.group, name),
                    );
                    Operation::Create(name.clone())
                }
            };
            Some(ProgramCall {
                operation,
                environment,
            })
        });
    of_machines
        .chain([ProgramCall {
            operation: Operation::List,
            environment: BTreeMap::new(),
        }])
        .collect()
}
