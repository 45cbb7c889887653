"""What the scenarios share: a client, deaths of leaders, and apps whose progress the test controls."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.wait import PATIENCE_SECONDS, until
from marathon import MarathonApp, MarathonClient


def url(master):
    return 'http://' + master['http']


class Scene:
    def __init__(self, cluster):
        cluster.leader()
        self.cluster = cluster
        self.dir = Path(cluster.dir)
        self.client = MarathonClient(self.servers(), timeout=PATIENCE_SECONDS)
        self._deaths = 0

    def servers(self):
        """All masters, the leader first."""
        leader = self.cluster.leader()
        return [url(master) for master in sorted(self.cluster.masters, key=lambda it: it != leader)]

    def kill_leader(self):
        leader = self.cluster.leader()
        self.cluster.kill(leader)
        self.cluster.restart(leader)

    def interrupted(self, call, *args, **kwargs):
        """Makes a call of the client, and kills the leader within milliseconds. By turns the call goes to the
        leader itself and to a master that forwards it. Every third call is answered before the kill: sent
        once more, to the next leader, it must get the same answer."""
        self._deaths += 1
        self.client.servers = self.servers()[::1 if self._deaths % 2 else -1]
        leader = self.cluster.leader()
        with ThreadPoolExecutor(1) as pool:
            pending = pool.submit(call, *args, **kwargs)
            is_repeated = self._deaths % 3 == 1
            if is_repeated:
                pending.result()
            else:
                time.sleep(random.uniform(0, 0.02))
            self.cluster.kill(leader)
            answer = pending.result()
        if is_repeated:
            again = call(*args, **kwargs)
            # A task that is being killed is in another state by now.
            same = again.id == answer.id if hasattr(answer, 'state') else again == answer
            assert same, (answer, again)
        self.cluster.restart(leader)
        return answer

    def gated(self, name, **fields):
        """An app whose instances note their start, and become healthy only while its gate is open."""
        check = 'test -e passed || { test -e %s/%s.open && touch passed; }' % (self.dir, name)
        return MarathonApp(
            id=name, cpus=0.1, mem=32,
            cmd='echo $MESOS_TASK_ID >>%s/%s.starts; exec sleep 1000' % (self.dir, name),
            health_checks=[{'protocol': 'COMMAND', 'command': check, 'intervalSeconds': 1, 'delaySeconds': 0}],
            **fields)

    def starts(self, name):
        """The task id of each process that an app started. None is there twice."""
        path = self.dir / (name + '.starts')
        ids = path.read_text().split() if path.exists() else []
        assert len(ids) == len(set(ids)), ids
        return set(ids)

    def deployed(self, *names):
        """Opens these gates until no deployment is left."""
        gates = [self.dir / (name + '.open') for name in names]
        for gate in gates:
            gate.touch()
        until('all deployments are done', lambda: not self.client.list_deployments())
        for gate in gates:
            os.remove(gate)

    def tasks(self, app):
        return {task.id for task in self.client.list_tasks(app)}
