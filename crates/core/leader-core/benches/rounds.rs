//! Benchmark of the leader's allocation rounds on a large cluster: full, and for a single agent. It prints times and
//! asserts nothing about them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use regency_allocator::{ClusterView, Cycle, Options, allocate};
use regency_leader_core::allocation;
use regency_leader_core::decline_history::DeclineHistory;
use regency_leader_core::view_tracker::ViewTracker;
use regency_resources::{Resources, parse};
use regency_state::model::{AgentSpec, Capabilities, FrameworkSpec};
use regency_state::{
    AcceptOffers, BeginTerm, Command, IssueOffers, LaunchSpec, MasterInfo, OfferPlan, Operation,
    Outcome, Proposal, RegisterAgent, State, SubscribeFramework, TaskSpec,
};
use regency_types::{
    AgentEpoch, AgentId, BootId, ClusterId, DurationMs, FrameworkId, Incarnation, NodeId, StreamId,
    TaskId, Term, WallTime,
};

const N_AGENTS: u128 = 10_000;
const N_FRAMEWORKS: u128 = 1_000;
const N_TASKS_EACH: usize = 10;
const N_ROUNDS: usize = 21;

fn resources(text: &str) -> Resources {
    parse::resources(text, "*").expect("good resources")
}

fn apply(state: &mut State, command: Command) -> Outcome {
    let proposal = Proposal {
        proposed_at: state.now(),
        wall: WallTime(1),
        command,
    };
    state.apply(&proposal).verdict.expect("it is accepted")
}

fn begin() -> State {
    let mut state = State::default();
    let master = MasterInfo {
        node: NodeId(1),
        incarnation: Incarnation(1),
        process: 1,
        hostname: "m".to_owned(),
        http: "m:5050".to_owned(),
        address_for_agents: "m:5061".to_owned(),
        version: "1".to_owned(),
    };
    apply(
        &mut state,
        Command::BeginTerm(BeginTerm {
            cluster: ClusterId(7),
            term: Term(1),
            master,
        }),
    );
    state
}

fn agent(state: &mut State, n: u128) -> AgentId {
    let spec = AgentSpec {
        info: bytes::Bytes::new(),
        hostname: format!("agent{n}"),
        address: format!("agent{n}:5051"),
        total: resources("cpus:32;mem:131072;disk:1000000;ports:[31000-32000]"),
        version: "1".to_owned(),
        abilities: Vec::new(),
    };
    let command = Command::RegisterAgent(RegisterAgent {
        epoch: AgentEpoch(n),
        boot: BootId(n),
        spec,
    });
    match apply(state, command) {
        Outcome::AgentRegistered { agent } => agent,
        other => panic!("{other:?}"),
    }
}

fn framework(state: &mut State, n: u128) -> FrameworkId {
    let spec = FrameworkSpec {
        info: bytes::Bytes::new(),
        name: format!("framework{n}"),
        user: "root".to_owned(),
        principal: None,
        roles: BTreeSet::from([format!("role{}", n % 100)]),
        failover_timeout: DurationMs(0),
        checkpoint: false,
        capabilities: Capabilities::default(),
        offer_constraints: bytes::Bytes::new(),
    };
    let command = Command::SubscribeFramework(SubscribeFramework {
        framework: None,
        spec,
        suppressed: Vec::new(),
        stream: StreamId(n),
        offers_to_keep: None,
    });
    match apply(state, command) {
        Outcome::Subscribed { framework } => framework,
        other => panic!("{other:?}"),
    }
}

/// Tasks on an agent, all of one framework.
fn launch(state: &mut State, agent: &AgentId, framework: &FrameworkId) {
    let role = state
        .framework(framework)
        .expect("known")
        .spec
        .roles
        .first();
    let plan = OfferPlan {
        framework: framework.clone(),
        role: role.expect("it has one").clone(),
        agent: agent.clone(),
        resources: resources("cpus:20;mem:10240"),
        description_version: 0,
    };
    let issue = Command::IssueOffers(IssueOffers {
        plans: vec![plan],
        timeout: None,
    });
    let Outcome::OffersIssued { offers, .. } = apply(state, issue) else {
        panic!("no offer");
    };
    let task = |n| {
        LaunchSpec::Valid(TaskSpec {
            task: TaskId::new(format!("{agent}-{n}")).expect("a good id"),
            agent: agent.clone(),
            name: "t".to_owned(),
            resources: resources("cpus:2;mem:1024"),
            info: bytes::Bytes::new(),
            executor: None,
        })
    };
    let accept = Command::AcceptOffers(AcceptOffers {
        framework: framework.clone(),
        offers: offers.into_iter().map(Some).collect(),
        operations: vec![Operation::Launch((0..N_TASKS_EACH).map(task).collect())],
        refuse_for: DurationMs(0),
        content_digest: 1,
    });
    apply(state, accept);
}

fn measure(name: &str, mut view: impl FnMut() -> ClusterView) {
    let mut turns = DeclineHistory::new(1000);
    let mut times: Vec<Duration> = Vec::new();
    let mut n_offers = 0;
    for seed in 0..N_ROUNDS {
        let cycle = Cycle {
            now: regency_types::ClusterTime(0),
            seed: seed as u64,
        };
        #[allow(clippy::disallowed_methods, reason = "a bench measures time")]
        let start = Instant::now();
        let mut view = view();
        turns.annotate(&mut view, true, cycle.now);
        n_offers = allocate(&view, &Options::default(), &cycle).len();
        times.push(start.elapsed());
    }
    times.sort();
    println_line(&format!(
        "{name}: {n_offers} offers, median {:?}, worst {:?}",
        times[N_ROUNDS / 2],
        times[N_ROUNDS - 1]
    ));
}

#[allow(clippy::print_stdout, reason = "a bench prints its figures")]
fn println_line(line: &str) {
    println!("{line}");
}

fn main() {
    let mut state = begin();
    let frameworks: Vec<_> = (0..N_FRAMEWORKS)
        .map(|n| framework(&mut state, n + 1))
        .collect();
    let agents: Vec<_> = (0..N_AGENTS).map(|n| agent(&mut state, n + 1)).collect();
    for (n, agent) in agents.iter().enumerate() {
        launch(&mut state, agent, &frameworks[n % frameworks.len()]);
    }
    let only = BTreeSet::from([agents[0].clone()]);
    let agents = BTreeSet::from_iter(agents);
    let frameworks = BTreeSet::from_iter(frameworks);
    let full = || allocation::view(&state, &agents, &frameworks, |_| false);
    measure("all agents, counted from nothing", full);
    let mut tracker = ViewTracker::default();
    tracker.follow(&state, agents.iter().map(|agent| (agent.clone(), true)));
    measure("all agents", || tracker.view(None, &frameworks, |_| false));
    measure("one agent", || {
        tracker.view(Some(&only), &frameworks, |_| false)
    });
}
