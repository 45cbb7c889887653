"""A proxy before a master, which cuts connections between an ACCEPT and its answer."""

import socket
from collections.abc import Callable
from contextlib import ExitStack
from typing import Optional

from harness.proxy import READ_BYTES, Proxy, body_of

ACCEPT = 3


def call_type(request: bytes) -> Optional[int]:
    """The type of a scheduler call in protobuf: field 2, after the id of the framework."""
    body = body_of(request)
    if body[:1] == b"\x0a":
        body = body[2 + body[1] :]
    return body[1] if body[:1] == b"\x10" else None


class AcceptProxy(Proxy):
    """Once `strike` is set, it is called for the next ACCEPT, and the driver gets no answer to that.

    With `answered` it is called when the master has answered, else as soon as the master has all of the call.
    """

    strike: Optional[Callable[[], None]] = None
    answered = False

    def exchange(self, request: bytes, stack: ExitStack) -> tuple[socket.socket, bytes]:
        if not self.strike or call_type(request) != ACCEPT:
            return super().exchange(request, stack)
        strike, self.strike = self.strike, None
        master = self.send(request, stack)
        if self.answered:
            master.recv(READ_BYTES)
        strike()
        return master, b""
