//! A framework outside the masters, which launches tasks of one cpu and may hold the offers that it does not use.

use bytes::Bytes;
use regency_resources::parse;
use regency_state::{
    AcceptOffers, AcknowledgeUpdate, Command, DeclineOffers, LaunchSpec, Operation, TaskSpec,
};
use regency_types::{DurationMs, FrameworkId, StreamId};
use regency_workload::framework::JOBS;

use super::definitions::OUTSIDE_POOL;
use super::world::World;
use crate::builtin;

const NAME: &str = "spark";

#[derive(Default)]
pub(super) struct OutsideFramework {
    id: Option<FrameworkId>,
    pub(super) n_wanted: usize,
    pub(super) holds_offers: bool,
}

impl World {
    pub(super) fn run_outside(&mut self) {
        let Some(mut outside) = self.outside.take_if(|_| !self.masters.is_isolated) else {
            return;
        };
        if outside
            .id
            .as_ref()
            .is_none_or(|it| !self.masters.leader.connected.contains(it))
        {
            outside.id = Some(self.subscribe_outside(outside.id.clone()));
        }
        let state = &self.masters.state;
        let framework = state.framework(outside.id.as_ref().unwrap()).unwrap();
        let acknowledgements = state.tasks_of(framework).filter_map(|task| {
            Some(AcknowledgeUpdate {
                uuid: task.unacked.as_ref()?.uuid,
                task: task.key.clone(),
                agent: task.agent.clone(),
            })
        });
        let mut commands: Vec<_> = acknowledgements.map(Command::AcknowledgeUpdate).collect();
        for offer in framework.offers.iter().filter_map(|it| state.offer(*it)) {
            let resources =
                (outside.n_wanted > 0).then(|| parse::resources("cpus:1", "*").unwrap());
            if let Some(resources) = resources.filter(|it| offer.resources.contains(it)) {
                outside.n_wanted -= 1;
                let task = TaskSpec {
                    task: format!("{NAME}-{:x}", self.rng.number()).parse().unwrap(),
                    agent: offer.agent.clone(),
                    name: NAME.to_owned(),
                    resources,
                    info: Bytes::new(),
                    executor: None,
                };
                commands.push(Command::AcceptOffers(AcceptOffers {
                    framework: framework.id.clone(),
                    offers: vec![Some(offer.id)],
                    operations: vec![Operation::Launch(vec![LaunchSpec::Valid(task)])],
                    refuse_for: DurationMs(0),
                    content_digest: 0,
                }));
            } else if !outside.holds_offers {
                commands.push(Command::DeclineOffers(DeclineOffers {
                    framework: framework.id.clone(),
                    offers: vec![offer.id],
                    refuse_for: DurationMs::from_secs(120),
                }));
            }
        }
        self.commit_all(commands);
        self.outside = Some(outside);
    }

    fn subscribe_outside(&mut self, id: Option<FrameworkId>) -> FrameworkId {
        let stream = StreamId(self.new_id());
        let Command::SubscribeFramework(mut command) =
            builtin::subscribe(JOBS, &self.masters.state, stream)
        else {
            unreachable!("it builds a SUBSCRIBE");
        };
        command.framework = id;
        command.spec.name = NAME.to_owned();
        command.spec.roles = [OUTSIDE_POOL.to_owned()].into();
        self.commit(Command::SubscribeFramework(command)).unwrap();
        let framework = self
            .masters
            .state
            .frameworks()
            .find(|it| it.spec.name == NAME)
            .unwrap();
        self.masters.leader.connected.insert(framework.id.clone());
        framework.id.clone()
    }
}
