"""Runs the phases on one cluster under one load; see `run`."""

import os
import sys
import time
from pathlib import Path

from harness.load import Load
from harness.machines import TRAEFIK_PORT, Machines
from harness.wait import eventually
from harness.workspace import workspace
from phases import PHASES
from shop import WEB_APPS, Shop

CLIENTS = [("web.example", 0.02)] * 3 + [(f"{app}.example", 0.3) for app in WEB_APPS]


def main(program: str) -> None:
    known = [phase.__name__ for phase in PHASES]
    chosen = os.environ.get("PHASES", ",".join(known)).split(",")
    for name in chosen:
        if name not in known:
            sys.exit(f"PHASES has '{name}'; the phases are {', '.join(known)}")
    began = time.monotonic()
    with workspace("discovery") as (directory, stack):
        cluster = Machines(Path(program), directory, stack)
        cluster.start()
        cluster.start_prometheus()
        shop = Shop(cluster)
        shop.deploy()
        load = Load(TRAEFIK_PORT, CLIENTS, "names and targets")
        with load.running():
            shop.is_reachable(*shop.addresses())
            eventually(shop.is_scraped, 60)
            for phase in PHASES:
                if phase.__name__ in chosen:
                    phase(shop, load)
                    eventually(cluster.is_healthy, 60)
                    shop.all_respond()
            load.begin("names and targets again")
            shop.is_reachable(*shop.addresses())
            eventually(shop.is_scraped, 60)
    print(f"{len(chosen)} phases passed, in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main(*sys.argv[1:])
