"""Alternating rounds, and tables of their results."""

import math
from collections.abc import Callable
from statistics import median

Figures = dict[str, float]


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def row(*cells: object) -> None:
    print("| " + " | ".join(number(it) if isinstance(it, float) else str(it) for it in cells) + " |")


def header(*cells: str) -> None:
    print()
    row(*cells)
    print("|---" * len(cells) + "|")


def ratio(ours: list[float], theirs: list[float]) -> str:
    if not all(theirs):
        return ""
    ratios = [a / b for a, b in zip(ours, theirs)]
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def compare(title: str, rounds: int, contenders: dict[str, Callable[[], Figures]]) -> None:
    """Prints the medians, and the ratios of the first contender to each other one."""
    results: dict[str, list[Figures]] = {name: [] for name in contenders}
    order = list(contenders)
    for _ in range(rounds):
        for name in order:
            results[name].append(contenders[name]())
        order.reverse()
    first, *peers = contenders
    header(title, *contenders, *(f"ratio to {peer}" for peer in peers))
    for figure in results[first][0]:
        columns = [[it[figure] for it in result] for result in results.values()]
        row(figure, *map(median, columns), *(ratio(columns[0], column) for column in columns[1:]))
