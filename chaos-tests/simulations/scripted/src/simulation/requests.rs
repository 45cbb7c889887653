//! The requests of simulated users about apps and jobs.

use regency_api::jobs::{Run, RunState};
use regency_jobs::request::Request as JobRequest;
use regency_services::request::{
    Context, KillMode, PrunedApps, Request, RollbackScope, TaskSelection, UpdateMode,
};
use regency_state::model::Task;
use regency_state::{Command, WriteDocuments};
use regency_workload::Unrestricted;
use serde_json::{Value, json};

use super::checkers::{Event, Order};
use super::definitions::{APP_GROUP, AppName, AppSpec, CLIENTS, JobKind, JobSpec, WORKFLOW_CHILD};
use super::machine::{Process, Workload};
use super::masters::Proposer;
use super::profile::Profile;
use super::step::{AppStep, JobStep};
use super::world::World;
use crate::cluster::id;
use crate::job_engine::{self, Principal, job_id};
use crate::jobs::submission;
use crate::service_engine;

/// The application of all apps.
const APPLICATION: &str = "shop";
/// The user who removes apps by pruning.
const PIPELINE: &str = "bob";

impl World {
    /// `None` if the step has no object, or is refused.
    pub(super) fn change_app(&mut self, user: &str, step: &AppStep) -> Option<()> {
        // Requests and rounds take turns.
        self.flush(Proposer::Services);
        let service = |name: &AppName| {
            self.masters
                .apps
                .app(&id(name.path()), &Unrestricted)
                .ok()
                .map(|it| it.0)
        };
        match step {
            AppStep::Apply(apps) => {
                let request =
                    Request::UpdateApps(self.app_file(user, "a file", apps), UpdateMode::Replace);
                self.request(user, &request, "apps are applied")?;
                apps.iter()
                    .for_each(|it| self.emit(Event::Ordered(Order::Define(it.name))));
                self.emit(Event::Applied(apps));
            }
            AppStep::ApplyGroup(apps) => {
                let body = json!({"apps": self.app_file(user, "a group file", apps)});
                let is_changed = |name: &AppName| {
                    self.wanted(*name).is_some() || apps.iter().any(|it| it.name == *name)
                };
                let changed: Vec<_> = AppName::ALL.into_iter().filter(is_changed).collect();
                self.request(
                    user,
                    &Request::UpdateGroup(id(APP_GROUP), body),
                    "a group is applied",
                )?;
                changed
                    .into_iter()
                    .for_each(|it| self.emit(Event::Ordered(Order::Define(it))));
                self.emit(Event::Applied(apps));
            }
            AppStep::CreateDamaged(body) => {
                self.log(format_args!("{user} creates the app {body}"));
                let command = body["cmd"].as_str().unwrap_or_default();
                self.releases.insert(command.to_owned(), Workload::Outside);
                self.request(
                    user,
                    &Request::CreateApp(body.clone()),
                    "a damaged app is accepted",
                )?;
                self.emit(Event::Ordered(Order::Define(AppName::Web)));
            }
            AppStep::Scale(name, n) => {
                self.log(format_args!("{user}: regency service scale {name} {n}"));
                let request =
                    Request::UpdateApp(id(name.path()), json!({"instances": n}), UpdateMode::Patch);
                self.request(user, &request, "an app is scaled")?;
                self.emit(Event::Ordered(Order::Adjust));
            }
            AppStep::Restart(name) => {
                self.log(format_args!("{user}: regency service restart {name}"));
                self.request(
                    user,
                    &Request::RestartApp(id(name.path())),
                    "an app is restarted",
                )?;
                self.emit(Event::Ordered(Order::Adjust));
            }
            AppStep::PassGate(name) => self.pass_gate(user, *name)?,
            AppStep::RollBack(name) => {
                self.log(format_args!("{user}: regency service rollback {name}"));
                let request = Request::RollBackApp(name.id().clone(), RollbackScope::Usual);
                for changed in self.request(user, &request, "an app is rolled back")? {
                    self.emit(Event::Ordered(match changed == *name {
                        true => Order::Define(changed),
                        false => Order::TakeAlong(changed),
                    }));
                }
            }
            AppStep::UndoDeployment(name) => {
                let request = Request::RollBack(service(name)?.deployment.clone()?);
                self.log(format_args!("{user} undoes the deployment of {name}"));
                for name in self.request(user, &request, "a deployment is undone")? {
                    self.emit(Event::Ordered(Order::Define(name)));
                }
            }
            AppStep::ReturnToVersion(name) => {
                let body = json!({"version": service(name)?.versions().nth(1)?.version});
                self.log(format_args!(
                    "{user}: regency service rollback {name} --to PREVIOUS"
                ));
                self.request(
                    user,
                    &Request::UpdateApp(id(name.path()), body, UpdateMode::Patch),
                    "an app returns to a version",
                )?;
                self.emit(Event::Ordered(Order::Define(*name)));
            }
            // The volumes stay, as when a group leaves an app out.
            AppStep::Remove(name) if user == PIPELINE && self.wanted(*name).is_some() => {
                self.log(format_args!("{user}: regency apply --prune without {name}"));
                let pruned = PrunedApps {
                    application: APPLICATION.to_owned(),
                    apps: vec![name.id().clone()],
                };
                self.request(user, &Request::Prune(pruned), "an app is pruned")?;
                self.emit(Event::Ordered(Order::Define(*name)));
            }
            AppStep::Remove(name) => {
                self.log(format_args!("{user}: regency service remove {name}"));
                self.request(
                    user,
                    &Request::DeleteApp(id(name.path())),
                    "an app is removed",
                )?;
                self.emit(Event::Ordered(Order::Remove(*name)));
            }
            AppStep::Kill(name, n) => {
                self.kill(user, *name, *n, KillMode::Replace)?;
            }
            AppStep::DestroyVolume(n) => {
                let volumes: Vec<_> = self.machines.iter().flat_map(|it| &it.volumes).collect();
                let volume = volumes[n.checked_rem(volumes.len())?].clone();
                let (name, _) = volume.rsplit_once('.')?;
                self.log(format_args!("{user}: regency volume destroy {name}"));
                self.request(
                    user,
                    &Request::DestroyVolume(name.to_owned()),
                    "a volume is destroyed by name",
                )?;
                self.emit(Event::Ordered(Order::DestroyVolume(&volume)));
            }
            AppStep::Wipe(n) => {
                let process = self.kill(user, AppName::Db, *n, KillMode::Wipe)?;
                self.emit(Event::Ordered(Order::DestroyVolume(&process.volume?)));
            }
        }
        Some(())
    }

    fn pass_gate(&mut self, user: &str, name: AppName) -> Option<()> {
        let app = self.wanted(name)?;
        self.gate(name)?;
        if self.has_failed_gate(name) {
            self.change_app(user, &AppStep::Apply(vec![app]))?;
        } else {
            self.log(format_args!("{user}: regency service promote {name}"));
            self.request(
                user,
                &Request::Promote(name.id().clone()),
                "a promotion is accepted",
            )?;
        }
        self.emit(Event::Ordered(Order::PassGate(app.release)));
        Some(())
    }

    fn kill(&mut self, user: &str, name: AppName, n: usize, mode: KillMode) -> Option<Process> {
        let n = n.checked_rem(self.instances(name).count())?;
        let process = self.instances(name).nth(n)?.1.clone();
        let (verb, situation) = match mode {
            KillMode::Wipe => ("wipes", "an instance is wiped"),
            _ => ("kills", "an instance is killed by name"),
        };
        self.log(format_args!("{user} {verb} {process}"));
        let selection = TaskSelection::One(id(name.path()), process.spec.task.to_string());
        self.request(user, &Request::Kill(selection, mode), situation)?;
        self.emit(Event::Ordered(Order::Kill(&process)));
        Some(process)
    }

    fn app_file(&mut self, user: &str, kind: &str, apps: &[AppSpec]) -> Value {
        let words: Vec<_> = apps.iter().map(ToString::to_string).collect();
        self.log(format_args!(
            "{user} applies {kind} with {}",
            words.join(" and ")
        ));
        self.releases.extend(
            apps.iter()
                .map(|it| (it.release.to_string(), Workload::App(*it))),
        );
        let migrations = apps.iter().filter_map(AppSpec::migration_job);
        self.releases
            .extend(migrations.map(|it| (it.release.to_string(), Workload::Job(it))));
        let definition = |app: &AppSpec| {
            let mut json = app.json();
            json["application"] = APPLICATION.into();
            if self.profile == Profile::Lasting {
                let is_delay =
                    |name: &str| name.starts_with("backoff") || name == "maxLaunchDelaySeconds";
                json.as_object_mut()
                    .unwrap()
                    .retain(|name, _| !is_delay(name));
            }
            json
        };
        apps.iter().map(definition).collect()
    }

    /// Uses force only if needed, so that deployments are also taken over. Returns the apps that it changes.
    fn request(
        &mut self,
        user: &str,
        request: &Request,
        situation: &'static str,
    ) -> Option<Vec<AppName>> {
        let key = self.new_id().to_string();
        let plan = |force| {
            let context = Context {
                rights: &Principal(user),
                force,
                idempotency_key: Some(&key),
                ..service_engine::context(self.masters.now, self.wall)
            };
            request.plan(&self.masters.apps, context)
        };
        let result = plan(false)
            .or_else(|_| plan(true))
            .inspect_err(|it| self.emit(Event::AppRefused(it)));
        let plan = self.accepted(result, situation)?;
        self.write(plan.writes);
        let database = self.service(AppName::Db).and_then(|it| it.definition());
        self.first_database = self.first_database.or(database.map(|it| it.created));
        let is_changed = |name: &AppName| {
            plan.deployment
                .changes
                .iter()
                .any(|it| it.app.as_str() == name.path())
        };
        Some(AppName::ALL.into_iter().filter(is_changed).collect())
    }

    /// Counts a request that was accepted, and logs a refusal.
    pub(super) fn accepted<T>(
        &self,
        result: Result<T, impl std::fmt::Display>,
        situation: &'static str,
    ) -> Option<T> {
        match &result {
            Ok(_) => self.count(situation),
            Err(refusal) => self.log_effect(format_args!("refused: {refusal}")),
        }
        result.ok()
    }

    /// `None` if the step has no object, or is refused.
    pub(super) fn change_job(&mut self, user: &str, step: JobStep) -> Option<()> {
        self.flush(Proposer::Jobs);
        match step {
            JobStep::Apply(spec) => {
                let file = spec.json();
                self.log(format_args!(
                    "{user} starts a job whose tasks take {} s: {file}",
                    spec.seconds
                ));
                self.releases
                    .insert(spec.release.to_string(), Workload::Job(spec));
                self.job_request(user, &JobRequest::Apply(file), "a job is applied")?;
                if spec.kind != JobKind::Scheduled {
                    self.job_request(user, &submission(&spec.id()), "a run is submitted")?;
                }
            }
            JobStep::Schedule(step) => self.change_schedule(user, JobKind::Scheduled.id(), step)?,
            JobStep::SetBudget(credits) => {
                self.log(format_args!("{user} gets a budget of {credits}"));
                let settings = serde_json::from_value(json!({"refill": 0, "balance": credits}));
                self.job_request(
                    user,
                    &JobRequest::SetBudget(user.to_owned(), settings.unwrap()),
                    "a budget is set",
                )?;
                self.emit(Event::BudgetSet(credits));
            }
            JobStep::Stop(kind) => {
                self.log(format_args!("{user}: regency job stop {}", kind.id()));
                self.job_request(
                    user,
                    &JobRequest::StopAll(job_id(kind.id())),
                    "a job is stopped",
                )?;
                self.emit(Event::Ordered(Order::StopJob(kind)));
            }
            JobStep::Retry(kind) => {
                let is_retriable = |it: &Run| {
                    it.job == kind.id() && matches!(it.state, RunState::Failed | RunState::Stopped)
                };
                let run = self.runs().into_iter().find(is_retriable)?;
                self.log(format_args!(
                    "{user}: regency job retry {} {}",
                    run.job, run.id
                ));
                self.job_request(
                    user,
                    &JobRequest::Retry(job_id(&run.job), run.id.as_str().into()),
                    "a run is retried",
                )?;
                self.emit(Event::Ordered(Order::RetryRun(&run)));
            }
            JobStep::Remove(kind) => {
                let job = if kind == JobKind::Workflow {
                    WORKFLOW_CHILD
                } else {
                    kind.id()
                };
                self.log(format_args!("{user}: regency job remove {job} --stop-runs"));
                self.job_request(
                    user,
                    &JobRequest::Remove {
                        job: job_id(job),
                        stop_runs: true,
                    },
                    "a job is removed",
                )?;
                self.emit(Event::Ordered(Order::StopJob(kind)));
            }
        }
        Some(())
    }

    pub(super) fn job_request(
        &mut self,
        user: &str,
        request: &JobRequest,
        situation: &'static str,
    ) -> Option<()> {
        let context = regency_jobs::request::Context {
            rights: &Principal(user),
            idempotency_key: CLIENTS.contains(&user).then_some(user),
            is_wall_agreed: self.is_clock_agreed(),
            ..job_engine::context(&self.masters.state, self.masters.now, self.leader_wall())
        };
        let result = request
            .plan(&self.masters.jobs, context)
            .inspect_err(|it| self.emit(Event::JobRefused(user, it)));
        let writes = self.accepted(result, situation)?.writes;
        if !CLIENTS.contains(&user) {
            self.write(writes);
        } else if writes.is_empty() {
            self.count("R5: a submission is recognized");
        } else {
            let command = Command::WriteDocuments(WriteDocuments { writes });
            self.propose(Proposer::Abandoned, vec![command]);
        }
        Some(())
    }

    /// The tasks of an app that the masters have stored, and that have not ended.
    pub(super) fn stored_instances(&self, name: AppName) -> impl Iterator<Item = &Task> {
        let prefix = format!("{}.", name.path()[1..].replace('/', "_"));
        let tasks = self.masters.state.tasks().map(AsRef::as_ref);
        tasks.filter(move |it| !it.is_terminal() && it.key.task.as_str().starts_with(&prefix))
    }

    /// All versions of all jobs.
    pub(super) fn job_specs(&self) -> impl Iterator<Item = JobSpec> {
        self.releases.values().filter_map(|it| match it {
            Workload::Job(job) => Some(*job),
            _ => None,
        })
    }

    /// The definition of a run whose job has its own id.
    pub(super) fn job_spec(&self, run: &Run) -> JobSpec {
        self.job_specs().find(|it| it.id() == run.job).unwrap()
    }

    /// The runs that users see; of each job the newest first.
    pub(super) fn runs(&self) -> Vec<Run> {
        let view = self.masters.job_view(self.wall);
        let jobs = self.masters.jobs.visible_jobs(&Unrestricted);
        jobs.flat_map(|it| view.runs(&it.job.id, 0, usize::MAX).unwrap().runs)
            .collect()
    }
}
