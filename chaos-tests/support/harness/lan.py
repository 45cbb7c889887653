"""Machines on a bridge that leads nowhere else, each a network namespace. The test must be in new namespaces too."""

import json
from collections.abc import Iterable

from harness.cluster import Cluster, Word

BRIDGE = "lan"
# Of nftables. The hook `forward` sees what machines send to each other, and nothing from or to the test itself.
TABLE = f"bridge {BRIDGE}"


class Lan:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.addresses: dict[str, str] = {}

    def create(self, own_addresses: Iterable[str]) -> None:
        """The test's own namespace has these addresses. All addresses must be of one /24."""
        run = self.cluster.run
        # Without a hardware address of its own, a bridge changes it as ports are added.
        run("ip", "link", "add", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
        for address in own_addresses:
            run("ip", "address", "add", f"{address}/24", "dev", BRIDGE)

    def connect(self, name: str, address: str) -> None:
        run = self.cluster.run
        namespace = self.cluster.directory / f"{name}.net"
        namespace.touch()
        run("unshare", f"--net={namespace}", "ip", "link", "set", "lo", "up")
        self.cluster.stack.callback(run, "umount", namespace)
        self.addresses[name] = address
        run("ip", "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", namespace)
        run("ip", "link", "set", name, "master", BRIDGE, "up")
        run(*self.launcher(name), "ip", "address", "add", f"{address}/24", "dev", "eth0")
        run(*self.launcher(name), "ip", "link", "set", "eth0", "up")

    def launcher(self, name: str) -> list[Word]:
        """The words that precede a command on this machine. Any other name stands for the test's own namespace."""
        return ["nsenter", f"--net={self.cluster.directory / name}.net"] if name in self.addresses else []

    def drop(self, links: Iterable[tuple[str, str]], bytes_min: int = 0) -> None:
        """From one moment on, packets of at least this size vanish on these links, each from a machine to another."""
        pairs = ", ".join(f"{self.addresses[source]} . {self.addresses[target]}" for source, target in links)
        rule = f"ip saddr . ip daddr {{ {pairs} }} ip length >= {bytes_min} counter drop"
        self.cluster.run("nft", f"table {TABLE} {{ chain loss {{ type filter hook forward priority 0; {rule}; }}; }}")

    def n_dropped(self) -> int:
        items = json.loads(self.cluster.run("nft", "--json", f"list table {TABLE}"))["nftables"]
        statements = [statement for it in items if "rule" in it for statement in it["rule"]["expr"]]
        return sum(it["counter"]["packets"] for it in statements if "counter" in it)

    def heal(self) -> None:
        self.cluster.run("nft", f"delete table {TABLE}")
