//! The monitoring drill: faults in a real cluster, watched by a real Prometheus with the shipped configuration, rules
//! and dashboards. For each fault there must be
//!
//! - a panel that changes with it,
//! - the alert that it shall raise, and no other page; for a change of leader no alert, but a record,
//! - a runbook, whose commands work while the fault is there,
//! - and the end of the alert after the repair.
//!
//! [`faults`] lists them, [`testbed`] is the cluster and injects them with the [`frameworks`], [`rules`] makes alerts
//! fire sooner, [`prometheus`] and [`panels`] query the monitoring, [`report`] is the result.

pub mod faults;
pub mod frameworks;
pub mod panels;
pub mod prometheus;
pub mod report;
pub mod rules;
pub mod testbed;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;

use self::faults::{ExpectedSignal, Fault, FaultKind};
use self::panels::{Panel, PanelSample};
use self::prometheus::{Alert, Prometheus};
use self::report::Row;
use self::rules::Speed;
use self::testbed::{ActiveFault, Testbed};
use crate::doc_commands::{PageRunner, checkout};
use regency_testkit::wait::within;

/// Interval between polls of Prometheus.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a panel may take to change, and a leader change to be recorded: the new leader waits a minute for agents.
const PATIENCE: Duration = Duration::from_secs(90);
/// The time that an alert may take beyond its rule's waiting period, and the longest such period.
const ALERT_PATIENCE: Duration = Duration::from_secs(180);
const ALERT_WAITS_MAX: Duration = Duration::from_secs(900);
const RUNBOOKS: &str = "deploy/runbooks";

/// A run.
#[derive(Debug)]
pub struct Drill {
    speed: Speed,
    program: PathBuf,
    scene: Testbed,
    prometheus: Prometheus,
    panels: Vec<Panel>,
    begun: Instant,
}

/// An injected fault, with the state of the monitoring before it.
struct FaultTrial<'a> {
    fault: &'a Fault,
    before: [PanelSample; 2],
    /// Alerts that fired before it.
    fired: BTreeSet<String>,
    made: ActiveFault,
    since: Instant,
}

impl Drill {
    /// Starts a cluster, and a Prometheus server that watches it.
    ///
    /// # Errors
    /// When one of them cannot be started.
    pub async fn start(program: &Path, speed: Speed) -> anyhow::Result<Self> {
        let panels = panels::load(&checkout().join("grafana"))?;
        let scene = Testbed::start(program, speed).await?;
        let prometheus = Prometheus::start(&scene.targets(), speed).await?;
        Ok(Self {
            speed,
            program: program.to_owned(),
            scene,
            prometheus,
            panels,
            begun: Instant::now(),
        })
    }

    /// Makes faults one after the other; `done` gets each row as soon as it is complete.
    ///
    /// # Errors
    /// When the harness cannot do what it has to. What the cluster or the alerts fail to do is in the rows.
    pub async fn run(
        &mut self,
        faults: &[&Fault],
        mut done: impl FnMut(Row),
    ) -> anyhow::Result<()> {
        // A framework takes minutes to count as declining everything, and this fault does not disturb the others.
        let (slow, others): (Vec<&Fault>, Vec<&Fault>) = faults
            .iter()
            .copied()
            .partition(|fault| fault.kind == FaultKind::FrameworkDeclines);
        self.healthy().await?;
        let mut begun = Vec::new();
        for fault in slow {
            begun.push(self.inject(fault).await?);
        }
        for fault in others {
            let struck = self.inject(fault).await?;
            done(self.finish(struck).await?);
            self.healthy().await?;
        }
        for struck in begun {
            done(self.finish(struck).await?);
        }
        Ok(())
    }

    /// Defines an autoscaled app and an agent group, and waits until the scaling dashboard has data.
    ///
    /// # Errors
    /// When one is refused, or a panel stays empty.
    pub async fn exercise_scaling(&self, program: &Path) -> anyhow::Result<()> {
        let script = r#"
            echo '{id: scaled, cmd: sleep 600, cpus: 0.01, mem: 32,
                   autoscale: {max: 2, cpuPercent: 60, warmUpSeconds: 1}}' | "$0" service apply -
            "$0" agents group set workers --resources 'cpus:1;mem:512' --max 1
        "#;
        let output = tokio::process::Command::new("sh")
            .args(["-ec", script])
            .arg(program)
            .env("REGENCY_MASTERS", self.scene.targets().masters.join(","))
            .output()
            .await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "cannot set up scaling: {errors}");
        let dashboard = checkout().join("grafana/regency-scaling.json");
        let flags = [
            OsStr::new("--check"),
            OsStr::new("--strict"),
            dashboard.as_os_str(),
        ];
        let start = std::time::Instant::now();
        while let Some(empty) = self.draw(flags).await? {
            anyhow::ensure!(
                start.elapsed().as_secs() < 180,
                "panels without data: {empty}"
            );
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Checks that each query of each panel had data in this run. Returns the problems, if any.
    ///
    /// # Errors
    /// When the check cannot be run.
    pub async fn empty_panels(&self) -> anyhow::Result<Option<String>> {
        // The drill has one cluster. `chaos-tests/system/clusters` checks the metrics of peers.
        // Its app and its job never run.
        let flags = [
            "--check",
            "--strict",
            "--allow-empty=No peers",
            "--allow-empty=Scaled to 0",
            "--allow-empty=Never",
            "--allow-empty=No app was out of memory",
            "--allow-empty=No task was running at a scrape",
        ];
        self.draw(flags.map(OsStr::new)).await
    }

    /// Draws each dashboard with the data of this run into `dir`.
    ///
    /// # Errors
    /// When one cannot be drawn.
    pub async fn render_dashboards(&self, dir: &Path) -> anyhow::Result<()> {
        match self.draw([OsStr::new("--out"), dir.as_os_str()]).await? {
            Some(told) => anyhow::bail!("cannot draw the dashboards: {told}"),
            None => Ok(()),
        }
    }

    /// Runs `grafana/draw` over the time of this run. Gives what it printed, if it failed.
    async fn draw<const N: usize>(&self, flags: [&OsStr; N]) -> anyhow::Result<Option<String>> {
        let seconds = self.begun.elapsed().as_secs().max(1);
        let output = tokio::process::Command::new(checkout().join("grafana/draw"))
            .args(flags)
            .args(["--last", &format!("{seconds}s"), "--prometheus"])
            .arg(format!("http://{}", self.prometheus.address()))
            .output()
            .await
            .context("cannot run grafana/draw")?;
        let told = [output.stdout, output.stderr].concat();
        let told = String::from_utf8_lossy(&told).trim().to_owned();
        Ok((!output.status.success()).then_some(told))
    }

    /// Waits until all masters and agents are well, and seen to be.
    async fn healthy(&self) -> anyhow::Result<()> {
        self.scene.healthy().await;
        let all = self.scene.targets().count().to_string();
        let seen = within(PATIENCE, PAUSE, || async {
            let query = r#"sum(up{job=~"regency-(master|agent)"})"#;
            let up = self.prometheus.query(query).await.ok()?;
            up.values().any(|value| *value == all).then_some(())
        });
        seen.await
            .context("Prometheus does not reach all masters and agents")
    }

    async fn inject<'a>(&mut self, fault: &'a Fault) -> anyhow::Result<FaultTrial<'a>> {
        let first = self.sample_panel(fault).await;
        // Values that change without a fault do so from one scrape to the next.
        tokio::time::sleep(self.speed.scrape_interval() * 2).await;
        let before = [first, self.sample_panel(fault).await];
        let fired = self.prometheus.firing().await?;
        let fired = fired.into_iter().map(|alert| alert.name).collect();
        let made = self.scene.inject(fault.kind).await?;
        Ok(FaultTrial {
            fault,
            before,
            fired,
            made,
            since: Instant::now(),
        })
    }

    /// Samples the panel of a fault; the sample is empty if there is no such panel.
    async fn sample_panel(&self, fault: &Fault) -> PanelSample {
        match self.panels.iter().find(|panel| panel.title == fault.panel) {
            Some(panel) => panel.sample(&self.prometheus).await,
            None => PanelSample::default(),
        }
    }

    async fn finish(&mut self, struck: FaultTrial<'_>) -> anyhow::Result<Row> {
        let fault = struck.fault;
        // Other faults may have been made since this one was.
        let watched = Instant::now();
        let mut row = Row::new(fault);
        let mut alert = None;
        match fault.answer {
            ExpectedSignal::Alert(name) => {
                alert = self.fires(name).await;
                match &alert {
                    Some(alert) => row.alert(alert, struck.since.elapsed()),
                    None => row.misses(format!("{name} does not fire")),
                }
            }
            ExpectedSignal::Record => match self.scene.record(&struck.made, PATIENCE).await {
                Some(record) => row.record(&record),
                None => row.misses("no record of the change of leader".to_owned()),
            },
        }
        let shown = within(PATIENCE, PAUSE, || async {
            let now = self.sample_panel(fault).await;
            now.differs_from(&struck.before).then_some(())
        });
        if shown.await.is_none() {
            row.misses(format!("the panel '{}' does not change", fault.panel));
        }
        if !row.runbook.is_empty() {
            match self.run_runbook(alert.as_ref(), &row.runbook).await {
                Ok(said) => row.said = said,
                Err(error) => row.misses(format!("{}: {error:#}", row.runbook)),
            }
        }
        self.scene.repair(struck.made).await?;
        if let Some(alert) = &alert {
            let repaired = Instant::now();
            match self.clears(&alert.name).await {
                Some(()) => row.cleared = Some(repaired.elapsed()),
                None => row.misses(format!("{} fires on after the repair", alert.name)),
            }
        }
        let fired = self.prometheus.fired(watched.elapsed()).await?;
        let beside = fired
            .into_iter()
            .filter(|(name, _)| !struck.fired.contains(name) && !fault.answer.is_alert(name));
        row.fired_beside(beside, self.speed);
        Ok(row)
    }

    /// Waits for an alert.
    async fn fires(&self, name: &str) -> Option<Alert> {
        within(self.alert_patience(), PAUSE, || async {
            let firing = self.prometheus.firing().await.ok()?;
            firing.into_iter().find(|alert| alert.name == name)
        })
        .await
    }

    /// Waits for its end.
    async fn clears(&self, name: &str) -> Option<()> {
        within(self.alert_patience(), PAUSE, || async {
            let firing = self.prometheus.firing().await.ok()?;
            firing.iter().all(|alert| alert.name != name).then_some(())
        })
        .await
    }

    fn alert_patience(&self) -> Duration {
        ALERT_PATIENCE + self.speed.shorten(ALERT_WAITS_MAX)
    }

    /// Runs the commands of a runbook, and returns their output.
    async fn run_runbook(&self, alert: Option<&Alert>, runbook: &str) -> anyhow::Result<String> {
        let label = |name: &str| {
            let label = alert?.labels.get(name)?;
            label.as_str().map(str::to_owned)
        };
        let reader = PageRunner {
            program: self.program.clone(),
            ..self.scene.runbook_runner(label("instance"), label("role"))
        };
        reader.run(&format!("{RUNBOOKS}/{runbook}")).await
    }
}
