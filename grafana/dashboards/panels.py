"""Panels in the form that Grafana stores, made from what is particular about each.

Fields and migrations are those of dashboard schema 36, which Grafana 9.0 writes and later versions migrate from.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Optional, Union

Json = dict[str, Any]
Steps = Sequence[tuple[str, Optional[float]]]
Maps = Sequence[tuple[Union[float, tuple[Optional[float], Optional[float]]], str, Optional[str]]]
Column = tuple[str, str, Json]
Entry = tuple[int, Union[Json, list[tuple[int, Json]]]]
Row = tuple[int, Sequence[Entry]]

GREEN, YELLOW, ORANGE, RED, BLUE, GREY = "green", "yellow", "orange", "red", "blue", "#808080"

SOURCE = {"type": "prometheus", "uid": "${source}"}
# The name in provisioning/datasources. Grafana takes the source with this name, else the first
# (`findOptionMatchingCurrent` in MultiValueVariable.ts of grafana/scenes).
SOURCE_NAME = "Regency"
# As in prometheus.yml.example; `generate --runbooks` puts the real one in its place.
RUNBOOKS = "https://git.example/regency/deploy/runbooks"
# What all dashboards have, and links pass on.
SHARED_VARIABLES = ("source", "cluster", "master_job", "agent_job", "runbooks")


def dashboard(uid: str, title: str, description: str, rows: Sequence[Row], variables: Sequence[Json] = ()) -> Json:
    """A whole dashboard. `rows` are lists of panels with their widths, see `row`."""
    panels: list[Json] = []
    y = 0
    for height, entries in rows:
        x = 0
        for width, stack in entries:
            below = y
            for h, panel in stack if isinstance(stack, list) else [(height, stack)]:
                position = {"x": x, "y": below, "w": width, "h": h}
                panels.append({"id": len(panels) + 1, "gridPos": position} | panel)
                below += h
            if below != y + height:
                raise ValueError(f"{title}: panels at {x}, {y} are {below - y} high, not {height}")
            x += width
        if x != 24:
            raise ValueError(f"{title}: the row at {y} is {x} wide, not 24")
        y += height
    return {
        "uid": uid,
        "title": title,
        "description": description,
        "tags": ["regency"],
        "schemaVersion": 36,
        "version": 2,
        "editable": False,
        "graphTooltip": 1,
        "time": {"from": "now-1h", "to": "now"},
        "refresh": "10s",
        "timezone": "",
        "links": [
            {
                "type": "dashboards",
                "title": "",
                "tags": ["regency"],
                "asDropdown": False,
                "includeVars": True,
                "keepTime": True,
                "targetBlank": False,
                "icon": "external link",
                "tooltip": "",
                "url": "",
            }
        ],
        "templating": {
            "list": [
                {
                    "name": "source",
                    "label": "Prometheus",
                    "type": "datasource",
                    "query": "prometheus",
                    "current": {"text": SOURCE_NAME, "value": SOURCE_NAME},
                },
                text_variable("cluster", "Cluster", ".*"),
                *variables,
                text_variable("master_job", "Master job", "regency-master"),
                text_variable("agent_job", "Agent job", "regency-agent"),
                text_variable("runbooks", "Runbooks at", RUNBOOKS),
            ]
        },
        "annotations": {"list": []},
        "panels": panels,
    }


def row(height: int, *entries: Entry) -> Row:
    """Panels beside each other, each with its width; 24 are the whole width.

    In the place of a panel there may be a list of panels below each other, each with its height.
    """
    return height, entries


def heading(title: str) -> Row:
    """A line between groups of panels."""
    return 1, [(24, {"type": "row", "title": title, "collapsed": False, "panels": []})]


def dashboard_link(title: str, uid: str, instance: str) -> tuple[str, str]:
    """For `column`: a link to a dashboard, with the variables and the time of this one."""
    shared = "&".join(f"${{{name}:queryparam}}" for name in SHARED_VARIABLES)
    return title, f"/d/{uid}?var-instance={instance}&{shared}&${{__url_time_range}}"


def text_variable(name: str, label: str, default: str) -> Json:
    option = {"text": default, "value": default, "selected": True}
    return {
        "name": name,
        "label": label,
        "type": "textbox",
        "query": default,
        "current": option,
        "options": [option],
    }


def query_variable(name: str, label: str, query: str) -> Json:
    """One of the values that `query` finds."""
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": SOURCE,
        "query": {"query": query, "refId": name},
        "definition": query,
        "refresh": 2,
        "sort": 1,
        "multi": False,
        "includeAll": False,
        "current": {},
        "options": [],
    }


def query(expr: str, legend: str = "", **more: object) -> Json:
    """A query. `legend` is a name with labels in double braces."""
    return {"expr": expr, "legendFormat": legend} | more


def stat(
    title: str,
    healthy: str,
    queries: Sequence[Json],
    runbooks: Sequence[str] = (),
    unit: str = "none",
    steps: Steps = (),
    maps: Maps = (),
    background: bool = False,
    names: bool = False,
    wrong: Sequence[str] = (),
    empty: str | None = None,
    **more: object,
) -> Json:
    """Large figures. With `names`, that of the series is above each; those in `wrong` should be 0."""
    fields = _fields(unit, steps, maps, empty, **more)
    fields["overrides"] = [_override(name, thresholds=_steps([("text", None), (ORANGE, 1)])) for name in wrong]
    return _panel("stat", title, healthy, queries, runbooks, instant=True) | {
        "fieldConfig": fields,
        "options": {
            "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
            "orientation": "auto",
            "textMode": "value_and_name" if names else "value",
            "colorMode": "background" if background else "value",
            "graphMode": "none",
            "justifyMode": "center",
            "wideLayout": False,
        },
    }


def bars(
    title: str,
    healthy: str,
    queries: Sequence[Json],
    runbooks: Sequence[str] = (),
    unit: str = "none",
    steps: Steps = (),
    empty: str | None = None,
    **more: object,
) -> Json:
    """A horizontal bar for each series, with its current value."""
    return _panel("bargauge", title, healthy, queries, runbooks, instant=True) | {
        "fieldConfig": _fields(unit, steps, (), empty, min=0, **more),
        "options": {
            "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
            "orientation": "horizontal",
            "displayMode": "basic",
            "showUnfilled": True,
        },
    }


def lines(
    title: str,
    healthy: str,
    queries: Sequence[Json],
    runbooks: Sequence[str] = (),
    unit: str = "none",
    limit: float | None = None,
    stacked: bool = False,
    colors: dict[str, str] | None = None,
    empty: str | None = None,
    **more: object,
) -> Json:
    """Values over time. `limit` draws a dashed line above which something is wrong."""
    custom = {
        "drawStyle": "line",
        "lineWidth": 0 if stacked else 1,
        "fillOpacity": 70 if stacked else 8,
        "showPoints": "never",
        "spanNulls": False,
        "stacking": {"mode": "normal" if stacked else "none", "group": "A"},
        "thresholdsStyle": {"mode": "off" if limit is None else "dashed"},
    }
    if more.get("decimals") == 0:
        # The axis of a count that stays at 0 would reach to 100 (`rangeFn` in UPlotScaleBuilder.ts of @grafana/ui).
        custom["axisSoftMax"] = 1
    steps = [] if limit is None else [("transparent", None), (RED, limit)]
    fields = _fields(unit, steps, (), empty, **({"min": 0} | more))
    fields["defaults"] |= {"color": {"mode": "palette-classic"}, "custom": custom}
    fields["overrides"] = [
        _override(name, color={"mode": "fixed", "fixedColor": color}) for name, color in (colors or {}).items()
    ]
    return _panel("timeseries", title, healthy, queries, runbooks) | {
        "fieldConfig": fields,
        "options": {
            "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True, "calcs": []},
            "tooltip": {"mode": "multi", "sort": "desc"},
        },
    }


def timeline(title: str, healthy: str, queries: Sequence[Json], runbooks: Sequence[str] = (), maps: Maps = ()) -> Json:
    """States over time, a line for each series."""
    fields = _fields("none", (), maps, None)
    # With colors by thresholds, Grafana merges values into their threshold and ignores the mappings
    # (`prepareTimelineFields` in its TimelineChart/utils.ts).
    fields["defaults"] |= {
        "color": {"mode": "fixed", "fixedColor": GREY},
        "custom": {"lineWidth": 0, "fillOpacity": 80},
    }
    return _panel("state-timeline", title, healthy, queries, runbooks) | {
        "fieldConfig": fields,
        "options": {
            "mergeValues": True,
            "showValue": "never",
            "rowHeight": 0.8,
            "alignValue": "left",
            "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True},
            "tooltip": {"mode": "single", "sort": "none"},
        },
    }


def table(
    title: str,
    healthy: str,
    queries: Sequence[Json],
    columns: Sequence[Column],
    runbooks: Sequence[str] = (),
    sort: str | None = None,
    empty: str | None = None,
) -> Json:
    """The current values of several queries, joined where their labels are the same.

    `columns` are those to show, in this order; see `column`. Their names are labels, and `Value #A` for the value of
    the first query, unless it is the only one: then `Value`. The first query has data whenever another has.
    """
    if len(queries) > 1:
        # Grafana also calls it `Value` while no other query has data.
        columns = [
            (alias, title, properties)
            for name, title, properties in columns
            for alias in ((name, "Value") if name == "Value #A" else (name,))
        ]
    shown = [name for name, _, _ in columns]
    values = ["Value"] if len(queries) == 1 else [f"Value #{_ref(i)}" for i in range(len(queries))]
    fields = _fields("none", (), (), empty)
    # With a unit, Grafana rounds labels that look like numbers, such as the role `2024.10`.
    del fields["defaults"]["unit"]
    # Grafana also writes the text for an empty panel into each empty cell (`getDisplayProcessor` of @grafana/data).
    cell = {} if empty is None else {"noValue": "-"}
    fields["overrides"] = [
        _override(name, **cell, **properties) for name, _, properties in columns if cell or properties
    ]
    return _panel("table", title, healthy, queries, runbooks, instant=True, format="table") | {
        "transformations": [
            {"id": "merge", "options": {}},
            {
                "id": "organize",
                "options": {
                    "excludeByName": {name: True for name in ["Time", *values] if name not in shown},
                    "indexByName": {name: i for i, name in enumerate(shown)},
                    "renameByName": {name: title for name, title, _ in columns},
                },
            },
        ],
        "fieldConfig": fields,
        "options": {
            "showHeader": True,
            "sortBy": [] if sort is None else [{"displayName": sort, "desc": True}],
        },
    }


def column(
    name: str,
    title: str,
    width: int | None = None,
    unit: str | None = None,
    decimals: int | None = None,
    steps: Steps | None = None,
    maps: Maps | None = None,
    colored: str | None = None,
    link: tuple[str, str] | None = None,
) -> Column:
    """A column of a table. `colored` is `text` or `background`; `link` is a title and a URL."""
    properties = {
        "custom.width": width,
        "unit": unit,
        "decimals": decimals,
        "thresholds": steps and _steps(steps),
        "mappings": maps and _mappings(maps),
        # Grafana 10 and later turn this into a cell type.
        "custom.displayMode": colored and f"color-{colored}",
        "links": link and [{"title": link[0], "url": link[1], "targetBlank": False}],
    }
    return name, title, {key: value for key, value in properties.items() if value is not None}


def _panel(
    kind: str, title: str, healthy: str, queries: Sequence[Json], runbooks: Sequence[str], **target: object
) -> Json:
    description = healthy
    if runbooks:
        links = ", ".join(f"[{name}](${{runbooks:raw}}/{name}.md)" for name in runbooks)
        description += f"\n\nRunbook: {links}"
    return {
        "type": kind,
        "title": title,
        "description": description,
        "datasource": SOURCE,
        "targets": [
            {"refId": _ref(i), "datasource": SOURCE} | target | {"range": not target.get("instant", False)} | entry
            for i, entry in enumerate(queries)
        ],
    }


def _override(name: str, **properties: object) -> Json:
    """Other settings for the series or column with this name."""
    return {
        "matcher": {"id": "byName", "options": name},
        "properties": [{"id": key, "value": value} for key, value in properties.items()],
    }


def _ref(i: int) -> str:
    return chr(ord("A") + i)


def _fields(unit: str, steps: Steps, maps: Maps, empty: str | None, **more: object) -> Json:
    defaults = {
        "unit": unit,
        "color": {"mode": "thresholds"},
        "thresholds": _steps(steps),
        "mappings": _mappings(maps),
    } | more
    if empty is not None:
        defaults["noValue"] = empty
    return {"defaults": defaults, "overrides": []}


def _steps(steps: Steps) -> Json:
    """Colors, each with the value from which it is used; the first has none."""
    steps = steps or [("text", None)]
    return {"mode": "absolute", "steps": [{"color": color, "value": value} for color, value in steps]}


def _mappings(maps: Maps) -> list[Json]:
    """Words and colors for values: a single value, or the bounds of a range."""
    mappings: list[Json] = []
    values = {str(value): _word(i, word) for i, (value, *word) in enumerate(maps) if not isinstance(value, tuple)}
    if values:
        mappings.append({"type": "value", "options": values})
    for i, (value, *word) in enumerate(maps):
        if isinstance(value, tuple):
            mappings.append({"type": "range", "options": {"from": value[0], "to": value[1], "result": _word(i, word)}})
    return mappings


def _word(index: int, word: Sequence[str | None]) -> Json:
    text, color = word
    return {"index": index, "text": text} | ({} if color is None else {"color": color})
