"""The scheduler of every tutorial, in Java, against a cluster of real processes whose leaders die.

usage: cluster_test.py <regency binary> <class path>...

Each class path has the driver, a copy of the Mesos classes, and HelloScheduler.
"""

import os
import signal
import subprocess
import sys
import tempfile
from collections import Counter

from harness.local_cluster import LocalCluster
from harness.wait import PATIENCE_SECONDS, until

N_TASKS = 30
# How many have run when the leader is hit.
RUN_BEFORE = 8
LIMIT_SECONDS = 600


def runs(ledger):
    with open(ledger) as lines:
        return Counter(lines.read().split())


def check(holds, text):
    if not holds:
        raise AssertionError(text)


def say_hello(class_path, masters, strike, may_be_lost=(), **variables):
    """Runs all tasks, while something happens to the leader."""
    descriptor, ledger = tempfile.mkstemp()
    os.close(descriptor)
    # The agent may run tasks as another user.
    os.chmod(ledger, 0o666)
    command = 'echo hello; echo $TASK_ID >> %s; sleep 0.3' % ledger
    scheduler = subprocess.Popen(
        ['java', '-cp', class_path, 'HelloScheduler', masters, str(N_TASKS), command],
        stdout=subprocess.PIPE, universal_newlines=True, env=dict(os.environ, **variables))

    def has_launched():
        check(scheduler.poll() is None, 'the scheduler has ended early')
        return len(runs(ledger)) >= RUN_BEFORE

    try:
        until('tasks have run', has_launched, LIMIT_SECONDS, interval=0.05)
        strike()
        said, _ = scheduler.communicate(timeout=LIMIT_SECONDS)
        counted = runs(ledger)
    finally:
        scheduler.kill()
        scheduler.wait()
        os.unlink(ledger)
    expected = Counter('hello-%d' % i for i in range(N_TASKS))
    check(scheduler.returncode == 0, 'status %s; it said:\n%s' % (scheduler.returncode, said))
    check(counted == expected, 'tasks that did not run exactly once: %s; it said:\n%s' % (
        {task: counted[task] for task in set(counted) | set(expected) if counted[task] != 1}, said))
    lines = said.splitlines()
    check('disconnected' in lines and 'reregistered' in lines, 'no new leader was noticed:\n%s' % said)
    bad = [line for line in lines if line.split()[0] not in (
        'registered', 'disconnected', 'reregistered', 'TASK_STARTING', 'TASK_RUNNING', 'TASK_FINISHED',
        'DRIVER_STOPPED') + may_be_lost]
    check(not bad, 'unexpected: %s' % bad)


def expect_refusal(class_path, masters, words, **variables):
    """Until the scheduler or its driver says `words`; it never subscribes."""
    command = ['timeout', str(PATIENCE_SECONDS), 'java', '-cp', class_path, 'HelloScheduler', masters, '1']
    said = ''
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, universal_newlines=True,
                          env=dict(os.environ, **variables)) as scheduler:
        for line in scheduler.stdout:
            said += line
            if words in line:
                scheduler.terminate()
    check(words in said and 'registered' not in said, 'expected %r; it said:\n%s' % (words, said))


def secured(binary, class_path):
    with LocalCluster(binary, '--timing', 'wan', '--tls') as cluster:
        masters = ','.join('https://' + master['http'] for master in cluster.masters)
        principal, secret = cluster.credential()
        good = dict(REGENCY_TLS_CA=cluster.tls_file('master-ca.pem'), HELLO_PRINCIPAL=principal, HELLO_SECRET=secret)
        leader = cluster.leader()
        for words, changes in [
            ('refused the framework: 401', dict(HELLO_SECRET='wrong')),
            ('PKIX path', dict(REGENCY_TLS_CA=cluster.tls_file('agent-ca.pem'))),
            ('cannot read CA certificates', dict(REGENCY_TLS_CA=cluster.tls_file('acls.json'))),
        ]:
            expect_refusal(class_path, masters, words, **dict(good, **changes))
        with tempfile.NamedTemporaryFile('w') as hosts:
            print('127.0.0.1 other.test', file=hosts, flush=True)
            expect_refusal(class_path, masters.replace('127.0.0.1', 'other.test'), 'No subject alternative',
                           JAVA_TOOL_OPTIONS='-Djdk.net.hosts.file=' + hosts.name, **good)
        with_frozen_leader(class_path, masters, cluster.pid(leader), **good)
        print('%d tasks ran once each, with TLS and a secret; the leader was frozen' % N_TASKS, flush=True)


def with_frozen_leader(class_path, masters, pid, **variables):
    try:
        # That another one leads may be noticed so late that the offers are rescinded.
        say_hello(class_path, masters, lambda: os.kill(pid, signal.SIGSTOP), ('TASK_LOST',), **variables)
    finally:
        os.kill(pid, signal.SIGCONT)


def main(binary, class_paths):
    secured(binary, class_paths[0])
    for class_path in class_paths:
        # On a busy machine, masters with the usual timing find no leader that lasts.
        with LocalCluster(binary, '--timing', 'wan', '--zk-facade') as cluster:
            masters = cluster.addresses()
            leader = cluster.leader()
            say_hello(class_path, masters, lambda: cluster.kill(leader))
            print('%d tasks ran once each; the leader was killed' % N_TASKS, flush=True)
            cluster.restart(leader)

            leader = cluster.leader()
            say_hello(class_path, 'mesos://' + cluster.zk_url(), lambda: cluster.kill(leader))
            print('%d tasks ran once each; the leader was killed, and found in the place of ZooKeeper'
                  % N_TASKS, flush=True)
            cluster.restart(leader)

            with_frozen_leader(class_path, masters, cluster.pid(cluster.leader()))
            print('%d tasks ran once each; the leader was frozen' % N_TASKS, flush=True)


if __name__ == '__main__':
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2:])
