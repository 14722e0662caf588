"""Implements a disk that records every write, and each request to make the writes so far durable, in order.

It is one file, served by this process through the kernel's FUSE interface, and used as the disk below a loop device.
The journal of these requests is enough to build the disk as it may be after a power cut at any moment. `python -m
chaos.power.recorder IMAGE JOURNAL PLACE` serves the content of IMAGE at PLACE, an empty file, until it is unmounted. It
needs root.
"""

import ctypes
import errno
import os
import stat
import struct
import sys
import time
from collections.abc import Callable
from pathlib import Path

REQUEST = struct.Struct("<IIQQIIIHH")
ANSWER = struct.Struct("<IiQ")
MARK = struct.Struct("<QId")
"""This header precedes each write in the journal, with its offset, size and monotonic time.

A size of 0 stands for a request to make all earlier writes durable.
"""
WRITE_BYTES = 1 << 20
REQUEST_BYTES = WRITE_BYTES + 4096

_ATTRIBUTES = struct.Struct("<QII QQQQQQ IIIIIIIIII")
_INIT_ANSWER = struct.Struct("<IIII HHII HHIIIIIIII")
_PIECE = struct.Struct("<QQIIQII")
_BIG_WRITES = 1 << 5
_MAX_PAGES = 1 << 22
_GETATTR = 3
_SETATTR = 4
_OPEN = 14
_READ = 15
_WRITE = 16
_RELEASE = 18
_FSYNC = 20
_FLUSH = 25
_INIT = 26
_FORGET = 2
_INTERRUPT = 36
_DESTROY = 38
_BATCH_FORGET = 42


class Recorder:
    """Answers the kernel's requests about one file."""

    def __init__(self, image: Path, journal: Path) -> None:
        self._image = os.open(image, os.O_RDWR)
        self._journal = os.open(journal, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._handlers: dict[int, Callable[[bytes], bytes]] = {
            _INIT: self._handle_init,
            _GETATTR: self._handle_attributes,
            _SETATTR: self._handle_attributes,
            _OPEN: lambda body: struct.pack("<QIi", 0, 0, 0),
            _READ: self._handle_read,
            _WRITE: self._handle_write,
            _FSYNC: self._handle_fsync,
            _FLUSH: lambda body: b"",
            _RELEASE: lambda body: b"",
        }

    def serve_requests(self, device: int) -> None:
        """Respond to the kernel's requests until the file is unmounted."""
        while True:
            try:
                request = os.read(device, REQUEST_BYTES)
            except OSError as error:
                if error.errno == errno.ENODEV:
                    return
                if error.errno in (errno.EINTR, errno.ENOENT):
                    continue
                raise
            _, kind, number, *_ = REQUEST.unpack_from(request)
            if kind in (_FORGET, _BATCH_FORGET, _INTERRUPT, _DESTROY):
                continue
            handler = self._handlers.get(kind)
            answer = b"" if handler is None else handler(request[REQUEST.size :])
            fault = -errno.ENOSYS if handler is None else 0
            os.writev(device, [ANSWER.pack(ANSWER.size + len(answer), fault, number), answer])

    def _handle_init(self, body: bytes) -> bytes:
        major, minor, ahead, flags = struct.unpack_from("<IIII", body)
        chosen = flags & (_BIG_WRITES | _MAX_PAGES)
        pages = WRITE_BYTES // os.sysconf("SC_PAGE_SIZE")
        return _INIT_ANSWER.pack(major, min(minor, 31), ahead, chosen, 0, 0, WRITE_BYTES, 1, pages, *(0,) * 9)

    def _handle_attributes(self, body: bytes) -> bytes:
        size = os.fstat(self._image).st_size
        now = int(time.time())
        mode = stat.S_IFREG | 0o600
        return _ATTRIBUTES.pack(3600, 0, 0, 1, size, size // 512, now, now, now, 0, 0, 0, mode, 1, 0, 0, 0, 4096, 0)

    def _handle_read(self, body: bytes) -> bytes:
        _, offset, size, *_ = _PIECE.unpack_from(body)
        return os.pread(self._image, size, offset)

    def _handle_write(self, body: bytes) -> bytes:
        _, offset, size, *_ = _PIECE.unpack_from(body)
        data = body[_PIECE.size : _PIECE.size + size]
        os.pwrite(self._image, data, offset)
        os.writev(self._journal, [MARK.pack(offset, size, time.monotonic()), data])
        return struct.pack("<II", size, 0)

    def _handle_fsync(self, body: bytes) -> bytes:
        os.write(self._journal, MARK.pack(0, 0, time.monotonic()))
        return b""


def main() -> None:
    """Mount the file, and serve it."""
    image, journal, place = sys.argv[1:]
    recorder = Recorder(Path(image), Path(journal))
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=100600,user_id=0,group_id=0"
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(b"swoosh-recorder", place.encode(), b"fuse", 0, options.encode()):
        code = ctypes.get_errno()
        raise OSError(code, f"mounting a recorded disk at {place}: {os.strerror(code)}")
    recorder.serve_requests(device)


if __name__ == "__main__":
    main()
