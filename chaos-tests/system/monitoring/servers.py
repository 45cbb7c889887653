"""Prometheus and Alertmanager with the files in grafana/, whose addresses alone are changed, and their webhooks."""

import json
import re
import shutil
import subprocess
import threading
import time
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

from harness import CHECKOUT
from harness.local_cluster import LocalCluster
from harness.prometheus import ADDRESS, Labels
from harness.workspace import running

ALERTMANAGER = "127.0.0.1:9093"
WEBHOOKS = ("127.0.0.1", 9095)


class Notification(NamedTuple):
    at: float
    receiver: str
    status: str
    labels: Labels


def start_webhooks(stack: ExitStack) -> list[Notification]:
    notifications: list[Notification] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            for alert in body["alerts"]:
                notifications.append(Notification(time.monotonic(), self.path[1:], alert["status"], alert["labels"]))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """The test reports what has arrived."""

    server = stack.enter_context(ThreadingHTTPServer(WEBHOOKS, Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return notifications


def start_alertmanager(directory: Path, stack: ExitStack) -> None:
    program = shutil.which("prometheus-alertmanager")
    assert program, "Alertmanager is not in PATH"
    share = Path(program).parents[1] / "share"
    if share != Path("/usr/share"):
        # Debian's build reads its templates only from there. The mount namespace is the test's own.
        subprocess.run(["mount", "-t", "overlay", f"-olowerdir={share}:/usr/share", "none", "/usr/share"], check=True)
    text = (CHECKOUT / "grafana/alertmanager.yml.example").read_text()
    file = directory / "alertmanager.yml"
    file.write_text(re.sub(r"https://(\w+)\.example/alerts", rf"http://{WEBHOOKS[0]}:{WEBHOOKS[1]}/\1", text))
    flags = [f"--config.file={file}", f"--storage.path={directory}/alerts", f"--web.listen-address={ALERTMANAGER}"]
    stack.enter_context(running([program, *flags, "--cluster.listen-address="], log=directory / "alertmanager.log"))


def start_prometheus(directory: Path, stack: ExitStack, clusters: dict[str, LocalCluster]) -> None:
    """Follows the example's advice for clusters without TLS, and for several."""

    def of_each_cluster(entry: re.Match[str]) -> str:
        def address(name: str, cluster: LocalCluster) -> str:
            master = cluster.masters[int(entry["node"]) - 1]["http"]
            return f"{entry['key']}http://{master}{entry['path']}&cluster={name}\n{entry['rest']}"

        return "".join(address(*it) for it in clusters.items())

    text = re.sub(r".*(tls_config|scheme):.*\n", "", (CHECKOUT / "grafana/prometheus.yml.example").read_text())
    entry = r"(?P<key> +- url: )https://m(?P<node>\d)\.example:5050(?P<path>.*)\n(?P<rest>( {8}.*\n)*)"
    text = re.sub(entry, of_each_cluster, text).replace("alertmanager.example:9093", ALERTMANAGER)
    (directory / "prometheus.yml").write_text(text)
    shutil.copy(CHECKOUT / "grafana/alerts.yml", directory)
    flags = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/data"]
    command = ["prometheus", f"--web.listen-address={ADDRESS}", *flags]
    stack.enter_context(running(command, log=directory / "prometheus.log"))
