"""What an operator sees of a fault: status, overview, alert, panel and runbook."""

import html
import re
import time
from dataclasses import dataclass, field
from typing import Optional

from fast_prometheus import RUNBOOKS, SPEED
from harness import CHECKOUT, prometheus
from harness.prometheus import Labels
from harness.wait import eventually
from panels import Panel
from problem_cluster import PROBLEM_SECONDS_MAX, ProblemCluster

# As deploy/runbooks/README.md promises.
ALERT_ENDS_WITHIN = 30
# Other commands of runbooks ask systemd or chrony about the real machine.
COMMANDS = ("regency", "docker", "nc")
# As deploy/runbooks/README.md defines it for a cluster with TLS, but a refusal is a failure.
CURL = (
    "curl() { command curl --fail-with-body --proto-default https "
    '--cacert "$REGENCY_TLS_CA" --cert "$REGENCY_TLS_CERT" --key "$REGENCY_TLS_KEY" "$@"; }'
)


@dataclass
class Problem:
    runbook: str
    subject: str
    # What its line says.
    words: str
    # Those of its alert, if not `subject`.
    labels: Optional[Labels] = None

    @property
    def alert(self) -> str:
        return "Regency" + self.runbook.title().replace("-", "")

    @property
    def alert_labels(self) -> Labels:
        return {"subject": self.subject} if self.labels is None else self.labels

    def explains(self, fired: Labels) -> bool:
        return (self.alert_labels | {"alertname": self.alert}).items() <= fired.items()

    def section(self, title: str) -> str:
        text = (CHECKOUT / f"deploy/runbooks/{self.runbook}.md").read_text()
        found = re.search(rf"^## {title}.*?\n(.*?)(?=^## |\Z)", text, re.M | re.S)
        assert found, f"runbook {self.runbook} has no section '{title}'"
        return found[1]


@dataclass
class View:
    cluster: ProblemCluster
    name: str
    # The problems whose alerts this fault may raise.
    expected: list[Problem] = field(default_factory=list)
    has_failed: bool = False
    began: float = field(default_factory=time.monotonic)

    def say(self, text: str) -> None:
        print(f"{self.name:15} {time.monotonic() - self.began:4.0f} s  {text}\n", end="", flush=True)

    def fail(self, why: str) -> None:
        """Unlike after an assertion, the test goes on to the repair."""
        self.say(f"FAILED: {why}")
        self.has_failed = True

    def expect(self, runbook: str, subject: str, words: str = "", labels: Optional[Labels] = None) -> Problem:
        self.expected.append(Problem(runbook, subject, words, labels))
        return self.expected[-1]

    def status_line(self, problem: Problem, status: Optional[int], *flags: str) -> str:
        text = self.cluster.status(*flags, status=status)
        lines = re.findall(rf"^ *problem +(.*{problem.words}.* \[runbook {problem.runbook}\])", text, re.M)
        assert lines, f"no problem {problem.runbook} with '{problem.words}':\n{text}"
        assert not re.search(r"^ *cluster +healthy", text, re.M), text
        return str(lines[0])

    def notes(self, node: int) -> list[str]:
        notes = re.findall(r'<p class="note[^>]*>(.*?)</p>', self.cluster.master(node).request("GET", "/ui"), re.S)
        return [html.unescape(re.sub(r"<[^>]*>", "", it)) for it in notes]

    def note(self, problem: Problem, node: int) -> str:
        notes = self.notes(node)
        found = [it for it in notes if re.search(rf"{problem.words}.* \(runbook {problem.runbook}\)", it)]
        assert found, f"the overview of master {node} has no problem {problem.runbook}: {notes}"
        return found[0]

    def summary(self, problem: Problem) -> str:
        alerts = prometheus.alerts(problem.alert, problem.alert_labels)
        assert [it["state"] for it in alerts] == ["firing"], (
            f"{problem.alert} {problem.alert_labels} does not fire: {prometheus.get('alerts')}"
        )
        annotations = alerts[0]["annotations"]
        assert problem.subject in annotations["summary"], f"{problem.subject} is not named: {annotations}"
        assert annotations["runbook_url"] == f"{RUNBOOKS}/{problem.runbook}.md", annotations
        return str(annotations["summary"])

    def shows(self, problem: Problem, status: int = 0, follower: Optional[int] = None) -> None:
        self.say("status: " + eventually(lambda: self.status_line(problem, status), PROBLEM_SECONDS_MAX))
        self.say("page:   " + eventually(lambda: self.note(problem, follower or self.cluster.followers()[0]), 20))
        self.say(f"alert:  {problem.alert}: " + eventually(lambda: self.summary(problem), PROBLEM_SECONDS_MAX))

    def commands(self, problem: Problem, title: str) -> list[tuple[str, int]]:
        """Those of a section of the runbook, each with the status that the runbook gives it."""
        blocks = re.findall(r"(?:<!-- exits with (\d) -->\n)?```sh\n(.*?)```", problem.section(title), re.S)
        lines = [(line, int(status or 0)) for status, block in blocks for line in block.splitlines()]
        return [(line, status) for line, status in lines if line.split()[0] in COMMANDS]

    def first_look(self, problem: Problem, examples: Optional[dict[str, str]] = None) -> str:
        """Runs these commands, and returns their output. Those that probe the broken part itself must fail."""
        commands = self.commands(problem, "First look")
        assert commands, f"runbook {problem.runbook} has nothing to run"
        output = ""
        for line, status in commands:
            for example, meant in (examples or {}).items():
                line = line.replace(example, meant)
            script = f"SUBJECT='{problem.subject}'; {line}"
            output += self.cluster.run("sh", "-c", script, status=status if line.startswith("regency") else 1)
        self.say("looked: " + "; ".join(line for line, _ in commands))
        return output

    def run_runbook(self, runbook: str, examples: Optional[dict[str, str]] = None, **variables: str) -> None:
        """Runs all its blocks that can be run, each of which must end with the status that the runbook gives it."""
        text = (CHECKOUT / f"deploy/runbooks/{runbook}.md").read_text()
        for example, meant in (examples or {}).items():
            text = text.replace(example, meant)
        blocks = re.findall(r"(<!-- not run: .*\n)?(?:<!-- exits with (\d) -->\n)? *```sh\n((?s:.*?))```", text)
        blocks = [(int(status or 0), block) for not_run, status, block in blocks if not not_run]
        assert blocks, f"runbook {runbook} has nothing to run"
        settings = [f"{name}={value}" for name, value in variables.items()]
        for status, block in blocks:
            self.cluster.run("env", *settings, "bash", "-euo", "pipefail", "-c", f"{CURL}\n{block}", status=status)
        self.say(f"ran:    runbook {runbook}")

    def alerts(
        self,
        problem: Problem,
        panel: Panel,
        examples: Optional[dict[str, str]] = None,
        seconds: int = PROBLEM_SECONDS_MAX,
        **variables: str,
    ) -> None:
        """The alert fires, the panel changes, and the runbook works."""
        self.say(f"alert:  {problem.alert}: " + eventually(lambda: self.summary(problem), seconds))
        panel.await_change()
        self.say(f"panel:  {panel.title}")
        self.run_runbook(problem.runbook, examples, **variables)

    def alert_ends(self, problem: Problem, seconds: int = PROBLEM_SECONDS_MAX) -> None:
        def has_no_alert() -> None:
            alerts = prometheus.alerts(problem.alert, problem.alert_labels)
            assert not alerts, f"it is repaired, but: {alerts}"

        eventually(has_no_alert, seconds)
        self.say(f"ended:  {problem.alert}")

    def is_over(self, problem: Problem) -> None:
        condition = " ".join(problem.section("Over when").split())
        assert f"`regency status` has no problem `{problem.runbook}`" in condition, f"not understood: {condition}"

        def is_not_listed() -> None:
            text = self.cluster.status()
            assert not re.search(rf"{problem.words}.* \[runbook {problem.runbook}\]", text), text

        def has_no_note() -> None:
            notes = self.notes(self.cluster.followers()[0])
            assert not any(re.search(problem.words, it) for it in notes), notes

        eventually(is_not_listed, 90)
        self.say(f"over:   no problem {problem.runbook}")
        delay = 300 // SPEED if "the alert ends five minutes later" in condition else 0
        self.alert_ends(problem, ALERT_ENDS_WITHIN + delay)
        eventually(has_no_note, 20)
