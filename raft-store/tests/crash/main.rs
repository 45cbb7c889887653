//! Crash tests with real processes that are killed at failpoints, have a bit of their files flipped, or see a call on
//! their files fail. They check that no acknowledged write is lost, votes never go back, no term has two leaders, and
//! all states converge.
//!
//! ```sh
//! cargo test -p regency-raft-store --test crash
//! REGENCY_RESTARTS=1000 cargo test -p regency-raft-store --test crash -- points
//! ```
//!
//! The tests are `points`, `restore`, `flips`, `reads`, `descriptors` and `large`. `REGENCY_RESTARTS` is shared by the
//! kinds of clusters; `REGENCY_SEED` repeats the choices, though not the moments, of a run.
#![allow(clippy::print_stdout, reason = "printing what happened is part of it")]
#![allow(unreachable_pub, reason = "a program of its own")]

mod descriptors;
mod failing_calls;
mod flips;
mod large;
mod masters;
mod member;
mod points;
mod reads;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use libtest_mimic::{Arguments, Trial};
use regency_testkit::{Rng, prerequisites};

const RESTARTS_SHORT: usize = 40;
/// Number of restarts from which every failpoint must have killed a master.
const RESTARTS_ALL: usize = 1000;
const RESTORES_SHORT: usize = 20;
const FLIPS_SHORT: usize = 12;
const READS_SHORT: usize = 56;
const ENGINES: [&str; 2] = ["sled", "segment"];

fn main() -> anyhow::Result<ExitCode> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.split_first() {
        Some((word, rest)) if word == "member" => {
            return member::run(rest).map(|()| ExitCode::SUCCESS);
        }
        Some((word, rest)) if word == "start-once" => return reads::start_once(rest),
        _ => {}
    }
    let seed = prerequisites::seed();
    let restarts = std::env::var("REGENCY_RESTARTS").ok().map(|text| {
        text.parse::<usize>()
            .with_context(|| format!("REGENCY_RESTARTS is '{text}'"))
    });
    let restarts = restarts.transpose()?;
    let trials = vec![
        trial("points", move || {
            points(seed, restarts.unwrap_or(RESTARTS_SHORT))
        }),
        trial("restore", move || {
            restore(seed, restarts.unwrap_or(RESTORES_SHORT))
        }),
        trial("flips", move || {
            flips(seed, restarts.unwrap_or(FLIPS_SHORT))
        }),
        trial("reads", move || {
            reads(seed, restarts.unwrap_or(READS_SHORT))
        }),
        trial("descriptors", descriptors::run),
        trial("large", large),
    ];
    let mut arguments = Arguments::from_args();
    // One cluster at a time: test machines are small.
    arguments.test_threads.get_or_insert(1);
    Ok(libtest_mimic::run(&arguments, trials).exit_code())
}

fn trial(name: &str, test: impl FnOnce() -> anyhow::Result<()> + Send + 'static) -> Trial {
    Trial::test(name, || test().map_err(|error| format!("{error:?}").into()))
}

fn large() -> anyhow::Result<()> {
    for engine in ENGINES {
        let begun = Instant::now();
        large::run(engine).with_context(|| format!("large entries on {engine}"))?;
        let took = begun.elapsed().as_secs_f64();
        println!("large: {engine}: nobody lost the lead; {took:.0} s");
    }
    Ok(())
}

/// Two thirds with three masters, one third with a single one, on both engines.
fn points(seed: u64, restarts: usize) -> anyhow::Result<()> {
    let mut left_out: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut reached: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (n, share) in [(3, restarts.div_ceil(3)), (1, restarts.div_ceil(6))] {
        for engine in ENGINES {
            let begun = Instant::now();
            let mut cluster = points::FailpointRun {
                engine,
                n,
                rng: Rng::new(seed),
                tally: points::Tally::default(),
            };
            cluster
                .run(share)
                .with_context(|| format!("{n} masters on {engine}, seed {seed}"))?;
            let tally = cluster.tally;
            println!(
                "points: masters {n}, {engine}: {} restarts, {} writes acknowledged, none lost; \
                 {} points not reached; {:.0} s",
                tally.restarts,
                tally.acknowledged,
                tally.not_reached,
                begun.elapsed().as_secs_f64(),
            );
            println!("  {}", list(&tally.at));
            left_out
                .entry(engine)
                .or_default()
                .extend(points::all(engine, n));
            reached
                .entry(engine)
                .or_default()
                .extend(tally.at.into_keys());
        }
    }
    let mut complete = true;
    for (engine, mut points) in left_out {
        points.retain(|point| !reached[engine].contains(*point));
        // A short run cannot reach all.
        if restarts > RESTARTS_SHORT && !points.is_empty() {
            complete = false;
            println!(
                "points: {engine}: nobody died at: {}",
                Vec::from_iter(points).join(", ")
            );
        }
    }
    ensure!(
        complete || restarts < RESTARTS_ALL,
        "{restarts} restarts, and there are points at which nobody died: were they renamed, or are they \
         not reached any more? seed {seed}"
    );
    Ok(())
}

fn list(at: &BTreeMap<String, usize>) -> String {
    let parts: Vec<String> = at.iter().map(|(point, n)| format!("{point} {n}")).collect();
    parts.join(", ")
}

fn restore(seed: u64, restarts: usize) -> anyhow::Result<()> {
    let mut rng = Rng::new(seed);
    for engine in ENGINES {
        let begun = Instant::now();
        let mut tally = restore::run(engine, &mut rng, restarts.div_ceil(ENGINES.len()))
            .with_context(|| format!("leaders on {engine}, seed {seed}"))?;
        tally.restarts.sort();
        let at = |share: usize| -> Duration {
            let last = tally.restarts.len().saturating_sub(1);
            tally
                .restarts
                .get(last * share / 100)
                .copied()
                .unwrap_or_default()
        };
        println!(
            "restore: {engine}: {} leaders died before their flush, {} writes acknowledged, none \
             lost; started again after {:.1} ms (median), {:.1} ms (99 %), {} later than 20 ms; \
             {:.0} s",
            tally.restarts.len(),
            tally.acknowledged,
            at(50).as_secs_f64() * 1e3,
            at(99).as_secs_f64() * 1e3,
            tally.late(),
            begun.elapsed().as_secs_f64(),
        );
    }
    Ok(())
}

fn reads(seed: u64, starts: usize) -> anyhow::Result<()> {
    let mut rng = Rng::new(seed);
    for engine in ENGINES {
        let begun = Instant::now();
        let tally = reads::run(engine, &mut rng, starts.div_ceil(ENGINES.len()))
            .with_context(|| format!("failed reads on {engine}, seed {seed}"))?;
        println!(
            "reads: {engine}: {} restarts, each with another of {} calls failing; {} refused; {} writes \
             acknowledged, none lost; {:.0} s",
            tally.starts,
            tally.calls,
            tally.refused,
            tally.acknowledged,
            begun.elapsed().as_secs_f64(),
        );
    }
    Ok(())
}

fn flips(seed: u64, flips: usize) -> anyhow::Result<()> {
    let mut rng = Rng::new(seed);
    for engine in ENGINES {
        let begun = Instant::now();
        let tally = flips::run(engine, &mut rng, flips.div_ceil(ENGINES.len()))
            .with_context(|| format!("flipped bits on {engine}, seed {seed}"))?;
        println!(
            "flips: {engine}: {} flipped bits, {} writes acknowledged, none lost; {} masters \
             replaced; {:.0} s",
            tally.flips,
            tally.acknowledged,
            tally.replaced,
            begun.elapsed().as_secs_f64(),
        );
        for ((target, outcome), n) in &tally.outcomes {
            println!("  {target:?}: {outcome:?} {n}");
        }
    }
    Ok(())
}
