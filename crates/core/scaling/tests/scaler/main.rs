//! The fixture of the tests of agent groups: the real scaler beside the allocator and both engines, with a scripted
//! provider of machines.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod day;
mod guarantees;
mod orphans;
mod rules;
mod unreadable;

use regency_api::scaling::GroupList;
use regency_resources::parse;
use regency_scaling::program::{Operation, ProgramCall, ProgramError, ProgramSettings};
use regency_scaling::{MachineName, Scaler, request};
use regency_scripted::cluster::Fixture;
use regency_scripted::cluster::agent_info;
use regency_scripted::cluster::app;
use regency_scripted::pools::Pools;
use regency_services::{AcceptedRoles, evacuation};
use regency_state::RegisterAgent;
use regency_state::model::AgentSpec;
use regency_state::{Command, DocumentWrite, WriteDocuments};
use regency_types::ClusterTime;
use regency_types::{AgentEpoch, AgentId, BootId};
use regency_types::{DurationMs, TaskState, WallTime};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ROUND_SECONDS: u64 = 5;
const PROGRAM: ProgramSettings<'_> = ProgramSettings {
    cluster: "test",
    boot_timeout: DurationMs::from_secs(900),
    calls_max: 16,
};

struct CloudMachine {
    call: ProgramCall,
    created: ClusterTime,
    agent: Option<AgentId>,
}

struct Cloud {
    pools: Pools,
    scaler: Scaler,
    program: Option<ProgramSettings<'static>>,
    status: GroupList,
    machines: BTreeMap<MachineName, CloudMachine>,
    n_created: usize,
    boot_seconds: u64,
    /// The resources that agents have, whatever their template says.
    real_resources: Option<&'static str>,
    /// The result of a call that is not carried out.
    fault: fn(&ProgramCall) -> Option<Result<String, ProgramError>>,
}

impl Cloud {
    /// No agents, and the group `g` of machines with four cpus.
    fn new(settings: Value) -> Self {
        let mut cloud = Self {
            pools: Pools::new(0, json!({})),
            scaler: Scaler::new(0),
            program: Some(PROGRAM),
            status: GroupList::default(),
            machines: BTreeMap::new(),
            n_created: 0,
            boot_seconds: 60,
            real_resources: None,
            fault: |_| None,
        };
        cloud.set(
            "g",
            json!({"resources": "cpus:4;mem:1000;disk:100;ports:[8000-8099]", "max": 20}),
        );
        cloud.set("g", settings);
        cloud
    }

    fn set(&mut self, group: &str, settings: Value) {
        let write = request::set(
            self.pools.state(),
            group,
            &serde_json::from_value(settings).unwrap(),
            1000,
        );
        self.write(write.unwrap());
    }

    fn write(&mut self, write: DocumentWrite) {
        self.pools
            .jobs
            .commit(Command::WriteDocuments(WriteDocuments {
                writes: vec![write],
            }));
    }

    fn elect(&mut self) {
        self.pools.elect();
        self.scaler = Scaler::new(self.pools.state().term().unwrap().term.0.into());
    }

    /// Returns the number of machines afterwards.
    fn pass(&mut self, seconds: u64) -> usize {
        (0..seconds / ROUND_SECONDS).for_each(|_| self.step());
        self.machines.len()
    }

    fn step(&mut self) {
        self.boot();
        self.pools.step(ROUND_SECONDS);
        let round = self.decide();
        self.status = round.status;
        for command in round.commands {
            let Fixture { state, now, .. } = &mut self.pools.jobs.cluster;
            let verdict = state
                .apply(&regency_state::Proposal {
                    proposed_at: *now,
                    wall: WallTime(now.0),
                    command,
                })
                .verdict;
            assert!(
                matches!(
                    verdict,
                    Ok(_) | Err(regency_state::Refusal::DocumentChanged(_))
                ),
                "{verdict:?}"
            );
        }
        let Fixture {
            state, attached, ..
        } = &mut self.pools.jobs.cluster;
        attached.retain(|it| state.agent(it).is_some());
        for call in round.calls {
            let result = (self.fault)(&call).unwrap_or_else(|| Ok(self.carry_out(&call)));
            self.scaler.record_call_result(&call.operation, result);
        }
    }

    fn decide(&mut self) -> regency_scaling::ScalerRound {
        let Fixture {
            state,
            catalog,
            engine,
            planner,
            attached,
            now,
            ..
        } = &self.pools.jobs.cluster;
        let apps = engine.waiting();
        let mut pending = apps
            .map(|it| it.pending_tasks(catalog, None))
            .unwrap_or_default();
        pending.extend(self.pools.jobs.view().pending_tasks());
        let inputs = regency_scaling::ScalerInputs {
            on_every_agent: &[],
            state,
            is_attached: &|it| attached.contains(it),
            is_pool_idle: &|it| !planner.paused_lenders().contains(it),
            runs: &regency_jobs::planning::active_runs(&self.pools.jobs.catalog),
            pending: &pending,
            replacements: &|it| evacuation::replacements(catalog, it, AcceptedRoles::Any, None),
            program: self.program,
            now: *now,
        };
        self.scaler.round(inputs)
    }

    fn carry_out(&mut self, call: &ProgramCall) -> String {
        match &call.operation {
            Operation::Create(name) if !self.machines.contains_key(name) => {
                self.n_created += 1;
                self.machines.insert(
                    name.clone(),
                    CloudMachine {
                        call: call.clone(),
                        created: self.pools.now(),
                        agent: None,
                    },
                );
            }
            Operation::Destroy(name) => {
                let agent = self.machines.remove(name).and_then(|it| it.agent);
                assert!(
                    agent.is_none_or(|it| self.pools.state().is_gone(&it)),
                    "{name} was destroyed with its agent"
                );
            }
            _ => {}
        }
        self.machines
            .keys()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    }

    fn boot(&mut self) {
        let now = self.pools.now();
        let due = self.machines.iter_mut().filter(|(_, it)| {
            it.agent.is_none() && now.since(it.created).0 / 1000 >= self.boot_seconds
        });
        for (name, machine) in due {
            let environment = &machine.call.environment;
            let spec = AgentSpec {
                info: agent_info(&environment["MACHINE_ATTRIBUTES"]).into(),
                hostname: format!("{name}.example"),
                address: format!("{name}:5051"),
                total: parse::resources(
                    self.real_resources
                        .unwrap_or(&environment["MACHINE_RESOURCES"]),
                    "*",
                )
                .unwrap(),
                version: String::new(),
                abilities: Vec::new(),
            };
            let epoch = AgentEpoch(1000 + u128::from(self.pools.state().counters().agent));
            self.pools
                .jobs
                .commit(Command::RegisterAgent(RegisterAgent {
                    epoch,
                    boot: BootId(1),
                    spec,
                }));
            machine.agent = self
                .pools
                .state()
                .agent_of_epoch(epoch)
                .map(|it| it.id.clone());
            self.pools
                .jobs
                .cluster
                .attached
                .extend(machine.agent.clone());
        }
    }

    fn n_serving(&self) -> usize {
        self.pools
            .jobs
            .cluster
            .tasks("web")
            .iter()
            .filter(|it| it.state == TaskState::Running)
            .count()
    }

    #[track_caller]
    fn assert_reports(&self, words: &str) {
        assert!(
            json!(self.status).to_string().contains(words),
            "{:#?}",
            self.status
        );
    }
}
