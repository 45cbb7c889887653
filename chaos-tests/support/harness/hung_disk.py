"""A disk that hangs, for any program: its `fsync` and `fdatasync` wait for as long as a file exists.

A seccomp filter holds the calls, as seccomp_unotify(2) describes, so it also works where libc is bypassed, as in Go.
Unlike a frozen file system, it leaves nothing behind and keeps no process from being killed. Needs root and Linux 5.5.

    python3 hung_disk.py SWITCH COMMAND...
"""

import ctypes
import fcntl
import os
import platform
import signal
import struct
import sys
import time
from contextlib import suppress
from pathlib import Path

# The numbers of seccomp, fsync and fdatasync, from asm/unistd.h.
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
# From linux/seccomp.h.
SET_MODE_FILTER = 1
FILTER_FLAG_NEW_LISTENER = 8
RET_ALLOW = 0x7FFF0000
RET_USER_NOTIF = 0x7FC00000
IOCTL_NOTIF_RECV = 0xC0502100
IOCTL_NOTIF_SEND = 0xC0182101
USER_NOTIF_FLAG_CONTINUE = 1
NOTIF_BYTES = 80
# From linux/bpf_common.h.
LOAD_WORD = 0x20
JUMP_IF_EQUAL = 0x15
RETURN = 0x06
# From linux/prctl.h.
PR_SET_PDEATHSIG = 1

POLL_SECONDS = 0.02

libc = ctypes.CDLL(None, use_errno=True)


class HungDisk:
    def __init__(self, switch: Path) -> None:
        self.switch = switch
        # Exists once a sync had to wait.
        self.marker = switch.with_suffix(".held")

    def launcher(self) -> list[str]:
        """The words that precede the program's command. The program keeps the process id."""
        # Without -I, http.py of this folder would hide the module of the standard library.
        return [sys.executable, "-I", __file__, str(self.switch)]

    def hang(self) -> None:
        self.switch.touch()

    def release(self) -> None:
        self.switch.unlink()

    def has_held_a_sync(self) -> bool:
        return self.marker.exists()

    def supervise(self, listener: int) -> None:
        while True:
            # ENOENT: a signal has interrupted the call. If that is restarted, it is reported again.
            with suppress(FileNotFoundError):
                (call,) = struct.unpack_from("Q", fcntl.ioctl(listener, IOCTL_NOTIF_RECV, bytes(NOTIF_BYTES)))
                while self.switch.exists():
                    self.marker.touch()
                    time.sleep(POLL_SECONDS)
                fcntl.ioctl(listener, IOCTL_NOTIF_SEND, struct.pack("QqiI", call, 0, 0, USER_NOTIF_FLAG_CONTINUE))


def install_filter() -> int:
    """Returns the descriptor that receives the syncs of this process and of all that it starts."""
    if platform.machine() not in SYSTEM_CALLS:
        sys.exit(f"error: the system calls of {platform.machine()} are not known, only of {', '.join(SYSTEM_CALLS)}")
    seccomp, fsync, fdatasync = SYSTEM_CALLS[platform.machine()]
    # Operation, instructions skipped if true and if false, operand. The word at offset 0 is the number of the call.
    instructions = [
        (LOAD_WORD, 0, 0, 0),
        (JUMP_IF_EQUAL, 2, 0, fsync),
        (JUMP_IF_EQUAL, 1, 0, fdatasync),
        (RETURN, 0, 0, RET_ALLOW),
        (RETURN, 0, 0, RET_USER_NOTIF),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    listener = libc.syscall(seccomp, SET_MODE_FILTER, FILTER_FLAG_NEW_LISTENER, program)
    if listener < 0:
        sys.exit(f"error: cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
    return listener


def main() -> None:
    switch, *command = sys.argv[1:]
    listener = install_filter()
    program = os.getpid()
    if os.fork():
        os.execvp(command[0], command)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    # Otherwise it has ended too early for that signal.
    if os.getppid() == program:
        HungDisk(Path(switch)).supervise(listener)


if __name__ == "__main__":
    main()
