//! The container features that this agent supports, derived from its isolators and from Docker. They are advertised to
//! the masters, which refuse tasks that need others.

use std::collections::BTreeSet;

use regency_wire::abilities::Ability;

use super::isolation::{Isolation, Isolator};

/// The ability that each isolator provides.
const ABILITY_BY_ISOLATOR: [(Isolator, Ability); 4] = [
    (Isolator::PosixRlimits, Ability::Rlimits),
    (Isolator::LinuxCapabilities, Ability::Capabilities),
    (Isolator::NamespacesIpc, Ability::Ipc),
    (Isolator::FilesystemLinux, Ability::Volumes),
];

/// The abilities of an agent with this isolation, with or without Docker.
pub(crate) fn supported(isolation: &Isolation, has_docker: bool) -> BTreeSet<Ability> {
    // Every agent has these. `Members` stands for init steps and sidecars.
    let mut abilities = BTreeSet::from([
        Ability::SecretFiles,
        Ability::ConfigFiles,
        Ability::Members,
        Ability::Expansion,
    ]);
    for (isolator, ability) in ABILITY_BY_ISOLATOR {
        if isolation.has(isolator) {
            abilities.insert(ability);
        }
    }
    if isolation.has(Isolator::CgroupsCpu) && isolation.has(Isolator::CgroupsMem) {
        abilities.insert(Ability::Limits);
    }
    if has_docker {
        abilities.extend([
            Ability::Docker,
            Ability::DockerExecutors,
            Ability::Images,
            Ability::VolumeDrivers,
            Ability::MemberNetworks,
        ]);
    }
    if !isolation.has_explicit_isolators() {
        // Without `--isolation`, the agent accepts tasks that set rlimits, capabilities, seccomp or IPC, and ignores
        // those settings, as Mesos does. They are advertised so that the masters do not refuse such tasks.
        abilities.extend(Ability::IGNORED_WITHOUT_ISOLATOR);
    }
    abilities
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_without_the_isolation_flag_keeps_its_earlier_abilities() {
        let abilities = supported(&Isolation::measuring(), false);
        assert_eq!(
            abilities,
            Ability::IGNORED_WITHOUT_ISOLATOR
                .into_iter()
                .chain([
                    Ability::SecretFiles,
                    Ability::ConfigFiles,
                    Ability::Members,
                    Ability::Expansion
                ])
                .collect()
        );
    }
}
