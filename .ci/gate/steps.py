"""The steps of the gate, in the order in which they run."""

from __future__ import annotations

import os
import platform
from pathlib import Path

from gate import prerequisites as has
from gate.model import Stage, Step

PROGRAM = "target/debug/regency"
# The test command of README.md.
TESTS = "cargo test --workspace"
TEST_BUILDS = (f"{TESTS} --locked --no-run", f"{TESTS} --locked --no-run --bench '*'")
# Cargo also succeeds if the filter matches no test.
REQUIRE_A_TEST = "awk '{ print } /^test result: ok. [1-9]/ { ran = 1 } END { exit !ran }'"
CACHE = "python3 -B .ci/gate/dependency_cache.py"
NGINX_ON_PATH = "PATH=$PATH:$PWD/target/tools/nginx/usr/sbin"
EXAMPLE_PAGES = ("README.md", "docs/capacity/clusters.md", "docs/workloads/deploying-from-ci.md")
MODEL_TEST = "model::"
DOCKER_TESTS = "containers::docker::"
# The ignored tests of `end_to_end` that only the soak runs.
SOAK_TESTS = ("on_an_idle_machine", "a_starved_leader", "ten_thousand_runs", "released::", "stopped_masters::")


def environment(root: Path) -> dict[str, str]:
    """The environment of all steps. The soak has the same, so it uses what the gate has compiled."""
    defaults = {
        "CARGO_TERM_COLOR": "never",
        "CARGO_TERM_PROGRESS_WHEN": "never",
    }
    fixed = {
        "CARGO_TARGET_DIR": str(root / "target"),
        "PROPTEST_RNG_SEED": "0",
        "PYTHONHASHSEED": "0",
        "REGENCY_SEED": "0",
        "RUSTC_WORKSPACE_WRAPPER": str(root / ".ci/compiler"),
    }
    # Settings of single tests, which would shorten or change them.
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("REGENCY_", "PROPTEST_", "RUST_TEST_")) and name != "ONLY"
    }
    return {**defaults, **inherited, **fixed}


def cargo_test(arguments: str) -> str:
    """Some tests. With the whole workspace, whose features the build has, so that nothing is compiled."""
    return f"{TESTS} --locked {arguments} | {REQUIRE_A_TEST}"


def stages() -> list[Stage]:
    """First all that computes. Then what has timeouts, with no compiler or campaign beside it."""
    return [
        [[_build()], [_format(), _conventions(), _get_linters(), _lint(), _get_programs()]],
        [[_warnings(), _simulations()], [_get_monitoring(), _monitoring()]],
        [[_tests()]],
        [[_docker_tests()], [_root_tests()], [_interface(), _manual(), _chaos(), _power_loss()]],
    ]


def _script(*commands: str) -> str:
    return "\n".join(commands)


def _download(name: str, description: str, commands: list[str], missing: tuple[str, ...] = ()) -> Step:
    return Step(name, description, _script(*commands), 300, missing=missing, is_download=True)


def _get_linters() -> Step:
    commands = [".ci/lint/run --install", "crates/clients/java/build --mesos", ".ci/tool cargo-deny"]
    missing = has.programs("npm", "javac") + has.installed_or(has.programs("micromamba"), "actionlint")
    return _download("get-linters", "linters, and the Mesos classes that Java is compiled against", commands, missing)


def _get_monitoring() -> Step:
    missing = has.programs("npm") + has.installed_or(has.programs("apt-get"), "prometheus", "promtool")
    commands = [".ci/prometheus", "grafana/frames/test --install"]
    return _download("get-monitoring", "Prometheus, and Grafana's library for data", commands, missing)


def _get_programs() -> Step:
    # Without these programs, the tests that need them report that they were not checked.
    commands = []
    if not has.programs("apt-get"):
        commands.append(".ci/nginx")
        if not has.root():
            commands += [".ci/apt nft nftables", ".ci/apt jq", ".ci/apt ip iproute2", ".ci/docker --fetch"]
    return _download("get-programs", "nginx, nftables, jq and a Docker engine", commands)


def _build() -> Step:
    return Step("build", "the program and all tests, by clippy", _script(f"{CACHE} restore", *TEST_BUILDS), 720)


def _format() -> Step:
    return Step("format", "rustfmt", "cargo fmt --all --check", 60)


def _conventions() -> Step:
    command = _script(
        "PYTHONPATH=.ci python3 -B -m conventions",
        "python3 -B -m unittest discover -s .ci/conventions/tests -t .ci",
        "python3 -B -m unittest discover -s .ci/gate/tests -t .ci",
    )
    return Step("conventions", "names, imports and links; the tests of these scripts", command, 120)


def _lint() -> Step:
    command = _script(
        ".ci/lint/run",
        "python3 -B -m unittest discover -s .ci/lint",
        "deny=$(.ci/tool cargo-deny)",
        '"$deny" --workspace check licenses bans sources',
    )
    return Step("lint", "linters of what is not Rust; licences of dependencies", command, 300, ("get-linters",))


def _warnings() -> Step:
    command = _script(
        "{",
        # Cargo repeats the warnings of what it has built.
        *(f"{build} --message-format json" for build in TEST_BUILDS),
        "} | python3 -B .ci/gate/diagnostics.py",
        ".ci/features",
        f"{CACHE} save",
    )
    return Step("warnings", "none from clippy; tests add no feature to the program", command, 60, ("build",))


def _simulations() -> Step:
    command = _script(
        cargo_test("--tests -- --ignored simulation::"),
        cargo_test("--test sim -- --ignored"),
        cargo_test(f"--test end_to_end -- --ignored {MODEL_TEST}"),
    )
    return Step("simulations", "workloads, the simulator and the model test", command, 300, ("build",))


def _monitoring() -> Step:
    command = _script(
        "grafana/generate --check",
        "python3 -B -m unittest discover -s grafana",
        "grafana/frames/test",
        "prometheus=$(.ci/prometheus)",
        '"$prometheus/promtool" test rules grafana/*_test.yml',
    )
    return Step("monitoring", "dashboards, panels and alerts", command, 300, ("get-monitoring",))


def _tests() -> Step:
    command = _script(
        NGINX_ON_PATH,
        f"export CARGO_TARGET_{platform.machine().upper()}_UNKNOWN_LINUX_GNU_RUNNER=$PWD/.ci/timed",
        # Tests would wait for the disk while the kernel writes out what the build has left in its cache.
        "sync --file-system target",
        f"{TESTS} 2>&1 | tee target/ci/test-output",
        "if grep '^error:' target/ci/test-output; then echo 'tests that pass must print no errors'; exit 1; fi",
    )
    return Step("tests", f"`{TESTS}`, as in the README", command, 600, ("build", "get-programs"))


def _docker_tests() -> Step:
    command = cargo_test(f"--test end_to_end -- --ignored --test-threads 1 {DOCKER_TESTS}")
    missing = has.root() + has.control_groups() + has.programs("apt-get", "dpkg-deb")
    return Step("docker-tests", "tasks in Docker", command, 240, ("build", "get-programs"), missing)


def _root_tests() -> Step:
    skipped = " ".join(f"--skip {name}" for name in (*SOAK_TESTS, MODEL_TEST, DOCKER_TESTS))
    command = _script(
        cargo_test(f"--test end_to_end -- --ignored --test-threads 1 {skipped}"),
        cargo_test("--test agents -- --ignored --test-threads 1"),
    )
    missing = has.root() + has.control_groups() + has.programs("apt-get", "dpkg-deb", "objcopy", "readelf")
    description = "full disks, the Debian package, limits of containers"
    return Step("root-tests", description, command, 240, ("build", "get-programs"), missing)


def _interface() -> Step:
    command = f"chaos-tests/system/interface/run {PROGRAM}"
    return Step("interface", "scripts for the last release work", command, 90, ("build",))


def _manual() -> Step:
    command = f"chaos-tests/system/manual/run {PROGRAM} {' '.join(EXAMPLE_PAGES)}"
    missing = has.installed_or(has.programs("apt-get") + has.root(), "jq")
    return Step("manual", "the examples of three pages", command, 90, ("build", "get-programs"), missing)


def _chaos() -> Step:
    # With this seed, every fault that the scenario demands fits into the time.
    command = f"{PROGRAM} chaos run --scenario mixed --seed 5 --for 40s"
    return Step("chaos", "mixed faults break no invariant", command, 90, ("build",))


def _power_loss() -> Step:
    models = ("loop --rounds 2", "fuse --rounds 6", "fuse --rounds 2 --fail-reads", "fuse --rounds 3 --tear 512")
    command = _script(*(f"target/debug/power-loss --seed 0 --model {model}" for model in models))
    return Step("power-loss", "no log loses what it acknowledged", command, 120, ("build",), has.disk_models())
