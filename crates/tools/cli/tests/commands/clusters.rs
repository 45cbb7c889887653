//! Tests of `--cluster`, and of logs and completion through it, against `regency local --clusters 2`.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use regency_local::LocalProcess;
use regency_testkit::wait::eventually_blocking;
use serde_json::{Value, json};

use crate::program;

const LISTS: [&str; 17] = [
    "agents group list",
    "agents list",
    "audit",
    "budget list",
    "frameworks",
    "job list",
    "members health",
    "members list",
    "pool list",
    "ps",
    "quota list",
    "service list",
    "status",
    "store list",
    "top",
    "volume list",
    "weights list",
];

/// Runs commands with the address of east's master.
struct Shell(String);

impl Shell {
    fn run(&self, line: &str, input: &str) -> Output {
        let mut child = program::command()
            .env("REGENCY_MASTERS", &self.0)
            .args(line.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        child
            .stdin
            .take()
            .expect("a pipe")
            .write_all(input.as_bytes())
            .expect("it reads its input");
        child.wait_with_output().expect("it ends")
    }

    fn succeed(&self, line: &str, input: &str) -> String {
        let output = self.run(line, input);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn fail(&self, line: &str, input: &str, expected: &str) -> String {
        let output = self.run(line, input);
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected),
            "{line}: {output:?}"
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

fn line_of(cluster: &str, output: &str) -> Value {
    let mut lines = output
        .lines()
        .map(|it| serde_json::from_str::<Value>(it).expect("JSON"));
    lines
        .find(|it| it["cluster"] == cluster)
        .expect("a line for each cluster")
}

fn check_refusals(shell: &Shell) {
    shell.fail("ps --cluster north", "", "the known ones are east, west");
    for command in ["cluster list", "secret list", "token list", "debug"] {
        shell.fail(&format!("{command} --cluster west"), "", "not passed on");
    }
    shell.fail("run --cluster west -- true", "", "not passed on");
    shell.succeed("secret list --cluster east", "");
}

fn check_apps(shell: &Shell) {
    let app = "id: web\ncpus: 0.1\ninstances: 2\ncanary: {instances: 1}\ncmd: sleep 1000";
    shell.succeed("service apply - --cluster east,west", app);
    assert!(
        shell
            .succeed("service list --cluster all", "")
            .contains("the same in east, west")
    );
    assert!(
        shell
            .succeed("exec --cluster west web -- pwd", "")
            .contains("/west/")
    );
    shell.fail(
        "apply - --cluster west,east",
        &format!("{app}0"),
        "done: none; not begun: east",
    );
    assert!(
        shell
            .succeed("service list --cluster all --json", "")
            .contains(r#""fields":["cmd"]"#)
    );
    let other_app = "id: blog/api\ninstances: 0\ncmd: sleep 1000";
    shell.succeed("apply - --cluster east,west", other_app);
    let output = shell.succeed("service list blog --cluster all", "");
    assert!(output.contains("the same in east, west"), "{output}");
    shell.succeed("service rm blog/api", "");
}

/// A pipe gets the columns and words of a terminal.
fn check_piped_text(shell: &Shell) {
    let version = env!("CARGO_PKG_VERSION");
    for (line, words) in [
        ("service list", &["/web", "v1", "running"][..]),
        ("service list --wide", &["/web", "v1", "running"]),
        ("agents list --cluster west", &[version, "of", "active"]),
    ] {
        eventually_blocking(|| {
            let output = shell.succeed(line, "");
            let last_row = Vec::from_iter(output.lines().last().unwrap_or_default().split(' '));
            assert!(
                words.iter().all(|it| last_row.contains(it)),
                "{line}: {output}"
            );
        });
    }
    let output = shell.succeed("service versions web", "");
    assert!(output.contains("v1"), "{output}");
}

/// What follows `--` reaches the task as it was typed.
fn check_arguments_of_a_task(shell: &Shell) {
    let arguments = ["\r", "next", "HTTP/1.0\r", "\u{feff}id", "", "'quoted'"];
    let line = format!("run --cpus 0.1 -- printf <%s> {}", arguments.join(" "));
    let expected = arguments.map(|it| format!("<{it}>")).concat();
    assert_eq!(shell.succeed(&line, ""), expected);
}

fn check_suggestions(shell: &Shell) {
    let expected = "'regency service status /web --cluster west'";
    shell.fail("service logs web nope --cluster west", "", expected);
    let expected = "'regency job apply FILE --cluster west'";
    assert!(
        shell
            .succeed("jobs list --cluster west", "")
            .contains(expected)
    );
}

fn check_logs_through_an_upgrade(shell: &Shell, file: &Path) {
    let deploy = |version: &str| {
        let app = json!({"id": "shop/api", "cpus": 0.1, "mem": 32, "instances": 2,
            "cmd": format!("echo {version}; exec sleep 1000")});
        shell.succeed("apply - --detach --force --cluster west", &app.to_string());
    };
    let await_both = |version: &str| {
        eventually_blocking(|| {
            let output = std::fs::read_to_string(file).expect("the output");
            let suffix = format!(" | {version}");
            let instances: Vec<_> = output
                .lines()
                .filter_map(|it| it.strip_suffix(&suffix))
                .collect();
            assert!(
                matches!(instances[..], [first, second] if first != second),
                "{output}"
            );
        })
    };
    deploy("old");
    let mut follower = program::command()
        .args([
            "logs",
            "-f",
            "shop",
            "--cluster=west",
            "--masters",
            &shell.0,
        ])
        .stdout(std::fs::File::create(file).expect("a file"))
        .spawn()
        .expect("the binary runs");
    await_both("old");
    for command in ["service logs", "service logs --all", "logs"] {
        let output = shell.succeed(&format!("{command} shop/api --cluster west"), "");
        assert_eq!(output.matches(" | old\n").count(), 2, "{command}: {output}");
    }
    deploy("new");
    await_both("new");
    shell.succeed("service rm shop/api --detach --cluster west", "");
    eventually_blocking(|| assert!(follower.try_wait().expect("a child").is_some()));
    assert!(follower.wait().expect("it has ended").success());
    await_both("old");
}

fn check_completion(shell: &Shell) {
    let script = r#"eval "$("$0" completions bash)"
        for COMP_LINE; do
            COMP_POINT=${#COMP_LINE}
            _regency "$0" "${COMP_LINE##* }"
            echo "${COMPREPLY[*]}"
        done"#;
    let lines = [
        "services scale --cluster west w",
        "job run ",
        "logs /",
        "export ",
    ];
    // A completion gives up after two seconds without a response.
    eventually_blocking(|| {
        let output = Command::new("bash")
            .args(["-c", script])
            .arg(program::command().get_program())
            .args(lines.map(|it| format!("regency {it}")))
            .env("REGENCY_MASTERS", &shell.0)
            .output()
            .expect("bash runs");
        assert_eq!(
            output.stdout, b"web\nreport\n/web\nweb report\n",
            "{output:?}"
        );
    });
}

fn check_placed_run(shell: &Shell) {
    shell.succeed(
        "job apply -",
        "id: report\nrun: {cmd: pwd, cpus: 0.1, mem: 32, clusters: [west]}",
    );
    assert!(shell.succeed("job run report", "").contains("/west/"));
    assert!(shell.succeed("job logs report", "").contains("/west/"));
    assert!(
        shell
            .succeed("job status report latest", "")
            .contains("in cluster west")
    );
    assert!(shell.succeed("export report", "").contains("west"));
    assert!(
        !shell
            .succeed("export --cluster west", "")
            .contains("report")
    );
}

fn check_unreachable_peer(shell: &Shell) {
    eventually_blocking(|| assert!(shell.succeed("cluster list", "").contains("unreachable")));
    for command in LISTS {
        let output = shell.fail(&format!("{command} --cluster all --json"), "", "west");
        assert!(!line_of("east", &output)["result"].is_null(), "{output}");
        let west = line_of("west", &output);
        assert!(
            west["result"].is_null() && west["error"].is_string(),
            "{output}"
        );
    }
    shell.fail(
        "apply - --cluster east,west",
        "id: late\ncmd: sleep 1000",
        "no cluster was changed",
    );
    assert!(!shell.succeed("service list", "").contains("/late"));
}

#[tokio::test]
async fn commands_act_on_the_named_clusters_or_fail() {
    let mut command = LocalProcess::command(program::command().get_program().as_ref());
    command.args(["--clusters=2", "--masters=1", "--agents=1", "--no-demo"]);
    let (local, east) = LocalProcess::attach(command.spawn().unwrap())
        .await
        .unwrap();
    let shell = Shell(east.masters[0].http.clone());
    for command in LISTS {
        let output =
            eventually_blocking(|| shell.succeed(&format!("{command} --cluster all --json"), ""));
        assert!(!line_of("west", &output)["result"].is_null(), "{output}");
    }
    check_refusals(&shell);
    check_logs_through_an_upgrade(&shell, &east.dir.join("followed"));
    check_apps(&shell);
    check_piped_text(&shell);
    check_arguments_of_a_task(&shell);
    check_suggestions(&shell);
    check_placed_run(&shell);
    check_completion(&shell);

    // An agent responds, but not as a cluster.
    let peers = json!({"peers": [{"name": "west", "masters": [east.agents[0].http]}]});
    std::fs::write(
        east.dir.with_file_name("peer-clusters.json"),
        peers.to_string(),
    )
    .unwrap();
    check_unreachable_peer(&shell);
    assert!(local.stop().await.unwrap().success());
}
