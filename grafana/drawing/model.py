"""Dashboards as Grafana reads them: panels, their queries, and variables."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

from .prometheus import QueryError

# How often Prometheus scrapes, as in prometheus.yml.example; Grafana reads it from the data source.
SCRAPE_INTERVAL_S = 5

_VARIABLE = re.compile(r"\$\{(\w+)(?::\w+)?\}|\$(\w+)")
_LABEL_VALUES = re.compile(r"label_values\((.*),\s*(\w+)\)", re.DOTALL)


class DashboardError(Exception):
    """A dashboard has something that cannot be read."""


@dataclass(frozen=True)
class Query:
    ref: str
    expr: str
    legend: str
    is_instant: bool


class Panel:
    def __init__(self, fields):
        self.fields = fields
        self.kind = fields["type"]
        self.title = fields.get("title", "")
        self.queries = [
            Query(target["refId"], target["expr"], target.get("legendFormat", ""), target.get("instant", False))
            for target in fields.get("targets", [])
        ]

    @property
    def empty_text(self):
        """What it says without data. A panel that is empty in a healthy cluster has such a text."""
        return self.fields.get("fieldConfig", {}).get("defaults", {}).get("noValue")


class Dashboard:
    def __init__(self, path):
        self.path = Path(path)
        try:
            self.fields = json.loads(self.path.read_text(encoding="utf-8"))
            self.title = self.fields["title"]
            self.panels = [Panel(fields) for fields in self.fields["panels"]]
            self.variables = self.fields["templating"]["list"]
            self.annotations = [it for it in self.fields.get("annotations", {}).get("list", []) if it["enable"]]
        except (ValueError, KeyError, TypeError) as error:
            raise DashboardError(f"{path} is no dashboard: {error!r}") from error

    def values(self, given, prometheus, start, end):
        """The value of each variable: what is given, or what Grafana would choose."""
        values = {}
        # Those that ask Prometheus come last: they may use the others.
        for variable in sorted(self.variables, key=lambda variable: variable["type"] == "query"):
            name, kind = variable["name"], variable["type"]
            if name in given:
                values[name] = given[name]
            elif kind == "textbox":
                values[name] = variable["query"]
            elif kind == "query":
                values[name] = _first_value(variable, values, prometheus, start, end)
        return values

    def widened(self, expr):
        """A query in which each variable that is chosen from a list stands for all its values."""
        for variable in self.variables:
            if variable["type"] == "query":
                expr = expr.replace(f'="${variable["name"]}"', '=~".+"')
        return expr


def events(annotation, prometheus, values, start, end, step):
    """What an annotation marks. Neighbouring points are one event, as in `annotations.ts` of @grafana/prometheus."""
    found = []
    step_min = int(annotation["step"].removesuffix("s"))
    step = max(step, step_min)
    for series in prometheus.range(fill_in(annotation["expr"], values | step_values(step, step_min)), start, end, step):
        title = re.sub(r"\{\{(\w+)\}\}", lambda label: series.labels.get(label[1], ""), annotation["titleFormat"])
        last = None
        for time in (time for time, value in series.points if value > 0):
            if last is None or time - last["end"] > step * 1.5:
                found.append(last := {"title": title, "color": annotation["iconColor"], "start": time})
            last["end"] = time
    return found


def _first_value(variable, values, prometheus, start, end):
    found = _LABEL_VALUES.fullmatch(variable["definition"])
    if found is None:
        raise DashboardError(f"variable {variable['name']}: cannot read '{variable['definition']}'")
    matches, label = found.groups()
    known = prometheus.label_values(label, fill_in(matches, values), start, end)
    if not known:
        raise QueryError(f"no value for variable {variable['name']}: {matches} matches nothing")
    return sorted(known)[0]


def fill_in(text, values):
    """Replaces `$name`, `${name}` and `${name:format}`; others stay."""

    def value(found):
        return str(values.get(found[1] or found[2], found[0]))

    return _VARIABLE.sub(value, text)


def step_values(step, scrape_interval=SCRAPE_INTERVAL_S):
    """Grafana's own variables that depend on the distance of two points, in seconds."""
    rate = max(step + scrape_interval, 4 * scrape_interval)
    return {"__interval": f"{step}s", "__rate_interval": f"{rate}s"}
