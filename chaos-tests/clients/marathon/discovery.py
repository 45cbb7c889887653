"""Traefik and Prometheus find the instances of an app."""

import json
import os
import sys
import threading
from http.client import HTTPException
from pathlib import Path

from harness.http import Client
from harness.prometheus import query
from harness.wait import eventually, until
from harness.workspace import free_port, running
from marathon import MarathonApp


def free_address():
    return '127.0.0.1:%d' % free_port()


def get(address):
    """Status and body, or 0 and the error."""
    try:
        response = Client(address).send('GET', '/')
        return response.status, response.text
    except (OSError, HTTPException) as error:
        return 0, str(error)


def answers_of(scene, release):
    return {(200, 'release{port="%d"} %s\n' % (task.ports[0], release)) for task in scene.client.list_tasks('site')}


def traefik(scene):
    """Traefik loses no request in a rolling upgrade during which two leaders are killed"""
    client, address = scene.client, free_address()
    client.create_app('site', MarathonApp(
        args=[sys.executable, str(Path(__file__).with_name('backend.py'))], env={'RELEASE': '1'},
        instances=4, cpus=0.5, mem=128, task_kill_grace_period_seconds=30,
        labels={'traefik.http.routers.site.rule': 'PathPrefix(`/`)'},
        port_definitions=[{'port': 0, 'name': 'http'}],
        health_checks=[{'protocol': 'HTTP', 'path': '/health', 'intervalSeconds': 1}],
        readiness_checks=[{'portName': 'http', 'path': '/ready', 'intervalSeconds': 1}],
        upgrade_strategy={'minimumHealthCapacity': 1, 'maximumOverCapacity': 0}))
    scene.deployed()
    answers, done = [], threading.Event()

    def ask():
        while not done.wait(0.1):
            answers.append(get(address))

    # Its event stream is at the first endpoint, the leader. No middleware retries.
    with running([
            os.environ['TRAEFIK'], '--global.checkNewVersion=false', '--global.sendAnonymousUsage=false',
            '--entryPoints.web.address=' + address, '--providers.providersThrottleDuration=200ms',
            '--providers.marathon.endpoint=' + ','.join(scene.servers()),
            '--providers.marathon.respectReadinessChecks=true']):
        until('Traefik has a route', lambda: get(address)[0] == 200)
        # Many, so that a slow answer leaves no time without requests.
        loops = [threading.Thread(target=ask, daemon=True) for _ in range(20)]
        for loop in loops:
            loop.start()
        until('each instance has answered', lambda: answers_of(scene, '1') <= set(answers))
        upgrade = client.update_app('site', MarathonApp(env={'RELEASE': '2'}))
        for launched in [2, 4]:
            until('the upgrade goes on', lambda: len(client.list_tasks('site', version=upgrade['version'])) >= launched)
            assert client.list_deployments()
            scene.kill_leader()
        scene.deployed()
        until('only new instances answer', lambda: set(answers[-100:]) == answers_of(scene, '2'))
        done.set()
        for loop in loops:
            loop.join()
    failed = [answer for answer in answers if answer[0] != 200]
    print('%d requests through Traefik, %d failed' % (len(answers), len(failed)))
    assert not failed, failed[:10]


def prometheus(scene):
    """Prometheus scrapes each instance"""
    address, config = free_address(), scene.dir / 'prometheus.yml'
    config.write_text(json.dumps({'scrape_configs': [{
        'job_name': 'apps', 'scrape_interval': '1s',
        'marathon_sd_configs': [{'servers': scene.servers(), 'refresh_interval': '1s'}],
        'relabel_configs': [{'source_labels': ['__meta_marathon_task'], 'target_label': 'task'}],
    }]}))

    def are_scraped():
        scraped = {series['task'] for series in query('release == 2', address)}
        assert scraped == tasks, (scraped, tasks)

    tasks = scene.tasks('site')
    assert len(tasks) == 4
    with running([os.environ['PROMETHEUS'], '--config.file=%s' % config, '--web.listen-address=' + address,
                  '--storage.tsdb.path=%s/tsdb' % scene.dir, '--log.level=error']):
        eventually(are_scraped)


SCENARIOS = [traefik, prometheus]
