"""One job without retries on an agent of its own, with at most one failed call."""

import os
import shutil
import subprocess
import threading
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple, Optional

from harness.docker import IMAGE
from harness.file_calls import FileCalls
from harness.http import Client, Json
from harness.wait import until
from harness.workspace import reserve_port
from places import Fault, Place, PlaceCounter

# The phases of each story that have faults. In the second, the command ends while the agent is down.
STORIES = {"restart-then-end": ("launch", "run", "restart", "end"), "end-then-restart": ("end", "restart")}
ISOLATIONS = {
    "process": "--isolation=process",
    "cgroups": "--isolation=cgroups/cpu,cgroups/mem,filesystem/linux,namespaces/pid",
    "docker": "--isolation=process",
}
# It goes on with each line of the pipe `gate`.
COMMAND = """echo start >> $D/ledger; read _ < $D/gate
echo output; echo error >&2; echo ROWS=42 >> $REGENCY_OUTPUT; echo work >> $D/ledger; read _ < $D/gate
echo end >> $D/ledger"""
WHOLE_LEDGER = ["start", "work", "end"]
# The messages of an end that is unknown.
UNKNOWN_ENDS = ("Executor terminated", "lost with its agent", "its sandbox was removed")


class Setting(NamedTuple):
    program: Path
    directory: Path
    master: str
    master_for_agents: str
    kind: str
    agent_flags: list[str]


class Result(NamedTuple):
    places: list[Place]
    has_failed_call: bool
    violation: Optional[str]


class Trial:
    def __init__(self, setting: Setting, name: str, fault: Optional[Fault], stack: ExitStack) -> None:
        self.setting, self.name, self.fault = setting, name, fault
        self.directory = setting.directory / name
        self.shared = self.directory / "shared"
        self.shared.mkdir(parents=True)
        (self.shared / "ledger").touch()
        (self.shared / "input").write_text("data")
        os.mkfifo(self.shared / "gate")
        self.gate = stack.enter_context(open(self.shared / "gate", "r+b", 0))  # noqa: SIM115
        self.master = Client(setting.master).connected()
        stack.callback(self.master.connection.close)
        self.port = reserve_port(stack)
        self.work_dir = self.directory / "work"
        self.counter = PlaceCounter(str(self.work_dir), fault)
        self.calls = FileCalls(str(setting.program), self.counter.decide)
        supervisor = threading.Thread(target=self.calls.supervise)
        supervisor.start()
        stack.callback(supervisor.join)
        stack.callback(setattr, self.calls, "is_stopped", True)
        self.agent: Optional[subprocess.Popen[bytes]] = None
        stack.callback(self.clean_up)

    def start_agent(self) -> None:
        setting = self.setting
        flags = [f"--master={setting.master_for_agents}", f"--work-dir={self.work_dir}", f"--hostname={self.name}"]
        flags += ["--ip=127.0.0.1", f"--port={self.port}", "--registration-backoff-factor=1ms"]
        flags += ["--resources=cpus:1;mem:128;disk:1;ports:[1-2]", ISOLATIONS[setting.kind], *setting.agent_flags]
        with (self.directory / "agent.log").open("a") as log:
            command = [*self.calls.launcher(), str(setting.program), "agent", *flags]
            self.agent = subprocess.Popen(command, stdin=self.calls.sender, stdout=log, stderr=log)
        self.counter.agent_pid = self.agent.pid
        self.wait("the agent is attached", lambda: any(it["active"] for it in self.registrations()))

    def kill_agent(self) -> None:
        if self.agent:
            self.agent.kill()
            self.agent.wait()
            self.agent = None

    def stop_agent(self) -> None:
        self.kill_agent()
        self.wait("the agent is detached", lambda: not any(it["active"] for it in self.registrations()))

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        """As under systemd, an agent that exits is started again."""

        def holds() -> object:
            if self.agent and self.agent.poll() is not None:
                self.start_agent()
            return condition()

        until(what, holds, interval=0.04)

    def registrations(self) -> list[Json]:
        return [it for it in self.master.get("/slaves")["slaves"] if it["hostname"] == self.name]

    def ledger(self) -> list[str]:
        return (self.shared / "ledger").read_text().split()

    def job_run(self) -> Json:
        return self.master.get(f"/regency/jobs/{self.name}/runs/latest")

    def wait_for_command(self, what: str, condition: Callable[[], object]) -> None:
        self.wait(what, lambda: condition() or self.job_run()["finishedMs"])

    def define_jobs(self) -> None:
        def on(host: str) -> Json:
            constraint = {"attribute": "hostname", "operator": "IS", "value": host}
            return {"cpus": 0.1, "mem": 64, "placement": {"constraints": [constraint]}}

        run = {"cmd": COMMAND, "env": {"D": str(self.shared)}, "artifacts": [{"uri": str(self.shared / "input")}]}
        if self.setting.kind == "docker":
            volume = {"containerPath": str(self.shared), "hostPath": str(self.shared), "mode": "RW"}
            run |= {"docker": {"image": IMAGE}, "volumes": [volume]}
        self.master.call("PUT", f"/regency/jobs/{self.name}", {"run": run | on(self.name)})
        # Outputs are kept only for a step that waits.
        step = {"run": {"cmd": "true"} | on("nowhere"), "dependencies": [{"id": self.name}]}
        self.master.call("PUT", f"/regency/jobs/{self.name}-next", step)

    def play(self, story: str) -> None:
        self.start_agent()
        self.define_jobs()
        self.counter.phase = "launch"
        self.master.call("POST", f"/regency/jobs/{self.name}/runs", {})
        self.wait_for_command("it runs", lambda: self.ledger() and self.job_run()["attempts"][-1]["startedMs"])
        self.counter.phase = "run"
        self.gate.write(b"\n")
        self.wait_for_command("it has worked", lambda: "work" in self.ledger())
        self.stop_agent()
        if story == "end-then-restart":
            self.counter.phase = "end"
            self.gate.write(b"\n")
            self.wait("its shim has ended", lambda: not self.has_shim())
        self.counter.phase = "restart"
        self.start_agent()
        if story == "restart-then-end":
            self.counter.phase = "end"
            self.gate.write(b"\n")
        self.wait("the run has ended", lambda: self.job_run()["finishedMs"])
        if not self.counter.has_failed:
            self.wait("the task is forgotten", lambda: self.counter.has_failed or not self.shim_folders())

    def shim_folders(self) -> list[Path]:
        return list((self.work_dir / "meta/tasks").iterdir())

    def has_shim(self) -> bool:
        return subprocess.run(["pgrep", "-f", f"{self.work_dir}/meta/tasks/"], capture_output=True).returncode == 0

    def judge(self) -> Optional[str]:
        return violation(self.ledger(), self.job_run(), is_file_lost=bool(self.fault and self.fault.error == "ENOENT"))

    def clean_up(self) -> None:
        self.counter.phase = ""
        self.kill_agent()
        if self.has_shim():
            stop = [self.setting.program, "stop-tasks", f"--work-dir={self.work_dir}", "--grace=1s"]
            subprocess.run(stop, check=True, capture_output=True)
        for agent in self.registrations():
            call = {"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": agent["id"]}}}
            self.master.call("POST", "/api/v1", call)
        for job in (f"{self.name}-next", self.name):
            self.master.send("DELETE", f"/v1/jobs/{job}?stopCurrentJobRuns=true")


def violation(ledger: list[str], run: Json, is_file_lost: bool) -> Optional[str]:
    """The way in which the ledger contradicts the run. A file that is lost may take the command's result with it."""
    attempts = run["attempts"]
    told = f"the run {run['state']} with {run.get('outputs')}: {[it['message'] for it in attempts]}"
    if ledger.count("start") > 1:
        return f"the command ran {ledger.count('start')} times; {told}"
    if run["state"] == "succeeded":
        is_right = ledger == WHOLE_LEDGER and (is_file_lost or run.get("outputs") == {"ROWS": "42"})
    elif ledger:
        is_right = is_file_lost and any(words in told for words in UNKNOWN_ENDS)
    else:
        # As in Mesos, a command whose directory is missing has failed with status 1.
        is_right = is_file_lost or all(it["exitStatus"] is None for it in attempts)
    return None if is_right else f"the ledger has {ledger}, but {told}"


def run_trial(setting: Setting, name: str, story: str, fault: Optional[Fault]) -> Result:
    with ExitStack() as stack:
        trial = Trial(setting, name, fault, stack)
        try:
            trial.play(story)
            found = trial.judge()
        except AssertionError as error:
            found = f"{error}; the ledger has {trial.ledger()}"
    if not found:
        shutil.rmtree(trial.directory)
    places = [it for it in trial.counter.places if it.phase in STORIES[story]]
    return Result(places, trial.counter.has_failed, found)
