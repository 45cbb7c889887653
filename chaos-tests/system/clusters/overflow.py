"""Runs that overflow from east, which has room for one. Each fault meets a batch of running and waiting ones."""

import fcntl
from collections import Counter
from functools import partial

from api import job
from harness.wait import eventually
from link import Link
from peer_cluster import PeerCluster

RUNS = "/regency/jobs/work/runs"


def peer_gauge(cluster: PeerCluster, name: str, peer: str) -> float:
    series = f'regency_master_peer_cluster_{name}{{peer="{peer}"}} '
    response = cluster.client().send("GET", "/metrics")
    response.expect(200, series)
    return float(response.text.partition(series)[2].split()[0])


class Overflow:
    def __init__(self, east: PeerCluster, west: PeerCluster) -> None:
        self.east = east
        self.west = west
        self.link = Link(west)
        self.ledger = east.directory / "ledger"
        self.ledger.touch()
        self.latch = east.stack.enter_context((east.directory / "latch").open("w"))
        self.n_submitted = 0
        east.connect(west, self.link.addresses)
        command = f'echo "$NUMBER $MESOS_SANDBOX" >> {self.ledger}; exec flock --shared {self.latch.name} true'
        eventually(lambda: self.east.client().call("PUT", "/regency/jobs", job("work", command, "east", "west")))

    def starts(self) -> list[tuple[int, str]]:
        """The number and the cluster of each task, as it wrote them."""
        lines = (line.split(maxsplit=1) for line in self.ledger.read_text().splitlines())
        return [(int(number), "west" if "/west/a1/" in sandbox else "east") for number, sandbox in lines]

    def submit(self, numbers: range) -> None:
        """The runs last until `release`."""
        fcntl.flock(self.latch, fcntl.LOCK_EX)
        client = self.east.client()
        for number in numbers:
            client.headers["Idempotency-Key"] = f"run-{number}"
            eventually(partial(client.call, "POST", RUNS, {"env": {"NUMBER": str(number)}}))
        self.n_submitted += len(numbers)

    def fill(self, numbers: range) -> None:
        self.submit(numbers)

        def are_full() -> None:
            running = Counter(cluster for number, cluster in self.starts() if number in numbers)
            assert running == {"east": self.east.cpus, "west": self.west.cpus}, running

        eventually(are_full)

    def has_peer_metrics(self) -> None:
        """The gauges that the dashboards show, while both clusters are full."""
        assert peer_gauge(self.east, "placed_runs", "west") >= self.west.cpus
        assert peer_gauge(self.west, "guest_runs", "east") >= self.west.cpus
        assert peer_gauge(self.east, "silent_seconds", "west") == 0
        assert peer_gauge(self.east, "open_requests", "west") == 0

    def release(self) -> None:
        fcntl.flock(self.latch, fcntl.LOCK_UN)

    def has_unknown_runs(self) -> None:
        states = Counter(it["state"] for it in self.east.client().get(f"{RUNS}?limit=1000")["runs"])
        assert states["unknown"], states

    def lose_responses(self, numbers: range) -> None:
        """West runs what east never hears of, while east has room for it."""
        self.link.lose_responses()
        self.submit(numbers[:4])
        assert self.link.placement_lost.wait(60), "nothing was placed"
        self.release()
        eventually(self.has_unknown_runs)

        def has_run_unseen() -> None:
            assert any(number in numbers and cluster == "west" for number, cluster in self.starts()), self.starts()

        eventually(has_run_unseen)
        self.link.heal()
        self.submit(numbers[4:])
        self.release()

    def cut_link(self, numbers: range) -> None:
        self.fill(numbers)
        self.link.cut()
        assert self.link.request_held.wait(60), "east sends nothing"
        self.resume()
        self.link.heal()

    def kill_leaders(self, numbers: range) -> None:
        self.fill(numbers)
        eventually(self.has_peer_metrics)
        self.fail_over()

    def kill_leaders_while_cut(self, numbers: range) -> None:
        """The new leader of west gets the requests of the old one of east."""
        self.fill(numbers)
        self.link.cut()
        assert self.link.request_held.wait(60), "east sends nothing"
        self.fail_over()
        self.link.heal()

    def fail_over(self) -> None:
        leaders = {it: it.leader() for it in (self.east, self.west)}
        self.resume()
        for cluster, node in leaders.items():
            cluster.stop(f"m{node}")
        for cluster, node in leaders.items():
            assert len(cluster.ports) == 1 or cluster.leader() != node
            cluster.start_master(node)
        for cluster, node in leaders.items():
            eventually(partial(cluster.client(node=node).get, "/regency/jobs"))

    def resume(self) -> None:
        """Releases the runs, and returns when the first of those that waited has started."""
        size = self.ledger.stat().st_size
        self.release()

        def has_grown() -> None:
            assert self.ledger.stat().st_size > size, "no further run starts"

        eventually(has_grown, 60, interval=0.01)

    def check_each_ran_once(self) -> None:
        eventually(lambda: self.east.client().has_successes("work", self.n_submitted), 90 + self.n_submitted)

        def is_west_idle() -> None:
            jobs = self.west.client().get("/regency/jobs")["jobs"]
            assert not any(it["unfinishedRuns"] for it in jobs), jobs

        eventually(is_west_idle)
        counts = Counter(number for number, _ in self.starts())
        wrong = {number: counts[number] for number in range(self.n_submitted) if counts[number] != 1}
        assert not wrong, f"starts by run: {wrong}"


def check(east: PeerCluster, west: PeerCluster, size: int) -> None:
    """A small size leaves out the later faults, since each batch must be more than both clusters hold."""
    overflow = Overflow(east, west)
    faults = [overflow.lose_responses, overflow.kill_leaders_while_cut, overflow.kill_leaders, overflow.cut_link]
    faults = (faults * max(1, size // 300))[: size // (east.cpus + west.cpus + 2)]
    assert faults, f"{size} runs are too few to fill both clusters"
    for position, fault in enumerate(faults, 1):
        fault(range(overflow.n_submitted, size * position // len(faults)))
        overflow.check_each_ran_once()
        places = Counter(cluster for _, cluster in overflow.starts())
        print(f"{fault.__name__}: {overflow.n_submitted} runs ran once, {places['west']} of them in west")
