//! The links between clusters. Messages travel as JSON, and may be lost, late or repeated.

use regency_jobs::federation::{Exchange, ExchangeError, GuestHost};
use regency_state::{Command, WriteDocuments};
use regency_types::{ClusterId, Term};
use serde_json::{Value, json};

use super::{Federation, NAMES, with_context};
use crate::job_engine::LIMITS;
use crate::simulation::masters::Proposer;
use crate::simulation::step::LinkState;
use crate::simulation::world::World;

/// Few enough that histories reach it.
const GUESTS_MAX: usize = 6;

/// The way from one home to one peer.
#[derive(Default)]
pub(super) struct Link {
    pub(super) state: LinkState,
    /// The second since which one leader with a working log has had no response, and that leader.
    pub(super) silence: Option<(u64, LeaderId)>,
    /// They may arrive at any later time.
    late_requests: Vec<Value>,
    /// The home waits for it, unless its leader changes.
    late_response: Option<(LeaderId, Exchange, Value)>,
}

pub(super) type LeaderId = (Option<ClusterId>, Option<Term>);

fn leader_id(world: &World) -> LeaderId {
    let state = &world.masters.state;
    (state.cluster(), state.term().map(|it| it.term))
}

impl Federation {
    fn link(&mut self, home: usize, peer: usize) -> &mut Link {
        self.links.get_mut(&(home, peer)).unwrap()
    }

    pub(super) fn set_link(&mut self, home: usize, peer: usize, state: LinkState) {
        self.worlds[home].log(format_args!("the link to {} is {state:?}", NAMES[peer]));
        self.link(home, peer).state = state;
    }

    pub(super) fn exchange(&mut self, home: usize, peer: usize) {
        self.deliver_late_request(home, peer);
        let leader = leader_id(&self.worlds[home]);
        let silence = self
            .link(home, peer)
            .silence
            .take()
            .filter(|(_, id)| *id == leader);
        if let Some((_, exchange, response)) = self
            .link(home, peer)
            .late_response
            .take()
            .filter(|(id, ..)| *id == leader)
        {
            return self.receive(home, &exchange, Some(response));
        }
        let Some(exchange) = self.prepare(home, peer) else {
            return;
        };
        let request = json!(exchange.request);
        let state = self.link(home, peer).state;
        let is_flaky = state == LinkState::Flaky;
        if state != LinkState::Healthy && self.rng.chance(30) {
            self.link(home, peer).late_requests.push(request.clone());
        }
        let is_lost = state == LinkState::Cut || (is_flaky && self.rng.chance(30));
        let mut response = (!is_lost).then(|| self.deliver(home, peer, &request));
        if response
            .take_if(|_| state == LinkState::LosesResponses || (is_flaky && self.rng.chance(30)))
            .is_some()
        {
            self.worlds[home].log_situation("a response is lost");
        }
        if let Some(late) = response.take_if(|_| is_flaky && self.rng.chance(40)) {
            self.link(home, peer).late_response = Some((leader, exchange, late));
            return;
        }
        if response.is_none() && self.worlds[home].log_is_slow_until <= self.worlds[home].wall {
            self.link(home, peer).silence = silence.or(Some((self.seconds, leader)));
        }
        if let LinkState::FailsAfterProbe { delivers_requests } = state
            && response
                .as_ref()
                .is_some_and(|it| it["room"][0]["count"].as_u64() > Some(0))
        {
            self.set_link(
                home,
                peer,
                if delivers_requests {
                    LinkState::LosesResponses
                } else {
                    LinkState::Cut
                },
            );
        }
        let forged = || {
            self.takes_timeout_for_refusal
                .then(|| refusal_of_all(&request))
        };
        self.receive(home, &exchange, response.or_else(forged));
    }

    fn prepare(&mut self, home: usize, peer: usize) -> Option<Exchange> {
        let world = &mut self.worlds[home];
        world.masters.advance_catalogs();
        let mut dispatcher = std::mem::take(&mut world.masters.leader.dispatcher);
        let exchange = world.masters.read_jobs(world.wall, |view| {
            dispatcher.prepare(view, NAMES[home], NAMES[peer])
        });
        world.masters.leader.dispatcher = dispatcher;
        exchange
    }

    fn deliver_late_request(&mut self, home: usize, peer: usize) {
        let n_late = self.link(home, peer).late_requests.len();
        if n_late > 0 && self.link(home, peer).state != LinkState::Cut && self.rng.chance(30) {
            let position = self.rng.index(n_late);
            let request = self.link(home, peer).late_requests.swap_remove(position);
            self.worlds[peer].log_situation("a request arrives late");
            self.deliver(home, peer, &request);
        }
    }

    /// Unlike a master, it does not wait for the proposals of the engine, so they race as those of a former leader would.
    fn deliver(&mut self, home: usize, peer: usize, request: &Value) -> Value {
        let world = &mut self.worlds[peer];
        world.masters.advance_catalogs();
        let masters = &world.masters;
        let answer = with_context(world, peer, |cx| {
            masters.with_leader_knowledge(|knowledge| {
                let host = GuestHost {
                    home: NAMES[home],
                    principal_of: &|caller| {
                        Some(format!("{}:{}", NAMES[home], caller.unwrap_or_default()))
                    },
                    guests_max: GUESTS_MAX,
                    cx,
                    reader: masters.job_reader(knowledge, world.wall),
                };
                host.answer(
                    &masters.jobs,
                    &serde_json::from_value(request.clone()).unwrap(),
                )
            })
        });
        let (response, writes) = answer.unwrap();
        if !writes.is_empty() {
            world.log_effect(format_args!(
                "it commits the orders {} of {}",
                request["orders"], NAMES[home]
            ));
        }
        world.write(writes);
        json!(response)
    }

    fn receive(&mut self, home: usize, exchange: &Exchange, response: Option<Value>) {
        let world = &mut self.worlds[home];
        world.flush(Proposer::Peers);
        let masters = &mut world.masters;
        let result = response
            .map(|it| serde_json::from_value(it).unwrap())
            .ok_or_else(|| ExchangeError::Request("no response".to_owned()));
        let result = masters
            .leader
            .dispatcher
            .receive(exchange, result, masters.now);
        let writes =
            masters
                .leader
                .dispatcher
                .writes(&masters.jobs, exchange, &result, LIMITS, masters.now);
        if !writes.is_empty() {
            world.propose(
                Proposer::Peers,
                vec![Command::WriteDocuments(WriteDocuments { writes })],
            );
            world.masters.advance_catalogs();
        }
    }
}

fn refusal_of_all(request: &Value) -> Value {
    let numbers = request["orders"].as_object().unwrap().keys();
    json!({
        "epoch": request["pair"]["peer_epoch"],
        "highest": 0,
        "reports": numbers.map(|number| (number, json!({"refused": "timeout"}))).collect::<Value>(),
        "room": vec![json!({"count": 0, "obstacle": "timeout"}); request["probes"].as_array().unwrap().len()],
    })
}
