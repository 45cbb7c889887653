//! Long histories of an agent group: random ones in which leaders die within their rounds, and a day with a daily curve.

use regency_testkit::Rng;
use regency_testkit::prerequisites::setting;

use super::*;

#[test]
fn whenever_leaders_die_no_machine_leaks_no_attempt_is_killed_and_the_service_stays_up() {
    for seed in 0..setting::<u64>("REGENCY_GROUP_SEEDS", 6) {
        let (mut rng, mut cloud) = (
            Rng::new(seed),
            Cloud::new(json!({"max": 6, "idleSeconds": 20})),
        );
        cloud
            .pools
            .jobs
            .cluster
            .put("web", app(json!({"instances": 2})));
        cloud.pass(100);
        for n in 0..300 {
            if rng.chance(5) {
                let gang = rng.chance(30).then(|| 2 + rng.below(2));
                cloud.pools.submit(
                    &format!("j{n}"),
                    Some(10 + rng.below(150)),
                    json!({"cpus": 1 + rng.below(4), "gang": gang}),
                );
            }
            if rng.chance(2) {
                cloud
                    .pools
                    .jobs
                    .cluster
                    .put("web", json!({"cmd": n.to_string()}));
            }
            let dies = rng.chance(10);
            cloud.step(|| !dies || rng.chance(50));
            if dies {
                cloud.elect();
            }
            assert!(
                cloud.machines.len() <= 6 && cloud.n_serving() >= 2,
                "seed {seed}: {:#?}",
                cloud.status
            );
        }
        assert_eq!(cloud.pass(1200), 1, "seed {seed}: {:#?}", cloud.status);
        assert!(
            cloud
                .pools
                .killed()
                .as_object()
                .unwrap()
                .keys()
                .all(|it| it == "web"),
            "seed {seed}"
        );
        for job in cloud.pools.durations.keys() {
            assert_eq!(
                cloud.pools.run(job).state,
                RunState::Succeeded,
                "seed {seed}: {job}"
            );
        }
    }
}

/// Runs of 2 cpus and 5 to 15 minutes arrive, at noon 30 times as often as at midnight. Returns the machine hours, the
/// most machines, and the sorted waits in seconds.
fn day(hours: u64, settings: Value) -> (f64, usize, Vec<u64>) {
    let (mut rng, mut cloud, n_rounds) = (
        Rng::new(1),
        Cloud::new(settings),
        hours * 3600 / ROUND_SECONDS,
    );
    cloud.pass(100);
    let (mut submitted, mut sizes) = (BTreeMap::new(), Vec::new());
    for n in 0..n_rounds {
        let daylight = (n as f64 / n_rounds as f64 * std::f64::consts::PI)
            .sin()
            .powi(4);
        if (rng.below(1000) as f64) < 5.0 + 145.0 * daylight {
            cloud.pools.submit(
                &format!("j{n}"),
                Some(300 + rng.below(600)),
                json!({"cpus": 2}),
            );
            submitted.insert(
                format!("j{n}"),
                cloud.pools.now() + DurationMs::from_secs(ROUND_SECONDS),
            );
        }
        sizes.push(cloud.pass(ROUND_SECONDS));
    }
    cloud.pass(120);
    let mut waits: Vec<_> = cloud
        .pools
        .launches
        .values()
        .map(|it| it.launched.since(submitted[&it.name]).0 / 1000)
        .collect();
    assert_eq!(
        (waits.len(), cloud.pools.killed()),
        (submitted.len(), json!({}))
    );
    waits.sort_unstable();
    (
        sizes.iter().sum::<usize>() as f64 * ROUND_SECONDS as f64 / 3600.0,
        sizes.into_iter().max().unwrap(),
        waits,
    )
}

#[test]
#[allow(
    clippy::print_stdout,
    reason = "the measurements of docs/benchmarks-cluster.md"
)]
fn a_day_takes_fewer_machine_hours_than_a_fixed_cluster_and_no_run_waits_much_longer_than_a_boot() {
    let hours = setting::<u64>("REGENCY_DAY_HOURS", 2);
    let scaled = day(hours, json!({}));
    let fixed = day(hours, json!({"min": scaled.1, "max": scaled.1}));
    for (name, (machine_hours, peak, waits)) in [("scaled", &scaled), ("fixed", &fixed)] {
        let at = [50, 95, 100].map(|percent| waits[(waits.len() - 1) * percent / 100]);
        println!(
            "{name}: {machine_hours:.0} machine hours, peak {peak}; {} runs wait {at:?} s (median, 95 %, longest)",
            waits.len()
        );
    }
    assert!(scaled.0 < fixed.0 * 0.7);
    assert!(scaled.2.last() <= Some(&100));
}
