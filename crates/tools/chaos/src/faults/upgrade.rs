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
type OldAndNew = (Vec<Member>, Vec<Member>);

impl<D: Driver> FaultInjector<'_, D> {
    /// Upgrades a member, or returns a master to the old program while another one still runs it.
    pub(super) async fn upgrade(&mut self, random_bits: u64) -> anyhow::Result<FaultEffect> {
        let by_program = |members: Vec<Member>| -> OldAndNew {
            members
                .into_iter()
                .partition(|member| self.driver.is_old(*member))
        };
        let masters = by_program(self.members_of_kind(Kind::Master));
        let agents = by_program(self.members_of_kind(Kind::Agent));
        let Some((member, to_old)) = choose_restart(&masters, &agents, random_bits) else {
            return Ok(FaultEffect::none("all members run the new program"));
        };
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
}

/// Returns the member to restart, with `true` if it is to get the old program. Returns `None` once all members run the
/// new program.
///
/// Three random decisions are drawn from the one number `random_bits`: agent or master, upgrade or downgrade, and which
/// member. The number is divided after each decision, because otherwise the next decision would depend on the same
/// remainder.
fn choose_restart(
    (old_masters, new_masters): &OldAndNew,
    (old_agents, _): &OldAndNew,
    random_bits: u64,
) -> Option<(Member, bool)> {
    let prefers_agent = random_bits.is_multiple_of(AGENT_UPGRADE_ONE_OF);
    let random_bits = random_bits / AGENT_UPGRADE_ONE_OF;
    if prefers_agent && !old_agents.is_empty() {
        // Agents never go back: an older one cannot read newer checkpoints.
        let to_old = false;
        return one_of(old_agents, random_bits).map(|agent| (agent, to_old));
    }
    let is_last_old_master = old_masters.len() == 1 && !new_masters.is_empty();
    let to_old = is_last_old_master && !random_bits.is_multiple_of(LAST_UPGRADE_ONE_OF);
    let candidates = if to_old {
        new_masters
    } else if old_masters.is_empty() {
        old_agents
    } else {
        old_masters
    };
    let random_bits = random_bits / LAST_UPGRADE_ONE_OF;
    one_of(candidates, random_bits).map(|member| (member, to_old))
}

fn one_of(all: &[Member], random_bits: u64) -> Option<Member> {
    let n = all.len() as u64;
    let nth = usize::try_from(random_bits.checked_rem(n)?).ok()?;
    all.get(nth).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_goes_back_only_while_another_one_is_old_and_all_are_new_in_the_end() {
        let mut masters: Vec<Member> = (1..=3).map(Member::master).collect();
        let mut old = (masters.split_off(1), masters);
        let mut agents = ((1..=2).map(Member::agent).collect(), Vec::new());
        let mut back = 0;
        let mut steps = 0;
        while let Some((member, to_old)) = choose_restart(&old, &agents, steps * 7_919) {
            let (from, to) = match (member.kind, to_old) {
                (Kind::Master, false) => (&mut old.0, &mut old.1),
                (Kind::Master, true) => {
                    assert!(!old.0.is_empty(), "the level has risen");
                    back += 1;
                    (&mut old.1, &mut old.0)
                }
                (Kind::Agent, false) => (&mut agents.0, &mut agents.1),
                (Kind::Agent, true) => panic!("{member} cannot read its checkpoints"),
            };
            from.retain(|one| *one != member);
            to.push(member);
            steps += 1;
            assert!(steps < 1_000, "{old:?}, {agents:?}");
        }
        assert!(back > 0);
        assert_eq!((old.1.len(), agents.1.len()), (3, 2));
    }
}
