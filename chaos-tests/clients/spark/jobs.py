"""Jobs whose results are known, and that wait in the middle for a fault to strike."""

import os
import tempfile
import threading

from harness.wait import until

LIMIT_SECONDS = 240


def wait(what, condition):
    return until('there is ' + what, condition, LIMIT_SECONDS, interval=0.5)


class Gate(object):
    """Holds up the tasks of a job. They run on this machine, so files will do."""

    def __init__(self, folder):
        self.reached = os.path.join(folder, 'reached')
        self.opened = os.path.join(folder, 'opened')

    def function(self):
        """What tasks call. It is sent to the executors, which cannot import this module."""
        reached, opened = self.reached, self.opened

        def hold(value):
            import os
            import time
            while not os.path.exists(opened):
                open(reached, 'a').close()
                time.sleep(0.02)
            return value
        return hold

    def await_reached(self):
        wait('a task that runs', lambda: os.path.exists(self.reached))

    def open(self):
        open(self.opened, 'w').close()


def total(spark, hold):
    """A sum."""
    numbers = spark.sparkContext.parallelize(range(1000), 4)
    return numbers.map(hold).sum() == sum(range(1000))


def joined(spark, hold):
    """A join of two tables that are both shuffled, and a sum for each key."""
    numbers = spark.sparkContext.parallelize(range(1000), 4).map(hold)
    numbers = numbers.map(lambda n: (n % 7, n)).toDF('key int, n int')
    names = spark.createDataFrame([(key, 'name-%d' % key) for key in range(7)], 'key int, name string')
    rows = numbers.join(names, 'key').groupBy('name').sum('n').collect()
    return dict(map(tuple, rows)) == {
        'name-%d' % key: sum(range(key, 1000, 7)) for key in range(7)}


def python_function(spark, hold):
    """A user-defined function in Python."""
    from pyspark.sql.functions import udf
    square = udf(lambda n: hold(n) ** 2, 'long')
    rows = spark.range(0, 1000, 1, 4).select(square('id').alias('n')).groupBy().sum('n').collect()
    return rows[0][0] == sum(n ** 2 for n in range(1000))


def broadcast(spark, hold):
    """A table that every executor gets."""
    table = spark.sparkContext.broadcast({n: n * 3 for n in range(1000)})
    numbers = spark.sparkContext.parallelize(range(1000), 4)
    return numbers.map(lambda n: table.value[hold(n)]).sum() == 3 * sum(range(1000))


ALL = [total, joined, python_function, broadcast]


def during(job, spark, strike):
    """Runs a job; `strike` is called while its tasks run. Raises when the result is wrong."""
    results = []

    def run():
        results.append(job(spark, gate.function()))

    with tempfile.TemporaryDirectory() as folder:
        gate = Gate(folder)
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        gate.await_reached()
        strike()
        gate.open()
        thread.join(LIMIT_SECONDS)
    if results != [True]:
        raise AssertionError('%s ended with %s' % (job.__name__, results or 'nothing'))
