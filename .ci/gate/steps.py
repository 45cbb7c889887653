"""The steps of the gate. Earlier ones start first."""

from __future__ import annotations

import os
import platform
from dataclasses import replace
from pathlib import Path

from gate import prerequisites as has
from gate.model import Kind, Step

CAPACITY = {
    # Cargo locks its build directory.
    "cargo": 1,
    # Clusters at the same time, of which `cargo test` has two. More would starve each other on two processors.
    "clusters": 4,
    # Tests that mount file systems, and start a Docker engine.
    "root": 1,
    # apt and micromamba lock their caches.
    "package cache": 1,
}
CARGO = {"cargo": 1}
# `cargo test` is the longest step and often waits, so its builds go first, and most clusters run beside it.
CARGO_BEFORE_CLUSTERS = {"cargo": 1, "clusters": 3}
PROGRAM = "target/debug/regency"
TEST_PROGRAMS = "target/ci/programs"
LINK_TEST_PROGRAMS = f"--message-format json-render-diagnostics | python3 -B .ci/gate/test_programs.py {TEST_PROGRAMS}"
# A test program also passes if its filter matches nothing.
REQUIRE_A_TEST = "awk '{ print } /^test result: ok. [1-9]/ { ran = 1 } END { exit !ran }'"
CACHE = "python3 -B .ci/gate/dependency_cache.py"
# The test command of README.md.
TESTS = "cargo test --workspace"
TEST_BUILDS = (
    "cargo test --workspace --locked --no-run",
    "cargo test --workspace --locked --no-run --bench '*'",
)
EXAMPLE_PAGES = ("README.md", "docs/capacity/clusters.md", "docs/workloads/deploying-from-ci.md")
PYPI_CLIENTS = ("kazoo", "mesoshttp", "avmesos")


def environment(root: Path, seed: int) -> dict[str, str]:
    """The environment of all steps."""
    defaults = {
        "CARGO_TERM_COLOR": "never",
        "CARGO_TERM_PROGRESS_WHEN": "never",
    }
    fixed = {
        "CARGO_TARGET_DIR": str(root / "target"),
        "PROPTEST_RNG_SEED": str(seed),
        "REGENCY_SEED": str(seed),
        "RUSTC_WORKSPACE_WRAPPER": str(root / ".ci/compiler"),
    }
    # Settings of single tests, which would shorten or change them.
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith("REGENCY_") and name != "ONLY"
    }
    return {**defaults, **inherited, **fixed}


def all_steps() -> list[Step]:
    return [*_builds(), *_downloads(), *_rust_tests(), *_ignored_tests(), *_black_box_tests(), *_analysis()]


def _builds() -> list[Step]:
    return [
        Step("format", "rustfmt", "cargo fmt --all --check", Kind.COMPUTE, 60),
        Step("restore-cache", "compiled dependencies of an earlier run", f"{CACHE} restore", Kind.COMPUTE, 60),
        Step(
            "build-program",
            "the program, and the tests that need root or take long",
            "cargo test --workspace --locked --no-run --test commands --test end_to_end --test agents --test program "
            + LINK_TEST_PROGRAMS,
            Kind.BUILD,
            900,
            after=("restore-cache",),
            resources=CARGO,
        ),
        Step(
            "build-tests",
            "all other tests, and benchmarks",
            "\n".join(f"{build} {LINK_TEST_PROGRAMS}" for build in TEST_BUILDS),
            Kind.BUILD,
            900,
            after=("build-program",),
            resources=CARGO_BEFORE_CLUSTERS,
        ),
        Step(
            "check-shipped",
            "the program compiles with the features that ship",
            # Alone, because `--workspace` would add the features of the simulator. The cache is saved before the tests
            # begin, whose syncs would wait for the copy.
            "RUSTC_WORKSPACE_WRAPPER= cargo check --locked -p regency --message-format json "
            f"| python3 -B .ci/gate/diagnostics.py\n{CACHE} save",
            Kind.BUILD,
            480,
            after=("build-tests",),
            resources=CARGO_BEFORE_CLUSTERS,
        ),
    ]


def _downloads() -> list[Step]:
    def download(name: str, description: str, command: str, missing: tuple[str, ...]) -> Step:
        return Step(f"get-{name}", description, command, Kind.DOWNLOAD, 180, (), {"package cache": 1}, missing)

    apt, npm = has.programs("apt-get"), has.programs("npm")
    pypi_clients = "\n".join(f"chaos-tests/support/environment chaos-tests/clients/{client}" for client in PYPI_CLIENTS)
    pymesos = "PYTHON=$(chaos-tests/clients/pymesos/python)\nexport PYTHON\n"
    pymesos += "chaos-tests/support/environment chaos-tests/clients/pymesos\n"
    pymesos += "chaos-tests/support/environment chaos-tests/clients/credentials"
    terminal = "command -v tmux || { apt-get -q update && apt-get -qy install tmux; }\n"
    terminal += "chaos-tests/support/environment chaos-tests/clients/terminal"
    linters = npm + has.installed_or(has.programs("micromamba"), "actionlint")
    prometheus = has.installed_or(apt, "prometheus", "promtool")
    browser = npm + has.installed_or(apt + has.root(), os.environ.get("CHROMIUM", "chromium"))
    return [
        download("linters", "linters", ".ci/lint/run --install", linters),
        download("cargo-deny", "cargo-deny", ".ci/tool cargo-deny", ()),
        download("prometheus", "Prometheus", ".ci/prometheus", prometheus),
        download("nginx", "nginx", ".ci/nginx", has.installed_or(apt, "nginx")),
        download(
            "nftables",
            "nftables",
            "command -v nft || { apt-get -q update && apt-get -qy install --no-install-recommends nftables; }",
            has.installed_or(apt + has.root(), "nft"),
        ),
        download(
            "rsyslog", "rsyslog", "chaos-tests/system/monitoring/run --install", has.installed_or(apt, "rsyslogd")
        ),
        download("grafana", "Grafana's library for data", "grafana/frames/test --install", npm),
        download("spark", "PySpark", "chaos-tests/clients/spark/run --install", has.programs("javac")),
        download("clients", "Mesos clients from PyPI", pypi_clients, ()),
        download("pymesos", "pymesos", pymesos, has.python_for_pymesos()),
        download(
            "npm-client", "mesos-framework", "chaos-tests/support/environment chaos-tests/clients/mesos-framework", npm
        ),
        download(
            "marathon",
            "Marathon's Python client and Traefik",
            "chaos-tests/clients/marathon/run --install",
            has.programs("micromamba") + prometheus,
        ),
        download(
            "metronome",
            "Metronome's Python client and cronsim",
            "chaos-tests/support/environment chaos-tests/clients/metronome",
            (),
        ),
        download("dcos", "DC/OS's client", "chaos-tests/clients/dcos/run --install", has.programs("micromamba")),
        download("discovery", "Traefik 3", "chaos-tests/system/discovery/run --install", has.programs("micromamba")),
        download(
            "applications",
            "the programs of the shop",
            "chaos-tests/system/applications/run --install",
            has.programs("micromamba") + apt + has.installed_or(has.root(), "pg_ctlcluster"),
        ),
        download(
            "openapi", "schemathesis and a generator", "chaos-tests/support/environment chaos-tests/clients/openapi", ()
        ),
        download("terminal", "tmux", terminal, has.installed_or(apt + has.root(), "tmux")),
        download("browser", "Chromium and Playwright", "chaos-tests/system/browser/run --install", browser),
        download("docker", "a Docker engine", ".ci/docker --fetch", has.root() + apt + has.programs("ip")),
    ]


def _rust_tests() -> list[Step]:
    # Tests call cargo for the program, which must not wait for a build.
    built = ("check-shipped",)
    # Without nginx and nftables their tests report that they were not checked.
    get_nginx = () if has.installed_or(has.programs("apt-get"), "nginx") else ("get-nginx",)
    get_nftables = () if has.installed_or(has.programs("apt-get") + has.root(), "nft") else ("get-nftables",)
    tests = Step(
        "tests",
        f"`{TESTS}`, as in the README",
        "PATH=$PATH:$PWD/target/tools/nginx/usr/sbin\n"
        f"export CARGO_TARGET_{platform.machine().upper()}_UNKNOWN_LINUX_GNU_RUNNER=$PWD/.ci/timed\n"
        f"{TESTS} 2>&1 | tee target/ci/test-output\n"
        "if grep '^error:' target/ci/test-output; then echo 'tests that pass must print no errors'; exit 1; fi",
        Kind.REALTIME,
        900,
        after=(*built, *get_nginx, *get_nftables),
        resources={"clusters": 2},
    )
    campaigns = [
        Step(
            name,
            description,
            f"{TEST_PROGRAMS}/{program} --ignored | {REQUIRE_A_TEST}",
            Kind.COMPUTE,
            900,
            ("build-tests",),
        )
        for name, description, program in [
            ("workloads", "each profile of the simulation of workloads", "regency_scripted"),
            ("simulator", "masters and whole clusters in the simulator", "sim"),
        ]
    ]
    return [tests, *campaigns]


def _ignored_tests() -> list[Step]:
    def ignored(program: str, package: str, filters: str = "") -> str:
        """As cargo would start it, which is in the folder of its package."""
        start = f"REGENCY_BINARY=$PWD/{PROGRAM} env -C {package} $PWD/{TEST_PROGRAMS}/{program}"
        return f"{start} --ignored {filters} | {REQUIRE_A_TEST}"

    def as_root(name: str, description: str, command: str) -> Step:
        missing = has.root() + has.control_groups() + has.programs("dpkg-deb", "objcopy", "readelf")
        after = ("build-program", "get-docker")
        return Step(name, description, command, Kind.REALTIME, 360, after, {"clusters": 1, "root": 1}, missing)

    # The skipped ones are parts of .ci/nightly.
    nightly = "--skip on_an_idle_machine --skip a_starved_leader --skip ten_thousand_runs --skip released::"
    engine_models = "services::model::"
    return [
        Step(
            "engine-models",
            "the model test with services and with jobs",
            ignored("end_to_end", "chaos-tests", engine_models),
            Kind.COMPUTE,
            600,
            after=("build-program",),
        ),
        as_root(
            "root-tests",
            "full disks, the Debian package, limits of containers, Docker",
            ignored("end_to_end", "chaos-tests", f"--test-threads 1 {nightly} --skip {engine_models}"),
        ),
        as_root("root-agents", "agents on full disks, and Docker", ignored("agents", "agent", "--test-threads 1")),
        Step(
            "chaos-campaigns",
            "mixed faults, deployments, crashes after a commit, clocks that jump",
            ignored("commands", "crates/tools/cli"),
            Kind.REALTIME,
            240,
            after=("build-program",),
            resources={"clusters": 1},
        ),
    ]


def _analysis() -> list[Step]:
    def compute(name: str, description: str, command: str, budget_s: int, *after: str, cargo: bool = False) -> Step:
        return Step(name, description, command, Kind.COMPUTE, budget_s, after, CARGO if cargo else {})

    return [
        # Java is compiled against the Mesos classes of Spark, which would otherwise be downloaded twice.
        compute("lint", "linters of what is not Rust", ".ci/lint/run", 180, "get-linters", "get-spark"),
        compute(
            "lint-tests",
            "each linter finds a fault",
            "python3 -B -m unittest discover -s .ci/lint",
            180,
            "get-linters",
            "get-spark",
        ),
        compute("gate-tests", "tests of this gate", "python3 -B -m unittest discover -s .ci/gate/tests -t .ci", 60),
        compute(
            "conventions",
            "names in Rust code, circles of imports, and length, links and paths of pages",
            "python3 -B -m unittest discover -s .ci/conventions/tests -t .ci\nPYTHONPATH=.ci python3 -B -m conventions",
            120,
        ),
        compute(
            "dependencies",
            "licences, bans and sources of deny.toml; .ci/nightly has the advisories",
            'deny=$(.ci/tool cargo-deny)\n"$deny" --workspace check licenses bans sources',
            120,
            "get-cargo-deny",
        ),
        compute(
            "dashboards",
            "dashboards are those of their source",
            "grafana/generate --check\npython3 -B -m unittest discover -s grafana",
            60,
        ),
        compute("panels", "what Grafana's library makes of each panel", "grafana/frames/test", 60, "get-grafana"),
        compute(
            "alerts",
            "each alert fires when it should, and only then",
            'prometheus=$(.ci/prometheus)\n"$prometheus/promtool" test rules grafana/*_test.yml',
            # Two minutes of work, but at the lowest priority it waits through most of the gate.
            900,
            "get-prometheus",
        ),
        compute(
            "clippy",
            "no warnings",
            # Cargo repeats the warnings of what it has built.
            "{\n"
            + "".join(f"{build} --message-format json\n" for build in TEST_BUILDS)
            + "} | python3 -B .ci/gate/diagnostics.py",
            60,
            "build-tests",
            cargo=True,
        ),
        compute(
            "fuzz",
            "damaged messages, for 10 s",
            "REGENCY_FUZZ_SEED=$REGENCY_SEED REGENCY_FUZZ_SECS=10 "
            "cargo test --workspace --locked --test every_message -- --test-threads 4",
            60,
            "build-tests",
            cargo=True,
        ),
    ]


def _black_box_tests() -> list[Step]:
    def test(name: str, description: str, command: str, budget_s: int, *after: str) -> Step:
        return Step(name, description, command, Kind.REALTIME, budget_s, ("build-program", *after), {"clusters": 1})

    chaos = f'{PROGRAM} chaos run --seed "$REGENCY_SEED"'
    power_loss = 'target/debug/power-loss --seed "$REGENCY_SEED"'
    fuse = has.root() + has.devices("/dev/fuse")
    return [
        test("chaos-kills", "60 masters die by kill -9", f"{chaos} --scenario kills --for 10m --kills 60", 240),
        test("chaos-jobs", "no run is doubled or missed", f"{chaos} --scenario jobs --for 10m --kills 10", 120),
        test("chaos-stateful", "data outlives a restore", f"{chaos} --scenario stateful --for 20s", 120),
        replace(
            test("chaos-disks", "disks are full, stalled or broken", f"{chaos} --scenario disks --for 1m", 150),
            missing=fuse,
        ),
        replace(
            test("chaos-sick-agent", "an agent's disk and pids fail", f"{chaos} --scenario sick-agent --for 80s", 180),
            missing=fuse + has.control_groups(),
        ),
        test(
            "file-faults",
            "some uses of files by an agent fail; .ci/nightly has all",
            f'chaos-tests/system/file-faults/run {PROGRAM} --sample 40 --seed "$REGENCY_SEED"',
            120,
        ),
        test("java", "each task of the Java driver runs once", f"crates/clients/java/test {PROGRAM}", 240, "get-spark"),
        test("pymesos", "schedulers and executors", f"chaos-tests/clients/pymesos/run {PROGRAM}", 240, "get-pymesos"),
        *(
            test(name, description, f"chaos-tests/clients/run {name} {PROGRAM}", 180, f"get-{name}")
            for name, description in [
                ("terminal", "exec, plans, secrets and tokens"),
                ("openapi", "a generated client, and schemathesis"),
            ]
        ),
        test("interface", "scripts for the releases work", f"chaos-tests/system/interface/run {PROGRAM}", 120),
        test(
            "discovery", "the example of its page", f"chaos-tests/system/discovery/run {PROGRAM}", 60, "get-discovery"
        ),
        test("shipper", "rsyslog ships output", f"chaos-tests/system/monitoring/run {PROGRAM}", 60, "get-rsyslog"),
        test("applications", "the shop", f"chaos-tests/system/applications/run {PROGRAM}", 180, "get-applications"),
        test("pipelines", "two stages through a failover", f"chaos-tests/system/pipelines/run {PROGRAM}", 120),
        test(
            "peers", "runs overflow to a peer cluster; access", f"chaos-tests/system/clusters/run {PROGRAM} short", 150
        ),
        replace(
            test(
                "manual",
                "the examples of some pages; .ci/nightly has all",
                f"chaos-tests/system/manual/run {PROGRAM} {' '.join(EXAMPLE_PAGES)}",
                120,
            ),
            missing=has.programs("jq"),
        ),
        test("browser", "the web pages in Chromium", f"chaos-tests/system/browser/run {PROGRAM}", 360, "get-browser"),
        test(
            "marathon",
            "its client, Traefik, Prometheus",
            f"chaos-tests/clients/marathon/run {PROGRAM}",
            240,
            "get-marathon",
        ),
        test(
            "metronome",
            "its client; due times are those of cronsim",
            f"chaos-tests/clients/run metronome {PROGRAM} target/debug/examples/due_times",
            60,
            "build-tests",
            "get-metronome",
        ),
        test("dcos", "its command line, and its paths", f"chaos-tests/clients/dcos/run {PROGRAM}", 120, "get-dcos"),
        test(
            "credentials",
            "answers are those of Mesos",
            f"chaos-tests/clients/credentials/run {PROGRAM}",
            60,
            "get-pymesos",
        ),
        test(
            "fairness",
            "offers under quotas are those of Mesos; .ci/nightly has all ten scenarios",
            f"chaos-tests/support/python chaos-tests/clients/fairness/compare.py {PROGRAM} "
            "--runs 4 --interval 0.4 --only 'one role of three'",
            120,
        ),
        *(
            test(name, "this client finds the leader", f"chaos-tests/clients/run {name} {PROGRAM}", 60, "get-clients")
            for name in PYPI_CLIENTS
        ),
        test(
            "mesos-framework",
            "this client finds the leader",
            f"chaos-tests/clients/run mesos-framework {PROGRAM}",
            60,
            "get-npm-client",
        ),
        Step(
            "power-loss",
            "no log loses what it acknowledged",
            f"{power_loss} --model loop --rounds 2\n"
            f"{power_loss} --model fuse --rounds 6\n"
            f"{power_loss} --model fuse --rounds 2 --fail-reads\n"
            f"{power_loss} --model fuse --rounds 3 --tear 512",
            Kind.REALTIME,
            120,
            after=("build-program",),
            resources={"clusters": 1},
            missing=fuse + has.devices("/dev/loop-control") + has.programs("mkfs.ext4"),
        ),
    ]
