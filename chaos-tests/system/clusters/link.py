"""The link from east to west: a proxy before each master. It ends TLS, so that it can lose chosen responses."""

import socket
import ssl
import threading
from contextlib import ExitStack

from harness.proxy import Proxy, body_of
from peer_cluster import PeerCluster


class Link:
    def __init__(self, west: PeerCluster) -> None:
        self.connected = threading.Event()
        self.request_held = threading.Event()
        self.placement_lost = threading.Event()
        self.heal()
        west.stack.callback(self.heal)
        self.addresses = [LinkProxy(self, west, node).address for node in west.ports]

    def cut(self) -> None:
        """Requests get no response, and arrive late, when the link heals."""
        self.request_held.clear()
        self.connected.clear()

    def lose_responses(self) -> None:
        """From that to the next placement on."""
        self.placement_lost.clear()
        self.is_lossy = True

    def heal(self) -> None:
        self.is_lossy = False
        self.connected.set()


class LinkProxy(Proxy):
    def __init__(self, link: Link, west: PeerCluster, node: int) -> None:
        self.link = link
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(west.pki / f"master-{node}.pem", west.pki / f"master-{node}.key")
        super().__init__(west.addresses[node], tls, west.peer_client("east", node).context)
        west.stack.callback(self.close)

    def exchange(self, request: bytes, stack: ExitStack) -> tuple[socket.socket, bytes]:
        link = self.link
        is_late = not link.connected.is_set()
        if is_late and body_of(request):
            link.request_held.set()
        link.connected.wait()
        master, response = super().exchange(request, stack)
        if link.is_lossy and response.startswith(b"HTTP/1.1 200") and b'"start":{' in body_of(request):
            link.placement_lost.set()
        is_lost = is_late or (link.is_lossy and link.placement_lost.is_set())
        return master, b"" if is_lost else response
