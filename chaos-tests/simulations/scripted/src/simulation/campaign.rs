//! A campaign of many histories, and the report on those that fail.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Mutex, mpsc};
use std::{iter, thread};

use super::coverage::Coverage;
use super::failed_seeds::{self, FailedSeed};
use super::profile::Profile;
use super::step::Step;
use super::world::Outcome;
use super::{generator, history};
use crate::shrink::minimize;

/// The failing seeds that are listed for one rule.
const SEEDS_LISTED_MAX: usize = 10;

/// The results of the histories of some seeds.
#[derive(Debug)]
pub struct Campaign {
    profile: Profile,
    n_histories: u64,
    coverage: Coverage,
    failing_seeds: BTreeMap<&'static str, BTreeSet<u64>>,
}

impl Campaign {
    /// Runs one history for each seed.
    #[must_use]
    pub fn run(profile: Profile, seeds: Range<u64>) -> Self {
        Self::run_parallel(profile, seeds, NonZeroUsize::MIN, |_| {})
    }

    /// Like [`Self::run`], with the same result for any number of threads. Calls `on_progress` after each history.
    #[must_use]
    pub fn run_parallel(
        profile: Profile,
        seeds: impl Iterator<Item = u64> + Send,
        n_threads: NonZeroUsize,
        mut on_progress: impl FnMut(&Self),
    ) -> Self {
        let mut campaign = Self {
            profile,
            n_histories: 0,
            coverage: Coverage::default(),
            failing_seeds: BTreeMap::new(),
        };
        let (sender, outcomes) = mpsc::sync_channel(n_threads.get());
        let seeds = Mutex::new(seeds);
        let next_seed = || seeds.lock().expect("the seeds do not panic").next();
        thread::scope(|scope| {
            for sender in iter::repeat_n(sender, n_threads.get()) {
                scope.spawn(move || {
                    while let Some(seed) = next_seed() {
                        let steps = generator::steps(profile, seed);
                        let outcome = history::run(profile, seed, &steps, false);
                        sender
                            .send((seed, outcome))
                            .expect("outcomes are read until all threads have ended");
                    }
                });
            }
            for (seed, outcome) in outcomes {
                campaign.record(seed, &outcome);
                on_progress(&campaign);
            }
        });
        campaign
    }

    fn record(&mut self, seed: u64, outcome: &Outcome) {
        self.n_histories += 1;
        self.coverage.add(&outcome.coverage);
        for violation in &outcome.violations {
            self.failing_seeds
                .entry(violation.invariant)
                .or_default()
                .insert(seed);
        }
    }

    /// One line for each broken rule, with its first seeds.
    pub fn broken_rules(&self) -> impl Iterator<Item = String> {
        self.failing_seeds
            .iter()
            .map(|(rule, seeds)| describe_broken_rule(rule, seeds))
    }

    /// The number of histories that have ended.
    #[must_use]
    pub const fn n_histories(&self) -> u64 {
        self.n_histories
    }

    /// The situations that the histories have reached.
    #[must_use]
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// The broken rules, each with up to `n_examples` shrunk histories, and the situations that were too rare.
    #[must_use]
    pub fn failures(&self, n_examples: usize) -> Vec<String> {
        let mut all = Vec::new();
        for (rule, seeds) in &self.failing_seeds {
            all.push(describe_broken_rule(rule, seeds));
            all.extend(
                seeds
                    .iter()
                    .take(n_examples)
                    .map(|seed| explain(self.profile, *seed, rule)),
            );
        }
        all.extend(self.coverage.shortfalls(self.profile, self.n_histories));
        all
    }
}

fn describe_broken_rule(rule: &str, seeds: &BTreeSet<u64>) -> String {
    let first: Vec<_> = seeds.iter().take(SEEDS_LISTED_MAX).collect();
    format!(
        "{} histories break '{rule}', first the seeds {first:?}",
        seeds.len()
    )
}

/// The whole history of a seed, in words.
#[must_use]
pub fn trace(profile: Profile, seed: u64) -> String {
    trace_lines(profile, seed, &generator::steps(profile, seed)).join("\n")
}

fn trace_lines(profile: Profile, seed: u64, steps: &[Step]) -> Vec<String> {
    history::run(profile, seed, steps, true)
        .trace
        .unwrap_or_default()
}

fn explain(profile: Profile, seed: u64, rule: &str) -> String {
    let steps = generator::steps(profile, seed);
    let n_fixed = match profile.has_faults() {
        true => 0,
        false => steps
            .iter()
            .take_while(|it| !matches!(it, Step::Wait(_)))
            .count(),
    };
    let (fixed, removable) = steps.split_at(n_fixed);
    let kept = minimize(removable, |steps| {
        history::run(profile, seed, &[fixed, steps].concat(), false)
            .violations
            .iter()
            .any(|it| it.invariant == rule)
    });
    let needed = [fixed, &kept].concat();
    let mut lines = trace_lines(profile, seed, &needed);
    let marker = format!("!!! {rule}");
    if let Some(last) = lines.iter().position(|it| it.contains(&marker)) {
        lines.truncate(last + 1);
    }
    let failed = FailedSeed {
        profile,
        seed,
        steps: needed,
    };
    format!(
        "again: cargo run -p regency-scripted -- --profile {profile} --from {seed} --count 1\n{} of its {} steps are enough:\n{}\n\n\
         With the mend, add these lines to {}, and name the cause in the first:\n\n# {rule}\n{failed}",
        failed.steps.len(),
        steps.len(),
        lines.join("\n"),
        failed_seeds::PATH,
    )
}

#[cfg(test)]
mod campaigns {
    use regency_testkit::prerequisites::setting;

    use super::*;

    fn assert_holds(profile: Profile, n_histories: u64) {
        let from = setting::<u64>("REGENCY_MODEL_FROM", 0);
        let failures = Campaign::run(profile, from..from + n_histories).failures(1);
        assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    }

    /// Seeds that once broke a rule.
    const RARE_SEEDS: &[(Profile, &[u64])] = &[
        // An agent with tasks and a waiting claim is not evacuated for ever.
        (Profile::Mixed, &[49_296]),
        (Profile::Contention, &[9_916]),
        // A withdrawal outlasts an inspection and ends the use of a volume.
        (Profile::Discovery, &[1_473, 1_738]),
        // The rules hold in rare histories of applications.
        (
            Profile::Applications,
            &[
                350, 514, 5_568, 6_850, 7_991, 9_988, 16_693, 17_944, 29_234, 33_928, 35_125,
                45_245, 54_233, 68_673, 74_145, 88_771,
            ],
        ),
        // A restore keeps ports and passwords and trusts no port of its backup.
        (Profile::Discovery, &[1_231, 1_751, 1_890, 1_996, 20_109]),
        // A restore loses no promoted password and no traffic to a warm up.
        (Profile::Applications, &[63_690, 65_970]),
        (
            Profile::Discovery,
            &[108_953, 120_202, 147_041, 154_534, 162_197, 220_432],
        ),
        // The published version comes to rest after a restore.
        (Profile::Applications, &[10_118]),
        (Profile::Together, &[10_781]),
        // A waiting claim does not follow a launch from agent to agent.
        (Profile::Discovery, &[10_347]),
        // A crash loop is listed after a wait for room and behind a gate.
        (Profile::Lasting, &[1_482]),
        (Profile::Together, &[1_408]),
        // Maintenance that is ordered after a restore is maintenance.
        (Profile::Discovery, &[210_712]),
        // Scaling in hides no overdue maintenance.
        (Profile::Mixed, &[3_891]),
        // An unfit machine that leaves its group is not called back.
        (Profile::Sickness, &[1_211]),
        // A volume that an unfit agent cannot destroy is listed.
        (Profile::Sickness, &[1_101]),
        // The empty volume of a dropped launch does not displace data.
        (Profile::Sickness, &[4_803, 5_103, 5_765]),
        // The newer data beside a restored app is listed.
        (Profile::Sickness, &[3_135]),
        // A killed instance with a unique constraint keeps its room.
        (Profile::Contention, &[2_711]),
        // No claim takes the room or the quota of a successor.
        (Profile::Contention, &[4_953, 4_965, 8_791]),
        // A gang gets agents whose offers expire at different times.
        (Profile::Contention, &[2_869]),
        // A pool that preempts its own tasks keeps its guarantee.
        (Profile::Guarantees, &[451]),
    ];

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn the_rules_hold_in_rare_histories() {
        for (profile, seeds) in RARE_SEEDS {
            for seed in *seeds {
                assert_eq!(
                    Campaign::run(*profile, *seed..seed + 1).failures(0),
                    [""; 0]
                );
            }
        }
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn the_rules_hold_in_rare_basic_histories() {
        let mixed = [
            1_682, 3_309, 10_007, 19_222, 25_670, 32_124, 60_064, 78_765, 85_096, 97_648,
        ]
        .map(|it| (Profile::Mixed, it));
        let contention =
            [445, 565, 681, 742, 1_104, 1_274, 1_461].map(|it| (Profile::Contention, it));
        let workflows = [265, 1_065].map(|it| (Profile::Workflows, it));
        for (profile, seed) in mixed.into_iter().chain(contention).chain(workflows) {
            assert_eq!(
                history::run(profile, seed, &generator::basic_steps(profile, seed), false)
                    .violations,
                [],
                "seed {seed} of {profile}"
            );
        }
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn all_rules_hold_in_histories_that_reach_every_situation() {
        assert_holds(Profile::Mixed, 400);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn no_restore_destroys_a_database_that_was_created_again() {
        assert_holds(Profile::Databases, 100);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn what_fits_runs_reasons_are_true_and_a_full_cluster_comes_to_rest() {
        assert_holds(Profile::Contention, 20);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn limits_hold_every_preemption_lets_its_run_start_and_preemption_comes_to_rest() {
        assert_holds(Profile::Preemption, 12);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn guarantees_are_met_within_the_minimum_run_time_and_the_grace() {
        assert_holds(Profile::Guarantees, 12);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn a_higher_bid_never_starts_later() {
        assert_holds(Profile::Bids, 12);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn every_bidder_runs_and_charges_balance_whatever_the_failovers_are() {
        assert_holds(Profile::Charges, 12);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn a_damaged_app_is_refused_or_can_be_stored_and_scheduled() {
        assert_holds(Profile::DamagedApps, 400);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn steps_keep_their_conditions_and_broken_jobs_block_no_other() {
        assert_holds(Profile::Workflows, 100);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn attempts_keep_their_limits_and_each_submission_and_due_time_has_one_run() {
        assert_holds(Profile::Runs, 20);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn instances_leave_the_list_before_their_signal_and_ports_keep_their_targets() {
        assert_holds(Profile::Discovery, 20);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn sick_machines_attract_no_work_and_break_no_rule() {
        assert_holds(Profile::Sickness, 20);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn an_external_volume_never_has_two_users() {
        assert_holds(Profile::ExternalVolumes, 20);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn a_fault_that_lasts_for_hours_is_listed_throughout() {
        assert_holds(Profile::Lasting, 4);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn migrations_canaries_and_apps_on_every_agent_keep_all_rules() {
        assert_holds(Profile::Applications, 100);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn rollbacks_drains_and_maintenance_keep_data_and_order_on_a_crowded_cluster() {
        assert_holds(Profile::Together, 100);
    }

    #[test]
    #[ignore = "a campaign of .ci/run"]
    fn no_run_starts_in_two_clusters_and_each_ends_or_is_unknown() {
        assert_holds(Profile::Clusters, 20);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::definitions::{APP_POOL, AppName, AppSpec, Footprint, Program};
    use crate::simulation::step::{AppStep, ClusterStep, MachineStep};

    #[test]
    fn a_home_that_moves_a_run_after_a_timeout_is_found() {
        let breaks_rule = |seed| {
            let mut federation = crate::simulation::federation::Federation::new(seed, false);
            federation.takes_timeout_for_refusal = true;
            let outcome = federation.run(&generator::steps(Profile::Clusters, seed));
            outcome
                .violations
                .iter()
                .any(|it| it.invariant == "C1 run starts twice")
        };
        assert!((0..100).any(breaks_rule));
    }

    #[test]
    fn a_late_agent_with_an_ended_instance_does_not_bring_older_data_in_silence() {
        let db = AppSpec {
            name: AppName::Db,
            release: 1,
            pool: APP_POOL,
            program: Program::Serves,
            instances: 1,
            minimum_percent: 0,
            over_percent: 0,
            has_check: true,
            is_unique_per_host: false,
            uses_discovery: false,
            has_external_volume: false,
            application: None,
            depends_on_db: false,
            rolls_back: false,
            replaces_unreachable: false,
            footprint: Footprint::SMALL,
        };
        let steps = [
            Step::Cluster(ClusterStep::AddAgent),
            Step::App("ann", AppStep::Apply(vec![db])),
            Step::Cluster(ClusterStep::Backup),
            Step::Crash(0),
            Step::Machine(0, MachineStep::MarkGone),
            Step::Cluster(ClusterStep::AddAgent),
            Step::Cluster(ClusterStep::Restore(0)),
            Step::Machine(1, MachineStep::Reboot),
        ];
        let steps: Vec<_> = steps
            .into_iter()
            .flat_map(|it| [it, Step::Wait(60)])
            .collect();
        assert_eq!(
            history::run(Profile::Mixed, 0, &steps, false).violations,
            []
        );
    }

    #[test]
    fn threads_run_each_seed_once() {
        let profile = Profile::Mixed;
        let n_threads = NonZeroUsize::new(3).expect("it is not zero");
        let mut progress = Vec::new();
        let parallel = Campaign::run_parallel(profile, 5..9, n_threads, |campaign| {
            progress.push(campaign.n_histories);
        });
        assert_eq!(progress, [1, 2, 3, 4]);
        assert_eq!(
            parallel.coverage().to_string(),
            Campaign::run(profile, 5..9).coverage().to_string()
        );
    }

    #[test]
    fn the_same_seed_gives_the_same_history() {
        let profile = Profile::Mixed;
        (0..5).for_each(|seed| assert_eq!(trace(profile, seed), trace(profile, seed)));
    }
}
