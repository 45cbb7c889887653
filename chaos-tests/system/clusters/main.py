"""The cases of `run`, each with the clusters that it needs."""

import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import access
import bad_input
import bench
import clients
import overflow
import schedules
from harness.workspace import workspace
from peer_cluster import PeerCluster, start_pair


@dataclass
class Cases:
    program: Path
    directory: Path
    stack: ExitStack

    def pair(self, masters: tuple[int, int], cpus: tuple[int, int] = (1, 2)) -> tuple[PeerCluster, PeerCluster]:
        east = PeerCluster("east", self.program, self.directory, self.stack, masters[0], cpus[0])
        west = PeerCluster("west", self.program, self.directory, self.stack, masters[1], cpus[1])
        start_pair(east, west)
        return east, west

    def short(self) -> None:
        east, west = self.pair(masters=(1, 1))
        overflow.check(east, west, 10)
        schedules.check(east, west)
        access.check(east, west)
        bad_input.check_unknown_cluster(east)
        bad_input.check_broken_file(east, west)

    def overflow(self, size: int = 40) -> None:
        overflow.check(*self.pair(masters=(3, 3), cpus=(1, min(1 + size // 10, 16))), size)

    def access(self) -> None:
        access.check(*self.pair(masters=(1, 3)))

    def bad_input(self) -> None:
        bad_input.check(*self.pair(masters=(1, 1), cpus=(1, 3)))

    def clients(self) -> None:
        clients.check(*self.pair(masters=(1, 1)))

    def bench(self, size: int = 500) -> None:
        bench.measure(*self.pair(masters=(3, 3), cpus=(16, 16)), size)


def main(program: str, chosen: str = "", *sizes: str) -> None:
    for case in [chosen] if chosen else ["overflow", "access", "bad-input", "clients"]:
        began = time.monotonic()
        with workspace(f"clusters-{case}") as (directory, stack):
            getattr(Cases(Path(program), directory, stack), case.replace("-", "_"))(*map(int, sizes))
        print(f"{case} passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main(*sys.argv[1:])
