"""Contains everything that differs between Linux and macOS. No other module asks which system it runs on.

Each function does its job on both, or says in its docstring what is missing on macOS. docs/start.md#systems warns
users. The code for macOS also runs on Linux, which is how it is tested. psutil and ctypes are imported only where they
are used, because every command loads this module.
"""

import errno
import fcntl
import mmap
import os
import re
import resource
import signal
import sys
import threading
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import IO, Any, NamedTuple

from cluster.runtime.paths import exists

IS_LINUX = sys.platform == "linux"

_PROC = Path("/proc")
_CGROUPS = Path("/sys/fs/cgroup")
_PR_SET_PDEATHSIG = 1
_PR_SET_DUMPABLE = 4
_PARENT_POLL_SECONDS = 0.1
_TCP_TABLE_READ_ATTEMPTS = 3
_TcpEndpoint = tuple[str, int]
_UNSUPPORTED_ERRNOS = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)


# --- time and memory --------------------------------------------------------------------------------------------------


def read_uptime_ns() -> int:
    """Read a clock that never jumps, and keeps counting while the machine sleeps.

    The clock is CLOCK_BOOTTIME on Linux, and CLOCK_MONOTONIC on macOS.
    """
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


def read_boot_id() -> str | None:
    """Return an id that changes whenever the machine starts, or None on macOS."""
    try:
        return (_PROC / "sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return None


def measure_available_memory() -> int:
    """Return the bytes that programs can get without swapping, within the limits of this process's control groups."""
    import psutil

    return min([psutil.virtual_memory().available, *_list_cgroup_free_bytes()])


def _list_cgroup_free_bytes() -> Iterator[int]:
    """Yield the bytes left under each memory limit, such as a container's (cgroup v2).

    Cached files can be evicted, so they count as free.
    """
    with suppress(OSError):
        own = Path((_PROC / "self" / "cgroup").read_text().rpartition("0::/")[2].strip())
        for group in (_CGROUPS / each for each in (own, *own.parents)):
            with suppress(OSError, ValueError):  # it has no limit
                left = int((group / "memory.max").read_text()) - int((group / "memory.current").read_text())
                cached = re.findall(r"(?m)^(?:in)?active_file (\d+)", (group / "memory.stat").read_text())
                yield max(left + sum(map(int, cached)), 0)


class ProcessMemoryUsage(NamedTuple):
    """Holds the bytes of memory that a set of processes uses ``now``, and the sum of their individual peaks."""

    now: int = 0
    peak: int = 0


def measure_process_tree_memory(leaders: Collection[int]) -> dict[int, ProcessMemoryUsage]:
    """Measure the memory of each process tree. ``leaders`` holds the process ids of the trees' session leaders.

    A tree consists of its leader, the leader's session and all descendants. macOS reports no peaks.
    """
    below: dict[int, set[int]] = {}
    for pid, parent, session in _list_process_parents() if leaders else ():
        below.setdefault(session if session in leaders else parent, set()).add(pid)
    found = {}
    for leader in leaders:
        tree = [leader]
        for pid in tree:
            tree += below.pop(pid, set()) - {leader}
        found[leader] = ProcessMemoryUsage(*map(sum, zip(*map(_measure_process_memory, tree), strict=True)))
    return found


def _list_process_parents() -> Iterator[tuple[int, int, int]]:
    """Yield the id, the parent and the session of each process."""
    import psutil

    for pid in filter(None, psutil.pids()):
        with suppress(OSError, psutil.Error):  # it has ended
            yield pid, psutil.Process(pid).ppid(), os.getsid(pid)


def _measure_process_memory(pid: int) -> ProcessMemoryUsage:
    import psutil

    with suppress(OSError, psutil.Error):
        if not IS_LINUX:
            return ProcessMemoryUsage(size := psutil.Process(pid).memory_info().rss, size)
        sizes = dict(re.findall(rb"Vm(RSS|HWM):\s*(\d+) kB", (_PROC / str(pid) / "status").read_bytes()))
        now = int(sizes.get(b"RSS", 0)) << 10
        return ProcessMemoryUsage(now, max(now, int(sizes.get(b"HWM", 0)) << 10))
    return ProcessMemoryUsage()


# --- files ------------------------------------------------------------------------------------------------------------


def sync_to_disk(descriptor: int) -> None:
    """Make the data written to an open file or directory survive a power cut. Failures raise OSError."""
    if not hasattr(fcntl, "F_FULLFSYNC") or not _try_full_fsync(descriptor):
        os.fsync(descriptor)


def flush_drive_cache(path: Path) -> None:
    """Flush the cache of the drive that holds ``path``, after a library has called fsync there. Failures raise OSError.

    On macOS, fsync leaves the data in the drive's cache. On Linux, this function does nothing.
    """
    if hasattr(fcntl, "F_FULLFSYNC"):
        can_sync_durably(path)


def can_sync_durably(path: Path) -> bool:
    """Return whether ``sync_to_disk`` reaches stable storage at ``path``. Failures raise OSError.

    On macOS, the result may be False for a network volume.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return not hasattr(fcntl, "F_FULLFSYNC") or _try_full_fsync(descriptor)
    finally:
        os.close(descriptor)


def _try_full_fsync(descriptor: int) -> bool:
    """Sync a file, and empty the drive's cache.

    Return True on success, and False if the file system does not support such a full sync.
    """
    try:
        fcntl.fcntl(descriptor, vars(fcntl)["F_FULLFSYNC"])
    except OSError as error:
        if error.errno in _UNSUPPORTED_ERRNOS:
            return False
        raise
    return True


def start_disk_writeback(file: IO[str]) -> None:
    """Have Linux begin to write a file to the disk now. macOS has no such request, and writes when it chooses."""
    if hasattr(os, "posix_fadvise"):
        with suppress(OSError, ValueError):  # a stream without a file
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def get_copy_tree_command() -> tuple[str, ...]:
    """Return the start of the command that copies a folder with its links, modes and times.

    The copy shares blocks with the original if the file system supports that.
    """
    return ("cp", "-a", "--reflink=auto") if IS_LINUX else ("cp", "-pRPc")


def punch_hole_in_file(descriptor: int, start: int, end: int) -> bool:
    """Free the disk space between two offsets of a file, which must be multiples of ``mmap.ALLOCATIONGRANULARITY``.

    Return True if the space was freed. Return False on macOS, and on a file system without holes.
    """
    if hasattr(mmap, "MADV_REMOVE"):
        with suppress(OSError, ValueError), mmap.mmap(descriptor, end - start, offset=start) as part:
            part.madvise(mmap.MADV_REMOVE)
            return True
    return False


def raise_open_file_limit_towards(wanted: int) -> int:
    """Raise the limit of open files towards ``wanted``. Return the resulting limit, capped at ``wanted``.

    Lower limits are tried after a refusal, because macOS calls its hard limit infinite, and yet refuses a limit above
    ``kern.maxfilesperproc``.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    most = wanted if hard == resource.RLIM_INFINITY else min(hard, wanted)
    while soft != resource.RLIM_INFINITY and soft < most:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))
            break
        except OSError, ValueError:
            most = max(most // 2, soft)
    return most


# --- network ----------------------------------------------------------------------------------------------------------


def list_hosts_for_bind_test(host: str) -> tuple[str, ...]:
    """Return the addresses to bind in order to learn whether a program listens on ``host``.

    On macOS the wildcard address is included, because with SO_REUSEADDR, macOS lets a single address be bound although
    another program listens on all addresses.
    """
    return (host,) if IS_LINUX else (host, "")


def is_connection_from_other_user(server: tuple[Any, ...], client: tuple[Any, ...]) -> bool:
    """Return whether a loopback connection that this process has accepted comes from another user.

    ``server`` and ``client`` are the addresses of the connection's two ends, each beginning with host and port. A
    connection that the client has closed has no owner any more, and counts as another user's. The result is False if
    the system does not list connections, or if the client is outside this system, as a browser on Windows is for WSL.

    On Linux, root does not count as another user. macOS shows only the user's own connections, so there root counts as
    another user.
    """
    server_end = _normalize_endpoint(*server[:2])
    client_end = _normalize_endpoint(*client[:2])
    if not IS_LINUX:
        return not _is_connection_owned_by_current_user(client_end, server_end)
    rows: dict[tuple[_TcpEndpoint, _TcpEndpoint], _TcpTableRow] = {}
    for _ in range(_TCP_TABLE_READ_ATTEMPTS):  # the table can miss a row if it changes while it is read
        rows = _read_tcp_table(server_end[1])
        if row := rows.get((client_end, server_end)):
            return not row.has_owner or row.user not in (0, os.geteuid())
    own_end = rows.get((server_end, client_end))
    return bool(rows) and not (own_end and own_end.is_established)


class _TcpTableRow(NamedTuple):
    is_established: bool
    has_owner: bool
    """This is false for a closed socket, which Linux lists as root's."""
    user: int


def _normalize_endpoint(host: str | bytes, port: int) -> _TcpEndpoint:
    """Normalize one end of a connection, so that an IPv4 address has the same text whether it belongs to an IPv4 or
    an IPv6 socket.
    """
    address = ip_address(host)
    return str(getattr(address, "ipv4_mapped", None) or address), port


def _read_tcp_table(port: int) -> dict[tuple[_TcpEndpoint, _TcpEndpoint], _TcpTableRow]:
    """Return the TCP sockets that have ``port`` at either end, keyed by their local and their remote end."""

    def parsed(text: str) -> _TcpEndpoint:
        host, _, number = text.partition(":")
        words = (int(host[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(host), 8))
        return _normalize_endpoint(b"".join(words), int(number, 16))

    rows = {}
    for name in ("tcp", "tcp6"):
        with suppress(OSError):
            for line in (_PROC / "net" / name).read_text().splitlines():
                if f":{port:04X} " in line:
                    _, own, remote, state, _, _, _, user, _, inode, *_ = line.split()
                    rows[parsed(own), parsed(remote)] = _TcpTableRow(state == "01", inode != "0", int(user))
    return rows


def _is_connection_owned_by_current_user(own: _TcpEndpoint, remote: _TcpEndpoint) -> bool:
    """Return whether a process of the current user has a TCP socket with the local end ``own`` and the remote end
    ``remote``.
    """
    import psutil

    for process in psutil.process_iter():
        with suppress(OSError, psutil.Error):
            sockets = process.net_connections("tcp") if process.uids().effective == os.geteuid() else []
            if any(
                each.raddr and (_normalize_endpoint(*each.laddr), _normalize_endpoint(*each.raddr)) == (own, remote)
                for each in sockets
            ):
                return True
    return False


# --- processes --------------------------------------------------------------------------------------------------------


class RunningProcess(NamedTuple):
    """Describes a running process by its id, its session and its working directory."""

    pid: int
    session: int
    folder: str


def list_processes() -> Iterator[RunningProcess]:
    """Yield the running processes that this user may inspect.

    ``psutil.process_iter`` would be quicker, but its cache can skip a process whose id was used before.
    """
    import psutil

    for pid in filter(None, psutil.pids()):  # 0 is the kernel, and means "this process" to getsid
        with suppress(OSError, psutil.Error):  # it has ended, or belongs to somebody else
            if folder := psutil.Process(pid).cwd():
                yield RunningProcess(pid, os.getsid(pid), folder)


def read_process_env_variable(pid: int, name: str) -> str | None:
    """Return the value that an environment variable had when a process started.

    Return None if it was not set, or cannot be read.
    """
    import psutil

    try:
        return psutil.Process(pid).environ().get(name)
    except OSError, psutil.Error:
        return None


def exit_when_parent_dies() -> None:
    """Have this process killed when its parent dies.

    On Linux the kernel does that, and on macOS a thread watches the parent.
    """
    if IS_LINUX:
        _call_prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    else:
        threading.Thread(target=_exit_when_orphaned, args=(os.getppid(),), name="parent-watch", daemon=True).start()


def _exit_when_orphaned(parent: int) -> None:
    while os.getppid() == parent != 1:  # launchd, which is process 1, adopts orphans
        time.sleep(_PARENT_POLL_SECONDS)
    os.kill(os.getpid(), signal.SIGKILL)


def forbid_memory_dumps() -> None:
    """On Linux, prevent core dumps of this process from being piped to a program, and keep the user's other processes
    from reading its memory.

    On macOS, do nothing, because it pipes no core dumps and has its own rules for debuggers.
    """
    if IS_LINUX:
        _call_prctl(_PR_SET_DUMPABLE, 0)


def set_idle_priority() -> None:
    """Let this process use only processor time that no other process wants.

    On macOS, give the process the lowest priority instead.
    """
    if hasattr(os, "sched_setscheduler"):
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    else:
        os.nice(19)


def set_thread_niceness(name: str, niceness: int) -> None:
    """Set the niceness of this process's threads whose name begins with ``name``.

    Do nothing on macOS, where threads have no niceness.
    """
    threads = _PROC / "self" / "task"
    for thread in threads.iterdir() if IS_LINUX and exists(threads) else ():
        with suppress(OSError):  # it has just ended
            if (thread / "comm").read_text().startswith(name):
                os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)


def _call_prctl(option: int, value: int) -> None:
    import ctypes

    ctypes.CDLL(None).prctl(option, value, 0, 0, 0)
