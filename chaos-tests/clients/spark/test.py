"""Spark's own jobs, unmodified, on a cluster whose masters and agents die.

usage: test.py <regency binary> [scenario...]
"""

import glob
import os
import re
import signal
import subprocess
import sys
import tempfile
import time

import jobs
from accept_proxy import AcceptProxy
from lending import lending
from sharing import sharing
from application import AGENT, CALM, JVM, SETTINGS, Application, get
from harness.local_cluster import LocalCluster
from harness.workspace import free_port

HERE = os.path.dirname(os.path.abspath(__file__))
with open(os.path.join(HERE, '..', '..', '..', 'docs', 'frameworks', 'spark.md')) as _page:
    PAGE = _page.read()
SPARK_CLASS = os.path.join(os.environ['SPARK_HOME'], 'bin', 'spark-class')
SPARK_SUBMIT = os.path.join(os.environ['SPARK_HOME'], 'bin', 'spark-submit')


def kill_leader(cluster):
    leader = cluster.leader()
    cluster.kill(leader)
    return leader


def leaders(cluster):
    """The leader dies in the middle of each kind of job."""
    with Application(cluster, cluster.addresses()) as application:
        executors = application.await_executors()
        for job in jobs.ALL:
            dead = []
            jobs.during(job, application.spark, lambda: dead.append(kill_leader(cluster)))
            application.check(executors)
            cluster.restart(dead[0])
            print('%s: right, and the leader died meanwhile' % job.__name__, flush=True)


def accepts(cluster):
    """The leader dies with an ACCEPT: when it has the call, and before the driver gets its answer."""
    for answered in (False, True):
        leader = cluster.leader()
        relay = AcceptProxy(leader['http'])
        dead = []

        def strike():
            cluster.kill(leader)
            relay.upstream = cluster.masters[0]['http']
            dead.append(leader)

        relay.answered = answered
        relay.strike = strike
        with Application(cluster, relay.address) as application:
            executors = application.await_executors()
            assert dead, 'no ACCEPT came through the proxy'
            jobs.during(jobs.total, application.spark, lambda: None)
            application.check(executors)
        relay.close()
        cluster.restart(leader)
        print('an ACCEPT that was %s: nothing lost, nothing twice' % (
            'answered in vain' if answered else 'not answered'), flush=True)


def agent(cluster):
    """The agent dies in the middle of a job, and comes back."""
    with Application(cluster, cluster.addresses()) as application:
        executors = application.await_executors()
        jobs.during(jobs.joined, application.spark, lambda: cluster.restart_agent(cluster.agents[0]))
        application.check(executors)
    print('the agent died, its executors went on', flush=True)


class Daemon(object):
    """One of Spark's own servers; ends with the `with` block."""

    def __init__(self, name, *args, **variables):
        self._log = tempfile.NamedTemporaryFile('r', suffix='.log')
        environment = dict(os.environ, SPARK_DAEMON_MEMORY='512m', **variables)
        with open(self._log.name, 'w') as log:
            self._process = subprocess.Popen(
                [SPARK_CLASS, 'org.apache.spark.deploy.mesos.' + name] + list(args),
                env=environment, stdout=log, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind:
            print(self.log()[-6000:], flush=True)
        self._process.send_signal(signal.SIGTERM)
        self._process.wait()
        self._log.close()

    def log(self):
        with open(self._log.name) as log:
            return log.read()

    def find(self, pattern):
        """What the first group of a pattern stands for, once it is in the log."""
        def found():
            assert self._process.poll() is None, 'it ended'
            return re.search(pattern, self.log())
        return jobs.wait(pattern, found).group(1)


def dispatcher(cluster):
    """Cluster mode: the driver itself runs on an agent, and the leader dies meanwhile."""
    jar = os.environ['REGENCY_SPARK_JAR']
    args = ['--master', 'mesos://' + cluster.addresses(), '--host', '127.0.0.1', '--port', '0', '--webui-port', '0']
    with Daemon('MesosClusterDispatcher', *args, SPARK_DAEMON_CLASSPATH=jar) as daemon, \
            tempfile.TemporaryDirectory() as folder:
        port = daemon.find(r'Started REST server for submitting applications on \S+ with port (\d+)')
        gate = jobs.Gate(folder)
        with open(os.path.join(folder, 'spark-env.sh'), 'w') as corrected:
            corrected.write(re.search(r'```sh\n(# --driver-cores .*?)```', PAGE, re.DOTALL).group(1))
        submitted = [SPARK_SUBMIT, '--deploy-mode', 'cluster', '--master', 'mesos://127.0.0.1:' + port]
        settings = {**SETTINGS, 'spark.master.rest.enabled': 'true', 'spark.driver.cores': '1',
                    'spark.mesos.executor.home': os.environ['SPARK_HOME'],
                    'spark.mesos.driverEnv.SPARK_CONF_DIR': folder}
        for name, value in settings.items():
            submitted += ['--conf', '%s=%s' % (name, value)]
        submitted += [os.path.join(HERE, 'submitted.py'), folder]
        answer = subprocess.run(submitted, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        driver = re.search(r'"submissionId" : "([^"]+)"', answer.stdout.decode())
        assert driver, answer.stdout.decode()
        url = 'http://127.0.0.1:%s/v1/submissions/status/%s' % (port, driver.group(1))
        jobs.wait('a task that runs', lambda: os.path.exists(gate.reached) or ended(get(url)))
        if os.path.exists(gate.reached):
            cluster.restart(kill_leader(cluster))
            gate.open()
        status = jobs.wait('the end of the driver', lambda: ended(get(url)))
        assert 'TASK_FINISHED' in status['message'], '%s %s' % (status, printed(cluster))
        with open(os.path.join(folder, 'result')) as result:
            assert result.read() == 'True'
    print('cluster mode: right, and the leader died meanwhile', flush=True)


def ended(status):
    return status if status['driverState'] in ('FINISHED', 'FAILED', 'ERROR', 'KILLED') else None


def printed(cluster):
    """What tasks said on standard error."""
    found = glob.glob(os.path.join(cluster.dir, '**', 'stderr'), recursive=True)
    return ''.join('\n-- %s\n%s' % (path, open(path).read()[-3000:]) for path in found)


def dynamic(cluster):
    """Executors come with work and go without it, and what they shuffled stays at the shuffle service."""
    port = str(free_port())
    options = '-Dspark.shuffle.service.enabled=true -Dspark.shuffle.service.port=' + port
    with Daemon('MesosExternalShuffleService', SPARK_DAEMON_JAVA_OPTS=options) as daemon:
        daemon.find('(Starting shuffle service on port)')
        settings = {
            'spark.dynamicAllocation.enabled': 'true',
            'spark.dynamicAllocation.executorIdleTimeout': '3s',
            'spark.shuffle.service.enabled': 'true',
            'spark.shuffle.service.port': port,
        }
        with Application(cluster, cluster.addresses(), **settings) as application:
            for _ in range(2):
                jobs.during(jobs.joined, application.spark, application.await_executors)
                application.await_executors(0)
    print('dynamic allocation: executors came and went', flush=True)


def secured(cluster):
    """The first job of docs/frameworks/spark.md, where TLS, a principal and ACLs are required."""
    principal, secret = cluster.credential()
    page(cluster, REGENCY_TLS_CA=cluster.tls_file('master-ca.pem'), SPARK_MESOS_PRINCIPAL=principal, SPARK_MESOS_SECRET=secret)
    state = cluster.get(cluster.leader(), '/state')
    principals = [one['principal'] for one in state['frameworks'] + state['completed_frameworks']]
    assert principals == [principal], principals


def page(cluster, **variables):
    """The commands of docs/frameworks/spark.md, as a reader types them."""
    script = ''.join(block for why_not, block in re.findall(
        r'^(<!-- not run: [^\n]*\n)?```sh\n(.*?)^```$', PAGE, re.DOTALL | re.MULTILINE) if not why_not)
    script = script.replace('127.0.0.1:5050,127.0.0.1:5051,127.0.0.1:5052', cluster.addresses())
    script = script.replace('/usr/share/java/regency-spark.jar', os.environ['REGENCY_SPARK_JAR'])
    with tempfile.TemporaryDirectory() as folder:
        # The page has hosts with names, and more memory.
        os.mkdir(os.path.join(folder, 'conf'))
        with open(os.path.join(folder, 'conf', 'spark-defaults.conf'), 'w') as defaults:
            for name, value in SETTINGS.items():
                if name != 'spark.driver.extraClassPath':
                    defaults.write('%s %s\n' % (name, value))
        environment = dict(os.environ, SPARK_CONF_DIR=os.path.join(folder, 'conf'), **variables)
        done = subprocess.run(['bash', '-euo', 'pipefail', '-c', script], cwd=folder, env=environment,
                              stdout=subprocess.PIPE, check=True)
    shown_output = re.search(r'^```text\n(.*)\n```$', PAGE, re.MULTILINE).group(1)
    assert shown_output in done.stdout.decode().splitlines(), done.stdout.decode()


SCENARIOS = [leaders, accepts, agent, dispatcher, dynamic, page, secured, lending, sharing]
# One master is enough where none dies; the commands of the page list three.
FLAGS = dict.fromkeys(['agent', 'dynamic', 'lending', 'sharing'], ['--masters=1'])
FLAGS['secured'] = ['--tls']


def main(binary, names):
    known = {scenario.__name__: scenario for scenario in SCENARIOS}
    unknown = set(names) - set(known)
    if unknown:
        sys.exit('there is no scenario %s; there are %s' % (', '.join(unknown), ', '.join(known)))
    for name in names or known:
        begun = time.time()
        print('== %s: %s' % (name, known[name].__doc__), flush=True)
        with LocalCluster(binary, *CALM, *AGENT, *FLAGS.get(name, [])) as cluster:
            known[name](cluster)
        print('== %s: done in %.0f s\n' % (name, time.time() - begun), flush=True)


if __name__ == '__main__':
    os.environ['JAVA_TOOL_OPTIONS'] = JVM
    main(sys.argv[1], sys.argv[2:])
