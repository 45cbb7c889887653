"""Holding the system calls of a program, and letting them continue or fail, as seccomp_unotify(2) describes.

It also works where libc is bypassed, as in Go. Needs root and Linux 5.5.
"""

import ctypes
import fcntl
import os
import platform
import struct
import sys
from collections.abc import Collection
from typing import NamedTuple

from harness import CHECKOUT

# From asm/unistd.h.
SECCOMP_NUMBERS = {"x86_64": 317, "aarch64": 277}
# From linux/seccomp.h.
SET_MODE_FILTER = 1
FILTER_FLAG_NEW_LISTENER = 8
RET_ALLOW = 0x7FFF0000
RET_USER_NOTIF = 0x7FC00000
IOCTL_NOTIF_RECV = 0xC0502100
IOCTL_NOTIF_SEND = 0xC0182101
USER_NOTIF_FLAG_CONTINUE = 1
NOTIF = struct.Struct("QIIiIQ6Q")
# From linux/bpf_common.h.
LOAD_WORD = 0x20
JUMP_IF_EQUAL = 0x15
RETURN = 0x06

libc = ctypes.CDLL(None, use_errno=True)


class HeldCall(NamedTuple):
    cookie: int
    thread: int
    number: int
    arguments: list[int]


def launcher(module: str) -> list[str]:
    """The words that run `main` of a module of the harness, whatever the environment is."""
    code = f"import sys; sys.path.insert(0, {str(CHECKOUT / 'chaos-tests/support')!r}); import {module} as m; m.main()"
    return [sys.executable, "-I", "-S", "-B", "-c", code]


def install_filter(numbers: Collection[int]) -> int:
    """Returns the descriptor that receives these calls of this process and of all that it starts."""
    # Operation, instructions skipped if true and if false, operand. The word at offset 0 is the number of the call.
    instructions = [
        (LOAD_WORD, 0, 0, 0),
        *((JUMP_IF_EQUAL, len(numbers) - position, 0, number) for position, number in enumerate(numbers)),
        (RETURN, 0, 0, RET_ALLOW),
        (RETURN, 0, 0, RET_USER_NOTIF),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    listener = libc.syscall(SECCOMP_NUMBERS[platform.machine()], SET_MODE_FILTER, FILTER_FLAG_NEW_LISTENER, program)
    if listener < 0:
        sys.exit(f"error: cannot install a seccomp filter: {os.strerror(ctypes.get_errno())}")
    return listener


def receive(listener: int) -> HeldCall:
    """Like `answer`, raises FileNotFoundError if a signal has interrupted the call. A restarted call comes again."""
    notification = fcntl.ioctl(listener, IOCTL_NOTIF_RECV, bytes(NOTIF.size))
    cookie, thread, _, number, _, _, *arguments = NOTIF.unpack(notification)
    return HeldCall(cookie, thread, number, arguments)


def answer(listener: int, call: HeldCall, error: int = 0) -> None:
    """Fails the call with this error. Without one it continues."""
    flags = 0 if error else USER_NOTIF_FLAG_CONTINUE
    fcntl.ioctl(listener, IOCTL_NOTIF_SEND, struct.pack("QqiI", call.cookie, 0, -error, flags))
