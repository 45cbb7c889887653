"""A reader's terminal, which runs the steps of an example on free ports."""

import errno
import json
import os
import re
import shlex
import subprocess
import tempfile
import tty
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.manual.comparison import matches
from harness.manual.example import Example, Step
from harness.traefik import default_certificate
from harness.wait import eventually
from harness.workspace import reserve_port

COMMAND_SECONDS_MAX = 150
# The ports that pages name: the default `--port-base` of `regency local`, and Traefik's entry point.
PORT_BASE = 5050
TRAEFIK_PORT = 8000
# Also with ` -p ` as dig takes it, and with the three ports of an entry of `--peers`.
ADDRESS = re.compile(r"(127\.0\.0\.1:|127\.0\.0\.1 -p |--port )(\d+(?::\d+)*)")


@dataclass
class Outcome:
    status: int
    stdout: str
    stderr: str


class OutputDiffers(AssertionError):
    def __init__(self, message: str, output: str) -> None:
        super().__init__(message)
        self.output = output


def read_until_closed(pseudoterminal: int) -> str:
    output = b""
    try:
        while chunk := os.read(pseudoterminal, 65536):
            output += chunk
    except OSError as error:
        # Linux reports the end in this way.
        if error.errno != errno.EIO:
            raise
    finally:
        os.close(pseudoterminal)
    return output.decode()


def replace_ports(text: str, replacement: Callable[[int], int]) -> str:
    def replace(address: re.Match[str]) -> str:
        return address[1] + ":".join(str(replacement(int(port))) for port in address[2].split(":"))

    return ADDRESS.sub(replace, text)


def cluster_description(log: Path) -> dict[str, Any]:
    first_line, line_end, _ = log.read_text().partition("\n")
    assert line_end, "`regency local` is not ready"
    return json.loads(first_line)


class Terminal:
    def __init__(
        self, program: str, example: Example, directory: Path, stack: ExitStack, stable_ports: str, *flags: str
    ) -> None:
        """Tests that may run at the same time need different `stable_ports`, between 32100 and the ephemeral ports.

        The `flags` are added to those of the page for `regency local`.
        """
        self.example = example
        self.directory = directory
        self.stack = stack
        # With the `wan` timing, a busy machine causes no election.
        self.flags = ["--port-base=0", "--timing=wan", "--json", f"--master-flag=--stable-ports={stable_ports}", *flags]
        # From the ports of the page to those in use.
        self.ports: dict[int, int] = {}
        # Shell code that precedes each command.
        self.profile = ""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("REGENCY_")}
        self.environment = inherited | {"PATH": f"{directory}:{os.environ['PATH']}", "no_proxy": "*", "NO_COLOR": "1"}
        self.environment["REGENCY_MASTERS"] = f"127.0.0.1:{self.actual_port(PORT_BASE)}"
        (directory / "regency").symlink_to(program)
        for name, content in example.files.items():
            (directory / name).write_text(content)

    def actual_port(self, page_port: int) -> int:
        """Reserves a port at its first mention, so that no command reaches a process outside of the example."""
        if page_port not in self.ports:
            self.ports[page_port] = reserve_port(self.stack)
        return self.ports[page_port]

    def follow(self, steps: list[Step]) -> None:
        for step in steps:
            if step.is_server and step.command.startswith("traefik "):
                self.start_traefik(step.command)
            elif step.is_server and step.command.startswith("regency local"):
                self.start_cluster(step.command)
            elif step.is_server:
                self.spawn(f"{step.command} 2>&1", f"line-{step.line}.log")
            else:
                self.check(step)

    def start_cluster(self, command: str) -> None:
        command, _, json_file = command.partition(" --json > ")
        log = self.spawn(f"{command} {shlex.join(self.flags)}", json_file or "regency.log")
        cluster = eventually(lambda: cluster_description(log), COMMAND_SECONDS_MAX, interval=0.2)
        master = cluster["masters"][0]
        port_base = int(master["http"].rpartition(":")[2])
        self.ports |= {PORT_BASE + offset: port_base + offset for offset in range(256)}
        self.environment["REGENCY_MASTERS"] = master["http"]
        if master["tls"]:
            self.profile = f". {shlex.quote(cluster['dir'])}/tls/admin.env\n"

    def start_traefik(self, command: str) -> None:
        self.actual_port(TRAEFIK_PORT)
        (self.directory / "traefik").symlink_to(os.environ["TRAEFIK"])
        self.spawn(f"{command} {default_certificate(self.directory / 'regency', self.directory)}", "traefik.log")

    def shell(self, command: str) -> list[str]:
        command = replace_ports(command, self.actual_port)
        return ["bash", "-eo", "pipefail", "-c", self.profile + command]

    def spawn(self, command: str, log_name: str) -> Path:
        """Returns the file with its standard output."""
        log = self.directory / log_name
        with log.open("w") as file:
            arguments = self.shell(f"exec {command}")
            process = subprocess.Popen(arguments, cwd=self.directory, env=self.environment, stdout=file)
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)
        return log

    def run(self, step: Step) -> Outcome:
        """Standard output is a pseudoterminal, because commands print short ids only there."""
        reader, writer = os.openpty()
        tty.setraw(writer)
        with tempfile.TemporaryFile("w+") as errors:
            process = subprocess.Popen(
                ["timeout", str(COMMAND_SECONDS_MAX), *self.shell(step.command)],
                cwd=self.directory,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=writer,
                stderr=errors,
            )
            os.close(writer)
            stdout = read_until_closed(reader)
            status = process.wait()
            errors.seek(0)
            return Outcome(status, stdout, errors.read())

    def output_of(self, step: Step) -> str:
        """What a page shows: standard output, and standard error if the command fails or warns as expected."""
        outcome = self.run(step)
        report = f"{self.describe(step)}\nexited with {outcome.status}:\n{outcome.stderr}{outcome.stdout}"
        has_warning = "warning" in outcome.stderr
        assert outcome.status == step.exit_status and (not has_warning or "warning" in step.output), report
        if step.exit_status:
            return outcome.stdout + outcome.stderr
        return (outcome.stderr if has_warning else "") + outcome.stdout

    def describe(self, step: Step) -> str:
        return f"{self.example.page}:{step.line}: {step.command}"

    def check(self, step: Step) -> None:
        def attempt() -> None:
            output = self.output_of(step)
            if not matches(step.output, output):
                raise OutputDiffers(f"{self.describe(step)}\nprinted:\n{output}\nThe page has:\n{step.output}", output)

        is_rewriting = "REGENCY_WRITE_DOCS" in os.environ
        try:
            if step.is_repeated:
                eventually(attempt, 30 if is_rewriting else COMMAND_SECONDS_MAX)
            else:
                attempt()
        except OutputDiffers as difference:
            if not is_rewriting:
                raise
            self.rewrite(step, difference.output)

    def rewrite(self, step: Step, output: str) -> None:
        page_ports = {actual: documented for documented, actual in self.ports.items()}
        output = replace_ports(output, lambda port: page_ports.get(port, port))
        step.output = "".join(f"{line.rstrip()}\n" for line in output.splitlines())
        self.example.save()
        print(f"rewrote the output of {self.describe(step)}")
