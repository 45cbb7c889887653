"""What is asked of a master that has acls.json and the secrets below. Each case gives its name and the answer."""

import contextlib
import json
import os
import select
import subprocess
import sys

import requests
from harness.wait import PATIENCE_SECONDS

OPS, WEB, GUEST = ('ops', 'secret of ops'), ('web', 'secret of web'), ('guest', 'secret of guest')
PRINCIPALS = (OPS, WEB, GUEST)
SCHEDULERS = os.path.join(os.path.dirname(os.path.abspath(__file__)), 'schedulers.py')


@contextlib.contextmanager
def scheduler(library, master, **changes):
    """What became of a scheduler of `web` that differs by `changes` from one that may run its task."""
    settings = dict(dict(login=WEB, principal='web', role='web', user='nobody'), **changes)
    command = [sys.executable, SCHEDULERS, library, master, json.dumps(settings)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        line = select.select([process.stdout], [], [], PATIENCE_SECONDS)[0] and process.stdout.readline()
        yield json.loads(line.decode()) if line else dict(code=None, text='the scheduler reports nothing')


def frameworks(master):
    for library in ('pymesos', 'mesoshttp'):
        for name, changes in [
            ('no credentials', dict(login=None)),
            ('wrong secret', dict(login=('web', 'wrong'))),
            ('unknown principal', dict(login=('stranger', WEB[1]), principal='stranger')),
            ('principal of another', dict(principal='ops')),
            ('role refused', dict(role='batch')),
            ('user refused', dict(user='root')),
            ('allowed', {}),
            ('allowed in a role below', dict(role='web/shop')),
        ]:
            with scheduler(library, master, **changes) as outcome:
                yield '%s: %s' % (library, name), outcome


class Operator(object):
    def __init__(self, master, login):
        self._master, self._login = master, login

    def ask(self, method, path, **more):
        return requests.request(method, 'http://%s%s' % (self._master, path), auth=self._login,
                                timeout=PATIENCE_SECONDS, allow_redirects=False, **more)

    def get(self, path):
        return self.ask('GET', path)

    def call(self, kind, **part):
        return self.ask('POST', '/api/v1', json=dict({kind.lower(): part} if part else {}, type=kind))


def verdict(answer):
    outcome = dict(code=answer.status_code)
    if answer.status_code >= 400:
        outcome['text'] = answer.text
    if 'WWW-Authenticate' in answer.headers:
        outcome['challenge'] = answer.headers['WWW-Authenticate']
    return outcome


def strangers(master):
    for who, login in (('no credentials', None), ('wrong secret', ('ops', 'wrong'))):
        stranger = Operator(master, login)
        for path in ('/health', '/version', '/redirect', '/state', '/flags', '/roles', '/weights', '/metrics/snapshot',
                     '/maintenance/schedule', '/maintenance/status'):
            yield '%s: GET %s' % (who, path), verdict(stranger.get(path))
        for path in ('/teardown', '/api/v1/scheduler'):
            yield '%s: POST %s' % (who, path), verdict(stranger.ask('POST', path))
        yield '%s: GET_HEALTH' % who, verdict(stranger.call('GET_HEALTH'))


def changes(master):
    """Each by one who may not, then by one who may."""
    web, ops = Operator(master, WEB), Operator(master, OPS)
    agent = dict(value=ops.get('/slaves').json()['slaves'][0]['id'])
    roles = ('web', 'batch')

    def disk(principal, **more):
        return [dict(name='disk', type='SCALAR', scalar=dict(value=16),
                     reservations=[dict(type='DYNAMIC', role='batch', principal=principal)], **more)]

    def volume(principal):
        return disk('ops', disk=dict(persistence=dict(id='data', principal=principal),
                                     volume=dict(mode='RW', container_path='data')))

    yield 'ops: RESERVE_RESOURCES in the name of web', verdict(ops.call('RESERVE_RESOURCES', agent_id=agent, resources=disk('web')))
    for kind, part in [
        ('RESERVE_RESOURCES', lambda who: dict(agent_id=agent, resources=disk(who))),
        ('CREATE_VOLUMES', lambda who: dict(agent_id=agent, volumes=volume(who))),
        ('DESTROY_VOLUMES', lambda _: dict(agent_id=agent, volumes=volume('ops'))),
        ('UNRESERVE_RESOURCES', lambda _: dict(agent_id=agent, resources=disk('ops'))),
        ('UPDATE_QUOTA', lambda _: dict(quota_configs=[dict(role=role, limits=dict(cpus=dict(value=2))) for role in roles])),
        ('UPDATE_WEIGHTS', lambda _: dict(weight_infos=[dict(role=role, weight=2) for role in roles])),
        ('SET_LOGGING_LEVEL', lambda _: dict(level=1, duration=dict(nanoseconds=1000000))),
        ('GET_FLAGS', lambda _: {}),
    ]:
        for who, operator in (('web', web), ('ops', ops)):
            yield '%s: %s' % (who, kind), verdict(operator.call(kind, **part(who)))
    window = dict(machine_ids=[dict(hostname='other')], unavailability=dict(start=dict(nanoseconds=1)))
    yield 'web: UPDATE_MAINTENANCE_SCHEDULE', verdict(web.call('UPDATE_MAINTENANCE_SCHEDULE', schedule=dict(windows=[window])))
    for kind in ('DEACTIVATE_AGENT', 'MARK_AGENT_GONE'):
        yield 'web: ' + kind, verdict(web.call(kind, agent_id=agent))
    yield 'web: GET /flags', verdict(web.get('/flags'))
    yield 'web: PUT /weights', verdict(web.ask('PUT', '/weights', json=[dict(role='web', weight=3)]))
    form = dict(slaveId=agent['value'], resources=json.dumps(disk('web')))
    yield 'web: POST /reserve', verdict(web.ask('POST', '/reserve', data=form))


def views_and_teardown(master):
    with scheduler('pymesos', master):
        for login in PRINCIPALS:
            operator = Operator(master, login)
            state = operator.get('/state').json()
            quotas = operator.call('GET_QUOTA').json()['get_quota']['status'].get('configs', [])
            yield '%s: sees' % login[0], dict(
                flags='flags' in state,
                frameworks={one['name']: [task['id'] for task in one['tasks']] for one in state['frameworks']},
                tasks=[task['id'] for task in operator.get('/tasks').json()['tasks'] if task['state'] == 'TASK_RUNNING'],
                roles=sorted({'web', 'batch'} & {role['name'] for role in operator.get('/roles').json()['roles']}),
                weights=sorted(weight['role'] for weight in operator.get('/weights').json()),
                quotas=sorted(quota['role'] for quota in quotas))
        web, ops = Operator(master, WEB), Operator(master, OPS)
        framework = ops.get('/state').json()['frameworks'][0]['id']
        revive = dict(type='REVIVE', framework_id=dict(value=framework))
        yield 'ops: a call of the framework of web', verdict(
            ops.ask('POST', '/api/v1/scheduler', json=revive, headers={'Mesos-Stream-Id': '0'}))
        yield 'web: TEARDOWN', verdict(web.call('TEARDOWN', framework_id=dict(value=framework)))
        for who, operator in (('web', web), ('ops', ops)):
            yield '%s: POST /teardown' % who, verdict(operator.ask('POST', '/teardown', data=dict(frameworkId=framework)))


def play(master):
    """All answers by the name of their case. The master is new, and has one agent."""
    return dict(case for part in (strangers, changes, views_and_teardown, frameworks) for case in part(master))
