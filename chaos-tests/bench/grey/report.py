"""The table of a run, and its verdict."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from statistics import median

from harness.http import Json
from trial import Outcome

# The column that is judged.
REGENCY = "regency"
TARGET_SECONDS = 5


@dataclass
class Series:
    """The rounds of one row with one system."""

    row: str
    system: str
    outcomes: list[Outcome] = field(default_factory=list)

    def measured(self) -> list[Outcome]:
        return [it for it in self.outcomes if not it.error]

    def seconds(self) -> list[float]:
        return [math.inf if it.seconds is None else it.seconds for it in self.measured()]

    def to_json(self) -> Json:
        """A time is null if writes did not resume, or if no round was measured."""
        seconds = self.seconds() or [math.inf]
        summary = {"median_seconds": median(seconds), "max_seconds": max(seconds)}
        summary = {key: round(value, 3) if math.isfinite(value) else None for key, value in summary.items()}
        return {"row": self.row, "system": self.system, **summary, "rounds": [asdict(it) for it in self.outcomes]}


def describe(outcome: Outcome, limit_seconds: float) -> str:
    if outcome.error:
        return f"not measured: {outcome.error}"
    parts = [
        f"not within {limit_seconds:g} s" if outcome.seconds is None else f"{outcome.seconds:.2f} s",
        f"elections {outcome.elections}",
        *(["offer kept"] if outcome.offer_kept else []),
        *([outcome.offer_failure] if outcome.offer_failure else []),
        *([f"stretched by {outcome.stretched_by}"] if outcome.stretched_by else []),
    ]
    return ", ".join(parts)


@dataclass
class Report:
    versions: dict[str, str]
    has_tls: bool
    n_rounds: int
    limit_seconds: float
    rate: int
    series: list[Series]

    def format_seconds(self, seconds: float) -> str:
        return f"{seconds:.2f}" if math.isfinite(seconds) else f">{self.limit_seconds:g}"

    def cells(self, series: Series) -> list[str]:
        if not (seconds := series.seconds()):
            return ["-", "-"]
        elections = [it.elections for it in series.measured()]
        return [
            f"{self.format_seconds(median(seconds))} ({self.format_seconds(max(seconds))})",
            f"{median(elections):g} ({max(elections)})",
        ]

    def table(self) -> Iterator[str]:
        rows = {it.row: [it.row] for it in self.series}
        for series in self.series:
            rows[series.row] += self.cells(series)
        head = ["median (max)", *(title for system in self.versions for title in (f"{system}, s", "elections"))]
        lines = [head, *rows.values()]
        first, *widths = (max(map(len, column)) for column in zip(*lines))
        for name, *cells in lines:
            yield "  ".join([name.ljust(first), *map(str.rjust, cells, widths)])

    def notes(self) -> Iterator[str]:
        for series in self.series:
            outcomes, name = series.measured(), f"{series.system}, {series.row}"
            if stuck := [it for it in outcomes if it.seconds is None]:
                how = "steadily" if any(it.writes for it in stuck) else "at all"
                yield f"{name}: writes did not resume {how} in {len(stuck)} of {len(outcomes)} rounds"
        for system in self.versions:
            outcomes = [outcome for it in self.series if it.system == system for outcome in it.measured()]
            if offers := [it.offer_kept for it in outcomes if it.offer_kept is not None]:
                yield f"{system}: {sum(offers)} of {len(offers)} offers kept their id, and their task ran once"
            if n_stretched := sum(bool(it.stretched_by) for it in outcomes):
                yield f"{system}: {n_stretched} of {len(outcomes)} faults met stretched timeouts; is the machine busy?"

    def failures(self) -> Iterator[str]:
        for series in self.series:
            name = f"{series.system}, {series.row}"
            yield from (f"{name}: not measured: {it.error}" for it in series.outcomes if it.error)
            if series.system == REGENCY:
                yield from (f"{name}: {it.offer_failure}" for it in series.outcomes if it.offer_failure)
                if (longest := max(series.seconds(), default=0)) > TARGET_SECONDS:
                    yield f"{name}: {self.format_seconds(longest)} s without steady writes"

    def to_text(self) -> str:
        failures = [f"FAILED {it}" for it in self.failures()]
        longest = max(max(it.seconds(), default=0) for it in self.series if it.system == REGENCY)
        verdict = f"failures: {len(failures)}" if failures else f"passed: writes resumed after at most {longest:.2f} s"
        head = [f"{system}: {version}" for system, version in self.versions.items()]
        tls = "with TLS" if self.has_tls else "without TLS"
        head.append(f"Time until writes resume, {tls}, at {self.rate} writes and reads/s. Rounds: {self.n_rounds}")
        return "\n".join([*head, "", *self.table(), "", *self.notes(), *failures, verdict])

    def to_json(self) -> Json:
        return {
            "versions": self.versions,
            "tls": self.has_tls,
            "limit_seconds": self.limit_seconds,
            "rate": self.rate,
            "target_seconds": TARGET_SECONDS,
            "results": [it.to_json() for it in self.series],
            "failures": list(self.failures()),
        }
