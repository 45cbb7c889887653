//! Tests of `regency apply`, `regency plan` and `regency export`.

use std::fs;

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::operator::{Operator, text};
use regency_testkit::wait::eventually;
use serde_json::{Value, json};

/// Its `beforeDeploy` is the file `step.yaml`, which is no definition. Its `env` gets a warning.
const GATED_APP: &str = "
id: web
cmd: exec sleep 1000
cpus: 0.1
labels: {REGENCY_MIN_UPTIME_SECONDS: 0}
env: {ADDRESS: '${HOST}'}
files: [{path: step, from: step.yaml}]
beforeDeploy: {cmd: sh step}
canary: {instances: 1}
";

/// Fields that Marathon's routes hide, defaults that depend on other fields, and the settings of a group.
const UNUSUAL_DEFINITIONS: &str = r#"
id: team
enforceRole: true
dependencies: [/base]
apps:
  - id: db
    cmd: "printf '\t\e[0m'"
    instances: 0
    container: {type: MESOS, volumes: [{containerPath: data, mode: RW, persistent: {size: 1}}]}
---
id: base
cmd: exec sleep 1000
cpus: 0.1
autoscale: {min: 1, max: 4, cpuPercent: 60}
shutdownDelaySeconds: 0
env: {VERSION: 1.10, DEBUG: no}
---
id: exporter
cmd: exec sleep 1000
cpus: 0.1
everyAgent: true
files: [{path: conf, text: " a\n\tb \n\n"}]
init: [{name: step, cmd: 'true'}]
sidecars: [{name: log, cmd: exec sleep 1000}]
---
- {id: first, run: {cmd: 'true', retries: {count: 2}}, schedules: [{id: s, cron: 0 0 1 1 *, timezone: Asia/Tokyo}]}
- {id: second, run: {cmd: 'true'}, dependencies: [first]}
"#;

/// A cluster, and a folder for definitions.
struct Project {
    cluster: Cluster,
    folder: String,
}

impl Project {
    async fn start() -> Self {
        let cluster = Cluster::start(&["--masters=1", "--timing=wan", "--agents=1"]).await;
        let folder = cluster.dir().join("project").display().to_string();
        fs::create_dir(&folder).unwrap();
        Self { cluster, folder }
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(format!("{}/{name}", self.folder), content).unwrap();
    }

    /// The standard output of a success, or the standard error of a failure.
    async fn run(&self, command: &str, args: &[&str]) -> Result<String, String> {
        let operator = Operator::for_masters([self.cluster.masters()[0].clone()]);
        let output = operator.regency(command, args).await;
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(text(&output.stderr))
        }
    }
}

#[tokio::test]
async fn commands_end_at_a_gate_and_lead_past_it() {
    let project = Project::start().await;
    let folder = project.folder.as_str();
    project.write("web.yaml", GATED_APP);
    project.write("step.yaml", "true");
    project.run("apply", &[folder]).await.unwrap();

    project.write("step.yaml", "echo no table >&2; false");
    project.write("other.yaml", "{id: other, cmd: x, instances: 0}");
    let plan = project.run("plan", &[folder]).await.unwrap();
    assert!(
        plan.contains("-   1 true") && plan.contains("runs beforeDeploy"),
        "{plan}"
    );
    let error = project.run("apply", &[folder]).await.unwrap_err();
    assert!(
        error.contains("no table") && error.contains("beforeDeploy failed"),
        "{error}"
    );
    project.run("service", &["rollback", "web"]).await.unwrap();
    let export = project.run("export", &[]).await.unwrap();
    assert!(export.contains("/other"), "{export}");
    assert!(
        !export.contains("no table") && !export.contains("before-deploy."),
        "{export}"
    );

    project.write("step.yaml", "exit 0");
    let output = project.run("apply", &[folder, "--json"]).await.unwrap();
    assert!(output.contains(r#""paused":["/web"]"#), "{output}");
    let other_version = ["promote", "web", "--if-version", "v2"];
    let error = project.run("service", &other_version).await.unwrap_err();
    assert!(error.contains("has replaced v2"), "{error}");
    let operator = Operator::for_masters([project.cluster.masters()[0].clone()]);
    let promotion = operator.regency("service", &["promote", "web"]).await;
    assert!(promotion.status.success(), "{promotion:?}");
    assert!(
        text(&promotion.stdout).starts_with("deployed"),
        "{promotion:?}"
    );
    assert!(
        text(&promotion.stderr).contains("warning: /web: not expanded: ${HOST} in ADDRESS"),
        "{promotion:?}"
    );
    assert!(
        project
            .run("export", &["web", "we"])
            .await
            .unwrap_err()
            .contains("'we'")
    );
}

#[tokio::test]
async fn an_export_changes_nothing_and_fills_another_cluster_alike() {
    let (original, copy) = tokio::join!(Project::start(), Project::start());
    original.write("all.yaml", UNUSUAL_DEFINITIONS);
    original.run("apply", &[&original.folder]).await.unwrap();
    for format in [&[][..], &["--json"]] {
        let export = original.run("export", format).await.unwrap();
        for field in [
            "enforceRole",
            "autoscale",
            "shutdownDelaySeconds",
            "Asia/Tokyo",
        ] {
            assert!(export.contains(field), "{export}");
        }
        copy.write("export.yaml", &export);
        assert_eq!(
            original.run("plan", &[&copy.folder]).await.unwrap(),
            "no changes\n"
        );
        let applied = copy.run("apply", &[&copy.folder, "--json"]).await.unwrap();
        assert_eq!(
            serde_json::from_str::<Value>(&applied).unwrap()["jobs"][1]["id"],
            json!("second")
        );
        assert_eq!(copy.run("export", format).await.unwrap(), export);
    }
}

#[tokio::test]
async fn a_mistake_in_any_file_is_located_and_nothing_is_stored() {
    let project = Project::start().await;
    project.write("a.yaml", UNUSUAL_DEFINITIONS);
    for mistake in [
        "id: web\nmem: -1\ncmd: x",
        "id: web\nmemory: 1\ncmd: x",
        "mem: 1\nid: web",
        "cmd: x\nid: base",
        "cmd: x\nid: team/web",
        "id: group\napps: [{id: web}]",
        "id: web\nfiles: [{path: ../a, text: b}]\ncmd: x",
        "id: web\ncanary: {}\neveryAgent: true\ncmd: x",
        "init: [{name: a, cmd: x},\n  {name: b}]\nid: web\ncmd: x",
        "id: job\nrun: {cmd: x, files: [{path: a, from: missing}]}",
        "id: pod\ncontainers: []",
        "id: job\nrun: {cmd: x, cpus: -1}",
        "run: {cmd: x}\nid: first",
    ] {
        project.write("b.yml", mistake);
        let error = project.run("apply", &[&project.folder]).await.unwrap_err();
        assert!(error.contains("b.yml:2"), "{mistake}: {error}");
        assert_eq!(
            project.run("export", &[]).await.unwrap(),
            "[]\n",
            "{mistake}"
        );
    }
}

#[tokio::test]
async fn one_folder_with_variables_gives_two_stages() {
    let project = Project::start().await;
    let folder = project.folder.as_str();
    project.write(
        "application.yaml",
        "\u{feff}variables:\r\n  stage: prod\r\n  count: 0\r\n  tag: null\r\n",
    );
    project.write("test.yaml", "\u{feff}stage: test\r\ntag: 0012\r\n");
    project.write("1.10.yaml", "kept: ${var.unknown}");
    project.write(
        "web.yaml",
        "id: ${var.stage}/web\ninstances: ${var.count}\ncmd: echo ${var.tag}\n\
         files: [{path: conf, from: '${var.conf}'}]\n---\n\
         {id: '${var.stage}.report', run: {cmd: '${var.tag}'}}",
    );
    let values = format!("--var-file={folder}/test.yaml");
    for (args, words) in [
        (vec![folder], "application.yaml:4: variable 'tag' needs"),
        (vec![folder, &values], "web.yaml:4: unknown variable 'conf'"),
        (
            vec![folder, &values, "--var=count="],
            "web.yaml:2: 'instances' needs a number",
        ),
        (
            vec![folder, &values, "--var=stgae=a"],
            "did you mean stage?",
        ),
    ] {
        let error = project.run("apply", &args).await.unwrap_err();
        assert!(error.contains(words), "{error}");
    }
    assert_eq!(project.run("export", &[]).await.unwrap(), "[]\n");

    project.write(
        "application.yaml",
        "variables: {stage: prod, count: 0, tag: null, conf: 1.10.yaml}",
    );
    project.run("apply", &[folder, &values]).await.unwrap();
    let production = [folder, &values, "--var=stage=prod", "--var=tag=1.10"];
    project.run("apply", &production).await.unwrap();
    for (stage, tag) in [("test", "0012"), ("prod", "1.10")] {
        let export = project.run("export", &[stage, "--json"]).await.unwrap();
        for expected in [
            format!("\"echo {tag}\""),
            format!("\"{tag}\""),
            "kept: ${var.unknown}".to_owned(),
        ] {
            assert!(export.contains(&expected), "{export}");
        }
    }
    let plan = project.run("plan", &production).await.unwrap();
    assert_eq!(plan, "no changes\n");
}

#[tokio::test]
async fn expansion_reaches_arguments_variables_paths_members_and_jobs() {
    let project = Project::start().await;
    let folder = project.folder.as_str();
    let seen = project.cluster.dir().join("seen");
    fs::create_dir(&seen).unwrap();
    let definitions = r#"
id: web
expand: true
cpus: 0.1
labels: {REGENCY_MIN_UPTIME_SECONDS: 0}
env: {NAME: shop, OUT: "SEEN/${NAME}"}
files: [{path: "${NAME}.conf", text: ""}]
beforeDeploy: {args: [touch, "${OUT}-migration"]}
init: [{name: step, args: [cp, shop.conf, "${OUT}-step"]}]
sidecars: [{name: log, cmd: touch $MARK && exec sleep 1000, env: {MARK: "${OUT}-sidecar"}}]
args: [sh, -c, 'touch "$0" && exec sleep 1000', "${OUT}-$${NAME}"]
---
{id: once, run: {expand: true, cpus: 0.1, args: [touch, "SEEN/job-${REGENCY_INDEX}"]}}
"#
    .replace("SEEN", seen.to_str().unwrap());
    project.write("all.yaml", &definitions.replace("${OUT}-step", "${TYPO}"));
    let error = project.run("apply", &[folder]).await.unwrap_err();
    assert!(error.contains("unknown variable ${TYPO}"), "{error}");

    project.write("all.yaml", &definitions);
    project.run("apply", &[folder]).await.unwrap();
    project.run("job", &["run", "once"]).await.unwrap();
    eventually(async || {
        let entries = fs::read_dir(&seen).unwrap();
        let mut names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(
            names,
            [
                "job-0",
                "shop-${NAME}",
                "shop-migration",
                "shop-sidecar",
                "shop-step"
            ]
        );
    })
    .await;
}

#[tokio::test]
async fn a_plan_foresees_preemption() {
    let project = Project::start().await;
    let client = super::client::Client::new(&project.cluster.masters()[0]);
    let pool = json!({"priority": 10, "minRunTimeSeconds": 0});
    client.ok("PUT /regency/pools/low", pool).await;
    let run = json!({"cmd": "exec sleep 1000", "mem": 16, "count": 100, "pools": ["low"], "preemptible": true});
    client
        .ok("POST /regency/runs", json!([{"id": "filler", "run": run}]))
        .await;
    project.write("web.yaml", "{id: web, cmd: exec sleep 1000, mem: 16}");
    eventually(async || {
        let plan = project.run("plan", &[&project.folder]).await;
        assert!(
            plan.as_ref()
                .is_ok_and(|it| it.contains("fits after preempting 1 task")),
            "{plan:?}"
        );
    })
    .await;
}
