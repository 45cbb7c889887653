"""The link from east to west: a relay before each master. It ends TLS, so that it can lose chosen responses."""

import json
import ssl
import threading
from dataclasses import replace
from functools import partial
from typing import Optional

from api import Client
from mock_peer import Reply, Request, serve
from peer_cluster import PeerCluster


class Link:
    def __init__(self, west: PeerCluster) -> None:
        self.connected = threading.Event()
        self.request_held = threading.Event()
        self.placement_lost = threading.Event()
        self.heal()
        west.stack.callback(self.heal)
        self.addresses: list[str] = []
        for node in west.ports:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(west.pki / f"master-{node}.pem", west.pki / f"master-{node}.key")
            self.addresses.append(serve(west.stack, partial(self.relay, west.peer_client("east", node)), tls))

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

    def relay(self, master: Client, request: Request) -> Optional[Reply]:
        is_late = not self.connected.is_set()
        if is_late and request.body:
            self.request_held.set()
        self.connected.wait()
        headers = {name: value for name, value in request.headers.items() if "regency" in name}
        body = json.loads(request.body or "null")
        response = replace(master, headers=headers).send(request.method, request.path, body)
        if self.is_lossy and response.status == 200 and b'"start":{' in request.body:
            self.placement_lost.set()
        is_lost = is_late or (self.is_lossy and self.placement_lost.is_set())
        return None if is_lost else Reply(response.status, response.text)
