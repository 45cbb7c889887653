//! Mixed-version clusters in chaos runs: assignment of this binary or an earlier release to each member.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::Context;
use regency_chaos::driver::{Kind, Member};
use regency_chaos::run::RunPlan;
use regency_chaos::sick_machine::SICK_AGENT;
use regency_local::{Cluster, MemberKind};

#[derive(Debug, Clone, Copy)]
pub(super) enum ProgramVersion {
    Old,
    New,
}

/// The two binaries, and the members that run the earlier release.
#[derive(Debug, Default)]
pub(super) struct Programs {
    /// This program.
    new: PathBuf,
    pub(super) old: Option<PathBuf>,
    /// Members that run the old program.
    pub(super) old_members: BTreeSet<Member>,
}

impl Programs {
    /// Sets the old program for the members that start with it.
    pub(super) fn for_plan(plan: &RunPlan, cluster: &mut Cluster) -> anyhow::Result<Self> {
        let mut programs = Self {
            new: plan.program.clone(),
            ..Self::default()
        };
        let Some(old) = &plan.old else {
            return Ok(programs);
        };
        programs.old = Some(old.program.clone());
        let masters = (1..=old.masters).map(|id| Member::master(u64::from(id)));
        let agents = (1..=plan.scenario.agents).map(|id| Member::agent(u64::from(id)));
        let is_sick = |member: &Member| *member == SICK_AGENT && plan.scenario.has_sick_agent();
        for member in masters.chain(agents).filter(|it| !is_sick(it)) {
            programs.assign(cluster, member, ProgramVersion::Old)?;
        }
        Ok(programs)
    }

    /// Selects the old or the new binary for the next start of a member.
    pub(super) fn assign(
        &mut self,
        cluster: &mut Cluster,
        member: Member,
        version: ProgramVersion,
    ) -> anyhow::Result<()> {
        let program = match version {
            ProgramVersion::Old => self.old.as_deref().context("no old program")?,
            ProgramVersion::New => &self.new,
        };
        let kind = match member.kind {
            Kind::Master => MemberKind::Master,
            Kind::Agent => MemberKind::Agent,
        };
        cluster.set_program(kind, u16::try_from(member.id)?, program)?;
        match version {
            ProgramVersion::Old => self.old_members.insert(member),
            ProgramVersion::New => self.old_members.remove(&member),
        };
        Ok(())
    }
}
