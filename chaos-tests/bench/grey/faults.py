"""The rows of the benchmark. Lost packets never are those of clients or of the agent."""

from __future__ import annotations

import signal
from abc import ABC, abstractmethod
from collections.abc import Iterable
from itertools import permutations

from systems import MEMBERS, NAME_SERVER, System

# A little below the MTU, as behind a tunnel.
LARGE_PACKET_BYTES = 1400
# Less than the resolver's two attempts of 5 s: resolv.conf(5).
SILENCE_SECONDS = 5
# The status of timeout(1).
TIMED_OUT = 124


class Fault(ABC):
    """A subclass's documentation describes its row in `--help`."""

    needs_faulty_disks = False

    def __init__(self, system: System) -> None:
        self.system = system

    def prepare(self) -> None:  # noqa: B027 (most faults need nothing)
        """What precedes the fault, and is not measured."""

    @abstractmethod
    def begin(self, leader: int) -> None: ...

    @abstractmethod
    def end(self, leader: int) -> None:
        """Fails if the fault had no effect. Killed members stay down."""

    def followers(self, leader: int) -> list[int]:
        return [node for node in self.system.running_members() if node != leader]


class PacketLoss(Fault):
    bytes_min = 0

    @abstractmethod
    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        """Each from a member to another."""

    def begin(self, leader: int) -> None:
        self.system.lan.drop([(f"m{source}", f"m{target}") for source, target in self.links(leader)], self.bytes_min)

    def end(self, leader: int) -> None:
        assert self.system.lan.n_dropped(), "no packet was lost"
        self.system.lan.heal()


def both_ways(node: int, others: list[int]) -> list[tuple[int, int]]:
    return [link for other in others for link in ((node, other), (other, node))]


class PartialPartition(PacketLoss):
    """one member is down, and the leader reaches only one of the other three"""

    def prepare(self) -> None:
        self.system.kill(self.followers(self.system.leader())[-1])

    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        return both_ways(leader, self.followers(leader)[1:])


class Hub(PacketLoss):
    """each member reaches only one follower, the hub"""

    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        return permutations([leader, *self.followers(leader)[1:]], 2)


class OutboundLoss(PacketLoss):
    """packets from the leader to the other members are lost"""

    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        return [(leader, node) for node in self.followers(leader)]


class InboundLoss(PacketLoss):
    """packets from the other members to the leader are lost"""

    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        return [(node, leader) for node in self.followers(leader)]


class LargeOutboundLoss(OutboundLoss):
    """large packets from the leader to the other members are lost"""

    bytes_min = LARGE_PACKET_BYTES


class LargePacketLoss(PacketLoss):
    """large packets between them are lost in both directions"""

    bytes_min = LARGE_PACKET_BYTES

    def links(self, leader: int) -> Iterable[tuple[int, int]]:
        return both_ways(leader, self.followers(leader))


class DiskHang(Fault):
    """no sync of the leader returns"""

    needs_faulty_disks = True

    def begin(self, leader: int) -> None:
        self.system.disks[f"m{leader}"].hang()

    def end(self, leader: int) -> None:
        disk = self.system.disks[f"m{leader}"]
        assert disk.has_held_a_sync(), "no sync was held"
        disk.release()


class Kill(Fault):
    """the leader is killed"""

    def begin(self, leader: int) -> None:
        self.system.kill(leader)

    def end(self, leader: int) -> None:
        pass


class SilentNameServer(Kill):
    """the members' lookups get no answer; then the leader is killed"""

    def prepare(self) -> None:
        system = self.system
        system.lan.drop((f"m{node}", NAME_SERVER) for node in MEMBERS)
        lookup = ["timeout", SILENCE_SECONDS, "getent", "hosts", system.hosts["m2"].name]
        system.run(*system.lan.launcher("m1"), *lookup, status=TIMED_OUT)

    def end(self, leader: int) -> None:
        self.system.lan.heal()


class Freeze(Fault):
    """the leader gets SIGSTOP"""

    def begin(self, leader: int) -> None:
        self.system.processes[f"m{leader}"].send_signal(signal.SIGSTOP)

    def end(self, leader: int) -> None:
        self.system.processes[f"m{leader}"].send_signal(signal.SIGCONT)


ROWS: dict[str, type[Fault]] = {
    "partial": PartialPartition,
    "hub": Hub,
    "one-way-out": OutboundLoss,
    "one-way-in": InboundLoss,
    "large-out": LargeOutboundLoss,
    "large-both": LargePacketLoss,
    "hung-disk": DiskHang,
    "silent-dns": SilentNameServer,
    "kill": Kill,
    "freeze": Freeze,
}
