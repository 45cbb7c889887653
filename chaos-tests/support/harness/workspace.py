"""The folder, the ports and the helper processes of one test."""

import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Optional

from harness.wait import PATIENCE_SECONDS

LOG_END_BYTES = 4000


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


def free_port() -> int:
    """One that nobody holds, for a program that may not set SO_REUSEADDR."""
    with ExitStack() as stack:
        return reserve_port(stack)


@contextmanager
def running(
    command: Sequence[str],
    stop: signal.Signals = signal.SIGKILL,
    environment: Optional[Mapping[str, str]] = None,
    log: Optional[Path] = None,
) -> Iterator["subprocess.Popen[bytes]"]:
    """A process for the time of a block. Unless it has a `log`, the end of its output is printed after a failure."""
    with log.open("wb") if log else tempfile.TemporaryFile() as output:
        process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
        try:
            yield process
        except Exception:
            if not log:
                output.seek(0)
                print(f"-- {command[0]}:\n{output.read()[-LOG_END_BYTES:].decode(errors='replace')}")
            raise
        finally:
            process.send_signal(stop)
            try:
                process.wait(PATIENCE_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
