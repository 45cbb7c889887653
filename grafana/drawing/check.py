"""Asks every query of every panel, and tells which have no data."""

import math

from .model import fill_in, step_values
from .prometheus import QueryError


def check(dashboard, prometheus, values, start, end, step):
    """Two lists of lines: what is wrong, and which panels are empty as they are in a healthy cluster."""
    wrong, empty = [], []
    values = values | step_values(step)
    for panel in dashboard.panels:
        for query in panel.queries:
            expr = fill_in(dashboard.widened(query.expr), values)
            place = f"{dashboard.path.name}: {panel.title}: query {query.ref}"
            try:
                # Over the whole time, also those that a panel asks for now only.
                series = prometheus.range(expr, start, end, step)
            except QueryError as error:
                wrong.append(f"{place}: {error}\n{_indented(expr)}")
                continue
            if any(not math.isnan(value) for one in series for _, value in one.points):
                continue
            if panel.empty_text is None:
                wrong.append(f"{place}: no data\n{_indented(expr)}")
            else:
                empty.append(f"{place}: no data ({panel.empty_text})")
    return wrong, empty


def _indented(text):
    return "\n".join(f"    {line}" for line in text.splitlines())
