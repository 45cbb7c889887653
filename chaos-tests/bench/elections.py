"""Counts the elections of real masters whose packets to each other are delayed and lost. Needs root and iproute2.

Each BINARY runs clusters of three masters, all at the same time. No master fails, so every election is spurious.
With `--loopback --busy 3`, the machine is busy instead.
"""

from __future__ import annotations

import argparse
import fcntl
import heapq
import os
import random
import select
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from http.client import HTTPException
from pathlib import Path
from statistics import median

from harness.cluster import Cluster, Host, Ports
from harness.http import Json, Refusal
from harness.status import leader_status
from harness.wait import until
from harness.workspace import running

# Masters listen on NEAR and know each other as FAR, which is behind the tun device. RFC 2544 reserves both.
NEAR = "198.18.0.1"
FAR = "198.18.0.2"
DEVICE = "lossy"
# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000

MASTERS = (1, 2, 3)
FIRST_PORT = 20000
WRITE_INTERVAL_SECONDS = 0.05

# The load of `regency-bench raft starvation`, whose members are not programs that could be chosen.
COMPUTE = "while True: pass"
WRITE_AND_SYNC = """
import os, sys
while True:
    with open(sys.argv[1], "wb", buffering=0) as file:
        for _ in range(256):
            file.write(bytes(1 << 20))
        os.fsync(file)
"""


class LossyLink:
    """A tun device that returns each packet for FAR as one from FAR, late or never. Kernels may lack netem."""

    def __init__(self, flags: argparse.Namespace) -> None:
        self.flags = flags
        self.n_lost = 0
        self.delays_ms: list[float] = []
        self.tun = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.tun, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        subprocess.run(["ip", "address", "add", NEAR, "peer", FAR, "dev", DEVICE], check=True)
        subprocess.run(["ip", "link", "set", DEVICE, "up"], check=True)
        threading.Thread(target=self.relay, daemon=True).start()

    def relay(self) -> None:
        # A wait for a processor would add to the delay. On Linux this affects one thread: setpriority(2).
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), -20)
        queue: list[tuple[float, float, bytes]] = []
        while True:
            while queue and queue[0][0] <= time.monotonic():
                _, received, packet = heapq.heappop(queue)
                # Swapping source and destination changes no checksum, since those are sums (RFC 1071).
                os.write(self.tun, packet[:12] + packet[16:20] + packet[12:16] + packet[20:])
                self.delays_ms.append((time.monotonic() - received) * 1000)
            timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
            if not select.select([self.tun], [], [], timeout)[0]:
                continue
            packet = os.read(self.tun, 1 << 16)
            if packet[0] >> 4 != 4:
                continue
            if random.random() < self.flags.loss / 100:
                self.n_lost += 1
                continue
            received = time.monotonic()
            delay_ms = self.flags.delay + random.uniform(-self.flags.jitter, self.flags.jitter)
            heapq.heappush(queue, (received + delay_ms / 1000, received, packet))

    def summary(self) -> str:
        delays = sorted(self.delays_ms)
        return (
            f"{len(delays)} packets delivered, {self.n_lost} lost; delay: min {delays[0]:.0f}, "
            f"p50 {median(delays):.0f}, p99 {delays[len(delays) * 99 // 100]:.0f}, max {delays[-1]:.0f} ms"
        )


class Contender(Cluster):
    def __init__(
        self, binary: str, timing: str, flags: list[str], number: int, host: Host, parent: Path, stack: ExitStack
    ) -> None:
        firsts = {node: FIRST_PORT + 10 * number + 3 * node for node in MASTERS}
        ports = {node: Ports(raft=port + 1, http=port, agent=port + 2) for node, port in firsts.items()}
        super().__init__(Path(binary), parent / str(number), stack, {f"m{node}": host for node in MASTERS}, ports)
        self.environment = {**os.environ, **self.environment}
        self.binary = binary
        self.timing = timing
        self.flags = flags

    def master_flags(self, node: int) -> list[str]:
        return [f"--timing={self.timing}", *self.flags]

    def write(self, node: int, weight: int) -> bool:
        """Failures are expected during elections, and show as gaps between writes."""
        try:
            self.master(node).request("PUT", "/weights", [{"role": "bench", "weight": weight}])
        except (OSError, HTTPException, Refusal):
            return False
        return True

    def leader_status(self) -> Json:
        def look() -> Json | None:
            for name, process in self.processes.items():
                assert process.poll() is None, (
                    f"a master of {self.binary} exited:\n{self.log(name).read_text()[-1000:]}"
                )
            return leader_status(map(self.master, MASTERS))

        return until(f"a master of {self.binary} serves", look, interval=WRITE_INTERVAL_SECONDS)

    def measure(self, seconds: float) -> str:
        first = self.leader_status()
        last = first
        times = [time.monotonic()]
        while time.monotonic() < times[0] + seconds:
            is_written = self.write(last["node_id"], len(times) + 1)
            if is_written:
                times.append(time.monotonic())
            if not is_written or len(times) % 20 == 0:
                last = self.leader_status()
            time.sleep(WRITE_INTERVAL_SECONDS)
        gap = max(later - earlier for earlier, later in zip(times, [*times[1:], time.monotonic()]))
        last = self.leader_status()
        return (
            f"{self.binary} {self.timing}: {last['term'] - first['term']} elections in {seconds:.0f} s, "
            f"{len(times) - 1} writes, longest gap {gap * 1000:.0f} ms, "
            f"last election timeout {last['timing']['election_timeout_max_ms']} ms"
        )


@contextmanager
def busy_machine(n_per_processor: int, directory: Path) -> Iterator[None]:
    """Processes that compute, and one that writes in `directory`. None at all for 0."""
    programs = [COMPUTE] * n_per_processor * len(os.sched_getaffinity(0))
    programs += [WRITE_AND_SYNC] if programs else []
    with ExitStack() as stack:
        # With autogroups the kernel shares processors between sessions first: sched(7).
        commands = [["setsid", sys.executable, "-c", it, str(directory / "ballast")] for it in programs]
        processes = [stack.enter_context(running(it)) for it in commands]
        yield
        assert all(it.poll() is None for it in processes), "a process of the load has ended"


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binaries", nargs="+", metavar="BINARY")
    parser.add_argument("--seconds", type=float, default=600, help="duration of the measurement")
    parser.add_argument("--delay", type=float, default=20, help="mean delay in each direction, in ms")
    parser.add_argument("--jitter", type=float, default=10, help="greatest deviation from it, in ms")
    parser.add_argument("--loss", type=float, default=1, help="packets lost in each direction, in percent")
    parser.add_argument("--loopback", action="store_true", help="no delay and no loss; for a busy machine")
    parser.add_argument(
        "--busy", type=int, default=0, help="processes that compute, for each processor; one more writes"
    )
    parser.add_argument("--timings", default="lan", help="profiles, separated by commas; one cluster for each")
    parser.add_argument("--master-flag", action="append", default=[], help="extra flag for every master")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="a new directory for data and logs")
    flags = parser.parse_args()
    if not 0 <= flags.jitter <= flags.delay:
        parser.error(f"--jitter {flags.jitter} must be from 0 to --delay {flags.delay}")
    if not 0 <= flags.loss < 100:
        parser.error(f"--loss {flags.loss} must be at least 0 and below 100")
    if flags.busy < 0:
        parser.error(f"--busy {flags.busy} must be at least 0")
    return flags


def run(flags: argparse.Namespace, directory: Path) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    link = None if flags.loopback else LossyLink(flags)
    host = Host(name=FAR, ip=NEAR) if link else Host()
    variants = [(binary, timing) for timing in flags.timings.split(",") for binary in flags.binaries]
    with ThreadPoolExecutor(len(variants)) as threads, ExitStack() as stack:
        clusters = [
            Contender(binary, timing, flags.master_flag, number, host, directory, stack)
            for number, (binary, timing) in enumerate(variants)
        ]
        for cluster in clusters:
            cluster.start_masters()
        for cluster in clusters:
            cluster.leader_status()
        with busy_machine(flags.busy, directory):
            print(*threads.map(lambda cluster: cluster.measure(flags.seconds), clusters), sep="\n")
    if link:
        print(link.summary())


def main() -> None:
    flags = parse_flags()
    if not os.environ.get("ELECTIONS_UNSHARED"):
        # No packet leaves these namespaces, and no process outlives them.
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], {**os.environ, "ELECTIONS_UNSHARED": "1"})
    if flags.keep:
        flags.keep.mkdir()
    with tempfile.TemporaryDirectory(prefix="regency-elections-") as scratch:
        run(flags, (flags.keep or Path(scratch)).resolve())


if __name__ == "__main__":
    main()
