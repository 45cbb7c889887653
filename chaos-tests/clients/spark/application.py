"""A Spark application at a cluster, as Spark and the masters see it."""

import os
from urllib.parse import urlsplit

from harness.http import Client
from pyspark.sql import SparkSession

from jobs import wait

# Two executors of one core each.
AGENT = ['--agents', '1', '--agent-resources', 'cpus:2;mem:3000', '--agent-flag=--hostname=localhost']
EXECUTORS = 2
# For a busy machine. Only leaders that die are to be replaced, not those that wait for a processor; and in control groups
# all executors together would get no more of the processors than one other process.
CALM = ['--heartbeat-interval', '1s', '--election-timeout-min', '10s', '--election-timeout-max', '15s',
        '--agent-flag=--isolation=process']
# Compiles little, as these JVMs live for seconds: most of their time went into that.
JVM = '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
SETTINGS = {
    'spark.executorEnv.JAVA_TOOL_OPTIONS': JVM,
    'spark.driver.extraClassPath': os.environ['REGENCY_SPARK_JAR'],
    'spark.driver.host': '127.0.0.1',
    'spark.driver.memory': '512m',
    'spark.executor.memory': '512m',
    'spark.executor.cores': '1',
    'spark.ui.port': '0',
    # Both sides of a join are shuffled.
    'spark.sql.autoBroadcastJoinThreshold': '-1',
    'spark.sql.shuffle.partitions': '4',
}


def get(url):
    parts = urlsplit(url)
    return Client(parts.netloc).get(parts.path)


class Application(object):
    """Ends with the `with` block."""

    def __init__(self, cluster, masters, **settings):
        self._cluster = cluster
        builder = SparkSession.builder.appName('chaos').master('mesos://' + masters)
        for name, value in {**SETTINGS, **settings}.items():
            builder = builder.config(name, value)
        self.spark = builder.getOrCreate()
        self.id = self.spark.sparkContext.applicationId

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.spark.stop()

    def executors(self):
        """The cores of each executor that Spark uses."""
        url = '%s/api/v1/applications/%s/executors' % (self.spark.sparkContext.uiWebUrl, self.id)
        return {one['id']: one['totalCores'] for one in get(url) if one['id'] != 'driver'}

    def await_executors(self, n=EXECUTORS):
        wait('%d executors' % n, lambda: len(self.executors()) == n)
        return self.executors()

    def tasks(self):
        """The tasks that the leader knows to be running; None while the framework is not connected."""
        state = self._cluster.get(self._cluster.leader(), '/state')
        assert not state['completed_frameworks'] or self.id not in [
            one['id'] for one in state['completed_frameworks']], 'the framework was removed'
        for framework in state['frameworks']:
            if framework['id'] == self.id and framework['connected']:
                return sorted(task['id'] for task in framework['tasks'] if task['state'] == 'TASK_RUNNING')
        return None

    def check(self, executors):
        """Nothing was restarted, and nothing was lost."""
        tasks = wait('a framework that is connected', self.tasks)
        found = self.executors()
        assert found == executors, 'executors were %s and are %s' % (executors, found)
        assert tasks == sorted(executors), 'tasks %s for executors %s' % (tasks, executors)
