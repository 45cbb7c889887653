#!/usr/bin/env python3
"""Who is offered what: ours with --allocator=drf beside a real Mesos, through the public API of both.

usage: compare.py BINARY [--mesos COMMAND] [--runs N] [--interval SECONDS] [--only WORD] [--allocator NAME]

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
import socket
import subprocess
import sys
import tempfile

from client import Connection, HttpError
from scenarios import SCENARIOS, Run

MAX = 0.1
CHANCE_MIN = 0.01
PATIENCE_SECONDS = 60
CALL_SECONDS = 5
# Runs of a scenario that may fail.
FAILED_MAX = 2
RECORDED = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'recorded.json')


def ours(options, scenario):
    """The command of a cluster of ours, and the function that gives its address."""
    command = [options.binary, 'local', '--json', '--no-demo', '--masters=1', '--port-base=0',
               '--agents=%d' % scenario.agents, '--agent-resources=' + scenario.resources,
               '--master-flag=--allocator=' + options.allocator,
               '--master-flag=--allocation-interval=%dms' % (1000 * options.interval)]
    process = subprocess.Popen(command, stdout=subprocess.PIPE)
    line = process.stdout.readline()
    if not line:
        raise RuntimeError('%s did not start' % options.binary)
    return process, json.loads(line.decode())['masters'][0]['http']


def mesos(options, log, scenario):
    with socket.socket() as free:
        free.bind(('127.0.0.1', 0))
        port = free.getsockname()[1]
    environment = dict(os.environ, PORT=str(port), AGENTS=str(scenario.agents),
                       RESOURCES=scenario.resources,
                       MESOS_ALLOCATION_INTERVAL='%dms' % (1000 * options.interval))
    process = subprocess.Popen(['sh', '-c', 'exec ' + options.mesos], env=environment, stdout=log,
                               stderr=log)
    return process, '127.0.0.1:%d' % port


async def until(what, holds):
    for _ in range(PATIENCE_SECONDS * 10):
        try:
            if await asyncio.wait_for(holds(), CALL_SECONDS):
                return
        except (OSError, EOFError, KeyError, HttpError, asyncio.TimeoutError):
            pass
        await asyncio.sleep(0.1)
    raise RuntimeError('within %d s never: %s' % (PATIENCE_SECONDS, what))


async def metrics(master):
    connection = Connection(master)
    try:
        return await connection.call('/metrics/snapshot')
    finally:
        connection.close()


async def operate(master, call):
    connection = Connection(master)
    try:
        await connection.call('/api/v1', call)
        return True
    finally:
        connection.close()


async def play(master, scenario, options):
    """The counts of each run."""
    async def is_complete():
        return (await metrics(master))['master/slaves_active'] == scenario.agents

    async def is_empty():
        known = await metrics(master)
        return known['master/cpus_used'] == 0 and known['master/frameworks_active'] == 0
    await until('all agents are registered', is_complete)
    for kind, name, of in (
            ('UPDATE_WEIGHTS', 'weight_infos',
             [{'role': role, 'weight': weight} for role, weight in scenario.weights]),
            ('UPDATE_QUOTA', 'quota_configs', list(scenario.quotas))):
        if of:
            call = {'type': kind, kind.lower(): {name: of}}
            # A new cluster of ours takes a moment until it knows that all its masters do.
            await until(kind, lambda: operate(master, call))
    runs = []
    n_failed = 0
    while len(runs) < options.runs:
        try:
            runs.append(await Run(master, scenario, options.interval).go())
        except HttpError as error:
            # On a busy machine a master may miss its own deadlines.
            print('played again, because %s' % error, file=sys.stderr)
            n_failed += 1
            if n_failed > FAILED_MAX:
                raise
        await until('what was used is free', is_empty)
    return runs


def played(start, scenario, options):
    process, master = start(scenario)
    try:
        return asyncio.run(play(master, scenario, options))
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait()


def record(options, scenario):
    """Plays a scenario with Mesos, and keeps what came of it."""
    with tempfile.TemporaryFile() as log:
        runs = played(lambda scenario: mesos(options, log, scenario), scenario, options)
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
        mine = played(lambda scenario: ours(options, scenario), scenario, options)
        apart, by_chance = difference(theirs, mine), chance(theirs, mine)
        differs = apart > MAX and by_chance < CHANCE_MIN
        failed = failed or differs
        print('| %s | %s | %s | %.3f%s | %.2f |' % (
            scenario.name, told(theirs), told(mine), apart, ' **differs**' if differs else '',
            by_chance), flush=True)
    sys.exit(failed)


if __name__ == '__main__':
    main()
