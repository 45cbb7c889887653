"""The eight parts of the soak, and their checks.

Most test what the gate has built. Only those that would be too slow with it get an optimized build.
"""

from __future__ import annotations

import os
import shlex
from dataclasses import dataclass
from pathlib import Path

from gate import prerequisites as has
from gate import steps
from gate.model import Step
from gate.soak.model import Check
from gate.steps import cargo_test

REPORTS = "target/soak/reports"
PREVIOUS_RELEASE = "0.5.0"
# Below the floor of feature levels, so its masters are stopped for an upgrade.
OLD_RELEASE = "0.3.0"
WORKLOAD_PROFILES = (
    "mixed",
    "applications",
    "together",
    "databases",
    "discovery",
    "external-volumes",
    "sickness",
    "contention",
    "workflows",
    "runs",
    "clusters",
    "lasting",
    "preemption",
    "guarantees",
    "bids",
    "charges",
    "damaged-apps",
)
# The gate's compiler lints.
PLAIN_COMPILER = "RUSTC_WORKSPACE_WRAPPER="

# After the gate it has nothing to do.
DEBUG_BUILD = Step("build/tests", "the program and all tests", steps.TEST_BUILDS[0], 10)
WORKLOADS_BUILD = Step(
    "build/workloads",
    "the simulation of workloads, optimized",
    f"{PLAIN_COMPILER} cargo build --locked --profile night -p regency-scripted --bin workloads",
    300,
)
RELEASE_BUILD = Step(
    "build/release",
    "the program, optimized",
    f"{PLAIN_COMPILER} cargo build --locked --release -p regency",
    1500,
)


@dataclass(frozen=True)
class Program:
    """A build of `regency`. As text it is its path."""

    path: str
    builds: tuple[Step, ...]

    def __str__(self) -> str:
        return self.path


# Only this one can inject faults within masters.
TEST_PROGRAM = Program(f"$PWD/{steps.PROGRAM}", (DEBUG_BUILD,))


def all_checks(given: Path | None = None) -> list[Check]:
    """With `given`, that program takes the place of the optimized build, and of the gate's wherever it can."""
    program, optimized = TEST_PROGRAM, Program("$PWD/target/release/regency", (RELEASE_BUILD,))
    if given:
        program = optimized = Program(shlex.quote(str(given)), ())
    return [
        *_simulations(),
        *_upgrade(program),
        *_chaos(program, optimized),
        *_storage(program),
        *_clients(program),
        *_systems(program),
        *_mutants(),
        *_packaging(optimized),
    ]


def _seeded(name: str, description: str, command: str, seconds: int, missing: tuple[str, ...] = ()) -> Check:
    return Check(name, description, command, seconds, (DEBUG_BUILD,), missing, is_seeded=True)


def _scenario(name: str, program: Program, flags: str, seconds: int, missing: tuple[str, ...] = ()) -> Check:
    """A run of `regency chaos`."""
    report = f"{REPORTS}/{name.replace('/', '-')}"
    command = f"mkdir -p {REPORTS}\n"
    command += f'{program} chaos run --scenario {flags} --seed "$SEED" --report {report}.html --json {report}.json'
    return Check(name, f"the scenario {flags}", command, seconds, program.builds, missing, is_seeded=True)


def _simulations() -> list[Check]:
    def timed(name: str, description: str, program: str, seconds: int) -> Check:
        command = f'target/debug/{program} --from "$SEED" --seeds 1000000000 --seconds-max {seconds} {threads}'
        return _seeded(f"simulations/{name}", description, command, seconds + 10)

    def profile(name: str) -> Check:
        seconds = 90 if name in ("mixed", "applications") else 30
        command = f'target/night/workloads --profile {name} --from "$SEED" --seconds {seconds} {threads}'
        description = "this profile of the simulation of workloads"
        return Check(f"simulations/{name}", description, command, seconds + 5, (WORKLOADS_BUILD,), is_seeded=True)

    threads = '--threads "$(nproc)"'
    days = "export REGENCY_DAY_HOURS=24\n"
    days += f"{cargo_test('--test job_engine pools::')}\n{cargo_test('--test scaler day::')}"
    liveness = f'target/debug/sim --world liveness --from "$SEED" --seeds 100 {threads}'
    return [
        timed("model", "the model test", "model", 120),
        *map(profile, WORKLOAD_PROFILES),
        timed("masters", "masters in the simulator", "sim", 120),
        timed("whole-cluster", "whole clusters in the simulator", "sim --world cluster", 240),
        _seeded("simulations/liveness", "writes resume under each fault that lasts", liveness, 900),
        Check("simulations/days", "a simulated day of pools, and of an agent group", days, 400, (DEBUG_BUILD,)),
    ]


def _mutants() -> list[Check]:
    def suites(name: str, profile: str, names: str, seconds: int) -> Check:
        command = f"SECONDS_MAX=300 SEEDS=1000 chaos-tests/simulations/mutants/run --profile {profile} {names}"
        return Check(f"mutants/{name}", f"each defect is found: {names}", command, seconds, (DEBUG_BUILD,))

    return [
        suites("model", "test", "model simulator", 1200),
        suites("workloads", "night", "workloads", 1200),
        suites("cluster", "night", "cluster liveness", 3000),
    ]


def _storage(program: Program) -> list[Check]:
    def power(name: str, model: str) -> Check:
        command = f'target/debug/power-loss --seed "$SEED" --rounds 25 --model {model}'
        return _seeded(f"storage/{name}", f"power cuts in the model {model}", command, 120, has.disk_models())

    def crash(name: str, description: str, n_restarts: int, seconds: int) -> Check:
        command = f"REGENCY_RESTARTS={n_restarts} {cargo_test(f'--test crash -- {name}')}"
        return _seeded(f"storage/{name}", description, command, seconds)

    def files(kind: str, flags: str, missing: tuple[str, ...]) -> Check:
        command = f"chaos-tests/system/file-faults/run {program} {flags}"
        description = "each use of a file by an agent fails once"
        return Check(f"storage/{kind}-files", description, command, 420, program.builds, has.root() + missing)

    return [
        power("power-loop", "loop"),
        power("power-fuse", "fuse"),
        power("power-reads", "fuse --fail-reads"),
        power("power-tear-512", "fuse --tear 512"),
        power("power-tear-4096", "fuse --tear 4096"),
        crash("points", "1,000 masters die at the steps of a write", 1000, 600),
        crash("restore", "300 leaders die before their flush", 300, 300),
        crash("flips", "100 masters find a flipped bit", 100, 180),
        crash("reads", "each read of a starting master fails once", 1000, 300),
        _scenario("storage/disks", program, "disks --for 3m", 240, has.disk_models()),
        files("task", "", ()),
        files("cgroups", "--kind cgroups --errors EIO", has.control_groups()),
        files("docker", "--kind docker --errors EIO", has.control_groups()),
    ]


def _chaos(program: Program, optimized: Program) -> list[Check]:
    def test(name: str, description: str, test_name: str, seconds: int, missing: tuple[str, ...] = ()) -> Check:
        command = cargo_test(f"--test end_to_end -- --ignored --nocapture {test_name}")
        return Check(f"chaos/{name}", description, command, seconds, (DEBUG_BUILD,), missing)

    campaigns = cargo_test("--test commands -- --ignored")
    tenants = f"REGENCY_ROUNDS=400 {cargo_test('--test end_to_end access::interleavings')}"
    return [
        _seeded("chaos/campaigns", "crashes after a commit, clocks that jump, deployments", campaigns, 200),
        _scenario("chaos/kills", program, "kills --for 30m --kills 300", 300),
        _scenario("chaos/services", program, "services --for 30m --kills 40", 300),
        _scenario("chaos/jobs", TEST_PROGRAM, "jobs --for 30m --kills 40", 300),
        _scenario("chaos/stateful", program, "stateful --for 3m", 300),
        _scenario("chaos/sick-agent", program, "sick-agent --for 3m", 240, _sick_agent()),
        _scenario("chaos/overlapping", program, "overlapping --for 10m", 660, _packet_filter()),
        _scenario("chaos/everything-3", TEST_PROGRAM, "everything --masters 3 --for 15m", 1000),
        _scenario("chaos/everything-5", TEST_PROGRAM, "everything --masters 5 --for 15m", 1000),
        _scenario("chaos/overload", optimized, "overload --for 10m", 660),
        _seeded("chaos/tenants", "400 rounds of calls by a limited principal, with failovers", tenants, 420),
        test("many-runs", "an app rolls back while 10,000 runs wait", "ten_thousand_runs", 300),
        test("starved", "a leader stays while all processors are busy", "a_starved_leader", 90),
        test("shares", "tasks share processors 1 : 3", "on_an_idle_machine", 30, has.root() + has.control_groups()),
    ]


def _packet_filter() -> tuple[str, ...]:
    return has.root() + has.programs("nft")


def _sick_agent() -> tuple[str, ...]:
    return has.root() + has.devices("/dev/fuse") + has.control_groups()


def _clients(program: Program) -> list[Check]:
    def client(name: str, description: str, command: str, seconds: int, missing: tuple[str, ...] = ()) -> Check:
        return Check(f"clients/{name}", description, command, seconds, program.builds, missing)

    def installable(name: str) -> tuple[str, ...]:
        return has.installed_or(has.programs("apt-get") + has.root(), name)

    folder = "chaos-tests/clients"
    run = f"{folder}/run"
    conda, java, pymesos = has.programs("micromamba"), has.programs("javac"), has.python_for_pymesos()
    finders = "\n".join(f"{run} {name} {program}" for name in ("kazoo", "mesoshttp", "avmesos", "mesos-framework"))
    docker = f"{folder}/pymesos/run {program} docker_containers\n{run} airflow {program}"
    autoscale = f".ci/apt hey\n{folder}/marathon/run {program} autoscale"
    fairness = f"chaos-tests/support/python {folder}/fairness/compare.py {program}"
    metronome = f"{run} metronome {program} target/debug/examples/due_times"
    malformed = f"REGENCY_MALFORMED_SEED=$SEED REGENCY_MALFORMED_REQUESTS=1000 {cargo_test('--tests malformed::')}"
    messages = f"REGENCY_FUZZ_SEED=$SEED REGENCY_FUZZ_SECS=60 {cargo_test('--test every_message -- --test-threads 4')}"
    parsers = f"{PLAIN_COMPILER} chaos-tests/simulations/fuzz/run {REPORTS}/fuzz 60"
    return [
        client("finders", "four clients find the leader", finders, 90, has.programs("npm")),
        client("pymesos", "its schedulers and executors", f"{folder}/pymesos/run {program}", 150, pymesos),
        client("credentials", "answers are those of Mesos", f"{folder}/credentials/run {program}", 40, pymesos),
        client("java", "each task of the Java driver runs once", f"crates/clients/java/test {program}", 150, java),
        client("marathon", "its client, Traefik and Prometheus", f"{folder}/marathon/run {program}", 180, conda),
        _seeded("clients/metronome", "its client; due times are those of cronsim", metronome, 40),
        client("dcos", "its command line, and its paths", f"{folder}/dcos/run {program}", 120, conda),
        client(
            "terminal", "exec, plans and tokens", f".ci/apt tmux\n{run} terminal {program}", 120, installable("tmux")
        ),
        _seeded("clients/openapi", "a generated client, and schemathesis", f"{run} openapi {program} 100", 900),
        client("fairness", "offers are those of a real Mesos in ten scenarios", fairness, 900),
        client("spark", "its jobs, on masters and agents that die", f"{folder}/spark/run {program}", 900, java),
        client("docker", "Airflow and pymesos run tasks in containers", docker, 420, has.root() + pymesos),
        client("pytorch", "two gangs share a cluster", f"{folder}/pytorch/run {program}", 300, conda),
        client("autoscale", "an app follows real requests", autoscale, 300, conda + installable("hey")),
        _seeded("clients/malformed", "1,000 malformed requests for each call", malformed, 300),
        _seeded("clients/messages", "damaged messages of every type", messages, 70),
        Check("clients/parsers", "libFuzzer on each parser", parsers, 900, missing=has.programs("c++")),
    ]


def _systems(program: Program) -> list[Check]:
    def system(name: str, description: str, command: str, seconds: int, missing: tuple[str, ...] = ()) -> Check:
        return Check(f"systems/{name}", description, command, seconds, program.builds, missing)

    def run(folder: str, arguments: str = "") -> str:
        return f"chaos-tests/system/{folder}/run {program} {arguments}"

    root = has.root() + has.programs("apt-get")
    conda = has.programs("micromamba")
    browser = has.programs("npm") + has.installed_or(root, os.environ.get("CHROMIUM", "chromium"))
    manual = f".ci/apt dig bind9-dnsutils\n.ci/apt jq\n{run('manual')}"
    peers = "\n".join(run("clusters", case) for case in ("short", "access", "bad-input", "clients"))
    disaster = f".ci/postgresql\nchaos-tests/system/database/restore {program}"
    owners = f"PICTURES={REPORTS}/dashboards {run('monitoring', 'owners')}"
    tests = f".ci/nginx\n{steps.NGINX_ON_PATH}\n{steps.TESTS} --locked"
    return [
        system("browser", "the web pages in Chromium", run("browser"), 240, browser),
        system("manual", "the example of each page prints what the page shows", manual, 600, root + conda),
        system("pipelines", "two stages through a failover", run("pipelines"), 60),
        system("shipper", "rsyslog ships output", run("monitoring", "shipper"), 30, has.programs("apt-get")),
        system("peers", "access, bad input and clients of peer clusters", peers, 300, conda),
        system("overflow", "1,000 runs overflow to a peer through faults", run("clusters", "overflow 1000"), 600),
        system(
            "discovery", "no request fails in upgrades and faults", run("discovery", "bad-days"), 1200, root + conda
        ),
        system("shop", "the shop in rollouts and faults", run("applications", "bad-days"), 900, root + conda),
        system("containers", "external volumes, and sidecars on a bridge", run("containers"), 420, root),
        system("database", "PostgreSQL in Docker keeps its rows on a volume", run("database"), 240, root),
        system("disaster", "PostgreSQL keeps every row through a restore", disaster, 240, root),
        system("drill", "faults show in status, dashboards and alerts", run("monitoring", "drill"), 1000, root),
        system("owners", "Alertmanager tells the owners of faults", owners, 1900, root),
        _seeded("systems/tests", "the README's tests, with another seed for properties and crashes", tests, 600),
    ]


def _upgrade(program: Program) -> list[Check]:
    def build(version: str) -> Step:
        command = f"{PLAIN_COMPILER} chaos-tests/support/released {version}"
        return Step(f"build/{version}", "the program of this release", command, 300)

    def tests(name: str, description: str, version: str, filters: str, seconds: int) -> Check:
        command = f"REGENCY_RELEASED=$PWD/target/released/{version}/regency REGENCY_BINARY={program} "
        command += cargo_test(f"--test end_to_end -- {filters} --ignored --test-threads 1")
        return Check(f"upgrade/{name}", description, command, seconds, (DEBUG_BUILD, build(version)))

    rolling = "released:: --skip stopped_masters::"
    both = Program(program.path, (*program.builds, build(PREVIOUS_RELEASE)))
    old = f"--old-program target/released/{PREVIOUS_RELEASE}/regency"
    return [
        tests("tests", f"upgrades from {PREVIOUS_RELEASE} lose nothing", PREVIOUS_RELEASE, rolling, 240),
        _scenario("upgrade/rolling", both, f"upgrade {old} --for 3m", 240),
        _scenario("upgrade/mixed", both, f"kills {old} --old-masters 2 --for 2m", 150),
        tests("stopped", f"from {OLD_RELEASE}, with stopped masters", OLD_RELEASE, "stopped_masters::", 60),
        _scenario("upgrade/sick-agent", both, f"sick-agent {old} --for 2m", 180, _sick_agent()),
        _scenario("upgrade/overlapping", both, f"overlapping {old} --for 10m", 660, _packet_filter()),
    ]


def _packaging(optimized: Program) -> list[Check]:
    root = has.root() + has.programs("apt-get")
    rustdoc = f"{PLAIN_COMPILER} RUSTDOCFLAGS='-D warnings' cargo doc --workspace --no-deps --locked"
    # cargo-deny fetches with git, which takes such settings from variables: git-config(1).
    advisories = (
        'deny=$(.ci/tool cargo-deny)\nGIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$ADVISORY_DB.insteadOf" '
        'GIT_CONFIG_VALUE_0=https://github.com/RustSec/advisory-db "$deny" --workspace check advisories'
    )
    database = () if os.environ.get("ADVISORY_DB") else ("a clone of RustSec's advisory-db in ADVISORY_DB",)
    # That user lacks root and most programs on purpose.
    readme = f"mkdir -p {REPORTS}\n.ci/readme {REPORTS} 2>&1 | sed 's/NOT CHECKED/left out/'"
    machine = f"rm -rf {REPORTS}/package\ndeploy/package {REPORTS}/package {optimized}\n"
    machine += f"chaos-tests/system/vm/run target/vm {REPORTS}/package/*.deb"
    return [
        Check("packaging/rustdoc", "the documentation of all crates has no warnings", rustdoc, 300),
        Check("packaging/advisories", "no dependency has a known vulnerability", advisories, 30, missing=database),
        Check("packaging/readme", "the README's two commands, as the user nobody", readme, 1500, missing=root),
        Check("packaging/vm", "the package in a machine with systemd", machine, 1500, optimized.builds, root),
        _scenario("packaging/kills", optimized, "kills --for 1h --kills 1000", 720),
    ]
