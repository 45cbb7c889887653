//! Targets for coverage-guided fuzzing of Regency's own parsers; `chaos-tests/simulations/fuzz/run` runs them with libFuzzer.
//!
//! A target panics if its parser does, or breaks the rule that the target states.

mod acls;
mod apps;
mod calls;
mod records;
mod zookeeper;

/// A parser, and the property that is checked of it.
#[derive(Debug)]
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Valid inputs for the initial corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Runs one input, and returns whether the parser accepted it.
    pub run: fn(&[u8]) -> bool,
}

/// All fuzz targets.
pub const TARGETS: [Target; 6] = [
    Target {
        name: "json",
        seeds: calls::json_seeds,
        run: calls::json,
    },
    Target {
        name: "protobuf",
        seeds: calls::protobuf_seeds,
        run: calls::protobuf,
    },
    Target {
        name: "recordio",
        seeds: records::seeds,
        run: records::run,
    },
    Target {
        name: "apps",
        seeds: apps::seeds,
        run: apps::run,
    },
    Target {
        name: "zookeeper",
        seeds: zookeeper::seeds,
        run: zookeeper::run,
    },
    Target {
        name: "acls",
        seeds: acls::seeds,
        run: acls::run,
    },
];

#[cfg(test)]
mod tests {
    use regency_testkit::Rng;
    use regency_testkit::prerequisites::seed;

    use super::*;

    /// The short form, without coverage.
    #[test]
    fn seeds_are_accepted_and_damaged_ones_break_no_rule() {
        const N_DAMAGED: usize = 1000;
        let mut rng = Rng::new(seed());
        for Target { name, seeds, run } in TARGETS {
            let seeds = seeds();
            for input in &seeds {
                assert!(run(input), "{name}: {}", input.escape_ascii());
            }
            for _ in 0..N_DAMAGED {
                let mut input = seeds[rng.index(seeds.len())].clone();
                let at = rng.index(input.len());
                let from = rng.index(input.len());
                input[at] = input[from];
                run(&input);
            }
        }
    }
}
