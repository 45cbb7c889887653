"""Ten clusters with frameworks that behave in a fixed way. What each is offered is counted as
`framework cpus`, once a scenario has begun; before that everybody declines everything.
"""

import asyncio

from harness.framework import Framework, HttpError, amount
from harness.wait import PATIENCE_SECONDS

# A filter that outlasts the scenario.
LONG_SECONDS = 1000


class Run(object):
    """One run of a scenario: its frameworks, and what they were offered."""

    def __init__(self, master, scenario, interval_seconds):
        self._master = master
        self.interval_seconds = interval_seconds
        self._scenario = scenario
        self._begun = False
        self._over = asyncio.Event()
        self.n_agents = scenario.agents
        self.counts = {}
        self.frameworks = []

    def add(self, name, role, answer):
        """A framework that takes part."""
        async def count(framework, offer):
            if not self._begun:
                framework.decline(offer)
                return
            cpus, step = amount(offer, 'cpus'), self._scenario.cpus_step
            self.count('%s %g' % (name, cpus - cpus % step if step else cpus))
            await answer(framework, offer)
        return self.add_other(name, role, count)

    def add_other(self, name, role, answer):
        """A framework whose offers are not counted."""
        self.frameworks.append(Framework(self._master, name, role, answer))
        return self.frameworks[-1]

    def count(self, what):
        self.counts[what] = self.counts.get(what, 0) + 1
        if sum(self.counts.values()) >= self._scenario.n_offers:
            self._over.set()

    async def go(self):
        """Plays it; gives the counts."""
        prepared = self._scenario.play(self)
        for framework in self.frameworks:
            await framework.subscribe()
        if prepared:
            await prepared
        await asyncio.sleep(3 * self.interval_seconds)
        self._begun = True
        over = asyncio.ensure_future(self._over.wait())
        streams = [framework.reading for framework in self.frameworks]
        await asyncio.wait([over] + streams, timeout=PATIENCE_SECONDS,
                           return_when=asyncio.FIRST_COMPLETED)
        counts = dict(self.counts)
        ended = [framework.name for framework in self.frameworks if framework.reading.done()]
        for framework in self.frameworks:
            await framework.end()
        if ended:
            raise HttpError('the streams of %s ended' % ended)
        if not over.done():
            raise HttpError('only %s was offered in %d s' % (counts, PATIENCE_SECONDS))
        return counts


async def decline(framework, offer):
    framework.decline(offer)


def launch_up_to(n_max, cpus, mem):
    """One task per offer, as long as there are fewer."""
    n_tasks = [0]

    async def answer(framework, offer):
        fits = amount(offer, 'cpus') >= cpus and amount(offer, 'mem') >= mem
        if fits and n_tasks[0] < n_max:
            n_tasks[0] += 1
            await framework.launch(offer, cpus, mem)
        else:
            framework.decline(offer)
    return answer


def equal(run):
    for name in 'ABC':
        run.add(name, 'eng', decline)


def weighted(run):
    for name, role in zip('ABC', ('one', 'two', 'three')):
        run.add(name, role, decline)


def hierarchical(run):
    for name, role in zip('ABC', ('eng/web', 'eng/db', 'ops')):
        run.add(name, role, decline)


def guaranteed(run):
    for name, role in zip('ABC', ('prod', 'dev', 'test')):
        run.add(name, role, decline)


def limited(run):
    for name, role in zip('ABC', ('small', 'dev', 'test')):
        run.add(name, role, decline)


def decliner(run):
    run.add('decliner', 'a', decline)
    run.add('launcher', 'b', launch_up_to(12, 1, 512))


def long_filters(run):
    """A declines everything for long, and revives when it had all agents."""
    n_declined = [0]

    async def refuse(framework, offer):
        framework.decline(offer, LONG_SECONDS)
        n_declined[0] += 1
        if n_declined[0] % run.n_agents == 0:
            await framework.send_declines()
            await asyncio.sleep(2.5 * run.interval_seconds)
            await framework.call('REVIVE')
    run.add('A', 'a', refuse)
    run.add('B', 'b', decline)


def suppressed(run):
    """A suppresses after ten offers and revives after B was offered thirty more."""
    n_offers = {'A': 0, 'B': 0}
    frameworks = {}

    async def few(framework, offer):
        framework.decline(offer)
        n_offers['A'] += 1
        if n_offers['A'] == 10:
            await framework.call('SUPPRESS')
            n_offers['B'] = 0

    async def many(framework, offer):
        framework.decline(offer)
        n_offers['B'] += 1
        if n_offers['A'] >= 10 and n_offers['B'] == 30:
            n_offers['A'] = 0
            await frameworks['A'].call('REVIVE')
    frameworks['A'] = run.add('A', 'a', few)
    run.add('B', 'b', many)


def paper(run):
    """The example of the paper on dominant resource fairness: three tasks of A and two of B fit."""
    def answer(cpus, mem):
        async def one(framework, offer):
            if amount(offer, 'cpus') >= cpus and amount(offer, 'mem') >= mem:
                await framework.launch(offer, cpus, mem)
                run.count('task of %s' % framework.name)
            else:
                framework.decline(offer)
        return one
    run.add('A', 'a', answer(1, 4096))
    run.add('B', 'b', answer(3, 1024))


def mixed(run):
    """Twelve small frameworks on agents of which a tenant uses different parts."""
    sizes = [0.5, 1, 1.5, 2, 2.5, 3]
    settled = asyncio.Event()

    async def settle(framework, offer):
        if sizes:
            await framework.launch(offer, sizes.pop(), 32)
        else:
            framework.decline(offer)
        if not sizes:
            await framework.call('SUPPRESS')
            settled.set()
    run.add_other('tenant', 'tenant', settle)
    for n in range(12):
        run.add('F%02d' % n, 'team%d' % (n % 4), decline)
    return settled.wait()


class Scenario(object):
    """What it is called, who takes part, and in which cluster."""

    def __init__(self, name, play, agents=6, resources='cpus:4;mem:4096',
                 weights=(), quotas=(), n_offers=72, cpus_step=None):
        self.name = name
        self.play = play
        self.agents = agents
        self.resources = resources + ';disk:8192;ports:[31000-32000]'
        self.weights = weights
        self.quotas = quotas
        self.n_offers = n_offers
        # If given, cpus are rounded down to a multiple of this.
        self.cpus_step = cpus_step


def quota(role, **amounts):
    return dict(role=role, **{kind: {name: {'value': value} for name, value in of.items()}
                              for kind, of in amounts.items()})


SCENARIOS = [
    Scenario('three equal frameworks in one role', equal),
    Scenario('roles of weight 1, 2 and 3', weighted, agents=12, n_offers=144,
             weights=[('one', 1), ('two', 2), ('three', 3)]),
    Scenario('roles eng/web, eng/db and ops', hierarchical, agents=12, n_offers=144),
    Scenario('one role of three is guaranteed 16 of 24 cpus', guaranteed,
             quotas=[quota('prod', guarantees={'cpus': 16})]),
    Scenario('one role of three is limited to 6 of 24 cpus', limited,
             quotas=[quota('small', limits={'cpus': 6})]),
    # How the tasks are spread is chance, and decides the sizes of all later offers.
    Scenario('a framework that declines everything beside one that launches', decliner,
             cpus_step=4),
    Scenario('long filters and REVIVE', long_filters),
    Scenario('SUPPRESS and REVIVE', suppressed, n_offers=144),
    Scenario('one task per offer: 9 cpus, 18 GB; tasks of 1 cpu, 4 GB and 3 cpus, 1 GB', paper,
             agents=1, resources='cpus:9;mem:18432', n_offers=20),
    Scenario('twelve small frameworks on agents of different sizes', mixed, n_offers=144,
             cpus_step=2),
]
