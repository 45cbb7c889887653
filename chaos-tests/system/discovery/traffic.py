"""The phases in which a change, or masters that know too little, could take a running site down.

Each has a second load, through an HAProxy that follows the web app's SRV records and repeats no request.
"""

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from signal import SIGTERM

import definitions
from harness.cluster import Ports
from harness.http import Client
from harness.load import Load, request
from harness.machines import ADDRESSES, MASTERS, TRAEFIK_PORT
from harness.wait import eventually
from shop import Shop

HAPROXY_PORT = 8001
HAPROXY_SETTINGS = f"""
global
  maxconn 200
defaults
  mode http
  retries 0
  timeout connect 5s
  timeout client 20s
  timeout server 20s
resolvers cluster
  nameserver discovery 127.0.0.1:53
  accepted_payload_size 8192
  hold valid 1s
listen web
  bind 127.0.0.1:{HAPROXY_PORT}
  server-template web 8 _http._web.shop._tcp.marathon.mesos resolvers cluster resolve-opts allow-dup-ip init-addr none
"""
# After the orderly shutdown of a machine.
FAILING_SECONDS_MAX = 3


@contextmanager
def haproxy(shop: Shop, name: str) -> Iterator[Load]:
    settings = shop.cluster.directory / "haproxy.cfg"
    settings.write_text(HAPROXY_SETTINGS)
    shop.cluster.spawn("haproxy", "haproxy", "-db", "-f", settings)
    eventually(lambda: request(HAPROXY_PORT, "web.example"), 30)
    load = Load(HAPROXY_PORT, [("web.example", 0.02)], f"  HAProxy: {name}")
    with load.running():
        yield load
    shop.cluster.stop("haproxy")


def moving_route(shop: Shop, load: Load) -> None:
    load.begin("port, scheme, health path")
    directory = shop.cluster.directory
    pem = directory / "moving.pem"
    pem.write_text((directory / "edge.pem").read_text() + (directory / "edge.key").read_text())
    shop.apply(definitions.moving(0, "http", "/health", pem))
    eventually(lambda: shop.responds("moving"), 30)
    own_load = Load(TRAEFIK_PORT, [("moving.example", 0.02)] * 2, "  the app that changes")
    with own_load.running(), haproxy(shop, "upgrade"):
        for version in ((1, "http", "/health"), (1, "https", "/health"), (1, "https", "/up"), (0, "http", "/health")):
            shop.apply(definitions.moving(*version, pem))
        # It moves the ports that HAProxy calls.
        shop.upgrade()
    shop.cluster.regency("service", "remove", "/shop/moving")


def firewall(shop: Shop, load: Load) -> None:
    """The discoveries still follow the masters, which hear no agent."""
    load.begin("all agents are cut off")
    cluster = shop.cluster
    database = shop.tasks("db")
    rule = f"tcp dport {Ports().agent} drop"
    with haproxy(shop, "firewall"):
        cluster.run("nft", f"table ip firewall {{ chain agents {{ type filter hook input priority 0; {rule}; }}; }}")
        end = time.monotonic() + definitions.OUTAGE_SECONDS

        def are_unreachable() -> None:
            status = cluster.status(status=None)
            assert "3 unreachable" in status, status

        eventually(are_unreachable, 120)
        time.sleep(max(0, end - time.monotonic()))
        shop.is_reachable(*shop.addresses())
        load.begin("  and return")
        cluster.run("nft", "delete table ip firewall")
        eventually(cluster.is_healthy, 60)
        eventually(shop.is_settled, 60)
    assert shop.tasks("db") == database


def shutdown(shop: Shop, load: Load) -> None:
    """As systemd does it: first the agent, then its tasks."""
    load.begin("half of the instances on a3")
    cluster = shop.cluster
    shop.instances = 4
    shop.upgrade()
    assert [it["address"] for it in shop.endpoints("web")].count(ADDRESSES["a3"]) == 2, shop.endpoints("web")
    with haproxy(shop, "before") as second:
        load.begin("  it shuts down", may_fail=True)
        second.begin("  HAProxy: shutdown", may_fail=True)
        tallies = {"Traefik": load.tallies[-1], "HAProxy": second.tallies[-1]}
        cluster.stop("a3", SIGTERM)
        began = time.monotonic()
        cluster.regency("stop-tasks", f"--work-dir={cluster.directory / 'a3'}", "--grace=1s")
        time.sleep(5 * FAILING_SECONDS_MAX)
        load.begin("  and returns")
        second.begin("  HAProxy: return")
        cluster.start_agent("a3")
        eventually(cluster.is_healthy, 60)
        eventually(shop.is_settled, 60)
    for proxy, tally in tallies.items():
        seconds = max(tally.failed_at, default=began) - began
        print(f"    the last request that failed at {proxy} began {seconds:.1f} s after the agent had ended")
        assert seconds <= FAILING_SECONDS_MAX


def restore(shop: Shop, load: Load) -> None:
    """Since the backup, the web app has got a host and a password, and another app was created."""
    load.begin("changes after a backup")
    cluster = shop.cluster
    cluster.regency("snapshot", "save", "--consistent", "backup")
    shop.version += 1
    web = definitions.web(shop.version, shop.instances)
    web["labels"] |= {
        "traefik.http.routers.new.rule": "Host(`new.example`)",
        "traefik.http.routers.admin.rule": "Host(`web.example`) && PathPrefix(`/admin`)",
        "traefik.http.routers.admin.middlewares": "staff",
        "traefik.http.middlewares.staff.basicauth.users": "staff:{SHA}" + "A" * 27 + "=",
    }
    later = definitions.ON_HOST | definitions.with_upstream("later")
    for app in (web, later):
        shop.apply(app)
    eventually(lambda: shop.responds("later"), 30)
    tasks = shop.tasks("web", "later")

    def is_protected() -> None:
        response = Client(f"127.0.0.1:{TRAEFIK_PORT}", headers={"Host": "web.example"}).send("GET", "/admin")
        assert response.status == 401, response.status

    def is_followed() -> None:
        is_protected()
        health = cluster.health("edge")
        assert health["status"] == "current" and health["cluster"] != former, health

    former = cluster.health("edge")["cluster"]
    newer_hosts = Load(TRAEFIK_PORT, [("new.example", 0.1), ("later.example", 0.1)], "  hosts since the backup")
    with newer_hosts.running(), haproxy(shop, "restore"):
        load.begin("  it is restored")
        for node in MASTERS:
            cluster.stop(f"m{node}")
            shutil.rmtree(cluster.data_dir(node))
        first, *others = MASTERS
        flags = [f"--data-dir={cluster.data_dir(first)}", f"--member={cluster.member(first)}"]
        cluster.regency("snapshot", "restore", "backup", *flags)
        cluster.start_member(first, [first])
        eventually(is_followed, 90)
        for node in others:
            cluster.start_member(node, MASTERS)
            cluster.regency("members", "add", cluster.member(node))
        cluster.regency("members", "promote", *others)
        assert "held" in cluster.status(status=None)
        time.sleep(definitions.DELAY_SECONDS)
        is_protected()
        load.begin("  the files are applied")
        for app in (web, later):
            shop.apply(app)
        assert shop.tasks("web", "later") == tasks
        is_protected()
    cluster.regency("service", "remove", "/shop/later")
