//! Properties of pools over random clusters. `REGENCY_POOL_SEEDS` sets their number, and `REGENCY_POOL_SEED` the first.

use regency_testkit::Rng;
use regency_testkit::prerequisites::setting;

use super::bids::{bidder, market};
use super::*;

const MIN_RUN_TIME: u64 = 5;
/// The steps in which a run that has room starts: its claim, and the patience for ordinary offers.
const SLACK: u64 = 3;

fn for_each_seed(check: impl Fn(&mut Rng)) {
    let first = setting::<u64>("REGENCY_POOL_SEED", 0);
    for seed in first..first + setting::<u64>("REGENCY_POOL_SEEDS", 8) {
        // A failed test shows what it printed.
        #[allow(clippy::print_stdout, reason = "the seed of a failure")]
        {
            println!("REGENCY_POOL_SEED={seed} REGENCY_POOL_SEEDS=1");
        }
        check(&mut Rng::new(seed));
    }
}

/// Three pools whose guarantees fit the cluster, on two to four agents.
fn random_pools(rng: &mut Rng) -> Pools {
    let n_agents = 2 + rng.below(3);
    let mut it = Pools::new(n_agents as usize, json!({}));
    let mut left = 4 * n_agents;
    for pool in ["p0", "p1", "p2"] {
        let guarantee = rng.below(left.min(7) + 1);
        left -= guarantee;
        let settings = json!({
            "guarantee": {"cpus": guarantee},
            "limit": rng.chance(40).then(|| json!({"cpus": guarantee + 1 + rng.below(6)})),
            "priority": 40 + 10 * rng.below(3),
            "lend": guarantee > 0 && rng.chance(70),
            "minRunTimeSeconds": MIN_RUN_TIME,
        });
        it.set(pool, settings);
    }
    it
}

fn random_run(rng: &mut Rng) -> Value {
    json!({
        "pools": [format!("p{}", rng.below(3))],
        "priority": 10 * rng.below(4),
        "preemptible": rng.chance(70),
        "count": 1 + rng.below(6),
    })
}

#[test]
fn limits_hold_every_preemption_lets_its_run_start_and_preemption_comes_to_rest() {
    for_each_seed(|rng| {
        let (mut it, mut definitions) = (random_pools(rng), BTreeMap::new());
        if rng.chance(50) {
            it.subscribe("other", rng.index(4));
        }
        for n in 0..14 {
            let mut run = random_run(rng);
            run["cpus"] = json!(1 + rng.below(5));
            match rng.below(5) {
                0 => run["gang"] = std::mem::replace(&mut run["count"], json!(1)),
                1 => run["pools"] = json!(["p2", "p0"]),
                _ => {}
            }
            definitions.insert(format!("j{n}"), run.clone());
            it.submit(
                &format!("j{n}"),
                rng.chance(30).then(|| 2 + rng.below(20)),
                run,
            );
            for _ in 0..rng.below(6) {
                if rng.chance(15) {
                    it.elect();
                }
                it.step(1);
                it.state().check_invariants().unwrap();
            }
        }
        // The last tasks end, the last victims are killed, and what waits takes their room.
        (0..25).for_each(|_| it.step(10));
        let at_rest = it.kills.len();
        (0..6).for_each(|_| it.step(20));
        assert_eq!(it.kills.len(), at_rest);

        for (launch, at) in &it.kills {
            let task = &it.launches[launch];
            assert_eq!(definitions[&task.name]["preemptible"], true);
            assert!(
                at.since(task.launched) >= DurationMs::from_secs(MIN_RUN_TIME),
                "{}",
                task.key
            );
        }
        for preemption in definitions.keys().flat_map(|id| it.run(id).preemptions) {
            let (_, rest) = preemption.cause.split_once(" of ").unwrap();
            let winner = rest.split_once(',').unwrap().0;
            let mut starts = it
                .launches
                .values()
                .filter(|it| it.name == winner)
                .map(|it| it.launched.0);
            assert!(
                starts.any(|at| (preemption.time_ms..=preemption.time_ms + 21_000).contains(&at)),
                "{preemption:?}"
            );
        }
    });
}

#[test]
fn guarantees_are_met_within_the_minimum_run_time_and_the_grace() {
    for_each_seed(|rng| {
        let (mut it, mut met_at, mut submitted) = (random_pools(rng), BTreeMap::new(), Vec::new());
        for second in 0..70 {
            if second < 50 && rng.chance(30) {
                let (id, seconds, run) = (
                    format!("j{second}"),
                    rng.chance(40).then(|| 2 + rng.below(20)),
                    random_run(rng),
                );
                it.submit(&id, seconds, run.clone());
                submitted.push((id, run));
            }
            if rng.chance(5) {
                it.elect();
            }
            it.step(1);
            for pool in it.jobs.view().pools(it.state()).pools {
                let cpus = |of: &BTreeMap<String, f64>| of.get("cpus").copied().unwrap_or(0.0);
                // A run that was preempted preempts nobody, so the rule does not hold for its tasks.
                let runs = submitted
                    .iter()
                    .filter(|(_, run)| run["pools"][0] == pool.name);
                let runs = runs.map(|(id, run)| (it.run(id), run["count"].as_u64().unwrap()));
                let waiting: u64 = runs
                    .filter(|(run, _)| run.preemptions.is_empty())
                    .map(|(run, count)| count - run.launches)
                    .sum();
                let used = cpus(&pool.used);
                let owed = cpus(&pool.guarantee).min(used + waiting as f64);
                // The time since which the pool has lacked this very cpu.
                for cpu in 0..8 {
                    let since = met_at.entry((pool.name.clone(), cpu)).or_insert(second);
                    if used > f64::from(cpu) || owed <= f64::from(cpu) {
                        *since = second;
                    }
                    assert!(
                        second - *since <= MIN_RUN_TIME + GRACE + SLACK,
                        "at {second} s: {pool:?}\n{}",
                        it.running()
                    );
                }
            }
        }
    });
}

#[test]
fn a_higher_bid_never_starts_later() {
    for_each_seed(|rng| {
        let runs: Vec<_> = (0..6)
            .map(|_| (1 + rng.below(4), 1 + rng.below(9), 10 * (1 + rng.below(4))))
            .collect();
        let (raised, more, balance) = (
            rng.index(runs.len()),
            1 + rng.below(60),
            [60, 10_000][rng.index(2)],
        );
        let start = |more: u64| {
            let mut it = market(1, balance);
            for (n, (cpus, rate, seconds)) in runs.iter().enumerate() {
                let rate = rate + if n == raised { more } else { 0 };
                it.submit(&format!("j{n}"), Some(*seconds), bidder(*cpus, cpus * rate));
            }
            while it.run(&format!("j{raised}")).launches == 0 {
                assert!(it.now().0 < 1_000_000);
                it.step(10);
            }
            let price = it.run(&format!("j{raised}")).price.unwrap();
            assert!(
                1.0 <= price && price <= (runs[raised].1 + more) as f64,
                "{price}"
            );
            it.now()
        };
        assert!(start(more) <= start(0), "{runs:?}, j{raised} + {more}");
    });
}

#[test]
fn every_bidder_runs_and_charges_balance_whatever_the_failovers_are() {
    for_each_seed(|rng| {
        let runs: Vec<_> = (0..8)
            .map(|_| {
                (
                    1 + rng.below(3),
                    1 + rng.below(9),
                    1 + rng.below(3),
                    10 * (1 + rng.below(4)),
                )
            })
            .collect();
        let mut paid = |failover_chance: u64| {
            let mut it = market(2, 10_000);
            for (n, (cpus, rate, count, seconds)) in runs.iter().enumerate() {
                let mut run = bidder(*cpus, cpus * rate);
                run[if n == 0 && *count < 3 {
                    "gang"
                } else {
                    "count"
                }] = json!(count);
                it.submit(&format!("j{n}"), Some(*seconds), run);
            }
            let all = |it: &Pools| {
                (0..runs.len())
                    .map(|n| it.run(&format!("j{n}")))
                    .collect::<Vec<_>>()
            };
            while !all(&it).iter().all(|run| run.state == RunState::Succeeded) {
                assert!(it.now().0 < 2_000_000, "{:?}", all(&it));
                it.jobs.cluster.now += DurationMs::from_secs(10);
                it.jobs.tasks().iter().for_each(|task| it.report(task));
                // Also between a claim and its launch.
                while it.round() {
                    if rng.below(100) < failover_chance {
                        it.elect();
                    }
                }
                let (budget, paid) = (it.budget(), all(&it).iter().map(|it| it.paid).sum::<f64>());
                assert!(
                    (budget.balance + budget.deposits + budget.spent - 10_000.0).abs() < 1e-6,
                    "{budget:?}"
                );
                assert!(
                    (budget.spent - paid).abs() < 1e-6,
                    "{budget:?}, and the runs paid {paid}"
                );
            }
            assert!(it.budget().deposits == 0.0 && it.budget().spent > 0.0);
            all(&it).iter().map(|it| it.paid).collect::<Vec<_>>()
        };
        assert_eq!(paid(0), paid(30), "{runs:?}");
    });
}
