//! Smoke tests of the benchmarks with real masters: they run, and nothing is lost. No timing is asserted.

use std::process::Command;

use serde_json::Value;

fn successful_output(mut bench: Command) -> String {
    if let Some(program) = std::env::var_os("REGENCY_BINARY") {
        bench.arg("--regency").arg(program);
    }
    let output = bench.output().expect("runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}\n{stderr}");
    stdout.into_owned()
}

#[test]
fn agents_attach_through_the_smallest_queues_and_only_killed_ones_become_unreachable() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_regency-bench"));
    bench.args([
        "cluster",
        "--json",
        "--agents=30",
        "--tasks=2",
        "--kill-every=10",
        "--watch=100ms",
    ]);
    for flag in [
        "--timing=wan",
        "--max-attaching-agents=1",
        "--max-reporting-agents=1",
        "--agent-ping-timeout=2secs",
    ] {
        bench.arg(format!("--master-flag={flag}"));
    }
    let stdout = successful_output(bench);
    let report: Value = serde_json::from_str(&stdout).expect("JSON");
    let last = report["phases"].as_array().and_then(|phases| phases.last());
    assert_eq!(last.expect("a phase")["tasks_running"], 27 * 2, "{report}");
    assert!(report["killed_agents_lost_after_s"].is_array(), "{report}");
}

#[test]
fn a_task_runs_that_a_follower_receives_while_the_leader_is_frozen() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_regency-bench"));
    bench.args(["task-failover", "--ways=freeze", "--trials=1"]);
    let stdout = successful_output(bench);
    assert!(stdout.contains("SIGSTOP"), "{stdout}");
}

#[test]
fn each_scenario_of_costs_has_its_measurements() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_regency-bench"));
    bench.args(["cost", "launch", "instance", "job", "--shrink=200"]);
    let stdout = successful_output(bench);
    assert_eq!(stdout.matches("wake-ups").count(), 3, "{stdout}");
}

#[test]
fn each_instance_of_many_apps_is_launched_once_on_simulated_agents() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_regency-bench"));
    bench.args(["placement", "instances", "--shrink=200"]);
    let stdout = successful_output(bench);
    assert!(
        stdout.contains("starts a second, 500 instances"),
        "{stdout}"
    );
}
