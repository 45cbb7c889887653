"""pymesos, mesoshttp and an operator, with principals and secrets: ours beside a real Mesos with the same files.

usage: test.py BINARY [--mesos COMMAND]

COMMAND runs a Mesos master with one agent until SIGTERM. It is started by a shell, and finds in its environment PORT
and its flags as MESOS_<FLAG>. What Mesos answered is then written to recorded.json. Ours is compared with that file:
codes, challenges, states, reasons and views must be equal. Texts that differ are printed only, since ours say more.
"""

import argparse
import json
import os
import signal
import sys
import tempfile
from pathlib import Path

from harness.cluster import Cluster, Host, reserve_ports
from harness.wait import eventually
from harness.workspace import free_port, running, workspace

import cases

HERE = os.path.dirname(os.path.abspath(__file__))
RECORDED = os.path.join(HERE, 'recorded.json')
SWITCHES = ('authenticate_http_readonly', 'authenticate_http_readwrite', 'authenticate_http_frameworks')


class OurCluster(Cluster):
    def __init__(self, binary, flags, directory, stack):
        super().__init__(Path(binary), directory, stack, dict(m1=Host(), a1=Host()), {1: reserve_ports(stack)})
        self._flags = flags

    def master_flags(self, node):
        return ['--%s=%s' % (name.replace('_', '-'), value) for name, value in self._flags.items()]

    def agent_flags(self, name):
        return ['--port=0', '--resources=cpus:8;mem:1024;disk:1024', '--switch_user=false',
                '--isolation=posix/cpu,posix/mem']


def await_agent(master, what, condition):
    def check():
        answer = cases.Operator(master, cases.OPS).get('/slaves')
        assert answer.status_code == 200 and any(map(condition, answer.json()['slaves'])), (
            '%s has no agent that is %s' % (master, what))
    eventually(check, interval=0.1)


def play(port):
    master = '127.0.0.1:%d' % port
    await_agent(master, 'active', lambda agent: agent['active'])
    answers = cases.play(master)
    await_agent(master, 'without tasks', lambda agent: not agent['used_resources']['cpus'])
    return answers


def of_mesos(command, flags):
    port = free_port()
    flags = dict(flags, switch_user='false', http_framework_authenticators='basic', http_credentials=flags['credentials'])
    environment = dict(os.environ, PORT=str(port), **{'MESOS_' + name.upper(): value for name, value in flags.items()})
    with running(['sh', '-c', 'exec ' + command], signal.SIGTERM, environment):
        return play(port)


def of_ours(binary, flags):
    with workspace('credentials') as (directory, stack):
        cluster = OurCluster(binary, flags, directory, stack)
        cluster.start_masters()
        cluster.start_agent('a1')
        return play(cluster.ports[1].http)


def compare(recorded, answers):
    """Prints what differs; returns in how many cases that is more than the text."""
    n_different = 0
    for name in sorted(set(recorded) | set(answers)):
        theirs, ours = recorded.get(name, {}), answers.get(name, {})
        if dict(theirs, text=None) != dict(ours, text=None):
            n_different += 1
            print('DIFFERENT %s\n  Mesos: %s\n  ours:  %s' % (name, theirs, ours))
        elif theirs != ours and theirs['code'] not in (401, 403):  # Of those Mesos gives no reason.
            print('other text, %s\n  Mesos: %s\n  ours:  %s' % (name, theirs.get('text'), ours.get('text')))
    print('%d of %d cases are answered as by Mesos' % (len(answers) - n_different, len(answers)))
    return n_different


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument('binary')
    parser.add_argument('--mesos')
    options = parser.parse_args()
    with tempfile.NamedTemporaryFile('w') as credentials:
        json.dump(dict(credentials=[dict(principal=name, secret=secret) for name, secret in cases.PRINCIPALS]), credentials)
        credentials.flush()
        flags = dict({switch: 'true' for switch in SWITCHES}, credentials='file://' + credentials.name,
                     acls='file://' + os.path.join(HERE, 'acls.json'), allocation_interval='50ms')
        if options.mesos:
            lines = ['%s: %s' % (json.dumps(name), json.dumps(answer)) for name, answer in of_mesos(options.mesos, flags).items()]
            with open(RECORDED, 'w') as file:
                file.write('{\n%s\n}\n' % ',\n'.join(lines))
        with open(RECORDED) as file:
            return 1 if compare(json.load(file), of_ours(options.binary, flags)) else 0


if __name__ == '__main__':
    sys.exit(main())
