//! The `upgrade` fault: restarts members one at a time with the new or the old release.

use super::{FaultEffect, FaultInjector};
use crate::driver::{Driver, Kind, Member, ProcessState};
use crate::finding::ensure_or_finding;

/// Once all masters run the new program, the feature level rises and none can go back. To keep the versions mixed for
/// longer, the last old master is upgraded only once in this many tries; otherwise a new master is downgraded.
const LAST_UPGRADE_ONE_OF: u64 = 12;
/// An agent is preferred to a master once in this many tries.
const AGENT_UPGRADE_ONE_OF: u64 = 3;

/// The members that run the old program, and those that run the new one.
#[derive(Debug)]
struct MembersByProgram {
    old: Vec<Member>,
    new: Vec<Member>,
}

/// A member to restart, with the old program or the new one.
struct Restart {
    member: Member,
    to_old: bool,
}

impl<D: Driver> FaultInjector<'_, D> {
    /// Upgrades a member, or returns a master to the old program while another one still runs it.
    pub(super) async fn upgrade(&mut self, random_bits: u64) -> anyhow::Result<FaultEffect> {
        let masters = self.members_by_program(Kind::Master);
        let agents = self.members_by_program(Kind::Agent);
        let Some(Restart { member, to_old }) = choose_restart(&masters, &agents, random_bits)
        else {
            return Ok(FaultEffect::none("all members run the new program"));
        };
        self.begin_absence(&[member], "restart");
        let pid = self.driver.pid(member);
        if member.kind == Kind::Master {
            self.record.count_restart(member.id);
        }
        self.driver.change_program(member, to_old).await?;
        self.record.set_old_program(member, to_old);
        let runs = self.wait_for_state(member, ProcessState::Runs).await?;
        let program = if to_old { "old" } else { "new" };
        ensure_or_finding(runs, || {
            format!("{member} was started with the {program} program, but does not run")
        })?;
        Ok(FaultEffect {
            targets: vec![member.to_string()],
            n_observed_effects: u64::from(self.driver.pid(member) != pid),
            evidence: format!("{member} now runs the {program} program"),
        })
    }

    fn members_by_program(&self, kind: Kind) -> MembersByProgram {
        let members = self.members_of_kind(kind).into_iter();
        let (old, new) = members.partition(|member| self.driver.is_old(*member));
        MembersByProgram { old, new }
    }
}

/// Returns `None` once all members run the new program.
fn choose_restart(
    masters: &MembersByProgram,
    agents: &MembersByProgram,
    random_bits: u64,
) -> Option<Restart> {
    let mut random = RandomDraws(random_bits);
    let prefers_agent = random.once_in(AGENT_UPGRADE_ONE_OF);
    if prefers_agent && !agents.old.is_empty() {
        // Agents never go back: an older one cannot read newer checkpoints.
        return Some(Restart {
            member: random.one_of(&agents.old)?,
            to_old: false,
        });
    }
    let may_upgrade_last_master = random.once_in(LAST_UPGRADE_ONE_OF);
    let is_last_old_master = masters.old.len() == 1 && !masters.new.is_empty();
    let to_old = is_last_old_master && !may_upgrade_last_master;
    let candidates = if to_old {
        &masters.new
    } else if masters.old.is_empty() {
        &agents.old
    } else {
        &masters.old
    };
    let member = random.one_of(candidates)?;
    Some(Restart { member, to_old })
}

/// Independent draws from one random number: each uses the remainder of a division, and leaves the quotient.
struct RandomDraws(u64);

impl RandomDraws {
    fn once_in(&mut self, n: u64) -> bool {
        let is_hit = self.0.is_multiple_of(n);
        self.0 /= n;
        is_hit
    }

    fn one_of(self, all: &[Member]) -> Option<Member> {
        let nth = usize::try_from(self.0.checked_rem(all.len() as u64)?).ok()?;
        all.get(nth).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_goes_back_only_while_another_one_is_old_and_all_are_new_in_the_end() {
        let mut masters = MembersByProgram {
            old: (2..=3).map(Member::master).collect(),
            new: vec![Member::master(1)],
        };
        let mut agents = MembersByProgram {
            old: (1..=2).map(Member::agent).collect(),
            new: Vec::new(),
        };
        let mut back = 0;
        let mut steps = 0;
        while let Some(Restart { member, to_old }) =
            choose_restart(&masters, &agents, steps * 7_919)
        {
            let (from, to) = match (member.kind, to_old) {
                (Kind::Master, false) => (&mut masters.old, &mut masters.new),
                (Kind::Master, true) => {
                    assert!(!masters.old.is_empty(), "the level has risen");
                    back += 1;
                    (&mut masters.new, &mut masters.old)
                }
                (Kind::Agent, false) => (&mut agents.old, &mut agents.new),
                (Kind::Agent, true) => panic!("{member} cannot read its checkpoints"),
            };
            from.retain(|one| *one != member);
            to.push(member);
            steps += 1;
            assert!(steps < 1_000, "{masters:?}, {agents:?}");
        }
        assert!(back > 0);
        assert_eq!((masters.new.len(), agents.new.len()), (3, 2));
    }
}
