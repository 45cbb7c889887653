//! Tests of encoding and decoding with random values: round trips of every command and of whole states, digests,
//! encoded size.

use regency_state::{Proposal, State};
use regency_state_testkit::arbitrary;
use regency_stored::{
    RunningDigest, decode_proposal, decode_state, encode_proposal, encode_state, state_digest,
};
use regency_testkit::Rng;
use regency_types::{ClusterTime, WallTime};

#[test]
fn every_command_comes_back_as_it_was() {
    for place in 0..arbitrary::N_COMMANDS {
        for seed in 0..300 {
            let mut rng = Rng::new(seed);
            let proposal = Proposal {
                proposed_at: ClusterTime(rng.any_size()),
                wall: WallTime(rng.any_size()),
                command: arbitrary::command(&mut rng, place),
            };
            assert_eq!(arbitrary::kind_index(&proposal.command), place);
            let bytes = encode_proposal(&proposal);
            let back = decode_proposal(&bytes);
            assert_eq!(back.as_ref(), Ok(&proposal), "place {place}, seed {seed}");
            // Equality of resources ignores some stored fields; comparing the bytes covers them.
            let again = encode_proposal(&back.unwrap());
            assert_eq!(again, bytes, "place {place}, seed {seed}");
        }
    }
}

#[test]
fn every_state_comes_back_as_it_was() {
    for seed in 0..1500 {
        let parts = arbitrary::parts(&mut Rng::new(seed));
        let state = State::from_parts(parts.clone()).unwrap();
        let bytes = encode_state(&state);
        let back = decode_state(&bytes).unwrap();
        assert_eq!(back, state, "seed {seed}");
        assert_eq!(back.to_parts(), state.to_parts(), "seed {seed}");
        assert_eq!(encode_state(&back), bytes, "seed {seed}");
        assert_eq!(state_digest(&back), state_digest(&state), "seed {seed}");
    }
}

#[test]
fn different_states_have_different_digests() {
    let mut seen = std::collections::BTreeMap::new();
    for seed in 0..500 {
        let state = State::from_parts(arbitrary::parts(&mut Rng::new(seed))).unwrap();
        let bytes = encode_state(&state);
        let running = RunningDigest::default().digest(state.clone());
        for digest in [state_digest(&state), running] {
            if let Some(other) = seen.insert(digest, bytes.clone()) {
                assert_eq!(other, bytes, "seed {seed}: one digest for two states");
            }
        }
    }
    assert!(seen.len() > 800, "only {} different digests", seen.len());
}

#[test]
fn a_round_of_offers_is_compact() {
    use regency_resources::parse;
    use regency_state::{Command, IssueOffers, OfferPlan};
    use regency_types::ClusterId;

    let cluster = ClusterId(u128::MAX / 3);
    let resources = parse::resources("cpus:16;mem:65536;disk:1048576;ports:[31000-32000]", "*");
    let resources = resources.unwrap();
    let plans: Vec<OfferPlan> = (0..1000)
        .map(|n| OfferPlan {
            framework: cluster.framework_id(n % 7),
            role: "*".to_owned(),
            agent: cluster.agent_id(n / 2),
            resources: resources.clone(),
            description_version: 0,
        })
        .collect();
    let proposal = Proposal {
        proposed_at: ClusterTime(1),
        wall: WallTime(1),
        command: Command::IssueOffers(IssueOffers {
            plans,
            timeout: None,
        }),
    };
    let per_plan = encode_proposal(&proposal).len() / 1000;
    assert!(per_plan <= 64, "{per_plan} bytes per offer");
}

#[test]
fn an_executor_that_many_tasks_share_is_written_once() {
    use bytes::Bytes;
    use regency_resources::Resources;
    use regency_state::{AcceptOffers, Command, ExecutorSpec, LaunchSpec, Operation, TaskSpec};
    use regency_types::{ClusterId, DurationMs, ExecutorId, OfferId, TaskId};

    const DESCRIPTION_BYTES: usize = 32 * 1024;
    let cluster = ClusterId(7);
    let task = |n: usize, executor: &str| {
        LaunchSpec::Valid(TaskSpec {
            task: TaskId::new(format!("t{n}")).unwrap(),
            agent: cluster.agent_id(0),
            name: "t".to_owned(),
            resources: Resources::new(),
            info: Bytes::from_static(b"task"),
            executor: Some(ExecutorSpec {
                executor: ExecutorId::new(executor).unwrap(),
                resources: Resources::new(),
                info: vec![executor.as_bytes()[0]; DESCRIPTION_BYTES].into(),
            }),
        })
    };
    let mut tasks: Vec<_> = (0..100).map(|n| task(n, "shared")).collect();
    tasks.push(task(100, "alone"));
    let proposal = Proposal {
        proposed_at: ClusterTime(1),
        wall: WallTime(1),
        command: Command::AcceptOffers(AcceptOffers {
            framework: cluster.framework_id(0),
            offers: vec![Some(OfferId(0))],
            operations: vec![
                Operation::Launch(tasks[..60].to_vec()),
                Operation::LaunchGroup(tasks[60..].to_vec()),
            ],
            refuse_for: DurationMs(0),
            content_digest: 1,
        }),
    };
    let bytes = encode_proposal(&proposal);
    assert!(bytes.len() < 3 * DESCRIPTION_BYTES, "{}", bytes.len());
    assert_eq!(decode_proposal(&bytes), Ok(proposal));
}
