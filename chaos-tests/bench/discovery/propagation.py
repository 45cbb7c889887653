"""The time from a request that withdraws an instance to the first DNS answer without it."""

import itertools
import time
from argparse import Namespace

from followers import following
from harness.http import Client
from harness.wait import until
from report import header, percentile, row
from testbed import DNS_PORT, MASTERS, PATIENCE, Testbed, connect, put_app, resolve

# The first is longer than a master with a third of 1,000 followers waits between two lines.
PAUSES = {"after 0.4 s of rest": 0.4, "directly after another": 0.0}


def has_address(app: str) -> bool:
    response = resolve(DNS_PORT, f"{app[1:]}.marathon.mesos", "A")
    assert response.rcode() == 0, response
    return bool(response.answer)


def withdraw(leader: Client, app: str, pause: float) -> tuple[float, float]:
    """The milliseconds until the leader's response, and until the change in DNS."""
    time.sleep(pause)
    assert has_address(app), f"{app} has no address"
    began = time.monotonic()
    put_app(leader, app, {"instances": 0})
    acknowledged = time.monotonic()
    until(f"{app} has lost its address", lambda: not has_address(app), PATIENCE, interval=0.001)
    return (acknowledged - began) * 1000, (time.monotonic() - began) * 1000


def run(testbed: Testbed, options: Namespace) -> None:
    cases = list(itertools.product((0, options.followers), PAUSES))
    apps = [f"/app-{n}" for n in range(len(cases) * options.samples)]
    leader = testbed.leader_address()
    testbed.start_agents()
    testbed.deploy({app: {"shutdownDelaySeconds": 3600, "labels": {"REGENCY_MIN_UPTIME_SECONDS": "0"}} for app in apps})
    testbed.await_serving(len(apps))
    testbed.start_discovery([it for it in MASTERS if it != leader])
    header("change", "other followers", "median, ms", "90th percentile", "maximum", "median of the request alone")
    for n_followers, case in cases:
        with following(n_followers, leader), connect(leader) as connection:
            samples = [withdraw(connection, apps.pop(), PAUSES[case]) for _ in range(options.samples)]
        requests = [it[0] for it in samples]
        delays = [it[1] for it in samples]
        row(case, n_followers, *(percentile(delays, it) for it in (50, 90, 100)), percentile(requests, 50))
    assert testbed.leader_address() == leader, "the leader changed"
