"""A Prometheus with the configuration and the rules in grafana/, whose longer times are shortened."""

import re
import shutil
import time

from harness import CHECKOUT
from harness.prometheus import ADDRESS, Labels, get, query
from harness.wait import eventually
from problem_cluster import ADDRESSES, ProblemCluster

# Any faster, and the page about a lost failure tolerance would silence tickets that a one-way link must not raise.
SPEED = 10
RUNBOOKS = "https://git.example/regency/deploy/runbooks"


def shorten(text: str) -> str:
    def seconds(found: re.Match[str], least: int) -> str:
        real = int(found[2]) * {"s": 1, "m": 60, "h": 3600}[found[3]]
        return f"{found[1]}{max(real // SPEED, min(least, real))}s"

    text = re.sub(r"(\bfor: )(\d+)([mh])$", lambda it: seconds(it, 10), text, flags=re.M)
    text = re.sub(r"(interval: )(\d+)([smh])$", lambda it: seconds(it, 2), text, flags=re.M)
    # How far a trend is followed.
    text = text.replace(" * 3600", f" * {3600 // SPEED}")
    return re.sub(r"(\[)(\d+)([smh])(?=\])", lambda it: seconds(it, 30), text)


def start(cluster: ProblemCluster) -> None:
    directory = cluster.directory / "prometheus"
    directory.mkdir()
    for name in ("prometheus.yml.example", "alerts.yml"):
        (directory / name.removesuffix(".example")).write_text(shorten((CHECKOUT / "grafana" / name).read_text()))
    for name in ("ca.pem", "client-prometheus.pem", "client-prometheus.key"):
        shutil.copy(cluster.pki / name, directory)
    flags = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/data"]
    cluster.spawn("prometheus", "prometheus", f"--web.listen-address={ADDRESS}", *flags)
    eventually(scrapes_all, 60)


def scrapes_all() -> None:
    targets = [(it["scrapeUrl"], it["health"], it["lastError"]) for it in get("targets")["activeTargets"]]
    assert len(query('up{job=~"regency-(master|agent)"} == 1')) == len(ADDRESSES), f"not all are scraped: {targets}"


def fired_since(began: float) -> list[Labels]:
    seconds = int(time.monotonic() - began) + 1
    return query(f'last_over_time(ALERTS{{alertstate="firing"}}[{seconds}s])')
