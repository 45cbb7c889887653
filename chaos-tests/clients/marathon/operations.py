"""The Python client. Each scenario goes on from the one before."""

import threading
import unittest

from harness.wait import until
from marathon import MarathonApp, MarathonClient
from marathon.exceptions import ConflictError, MarathonHttpError, NotFoundError
from marathon.models import MarathonGroup

raises = unittest.TestCase().assertRaises


def spread(scene):
    """instances go to different agents"""
    # Before any leader dies: the next one offers each agent as it returns, and the first may get all instances.
    client = scene.client
    client.create_app('pair', scene.gated('pair', instances=2))
    scene.deployed('pair')
    assert len({task.slave_id for task in client.list_tasks('pair')}) == 2
    client.delete_app('pair')
    scene.deployed()


def create(scene):
    """create"""
    client = scene.client
    assert client.ping() == b'"pong"' and client.get_info().name == 'marathon'
    app = scene.interrupted(client.create_app, 'web', scene.gated('web', instances=2, labels={'tier': 'front'}))
    assert [it.id for it in client.list_deployments()] == [app.deployments[0].id]
    with raises(ConflictError):
        client.create_app('web', scene.gated('web'))
    with raises(ConflictError):
        client.scale_app('web', 5)
    scene.deployed('web')
    [listed] = client.list_apps(label='tier==front', embed_tasks=True, embed_task_stats=True, embed_readiness=True)
    assert listed.tasks_healthy == listed.task_stats.total_summary.stats.counts.healthy == 2
    assert {task.id for task in listed.tasks} == scene.starts('web')
    assert len(client.list_endpoints()) == 2


def scale(scene):
    """scale up and down"""
    oldest = scene.tasks('web')
    scene.interrupted(scene.client.update_app, 'web', MarathonApp(instances=5))
    scene.deployed('web')
    assert scene.tasks('web') == scene.starts('web') and len(scene.starts('web')) == 5
    scene.interrupted(scene.client.scale_app, 'web', 3)
    scene.deployed()
    assert oldest < scene.tasks('web') and len(scene.tasks('web')) == 3


def roll_back(scene):
    """a bad update and its rollback leave the instances alone"""
    client, before = scene.client, scene.tasks('web')
    good = client.list_versions('web')[0]
    bad = scene.interrupted(client.update_app, 'web', MarathonApp(cmd='exit 3', backoff_seconds=100))
    failure = until('an instance fails', lambda: client.get_app('web').last_task_failure)
    assert (failure.state, failure.version) == ('TASK_FAILED', bad['version'])
    until('the queue says why', lambda: any(
        'status 3' in it.processed_offers_summary['reason'] and not it.delay.overdue for it in client.list_queue()))
    scene.interrupted(client.delete_deployment, bad['deploymentId'])
    scene.deployed()
    assert scene.tasks('web') == before

    client.update_app('web', MarathonApp(cmd='exit 4'))
    client.rollback_app('web', good, force=True)
    scene.deployed()
    assert scene.tasks('web') == before and client.get_app('web').cmd == client.get_version('web', good).cmd


def kill(scene):
    """kill, with and without scaling"""
    client = scene.client
    scaled_away, replaced, kept = scene.tasks('web')
    scene.interrupted(client.kill_task, 'web', scaled_away, scale=True)
    scene.deployed()
    assert scene.tasks('web') == {replaced, kept} and client.get_app('web').instances == 2
    assert scene.interrupted(client.kill_task, 'web', replaced).id == replaced
    until('it is replaced', lambda: replaced not in scene.tasks('web') and len(scene.starts('web')) == 6)
    assert kept in scene.tasks('web') and len(scene.tasks('web')) == 2


def groups(scene):
    """groups start in the order of their dependencies"""
    client = scene.client
    api = scene.gated('api', dependencies=['db'])
    with raises(MarathonHttpError) as refused:
        client.create_group(MarathonGroup(id='shop', apps=[api, scene.gated('db', dependencies=['api'])]))
    assert '/shop/api -> /shop/db -> /shop/api' in str(refused.exception.error_details)
    first = scene.interrupted(client.create_group, MarathonGroup(id='shop', apps=[api, scene.gated('db')]))
    until('the database starts', lambda: scene.starts('db'))
    [deployment] = client.list_deployments()
    assert (deployment.current_step, deployment.total_steps) == (1, 2) and not scene.tasks('shop/api')
    scene.deployed('db', 'api')
    scene.interrupted(client.scale_group, 'shop', 2)
    assert [app.instances for app in client.get_group('shop').apps] == [2, 2]
    client.rollback_group('shop', first['version'], force=True)
    assert [app.instances for app in client.list_groups()[0].apps] == [1, 1]
    scene.interrupted(client.delete_group, 'shop', force=True)
    scene.deployed()
    with raises(NotFoundError):
        client.get_group('shop')


def events(scene):
    """the event stream of a follower goes on"""
    seen, leader = [], scene.cluster.leader()
    stream = MarathonClient(scene.servers()[-1]).event_stream()
    assert next(stream).event_type == 'event_stream_attached'

    def listen():
        for event in stream:
            seen.append(event)
            if event.event_type == 'deployment_success' and event.id == restart['deploymentId']:
                return

    old = scene.tasks('web')
    restart = scene.client.restart_app('web')
    listener = threading.Thread(target=listen, daemon=True)
    listener.start()
    scene.cluster.kill(leader)
    scene.deployed('web')
    scene.cluster.restart(leader)
    until('the end is reported', lambda: not listener.is_alive())
    kinds = [event.event_type for event in seen]
    assert kinds[-1] == 'deployment_success', kinds
    assert {'api_post_event', 'deployment_info', 'health_status_changed_event', 'deployment_step_success'} < set(kinds)
    for state, tasks in [('TASK_KILLED', old), ('TASK_RUNNING', scene.tasks('web'))]:
        told = [it.task_id for it in seen if getattr(it, 'task_status', None) == state and it.task_id in tasks]
        assert sorted(told) == sorted(tasks), (state, told)


def queue(scene):
    """the queue names the nearest miss"""
    client = scene.client
    client.create_app('fixed', scene.gated('fixed', instances=3, ports=[8080], require_ports=True))
    scene.kill_leader()
    reason = '2 agents have the cpus and mem, none has port 8080 in its port ranges; '
    [item] = until(reason, lambda: [
        it for it in client.list_queue(embed_last_unused_offers=True)
        if (it.processed_offers_summary['reason'] or '').startswith(reason)])
    assert (item.app.id, item.count, item.last_unused_offers[0]['reason']) == ('/fixed', 3, ['InsufficientPorts'])
    client.reset_delay('fixed')
    scene.interrupted(client.delete_app, 'fixed', force=True)
    assert client.list_queue() == []


SCENARIOS = [spread, create, scale, roll_back, kill, groups, events, queue]
