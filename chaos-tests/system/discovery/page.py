"""Runs the example of docs/workloads/discovery.md, with requests throughout its upgrade."""

import socket
import struct
import sys

from harness.load import Load
from harness.manual.example import Example
from harness.manual.terminal import TRAEFIK_PORT, Terminal
from harness.workspace import workspace

STABLE_PORTS = "32100-32399"
DNS_PORT = 5058


def resolve(port: int, name: str) -> str:
    """The only address of a name; the format is that of RFC 1035, 4.1."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(20)
        client.connect(("127.0.0.1", port))
        client.send(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, 1, 1))
        response = client.recv(512)
    assert struct.unpack("!4H", response[4:12]) == (1, 1, 0, 0), f"not just one record: {response!r}"
    return socket.inet_ntoa(response[-4:])


def follow_page(terminal: Terminal) -> None:
    deployment, upgrade = terminal.example.split_after("curl ")
    terminal.follow(deployment)
    assert resolve(terminal.ports[DNS_PORT], "db.shop.marathon.mesos") == "127.0.0.1"

    load = Load(terminal.ports[TRAEFIK_PORT], [("shop.example", 0.05)], "before the upgrade")
    with load.running():
        load.begin("upgrade")
        terminal.follow(upgrade)
    responses = {body.strip() for tally in load.tallies for body in tally.responses}
    assert responses == {deployment[-1].output.strip(), upgrade[-1].output.strip()}, responses


def main(program: str) -> None:
    with workspace("discovery") as (directory, stack):
        example = Example("docs/workloads/discovery.md")
        follow_page(Terminal(program, example, directory, stack, STABLE_PORTS, "--masters=1"))
    print("the example works as the page shows")


if __name__ == "__main__":
    main(*sys.argv[1:])
