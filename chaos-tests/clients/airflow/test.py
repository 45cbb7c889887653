"""The current provider of Airflow for Mesos, unmodified: its operator runs Docker tasks through its executor.

usage: test.py <regency binary>

Needs root and what .ci/docker needs. The provider listens on fixed ports, so everything is in namespaces of its own.
"""

import os
import sys
import tempfile
import traceback

from harness.local_cluster import LocalCluster
from harness.docker import IMAGE, Engine, fetch

INSIDE = 'INSIDE_NAMESPACE'
# For each task. The library sees an update when the next event comes, which may be a heartbeat.
LIMIT_SECONDS = 240


def check(holds, text):
    if not holds:
        raise AssertionError(text)


def configure(folder, socket):
    """What the provider reads; it comes from the environment."""
    settings = {
        'core': {'fernet_key': '', 'execution_api_server_url': 'http://127.0.0.1:1/execution/', 'load_examples': 'false'},
        'api_auth': {'jwt_secret': 'secret', 'jwt_algorithm': 'HS512', 'jwt_audience': 'tests'},
        'mesos': {
            'framework_name': 'airflow', 'framework_role': 'airflow', 'checkpoint': 'false',
            'authenticate': 'false', 'failover_timeout': '3600', 'mesos_attributes': '[]',
            'task_cpu': '0.1', 'task_memory': '64', 'task_disk': '10',
            'docker_image_slave': IMAGE, 'docker_sock': socket, 'docker_user_group_id': '0',
            'docker_volume_driver': 'local',
            'docker_volume_dag_name': 'dags', 'docker_volume_dag_container_path': '/dags',
            'docker_volume_logs_name': 'logs', 'docker_volume_logs_container_path': '/logs',
        },
    }
    os.environ['AIRFLOW_HOME'] = folder
    for section, values in settings.items():
        for name, value in values.items():
            os.environ['AIRFLOW__%s__%s' % (section.upper(), name.upper())] = value


def main(binary):
    with tempfile.TemporaryDirectory() as folder, Engine() as engine:
        if not engine.flags:
            print('NOT CHECKED', flush=True)
            return
        configure(folder, engine.socket)
        # It takes its time, in which masters would wait.
        import avmesos_airflow_provider.executors.mesos_executor
        import avmesos_airflow_provider.operators.mesos
        print('the provider is loaded', flush=True)
        # No election is to happen by itself on a busy machine.
        flags = ['--timing=wan', '--master-flag=--allocation-interval=100ms'] + engine.flags
        with LocalCluster(binary, *flags) as cluster:
            # It puts http:// before the first one only.
            os.environ['AIRFLOW__MESOS__MASTER'] = ',http://'.join(master['http'] for master in cluster.masters)
            run()
    print('airflow: ok', flush=True)


def run():
    from airflow.exceptions import AirflowException
    from avmesos_airflow_provider.executors.mesos_executor import MesosExecutor
    from avmesos_airflow_provider.operators.mesos import MesosOperator

    def execute(name, line):
        """How a task ended: what its operator gives, or fails with."""
        # The provider makes a line of these words again.
        operator = MesosOperator(
            task_id=name, image=IMAGE, command=line.split(' '), environment={'GREETING': 'hello'}, mem_limit='64m',
            disk=10, poll_interval=0.1, startup_timeout=LIMIT_SECONDS)
        try:
            return str(operator.execute({}))
        except AirflowException as error:
            return str(error)

    executor = MesosExecutor()
    executor.start()
    # Each sees what the first one wrote, in a volume of the engine.
    for name, line, state in (
            ('writes', 'echo $GREETING > /logs/said', 'TASK_FINISHED'),
            ('reads', 'grep -q hello /logs/said', 'TASK_FINISHED'),
            ('fails', 'grep -q goodbye /logs/said', 'TASK_FAILED')):
        end = execute(name, line)
        check(state in end, end)
    # It is not to look for the masters when they are gone.
    executor.client.tearDown()


if __name__ == '__main__':
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    # Without root there is no engine either, which is said.
    if os.getuid() == 0 and INSIDE not in os.environ:
        fetch()
        os.environ[INSIDE] = '1'
        # Agents look for processes of their address, which may be that of another one outside; those there see these.
        os.environ.setdefault('PORT_BASE', '23000')
        apart = ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount-proc']
        os.execvp('unshare', apart + ['sh', '-c', 'ip link set lo up && "$@"', 'sh', sys.executable] + sys.argv)
    status = 1
    try:
        main(sys.argv[1])
        status = 0
    except Exception:
        traceback.print_exc()
    # A thread of the provider would look for masters for ever.
    sys.stdout.flush()
    os._exit(status)
