"""Who is offered what: ours with --allocator=drf beside a real Mesos, through the public API of both.

usage: chaos-tests/support/python compare.py BINARY
           [--mesos COMMAND] [--runs N] [--interval SECONDS] [--only WORD] [--allocator NAME]

COMMAND runs a Mesos master with agents until SIGTERM. It is started by a shell for each scenario and finds in its
environment PORT, AGENTS, RESOURCES and MESOS_ALLOCATION_INTERVAL. What Mesos did is then written to recorded.json.
Without it ours is compared with that file.

Each scenario is played N times in each cluster. A run counts its offers by framework and cpus; the difference of two
clusters is the part of all offers that would have to go to somebody else, or be of another size, to make them equal:
half the sum of the differences of all shares. Chance is how often a random division of the same runs into two groups
gives as large a difference. On a busy machine frameworks need a longer interval to answer in time.

Exit status 1: a difference above MAX that is not chance.
"""

import argparse
import asyncio
import json
import os
import random
import signal
import sys

from harness.framework import HttpError
from harness.http import Client
from harness.local_cluster import LocalCluster
from harness.wait import eventually
from harness.workspace import free_port, running
from scenarios import SCENARIOS, Run

MAX = 0.1
CHANCE_MIN = 0.01
CALL_SECONDS = 5
# Runs of a scenario that may fail.
FAILED_MAX = 2
RECORDED = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'recorded.json')


def with_ours(options, scenario):
    flags = ['--masters=1', '--agents=%d' % scenario.agents, '--agent-resources=' + scenario.resources,
             '--master-flag=--allocator=' + options.allocator,
             '--master-flag=--allocation-interval=%dms' % (1000 * options.interval)]
    with LocalCluster(options.binary, *flags) as cluster:
        return play(cluster.masters[0]['http'], scenario, options)


def with_mesos(options, scenario):
    port = free_port()
    environment = dict(os.environ, PORT=str(port), AGENTS=str(scenario.agents),
                       RESOURCES=scenario.resources,
                       MESOS_ALLOCATION_INTERVAL='%dms' % (1000 * options.interval))
    with running(['sh', '-c', 'exec ' + options.mesos], signal.SIGTERM, environment):
        return play('127.0.0.1:%d' % port, scenario, options)


def play(master, scenario, options):
    """The counts of each run."""
    operator = Client(master, timeout=CALL_SECONDS)

    def has_metrics(**expected):
        known = operator.get('/metrics/snapshot')
        found = {name: known.get('master/' + name) for name in expected}
        assert found == expected, 'the master has %s, not %s' % (found, expected)

    async def go():
        return await Run(master, scenario, options.interval).go()
    eventually(lambda: has_metrics(slaves_active=scenario.agents))
    for kind, name, of in (
            ('UPDATE_WEIGHTS', 'weight_infos',
             [{'role': role, 'weight': weight} for role, weight in scenario.weights]),
            ('UPDATE_QUOTA', 'quota_configs', list(scenario.quotas))):
        if of:
            call = {'type': kind, kind.lower(): {name: of}}
            # A new cluster of ours takes a moment until it knows that all its masters do.
            eventually(lambda: operator.request('POST', '/api/v1', call))
    runs = []
    n_failed = 0
    while len(runs) < options.runs:
        try:
            runs.append(asyncio.run(go()))
        except HttpError as error:
            # On a busy machine a master may miss its own deadlines.
            print('played again, because %s' % error, file=sys.stderr)
            n_failed += 1
            if n_failed > FAILED_MAX:
                raise
        eventually(lambda: has_metrics(cpus_used=0, frameworks_active=0))
    return runs


def record(options, scenario):
    """Plays a scenario with Mesos, and keeps what came of it."""
    runs = with_mesos(options, scenario)
    recorded = dict(known(), **{scenario.name: runs})
    with open(RECORDED, 'w') as file:
        lines = ['%s: [\n%s\n]' % (json.dumps(name), ',\n'.join(
            json.dumps(run, sort_keys=True) for run in runs)) for name, runs in recorded.items()]
        file.write('{\n%s\n}\n' % ',\n'.join(lines))


def known():
    if not os.path.exists(RECORDED):
        return {}
    with open(RECORDED) as file:
        return json.load(file)


def shares(runs):
    """The part of all offers that each kind is, every run weighing the same."""
    total = {}
    for run in runs:
        n_offers = sum(run.values())
        for what, n in run.items():
            total[what] = total.get(what, 0) + n / n_offers / len(runs)
    return total


def difference(some, others):
    some, others = shares(some), shares(others)
    return sum(abs(some.get(what, 0) - others.get(what, 0)) for what in set(some) | set(others)) / 2


def chance(some, others, n_tries=2000):
    found, everything, dice = difference(some, others), some + others, random.Random(1)
    n_as_large = 0
    for _ in range(n_tries):
        dice.shuffle(everything)
        n_as_large += difference(everything[:len(some)], everything[len(some):]) >= found - 1e-9
    return n_as_large / n_tries


def told(runs):
    """Percent of all offers by framework; of many frameworks the least and the most."""
    by_framework = {}
    for what, share in shares(runs).items():
        name = what.rpartition(' ')[0]
        by_framework[name] = by_framework.get(name, 0) + 100 * share
    if len(by_framework) > 4:
        return 'each %.0f to %.0f' % (min(by_framework.values()), max(by_framework.values()))
    return ', '.join('%s %.0f' % item for item in sorted(by_framework.items()))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument('binary')
    parser.add_argument('--mesos', metavar='COMMAND')
    parser.add_argument('--runs', type=int, default=10)
    parser.add_argument('--interval', type=float, default=0.2, metavar='SECONDS')
    parser.add_argument('--only', metavar='WORD', default='')
    parser.add_argument('--allocator', default='drf')
    options = parser.parse_args()
    if not any(options.only in scenario.name for scenario in SCENARIOS):
        parser.error("--only: no scenario has '%s' in its name" % options.only)
    failed = False
    print('| scenario | offers in %, Mesos | ours | difference | chance |')
    print('|---|---|---|---|---|')
    for scenario in SCENARIOS:
        if options.only not in scenario.name:
            continue
        if options.mesos:
            record(options, scenario)
        theirs = known()[scenario.name]
        mine = with_ours(options, scenario)
        apart, by_chance = difference(theirs, mine), chance(theirs, mine)
        differs = apart > MAX and by_chance < CHANCE_MIN
        failed = failed or differs
        print('| %s | %s | %s | %.3f%s | %.2f |' % (
            scenario.name, told(theirs), told(mine), apart, ' **differs**' if differs else '',
            by_chance), flush=True)
    sys.exit(failed)


if __name__ == '__main__':
    main()
