"""An operator's daily commands, in a shell and in tmux, against three masters with TLS and ACLs.

usage: chaos-tests/clients/run terminal BINARY
"""

import sys
import tempfile
import time
from pathlib import Path

import credential_commands
import task_commands
from harness.local_cluster import LocalCluster
from operator_shell import Shell

MASTER_FLAGS = ["--agent-certificate-validity=30s", "--ui=full"]
FLAGS = ["--tls", "--timing=wan", "--agents=1", *(f"--master-flag={it}" for it in MASTER_FLAGS)]

with tempfile.TemporaryDirectory() as directory, LocalCluster(sys.argv[1], *FLAGS) as cluster:
    cluster.leader()
    shell = Shell(sys.argv[1], cluster, Path(directory))
    for scenario in [*task_commands.SCENARIOS, *credential_commands.SCENARIOS]:
        began = time.time()
        scenario(shell)
        print(f"ok: {scenario.__doc__} ({time.time() - began:.1f} s)", flush=True)
