"""Unmodified clients of Marathon against three masters whose leader is killed again and again."""

import logging
import sys
import time

from harness.local_cluster import LocalCluster

import autoscale
import discovery
import operations
from scene import Scene

# The client logs each server that does not answer.
logging.getLogger('marathon').setLevel(logging.CRITICAL)

if sys.argv[2:] == ['autoscale']:
    autoscale.main(sys.argv[1])
    sys.exit()

# Agents on one machine offer the same ports, so apps that really listen get one agent.
for flags, scenarios in [([], operations.SCENARIOS), (['--agents=1'], discovery.SCENARIOS)]:
    with LocalCluster(sys.argv[1], '--timing=wan', '--agent-flag=--hostname=127.0.0.1', *flags) as cluster:
        scene = Scene(cluster)
        for scenario in scenarios:
            began = time.time()
            scenario(scene)
            print('ok: %s (%.1f s)' % (scenario.__doc__, time.time() - began), flush=True)
