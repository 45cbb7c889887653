"""The steps of the gate. Earlier ones start first."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from gate import prerequisites as has
from gate.model import Kind, Step

CAPACITY = {
    # Cargo locks its build directory.
    "cargo": 1,
    # Clusters at the same time. More would starve each other on two processors.
    "clusters": 4,
    # apt and micromamba lock their caches.
    "package cache": 1,
}
CARGO = {"cargo": 1}
SHIPPED = "target/shipped/debug/regency"
CACHE = "python3 -B .ci/gate/dependency_cache.py"
# The test command of README.md.
TESTS = "cargo test --workspace"
TEST_BUILDS = (
    "cargo test --workspace --locked --no-run",
    "cargo test --workspace --locked --no-run --bench '*'",
)
EXAMPLE_PAGES = ("README.md", "docs/capacity/clusters.md")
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
        # clippy-driver is a complete compiler, so the build of the tests lints too. `cargo clippy` would analyze all
        # code, and all dependencies, once more.
        "RUSTC_WORKSPACE_WRAPPER": "clippy-driver",
    }
    # Settings of single tests, which would shorten or change them.
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith("REGENCY_") and name != "ONLY"
    }
    return {**defaults, **inherited, **fixed}


def all_steps() -> list[Step]:
    return [*_builds(), *_downloads(), *_rust_tests(), *_analysis(), *_black_box_tests()]


def _builds() -> list[Step]:
    return [
        Step("format", "rustfmt", "cargo fmt --all --check", Kind.COMPUTE, 60),
        Step("restore-cache", "compiled dependencies of an earlier run", f"{CACHE} restore", Kind.COMPUTE, 60),
        Step(
            "build-shipped",
            "the program with the features that ship; clients and chaos runs test it",
            # Alone, because `--workspace` would add the features of the simulator. Its own target directory keeps it
            # from replacing the program that is built with the tests.
            "RUSTC_WORKSPACE_WRAPPER= CARGO_BUILD_BUILD_DIR=$PWD/target CARGO_TARGET_DIR=$PWD/target/shipped "
            "cargo build --locked -p regency --config .ci/shipped.toml",
            Kind.COMPUTE,
            600,
            after=("restore-cache",),
            resources=CARGO,
        ),
        Step(
            "build-tests",
            "tests and benchmarks",
            # Before the tests begin, whose syncs would wait for the copy.
            "\n".join([*TEST_BUILDS, f"{CACHE} save"]),
            Kind.COMPUTE,
            1200,
            after=("restore-cache",),
            resources=CARGO,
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
    prometheus = has.installed_or(apt, "prometheus", "promtool")
    browser = npm + has.installed_or(apt + has.root(), os.environ.get("CHROMIUM", "chromium"))
    return [
        download("linters", "linters", ".ci/lint/run --install", npm),
        download("cargo-deny", "cargo-deny", ".ci/tool cargo-deny", ()),
        download("prometheus", "Prometheus", ".ci/prometheus", prometheus),
        download("nginx", "nginx", ".ci/nginx", has.installed_or(apt, "nginx")),
        download(
            "nftables",
            "nftables",
            "command -v nft || { apt-get -q update && apt-get -qy install --no-install-recommends nftables; }",
            has.installed_or(apt + has.root(), "nft"),
        ),
        download("grafana", "Grafana's library for data", "grafana/frames/test --install", npm),
        download("spark", "PySpark", "chaos-tests/clients/spark/run --install", has.programs("javac")),
        download("clients", "Mesos clients from PyPI", pypi_clients, ()),
        download("pymesos", "pymesos", pymesos, has.python_for_pymesos()),
        download("npm-client", "mesos-framework", "chaos-tests/support/environment chaos-tests/clients/mesos-framework", npm),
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
        download("discovery", "Traefik 3", "chaos-tests/system/discovery/run --install", has.programs("micromamba")),
        download(
            "applications",
            "the programs of the shop",
            "chaos-tests/system/applications/run --install",
            has.programs("micromamba") + apt + has.installed_or(has.root(), "pg_ctlcluster"),
        ),
        download("openapi", "schemathesis and a generator", "chaos-tests/support/environment chaos-tests/clients/openapi", ()),
        download("terminal", "tmux", terminal, has.installed_or(apt + has.root(), "tmux")),
        download("browser", "Chromium and Playwright", "chaos-tests/system/browser/run --install", browser),
        download("docker", "a Docker engine", ".ci/docker --fetch", has.root() + apt + has.programs("ip")),
    ]


def _rust_tests() -> list[Step]:
    built = ("build-tests", "build-shipped")
    use_shipped = f"export REGENCY_BINARY=$PWD/{SHIPPED}\n"
    # Without nginx and nftables their tests report that they were not checked.
    get_nginx = () if has.installed_or(has.programs("apt-get"), "nginx") else ("get-nginx",)
    get_nftables = () if has.installed_or(has.programs("apt-get") + has.root(), "nft") else ("get-nftables",)
    tests = Step(
        "tests",
        f"`{TESTS}`, as in the README",
        "PATH=$PATH:$PWD/target/tools/nginx/usr/sbin\n"
        f"{TESTS} 2>&1 | tee target/ci/test-output\n"
        "if grep '^error:' target/ci/test-output; then echo 'tests that pass must print no errors'; exit 1; fi",
        Kind.REALTIME,
        1500,
        # Tests call cargo for the program, which must not wait for another build.
        after=(*built, *get_nginx, *get_nftables),
        resources={"clusters": 1},
    )
    privileged = Step(
        "root-tests",
        "full disks, the Debian package, limits of containers, Docker",
        f"{use_shipped}{TESTS} --locked --no-fail-fast --test '*' -- --ignored --test-threads 1 "
        "--skip on_an_idle_machine --skip a_starved_leader --skip ten_thousand_runs --skip an_upgrade_destroys "
        "--skip members_are_upgraded --skip upgraded_agents --skip directories_that_a_power_failure_left",
        Kind.REALTIME,
        360,
        after=(*built, "get-docker"),
        resources={"clusters": 2},
        missing=has.root() + has.control_groups() + has.programs("dpkg-deb", "objcopy", "readelf"),
    )
    return [tests, privileged]


def _analysis() -> list[Step]:
    def compute(name: str, description: str, command: str, budget_s: int, *after: str, cargo: bool = False) -> Step:
        return Step(name, description, command, Kind.COMPUTE, budget_s, after, CARGO if cargo else {})

    return [
        # Java is compiled against the Mesos classes of Spark, which would otherwise be downloaded twice.
        compute("lint", "linters of what is not Rust", ".ci/lint/run", 120, "get-linters", "get-spark"),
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
            300,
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
        return Step(name, description, command, Kind.REALTIME, budget_s, ("build-shipped", *after), {"clusters": 2})

    def late(step: Step) -> Step:
        """Runs beside the tests, which often leave the processors idle, instead of delaying the build of the tests."""
        return replace(step, after=(*step.after, "build-tests"))

    chaos = f'{SHIPPED} chaos run --seed "$REGENCY_SEED"'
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
        late(
            test(
                "java",
                "each task of the Java driver runs once",
                f"crates/clients/java/test {SHIPPED}",
                240,
                "get-spark",
            )
        ),
        late(
            test(
                "pymesos", "schedulers and executors", f"chaos-tests/clients/pymesos/run {SHIPPED}", 240, "get-pymesos"
            )
        ),
        *(
            late(test(name, description, f"chaos-tests/clients/run {name} {SHIPPED}", 180, f"get-{name}"))
            for name, description in [
                ("terminal", "exec, plans, secrets and tokens"),
                ("openapi", "a generated client, and schemathesis"),
            ]
        ),
        test("discovery", "the example of its page", f"chaos-tests/system/discovery/run {SHIPPED}", 60, "get-discovery"),
        late(test("applications", "the shop", f"chaos-tests/system/applications/run {SHIPPED}", 180, "get-applications")),
        test("peers", "runs overflow to a peer cluster; access", f"chaos-tests/system/clusters/run {SHIPPED} short", 150),
        test(
            "manual",
            "the examples of some pages; .ci/nightly has all",
            f"chaos-tests/system/manual/run {SHIPPED} {' '.join(EXAMPLE_PAGES)}",
            60,
        ),
        test("browser", "the web pages in Chromium", f"chaos-tests/system/browser/run {SHIPPED}", 360, "get-browser"),
        test(
            "marathon",
            "its client, Traefik, Prometheus",
            f"chaos-tests/clients/marathon/run {SHIPPED}",
            240,
            "get-marathon",
        ),
        test(
            "metronome",
            "its client; due times are those of cronsim",
            f"chaos-tests/clients/run metronome {SHIPPED} target/debug/examples/due_times",
            60,
            "build-tests",
            "get-metronome",
        ),
        test(
            "credentials",
            "answers are those of Mesos",
            f"chaos-tests/clients/credentials/run {SHIPPED}",
            60,
            "get-pymesos",
        ),
        test(
            "fairness",
            "offers under quotas are those of Mesos; .ci/nightly has all ten scenarios",
            f"python3 -B chaos-tests/clients/fairness/compare.py {SHIPPED} --runs 4 --interval 0.4 --only 'one role of three'",
            120,
        ),
        *(
            test(name, "this client finds the leader", f"chaos-tests/clients/run {name} {SHIPPED}", 60, "get-clients")
            for name in PYPI_CLIENTS
        ),
        test(
            "mesos-framework",
            "this client finds the leader",
            f"chaos-tests/clients/run mesos-framework {SHIPPED}",
            60,
            "get-npm-client",
        ),
        Step(
            "power-loss",
            "no log loses what it acknowledged",
            f"{power_loss} --model loop --rounds 2\n"
            f"{power_loss} --model fuse --rounds 6\n"
            f"{power_loss} --model fuse --rounds 3 --tear 512",
            Kind.REALTIME,
            120,
            after=("build-tests",),
            resources={"clusters": 1},
            missing=fuse + has.devices("/dev/loop-control") + has.programs("mkfs.ext4"),
        ),
    ]
