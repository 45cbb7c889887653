"""The folder and the processes of one test."""

import shutil
import signal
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
