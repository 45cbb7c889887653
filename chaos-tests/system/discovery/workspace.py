"""The folder, the processes and the ports of one test."""

import shutil
import signal
import socket
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


@contextmanager
def workspace(name: str) -> Iterator[tuple[Path, ExitStack]]:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix=f"{name}-"))
    print(f"logs are in {directory}, and stay there after a failure")
    with ExitStack() as stack:
        yield directory, stack
    shutil.rmtree(directory)


def reserve_port(stack: ExitStack) -> int:
    """A port that the kernel gives to no other test. Traefik can listen on it, by SO_REUSEADDR of socket(7)."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]
