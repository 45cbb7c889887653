"""deploy/rsyslog.conf.example ships each line of an app and of a job once, as text, with its labels; see `run`."""

import json
import os
import socket
import sys
import threading
from collections import Counter
from pathlib import Path

from harness import CHECKOUT
from harness.http import Json
from harness.local_cluster import LocalCluster
from harness.wait import until
from harness.workspace import running, workspace

N_LINES = 300
ODD_LINE = 'a "quoted" \\ line, {"app": "/other"} \u00fc'
WRITE_LINES = f'seq {N_LINES}; printf "%s\\n" "$ODD" >&2; printf "latin \\344 x\\n" >&2'


def receive(server: socket.socket, records: list[Json]) -> None:
    connection, _ = server.accept()
    with connection, connection.makefile() as lines:
        records.extend(map(json.loads, lines))


def configuration(directory: Path, work_dir: str, port: int) -> Path:
    text = (CHECKOUT / "deploy/rsyslog.conf.example").read_text().replace("/var/lib/regency/agent", work_dir)
    text = text.replace('target="logs.example" port="5170"', f'target="127.0.0.1" port="{port}"')
    path = directory / "rsyslog.conf"
    path.write_text(f'global(workDirectory="{directory}")\n{text}')
    return path


def main(program: str, rsyslogd: str) -> None:
    with workspace("shipper") as (directory, stack):
        cluster = stack.enter_context(LocalCluster(program, "--masters=1", "--agents=1"))
        master = cluster.client(cluster.leader())
        server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        records: list[Json] = []
        threading.Thread(target=receive, args=(server, records), daemon=True).start()
        task = {"cpus": 0.1, "mem": 32, "env": {"ODD": ODD_LINE}}
        app = task | {"cmd": f"{WRITE_LINES}; exec sleep 900"}

        # One app is older than the shipper.
        master.request("PUT", "/v2/apps/shop/web.old", app)
        until("the first app runs", lambda: master.get("/v2/apps/shop/web.old")["app"]["tasksRunning"])
        work_dir = cluster.get(cluster.agents[0], "/flags")["flags"]["work_dir"]
        libraries = next(Path(rsyslogd).parents[1].glob("lib/*/rsyslog")).parent
        file = configuration(directory, work_dir, server.getsockname()[1])
        command = [rsyslogd, "-n", "-iNONE", f"-M{libraries}/rsyslog", f"-f{file}"]
        environment = os.environ | {"LD_LIBRARY_PATH": str(libraries)}
        stack.enter_context(running(command, environment=environment, log=directory / "rsyslog.log"))
        until("its lines arrive", lambda: len(records) > N_LINES)
        master.request("PUT", "/v2/apps/shop/web", app | {"instances": 2})
        master.request("PUT", "/regency/jobs", {"id": "db.backup", "run": task | {"cmd": WRITE_LINES}})
        master.request("POST", "/v1/jobs/db.backup/runs", {})

        lines = [*(("stdout", str(n + 1)) for n in range(N_LINES)), ("stderr", ODD_LINE), ("stderr", "latin ? x")]
        tasks = [("/shop/web.old", ""), ("/shop/web", ""), ("/shop/web", ""), ("", "db.backup")]
        expected = Counter((*labels, *line) for labels in tasks for line in lines)

        def shipped() -> Counter[tuple[str, ...]]:
            return Counter((it["app"], it["job_id"], it["stream"], it["message"]) for it in list(records))

        until("all lines arrive", lambda: not expected - shipped(), details=lambda: list(expected - shipped())[:5])
        assert shipped() == expected, shipped() - expected
        print(f"{len(records)} lines of {len(tasks)} tasks were shipped, each once")


if __name__ == "__main__":
    main(*sys.argv[1:])
