"""An HTTP server in the place of a peer's master."""

import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Callable, Optional

from harness.wait import eventually
from peer_cluster import PeerCluster


@dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes


@dataclass
class Reply:
    status: int
    text: str
    media_type: str = "application/json"


def serve(stack: ExitStack, respond: Callable[[Request], Optional[Reply]]) -> str:
    """Returns its address. Without a reply, it closes the connection."""

    class Handler(BaseHTTPRequestHandler):
        def handle(self) -> None:
            # Masters are killed, and hang up after their timeout.
            with suppress(OSError, HTTPException):
                super().handle()

        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            reply = respond(Request(self.command, self.path, dict(self.headers), body))
            if reply:
                self.send_response_only(reply.status)
                self.send_header("Content-Type", reply.media_type)
                self.send_header("Content-Length", str(len(reply.text.encode())))
                self.end_headers()
                self.wfile.write(reply.text.encode())

        do_POST = do_GET

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
    stack.callback(server.server_close)
    stack.callback(server.shutdown)
    return f"127.0.0.1:{server.server_port}"


def add_peers(east: PeerCluster, west: PeerCluster, mocks: dict[str, Callable[[Request], Optional[Reply]]]) -> None:
    """Returns when east lists these beside west."""
    entries = [{"name": name, "masters": [serve(east.stack, respond)]} for name, respond in mocks.items()]
    east.set_peers(west.entry_for("east"), *entries)

    def are_listed() -> None:
        listed = east.client().clusters()
        assert mocks.keys() < listed.keys(), listed

    eventually(are_listed)
