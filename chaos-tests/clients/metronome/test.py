"""Metronome's Python client against three masters, and due times beside those of cronsim.

usage: chaos-tests/clients/run metronome BINARY [DUE_TIMES]

DUE_TIMES is the example `due_times` of regency-jobs; by default the one that `cargo test --no-run` builds.
"""

import logging
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import due_times
import operations
from harness.local_cluster import LocalCluster

EXPRESSIONS = 2000

# The client logs each refusal, and each server that does not answer.
logging.getLogger("metronome").setLevel(logging.CRITICAL)

target = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parents[3] / "target"))
example = Path(sys.argv[2]) if len(sys.argv) > 2 else target / "debug/examples/due_times"
if not example.is_file():
    sys.exit(f"error: there is no program at '{example}'; run `cargo build -p regency-jobs --example due_times`")
seed = int(os.environ.get("REGENCY_SEED", random.getrandbits(32)))

with ThreadPoolExecutor(1) as pool, LocalCluster(sys.argv[1], "--timing=wan") as cluster:
    comparison = pool.submit(due_times.compare, example, seed, EXPRESSIONS)
    scene = operations.Scene(cluster)
    for scenario in operations.SCENARIOS:
        began = time.time()
        scenario(scene)
        print(f"ok: {scenario.__doc__} ({time.time() - began:.1f} s)", flush=True)
print(f"ok: {comparison.result()}")
