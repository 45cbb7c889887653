"""Asks a Prometheus server, see https://prometheus.io/docs/prometheus/latest/querying/api/."""

import json
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass

# The check asks the list of problems for every step of a run, which Grafana asks for one moment.
TIMEOUT_S = 120


class QueryError(Exception):
    """The server did not answer a query; the text says why."""


@dataclass(frozen=True)
class Series:
    labels: dict
    # (time in seconds, value) pairs; the value may be NaN.
    points: list


class Prometheus:
    def __init__(self, url):
        self.url = url.rstrip("/")

    def range(self, expr, start, end, step):
        return self._series("query_range", query=expr, start=start, end=end, step=step)

    def instant(self, expr, time):
        return self._series("query", query=expr, time=time)

    def label_values(self, label, matches, start, end):
        """Values of a label in the series that `matches` selects."""
        return self._get(f"label/{label}/values", **{"match[]": matches, "start": start, "end": end})

    def _series(self, path, **arguments):
        data = self._get(path, **arguments)
        if data["resultType"] == "scalar":
            return [Series({}, [_point(data["result"])])]
        return [
            Series(entry["metric"], [_point(point) for point in entry.get("values") or [entry["value"]]])
            for entry in data["result"]
        ]

    def _get(self, path, **arguments):
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        try:
            with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise QueryError(_reason(error)) from error
        except (OSError, ValueError) as error:
            raise QueryError(f"{self.url} did not answer: {error}") from error


def _reason(error):
    body = error.read().decode(errors="replace")
    try:
        return json.loads(body)["error"]
    except (ValueError, KeyError, TypeError):
        return f"status {error.code}: {body[:200]}"


def _point(point):
    time, value = point
    return float(time), float(value)
