//! The rules of peer clusters, judged by the processes that the machines start and by what the homes show.
//!
//! | rule | |
//! |---|---|
//! | C1 | a run starts once, in one of its clusters; once more for each retry, and each time that an operator gives it up or releases it |
//! | C2 | a placed run is unknown in a partition. After the repairs each run ends, or is unknown because of a restore, and a problem |
//! | C3 | a run succeeds only if all its indexes have started, and a step starts after its parent's success, with its outputs |

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;
use regency_wire::v1::TaskInfo;

use super::{Federation, NAMES};
use crate::Violation;
use crate::simulation::definitions::{JobKind, WORKFLOW_CHILD};
use crate::simulation::machine::{Process, Workload};

/// The documented 10 s, and two ticks.
const SILENCE_SECONDS_MAX: u64 = 22;

/// A record that no restore changes.
#[derive(Default)]
pub(super) struct StartLedger {
    /// The home and the clusters of each release.
    releases: BTreeMap<u64, (usize, Vec<usize>)>,
    /// By home, job and id at the home.
    runs: BTreeMap<(usize, String, String), RunRecord>,
}

#[derive(Default)]
struct RunRecord {
    /// Each cluster in which it has started, with its key there.
    sites: BTreeSet<(usize, RunKey)>,
    indexes: BTreeSet<u32>,
    n_permits: usize,
    output_name: Option<String>,
    /// The peers in which its home has shown it.
    peers: BTreeSet<String>,
}

fn cluster_number(name: &str) -> usize {
    NAMES.iter().position(|it| *it == name).unwrap()
}

impl StartLedger {
    pub(super) fn define(&mut self, release: u64, home: usize, clusters: &[usize]) {
        let clusters = if clusters.is_empty() {
            vec![home]
        } else {
            clusters.to_vec()
        };
        self.releases.insert(release, (home, clusters));
    }

    /// A person has accepted that a run of this cluster, or a guest in it, starts once more.
    pub(super) fn permit(&mut self, cluster: usize, run: &Run) {
        match run.env.get("REGENCY_JOB") {
            Some(job) => self.record(
                cluster_number(run.job.split('.').nth(1).unwrap()),
                job,
                &run.env["REGENCY_RUN"],
            ),
            None => self.record(cluster, &run.job, &run.id),
        }
        .n_permits += 1;
    }

    fn record(&mut self, home: usize, job: &str, id: &str) -> &mut RunRecord {
        self.runs
            .entry((home, job.to_owned(), id.to_owned()))
            .or_default()
    }
}

impl Federation {
    fn require(
        &self,
        cluster: usize,
        holds: bool,
        rule: &'static str,
        subject: &dyn std::fmt::Debug,
    ) {
        if !holds {
            self.worlds[cluster].report(Violation::new(rule, format!("{subject:?}")));
        }
    }

    pub(super) fn check_start(&mut self, cluster: usize, process: &Process) {
        let Workload::Job(job) = process.workload else {
            return;
        };
        let environment = TaskInfo::decode(process.spec.info.clone())
            .unwrap()
            .command
            .unwrap()
            .environment
            .unwrap();
        let variables: BTreeMap<&str, &str> = environment
            .variables
            .iter()
            .map(|it| (it.name.as_str(), it.value()))
            .collect();
        let task = &process.spec.task;
        let (key, index, _) = RunKey::from_task_id(task.as_str()).unwrap();
        let (home, clusters) = self.ledger.releases[&job.release].clone();
        let record = self
            .ledger
            .record(home, variables["REGENCY_JOB"], variables["REGENCY_RUN"]);
        record.sites.insert((cluster, key));
        record.indexes.insert(index);
        record.output_name = job.output_name();
        if cluster != home {
            self.worlds[cluster].count("C1: a run starts in a peer");
        }
        if record.n_permits == 0 && record.peers.iter().any(|peer| peer != NAMES[cluster]) {
            self.worlds[cluster].count("C1: a run starts elsewhere after a refusal");
        }
        let is_permitted = record.sites.len() <= 1 + record.n_permits;
        let was_repeated = record.n_permits > 0;
        self.require(cluster, is_permitted, "C1 run starts twice", task);
        self.require(
            cluster,
            clusters.contains(&cluster),
            "C1 cluster not named",
            task,
        );
        if variables["REGENCY_JOB"] == WORKFLOW_CHILD
            && !self.worlds[home].is_restored()
            && !was_repeated
        {
            self.check_parent(home, &variables);
        }
    }

    fn check_parent(&mut self, home: usize, variables: &BTreeMap<&str, &str>) {
        let runs = self.own_runs(home);
        let Some(parent) = runs
            .iter()
            .find(|it| it.job == JobKind::Workflow.id() && it.id == variables["REGENCY_RUN"])
        else {
            return;
        };
        self.require(
            home,
            parent.state == RunState::Succeeded,
            "C3 step starts early",
            parent,
        );
        if let Some(name) = self
            .ledger
            .record(home, &parent.job, &parent.id)
            .output_name
            .clone()
        {
            self.require(
                home,
                variables.contains_key(name.as_str()),
                "C3 output lost",
                parent,
            );
            if parent.cluster.is_some() {
                self.worlds[home].count("C3: a step gets the output of a peer");
            }
        }
    }

    pub(super) fn check_reported_states(&mut self) {
        for home in 0..NAMES.len() {
            let jobs = &self.worlds[home].masters.jobs;
            if NAMES.iter().all(|peer| jobs.n_placed(peer) == 0) {
                continue;
            }
            for run in self
                .own_runs(home)
                .iter()
                .filter(|it| !it.state.has_ended())
            {
                let Some(peer) = &run.cluster else { continue };
                self.ledger
                    .record(home, &run.job, &run.id)
                    .peers
                    .insert(peer.clone());
                let silence = self.links[&(home, cluster_number(peer))].silence;
                if silence.is_some_and(|(since, _)| self.seconds - since > SILENCE_SECONDS_MAX) {
                    self.worlds[home].count("C2: a run is unknown in a partition");
                    self.require(
                        home,
                        run.state == RunState::Unknown,
                        "C2 partition not shown",
                        run,
                    );
                }
            }
        }
    }

    pub(super) fn check_lasting_doubt(&self, home: usize, run: &Run) {
        let world = &self.worlds[home];
        let peer = &self.worlds[cluster_number(run.cluster.as_ref().unwrap())];
        world.count("C2: a run is unknown after a restore");
        self.require(
            home,
            world.is_restored() || peer.is_restored(),
            "C2 unknown without a cause",
            run,
        );
        let problems = world.masters.problems(world.wall);
        self.require(
            home,
            problems
                .iter()
                .any(|it| it.runbook == "job-blocked" && it.subject == run.job),
            "C2 unknown without a problem",
            run,
        );
    }

    pub(super) fn check_ends(&mut self) {
        for cluster in 0..NAMES.len() {
            for run in self
                .own_runs(cluster)
                .iter()
                .filter(|it| it.state == RunState::Succeeded)
            {
                let n_started = self.ledger.record(cluster, &run.job, &run.id).indexes.len();
                self.require(
                    cluster,
                    n_started >= run.indexes.total as usize,
                    "C3 success without a start",
                    run,
                );
            }
            let world = &self.worlds[cluster];
            let unfinished = world.runs().into_iter().find(|it| !it.state.has_ended());
            self.require(
                cluster,
                world.masters.jobs.counts().unfinished == [0; 4],
                "C2 run does not end",
                &unfinished,
            );
        }
    }
}
