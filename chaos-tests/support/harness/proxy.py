"""A TCP proxy before an HTTP/1.1 server. A subclass delays or loses chosen requests and responses."""

import re
import select
import socket
import ssl
import threading
from contextlib import ExitStack, suppress
from typing import Optional

READ_BYTES = 1 << 16


def read_request(client: socket.socket) -> bytes:
    """Empty if the client has hung up. It must not send the next request before it has a response."""
    request = b""
    while data := client.recv(READ_BYTES):
        request += data
        head, end, body = request.partition(b"\r\n\r\n")
        length = re.search(rb"\ncontent-length: *(\d+)", head, re.I)
        if end and len(body) >= (int(length[1]) if length else 0):
            return request
    return b""


def body_of(request: bytes) -> bytes:
    return request.partition(b"\r\n\r\n")[2]


class Proxy:
    """Each request gets a new connection to `upstream`, a `host:port` that may change."""

    def __init__(
        self,
        upstream: str,
        listener_tls: Optional[ssl.SSLContext] = None,
        upstream_tls: Optional[ssl.SSLContext] = None,
    ) -> None:
        self.upstream = upstream
        self._listener_tls = listener_tls
        self._upstream_tls = upstream_tls
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        # Closing alone would not wake the thread that accepts.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def exchange(self, request: bytes, stack: ExitStack) -> tuple[socket.socket, bytes]:
        """Returns the connection to the server and the beginning of its response. An empty one cuts off the client."""
        server = self.send(request, stack)
        return server, server.recv(READ_BYTES)

    def send(self, request: bytes, stack: ExitStack) -> socket.socket:
        host, _, port = self.upstream.partition(":")
        server = stack.enter_context(socket.create_connection((host, int(port))))
        if self._upstream_tls:
            server = stack.enter_context(self._upstream_tls.wrap_socket(server, server_hostname=host))
        server.sendall(request)
        return server

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        # If one side is gone, the other goes too.
        with suppress(OSError), ExitStack() as stack:
            stack.enter_context(client)
            if self._listener_tls:
                client = stack.enter_context(self._listener_tls.wrap_socket(client, server_side=True))
            while (request := read_request(client)) and self._relay(client, request):
                pass

    def _relay(self, client: socket.socket, request: bytes) -> bool:
        """Passes the response on, which may be a stream. True when the client speaks again, false to cut it off."""
        with ExitStack() as stack:
            server, data = self.exchange(request, stack)
            while data:
                client.sendall(data)
                if client in select.select([client, server], [], [])[0]:
                    return True
                data = server.recv(READ_BYTES)
        return False
