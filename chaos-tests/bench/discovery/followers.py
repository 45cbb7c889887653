"""Many followers of the stream of endpoints, as one epoll loop in a process of its own."""

import multiprocessing
import select
import socket
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from multiprocessing.connection import Connection

from testbed import MASTER_IPS, PATIENCE, SLEEPER, connect, cpu_seconds, put_app

REQUEST = b"GET /regency/endpoints?follow=true HTTP/1.1\r\nHost: master\r\n\r\n"
READ_BYTES = 1 << 16
PARALLEL_CONNECTS = 32


def read_until(stream: socket.socket, marker: bytes) -> None:
    data = b""
    while marker not in data:
        received = stream.recv(READ_BYTES)
        assert received, "a master ended a stream"
        data = data[-len(marker) :] + received


def open_stream(ip: str) -> socket.socket:
    stream = socket.create_connection((ip, 5050), PATIENCE)
    stream.sendall(REQUEST)
    status = stream.recv(12)
    assert status == b"HTTP/1.1 200", status
    read_until(stream, b"}\n")
    return stream


def discard_until_message(streams: list[socket.socket], parent: Connection) -> int:
    """Returns the number of bytes. With MSG_TRUNC the kernel does not copy them; see tcp(7)."""
    by_descriptor = {it.fileno(): it for it in streams}
    buffer = bytearray(READ_BYTES)
    n_bytes = 0
    with select.epoll() as poller:
        poller.register(parent, select.EPOLLIN)
        for stream in streams:
            stream.setblocking(False)
            poller.register(stream, select.EPOLLIN)
        parent.send(0)
        while True:
            for descriptor, _ in poller.poll():
                if descriptor not in by_descriptor:
                    return n_bytes
                received = by_descriptor[descriptor].recv_into(buffer, 0, socket.MSG_TRUNC)
                assert received, "a master ended a stream"
                n_bytes += received


def follow(count: int, parent: Connection) -> None:
    with ThreadPoolExecutor(PARALLEL_CONNECTS) as pool:
        streams = list(pool.map(open_stream, (MASTER_IPS[n % len(MASTER_IPS)] for n in range(count))))
    parent.send(discard_until_message(streams, parent))
    marker = parent.recv_bytes()
    for stream in streams:
        stream.settimeout(PATIENCE)
        read_until(stream, marker)
    parent.send(0)


class Followers:
    def __init__(self, count: int) -> None:
        self.n_bytes = 0
        self.pipe, child = multiprocessing.Pipe()
        self.process = multiprocessing.Process(target=follow, args=(count, child))
        self.process.start()
        child.close()

    def receive(self) -> int:
        assert self.pipe.poll(2 * PATIENCE), "the followers timed out"
        return self.pipe.recv()

    def cpu_seconds(self) -> float:
        assert self.process.pid
        return cpu_seconds(self.process.pid)

    def finish(self, leader: str) -> None:
        """Checks that each follower gets one last change, and so has got all earlier ones."""
        marker = f"/last-{uuid.uuid4().hex}"
        self.pipe.send_bytes(marker.encode())
        self.n_bytes = self.receive()
        with connect(leader) as connection:
            put_app(connection, marker, SLEEPER | {"instances": 0})
            self.receive()
            connection.request("DELETE", f"/v2/apps{marker}")


@contextmanager
def following(count: int, leader: str) -> Iterator[Followers]:
    """Begins when all have the complete list."""
    followers = Followers(count)
    try:
        followers.receive()
        yield followers
        followers.finish(leader)
    finally:
        followers.process.kill()
        followers.process.join()
