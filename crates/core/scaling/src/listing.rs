//! The machines that exist according to the *listings*: the output of `list` of the operator's machine program.
//!
//! Each listing is compared with the machine records in the replicated state, which are `snapshot.members`.
//! A listed machine without a record is *adopted* if its agent names a group, and is an *orphan* otherwise.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::model::Agent;
use regency_types::DurationMs;

use crate::ScalerInputs;
use crate::call_log::{CallLog, MachineListing};
use crate::document::MachinePhase;
use crate::name::{GroupName, MachineName, cluster_in_machine_name};
use crate::program::{Operation, ProgramSettings};
use crate::snapshot::GroupSnapshot;

/// An unreachable agent is marked gone when so many listings in a row lack its machine.
const ABSENCES_MAX: u32 = 2;
/// The lag of a cloud's listings: a machine may be missing for this long after its agent
/// registered.
const LISTING_LAG: DurationMs = DurationMs::from_secs(60);

/// The leader's knowledge of the machines that exist.
#[derive(Debug, Default)]
pub(crate) struct ListedMachines {
    /// The listed machines that have no record.
    unrecorded: BTreeSet<MachineName>,
    last_listing_had_recorded_machine: bool,
    /// For each recorded machine that is missing, the number of consecutive listings without it.
    absences: BTreeMap<MachineName, u32>,
}

impl ListedMachines {
    /// Takes a new listing out of `calls`. If the listing is rejected, its call ends as a failure.
    pub(crate) fn update(
        &mut self,
        calls: &mut CallLog,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
    ) {
        if let Some(listing) = calls.unchecked_listing.take() {
            let failure = self
                .accept_listing(inputs, program, snapshot, &listing)
                .err();
            calls.end(&Operation::List, failure.map(|error| error.to_string()));
        }
        for member in &snapshot.members {
            self.unrecorded.remove(&member.name);
        }
    }

    /// Counts the recorded machines that a listing lacks. The listing is rejected if one of them has a connected agent,
    /// and `LISTING_LAG` cannot explain that.
    fn accept_listing(
        &mut self,
        inputs: &ScalerInputs<'_>,
        program: ProgramSettings<'_>,
        snapshot: &GroupSnapshot<'_>,
        listing: &MachineListing,
    ) -> Result<(), ListingError> {
        // A rejected listing leaves `self.absences` empty, so the counts start again.
        let earlier_absences = std::mem::take(&mut self.absences);
        let listed = parse_listing(&listing.output, program.cluster)?;
        let mut absences = BTreeMap::new();
        for member in snapshot
            .members
            .iter()
            .filter(|member| !listed.contains(&member.name))
        {
            // A machine is expected in the listing only once it has an agent, and its record says so.
            let Some(agent) = member.agent else {
                continue;
            };
            if member.record.phase == MachinePhase::Requested {
                continue;
            }
            if !(inputs.is_attached)(&agent.id) {
                let n_earlier_absences = earlier_absences.get(&member.name).copied().unwrap_or(0);
                absences.insert(member.name.clone(), n_earlier_absences + 1);
            } else if listing.began.since(member.record.since) > LISTING_LAG {
                return Err(ListingError::MachineMissing(member.name.clone()));
            }
        }
        self.last_listing_had_recorded_machine = snapshot
            .members
            .iter()
            .any(|member| listed.contains(&member.name));
        // `update` then removes the machines that have a record.
        self.unrecorded = listed;
        self.absences = absences;
        Ok(())
    }

    /// The listed machines that have no record, and cannot be adopted.
    pub(crate) fn orphans<'i>(
        &'i self,
        snapshot: &'i GroupSnapshot<'_>,
    ) -> impl Iterator<Item = &'i MachineName> {
        self.unrecorded.iter().filter(|name| {
            let agent = snapshot.agents_without_record.get(*name);
            let is_adoptable = agent.is_some_and(|agent| snapshot.group_named_by(agent).is_some());
            !is_adoptable && !snapshot.unreadable_machines.contains(*name)
        })
    }

    /// The listed machines without a record whose agent names a group, each with that agent and group.
    pub(crate) fn adoptable_machines<'i>(
        &'i self,
        snapshot: &'i GroupSnapshot<'i>,
    ) -> impl Iterator<Item = (&'i MachineName, &'i Agent, &'i GroupName)> {
        self.unrecorded.iter().filter_map(move |name| {
            let agent = *snapshot.agents_without_record.get(name)?;
            Some((name, agent, snapshot.group_named_by(agent)?))
        })
    }

    /// Whether the listings are reason enough to mark an agent gone. That requires that the agent is unreachable or
    /// down, that `ABSENCES_MAX` listings in a row lack its machine, and that it has no persistent volumes. Normally
    /// there must also be no sign of a network partition.
    pub(crate) fn justify_marking_gone(
        &self,
        snapshot: &GroupSnapshot<'_>,
        name: &MachineName,
        agent: &Agent,
    ) -> bool {
        let is_unlisted = self
            .absences
            .get(name)
            .is_some_and(|count| *count >= ABSENCES_MAX);
        let counts_as_reachable = agent.is_registered();
        if counts_as_reachable || !is_unlisted {
            return false;
        }
        // While a partition is suspected, the agent is kept, because its machine may still run.
        //
        // The exception is an agent that has not connected since the cluster was restored from a backup. All machines
        // of an old backup may really be gone, and their records would otherwise block the group for ever. A mistake is
        // tolerable here, because the scaler does not destroy the machine of such an agent.
        let is_unseen_since_restore = agent.awaits_inventory;
        if self.suggest_partition(snapshot) && !is_unseen_since_restore {
            return false;
        }
        // Marking an agent gone would give up its persistent volumes.
        agent.checkpointed.persistent_volumes().is_empty()
    }

    /// If all machines and many agents vanish together, the masters are probably cut off from them.
    fn suggest_partition(&self, snapshot: &GroupSnapshot<'_>) -> bool {
        let are_several_absent = self.absences.len() > 1;
        snapshot.has_many_disconnected_agents
            && !self.last_listing_had_recorded_machine
            && are_several_absent
    }
}

/// The reason why the output of `list` is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum ListingError {
    #[error("it printed '{0:.80}', which is not a name that 'create' was given")]
    NameInvalid(String),
    #[error("it left out {0}, whose agent is connected")]
    MachineMissing(MachineName),
}

/// The machines of `cluster` in the output of `list`. Those of other clusters are skipped.
fn parse_listing(output: &str, cluster: &str) -> Result<BTreeSet<MachineName>, ListingError> {
    let mut listed = BTreeSet::new();
    for word in output.split_whitespace() {
        let listed_cluster = cluster_in_machine_name(word)
            .ok_or_else(|| ListingError::NameInvalid(word.to_owned()))?;
        if listed_cluster == cluster {
            listed.insert(word.into());
        }
    }
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::name::machine_name;

    #[test]
    fn a_listing_has_only_names_of_machines_and_only_ours_count() {
        let ours = machine_name("prod", 1 << 20);
        let theirs = machine_name("prod-eu", u64::MAX);
        assert_eq!(ours.as_str(), "prod-000000000010");
        let listed = parse_listing(&format!("{ours}\t{theirs}\r\n\n"), "prod");
        assert_eq!(listed, Ok([ours].into()));
        for nonsense in ["None", "prod-db", "[\"prod-000000000010", "Error: expired"] {
            assert!(parse_listing(nonsense, "prod").is_err(), "{nonsense}");
        }
    }
}
