"""The calls with which a program and its descendants use files, each of which can be made to fail. Only for x86-64."""

import os
import select
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from ctypes import c_int
from typing import NamedTuple, Optional

from harness import seccomp

AT_FDCWD = -100
PATH_MAX = 4096
POLL_MS = 50


class Signature(NamedTuple):
    name: str
    # The positions of these arguments. A path is relative to the descriptor.
    descriptor: Optional[int]
    path: Optional[int]


def signatures(descriptor: Optional[int], path: Optional[int], **numbers: int) -> dict[int, Signature]:
    return {number: Signature(name, descriptor, path) for name, number in numbers.items()}


# From asm/unistd_64.h.
SIGNATURES = {
    **signatures(0, None, read=0, write=1, fstat=5, pread=17, pwrite=18, writev=20, flock=73, fsync=74, fdatasync=75),
    **signatures(0, None, ftruncate=77, fchdir=81, fchmod=91, fchown=93, getdents=217, fallocate=285),
    **signatures(2, None, splice=275, copy_file_range=326),
    **signatures(None, 0, open=2, stat=4, lstat=6, access=21, chdir=80, rename=82, mkdir=83, rmdir=84, unlink=87),
    **signatures(None, 0, readlink=89, chmod=90, chown=92, lchown=94, statfs=137),
    **signatures(None, 1, symlink=88),
    **signatures(0, 1, openat=257, mkdirat=258, fchownat=260, fstatat=262, unlinkat=263, renameat=264, readlinkat=267),
    **signatures(0, 1, fchmodat=268, faccessat=269, utimensat=280, renameat2=316, statx=332, openat2=437),
    **signatures(1, 2, symlinkat=266),
}


class FileCall(NamedTuple):
    thread: int
    name: str
    path: str
    # Otherwise it has a descriptor.
    has_path: bool


class FileCalls:
    """`decide` returns the error for a call of `program`, or 0. Those of other programs continue."""

    def __init__(self, program: str, decide: Callable[[FileCall], int]) -> None:
        self.program, self.decide = program, decide
        self.receiver, self.sender = socket.socketpair()
        self.is_stopped = False

    def launcher(self) -> list[str]:
        """The words that precede the program's command, which keeps the process id. Its standard input is `sender`."""
        return seccomp.launcher(__name__)

    def supervise(self) -> None:
        """Runs until `is_stopped`."""
        poll, listeners = select.poll(), []
        poll.register(self.receiver, select.POLLIN)
        while not self.is_stopped:
            for descriptor, events in poll.poll(POLL_MS):
                if descriptor == self.receiver.fileno():
                    listeners += socket.recv_fds(self.receiver, 1, 1)[1]
                    poll.register(listeners[-1], select.POLLIN)
                elif events & select.POLLIN:
                    with suppress(FileNotFoundError):
                        held = seccomp.receive(descriptor)
                        call = self.describe(held)
                        seccomp.answer(descriptor, held, self.decide(call) if call else 0)
                else:
                    poll.unregister(descriptor)
        for descriptor in [*listeners, self.receiver.detach(), self.sender.detach()]:
            os.close(descriptor)

    def describe(self, held: seccomp.HeldCall) -> Optional[FileCall]:
        name, descriptor_at, path_at = SIGNATURES[held.number]
        process = f"/proc/{held.thread}"
        try:
            if os.readlink(f"{process}/exe") != self.program:
                return None
            path = "" if path_at is None else read_string(process, held.arguments[path_at])
            descriptor = AT_FDCWD if descriptor_at is None else c_int(held.arguments[descriptor_at]).value
            link = "cwd" if descriptor == AT_FDCWD else f"fd/{descriptor}"
            base = "/" if path.startswith("/") else os.readlink(f"{process}/{link}")
            # Such a path is another name of an open file.
            if path.startswith("/proc/self/fd/") and name != "readlink":
                number, _, path = path.removeprefix("/proc/self/fd/").partition("/")
                base = os.readlink(f"{process}/fd/{number}")
        except OSError:
            # The process was killed, or the call is about to fail by itself.
            return None
        return FileCall(held.thread, name, os.path.normpath(os.path.join(base, path)), bool(path))


def read_string(process: str, address: int) -> str:
    if not address:
        return ""
    memory = os.open(f"{process}/mem", os.O_RDONLY)
    try:
        return os.fsdecode(os.pread(memory, PATH_MAX, address).partition(b"\0")[0])
    finally:
        os.close(memory)


def main() -> None:
    channel = socket.socket(fileno=os.dup(0))
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    socket.send_fds(channel, [b"."], [seccomp.install_filter(SIGNATURES)])
    os.execv(sys.argv[1], sys.argv[1:])
