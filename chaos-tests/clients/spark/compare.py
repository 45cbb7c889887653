"""How long jobs take on masters and an agent here, beside Spark's own local cluster on the same machine.

usage: compare.py <regency binary> [RUNS]

Both have two executors of one core. Runs alternate, each with a new application; a job is run once to warm up, and
then measured. Prints seconds as medians, and the median of the ratios of each pair of runs.
"""

import statistics
import subprocess
import sys
import time

from harness.local_cluster import LocalCluster

from application import AGENT, EXECUTORS, SETTINGS

SYSTEMS = ['regency', 'local cluster']


def start(spark):
    """From nothing to the first result."""
    return spark.range(1).count()


def shuffle(spark):
    """20 million rows in 1,000 groups, through a shuffle."""
    return spark.range(20_000_000).selectExpr('id % 1000 as key', 'id').groupBy('key').sum('id').count()


def tasks(spark):
    """100 tasks that do nothing."""
    return spark.sparkContext.parallelize(range(100), 100).count()


def measure(master):
    """The times of one application, printed for `run`."""
    from pyspark.sql import SparkSession
    begun = time.monotonic()
    builder = SparkSession.builder.master(master)
    for name, value in SETTINGS.items():
        # JVMs as they are by default.
        if not name.endswith('JAVA_TOOL_OPTIONS'):
            builder = builder.config(name, value)
    # Jobs begin when all cores are there.
    builder = builder.config('spark.cores.max', EXECUTORS).config('spark.scheduler.minRegisteredResourcesRatio', '1.0')
    spark = builder.config('spark.scheduler.maxRegisteredResourcesWaitingTime', '5m').getOrCreate()
    start(spark)
    print('seconds', 'start', time.monotonic() - begun, flush=True)
    for job in (shuffle, tasks):
        job(spark)
        begun = time.monotonic()
        job(spark)
        print('seconds', job.__name__, time.monotonic() - begun, flush=True)
    spark.stop()


def run(master):
    """In a process of its own, so that no JVM is warm."""
    output = subprocess.run([sys.executable, __file__, '--measure', master], stdout=subprocess.PIPE, check=True).stdout
    lines = [line.split() for line in output.decode().splitlines() if line.startswith('seconds ')]
    return {name: float(seconds) for _, name, seconds in lines}


def main(binary, runs):
    times = {system: [] for system in SYSTEMS}
    with LocalCluster(binary, *AGENT) as cluster:
        masters = {
            'regency': 'mesos://' + cluster.addresses(),
            'local cluster': 'local-cluster[%d,1,1024]' % EXECUTORS,
        }
        for n in range(runs):
            # Whoever is first finds the machine as the other left it.
            for system in SYSTEMS if n % 2 == 0 else SYSTEMS[::-1]:
                times[system].append(run(masters[system]))
                print('run %d, %s: %s' % (n + 1, system, times[system][-1]), file=sys.stderr, flush=True)
    print('| job | %s | ratio, least and most |' % ' | '.join(SYSTEMS))
    print('|---|---|---|---|')
    for job in (start, shuffle, tasks):
        ours, theirs = ([one[job.__name__] for one in times[system]] for system in SYSTEMS)
        ratios = sorted(a / b for a, b in zip(ours, theirs))
        print('| %s | %.2f s | %.2f s | %.2f (%.2f–%.2f) |' % (
            job.__doc__.rstrip('.'), statistics.median(ours), statistics.median(theirs),
            statistics.median(ratios), ratios[0], ratios[-1]))


if __name__ == '__main__':
    if sys.argv[1] == '--measure':
        measure(sys.argv[2])
    else:
        main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 5)
