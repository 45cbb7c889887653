"""A disk that hangs, for any program: its `fsync` and `fdatasync` wait for as long as a file exists.

Unlike a frozen file system, it leaves nothing behind and keeps no process from being killed. Needs root.
"""

import os
import platform
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

from harness import seccomp

# The numbers of fsync and fdatasync, from asm/unistd.h.
SYSTEM_CALLS = {"x86_64": (74, 75), "aarch64": (82, 83)}
# From linux/prctl.h.
PR_SET_PDEATHSIG = 1

POLL_SECONDS = 0.02


class HungDisk:
    def __init__(self, switch: Path) -> None:
        self.switch = switch
        # Exists once a sync had to wait.
        self.marker = switch.with_suffix(".held")

    def launcher(self) -> list[str]:
        """The words that precede the program's command. The program keeps the process id."""
        return [*seccomp.launcher(__name__), str(self.switch)]

    def hang(self) -> None:
        self.switch.touch()

    def release(self) -> None:
        self.switch.unlink()

    def has_held_a_sync(self) -> bool:
        return self.marker.exists()

    def supervise(self, listener: int) -> None:
        while True:
            with suppress(FileNotFoundError):
                call = seccomp.receive(listener)
                while self.switch.exists():
                    self.marker.touch()
                    time.sleep(POLL_SECONDS)
                seccomp.answer(listener, call)


def main() -> None:
    switch, *command = sys.argv[1:]
    if platform.machine() not in SYSTEM_CALLS:
        sys.exit(f"error: the system calls of {platform.machine()} are not known, only of {', '.join(SYSTEM_CALLS)}")
    listener = seccomp.install_filter(SYSTEM_CALLS[platform.machine()])
    program = os.getpid()
    if os.fork():
        os.execvp(command[0], command)
    seccomp.libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    # Otherwise it has ended too early for that signal.
    if os.getppid() == program:
        HungDisk(Path(switch)).supervise(listener)
