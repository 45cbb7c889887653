"""The dashboards in grafana/, on the data of the test's Prometheus."""

import json
import os
import re
import subprocess
import time

from harness import CHECKOUT, prometheus
from harness.wait import eventually

# By the number of the query and the labels of the series.
Sample = dict[tuple[int, str], str]

# The drill has one cluster; chaos-tests/system/clusters checks the metrics of peers. Its job never runs.
MAY_BE_EMPTY = ("No peers", "Scaled to 0", "Never", "No app was out of memory", "No task was running at a scrape")
SCRAPE_SECONDS = 2


def queries(title: str) -> list[str]:
    """Those of the first panel with this title. A variable that is chosen from a list stands for all its values."""
    for file in sorted((CHECKOUT / "grafana").glob("*.json")):
        dashboard = json.loads(file.read_text())
        values = {it["name"]: it["query"] for it in dashboard["templating"]["list"] if it["type"] == "textbox"}
        values["__rate_interval"] = "30s"
        for panel in dashboard["panels"]:
            if panel.get("title") == title and panel.get("targets"):
                return [fill_in(it["expr"], values) for it in panel["targets"]]
    raise AssertionError(f"no dashboard has a panel '{title}'")


def fill_in(expression: str, values: dict[str, str]) -> str:
    # In a dashboard of one cluster, the label `cluster` is absent.
    return re.sub(r"\$([a-z_]+)", lambda it: values.get(it[1], ".*"), expression)


class Panel:
    """Make it before the fault."""

    def __init__(self, title: str) -> None:
        self.title = title
        self.queries = queries(title)
        self.first = self.sample()
        # What changes without a fault does so from one scrape to the next.
        time.sleep(2 * SCRAPE_SECONDS)
        self.second = self.sample()

    def sample(self) -> Sample:
        return {
            (n, str(sorted(it["metric"].items()))): it["value"][1]
            for n, query in enumerate(self.queries)
            for it in prometheus.get("query", query=query)["result"]
        }

    def await_change(self) -> None:
        def has_changed() -> None:
            now = self.sample()
            assert any(self.differs(key, now) for key in self.first | now), f"the panel '{self.title}' stays at {now}"

        eventually(has_changed, 90)

    def differs(self, key: tuple[int, str], now: Sample) -> bool:
        """Whether a series has come or gone, or has left a value that was constant."""
        first, second, last = (it.get(key) for it in (self.first, self.second, now))
        return first == second != last or (last is None and None not in (first, second))


def draw(seconds: float, *flags: str) -> None:
    command = [CHECKOUT / "grafana/draw", f"--prometheus=http://{prometheus.ADDRESS}", f"--last={seconds:.0f}s", *flags]
    ran = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert ran.returncode == 0, ran.stdout


def check_all_had_data(seconds: float) -> None:
    draw(seconds, "--check", "--strict", *(f"--allow-empty={it}" for it in MAY_BE_EMPTY))


def save_pictures(seconds: float, *flags: str) -> None:
    """If they are asked for."""
    if os.environ["PICTURES"]:
        draw(seconds, f"--out={os.environ['PICTURES']}", *flags)
