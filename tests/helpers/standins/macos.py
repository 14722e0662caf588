"""Hides from a process what macOS lacks, so that the code for macOS runs here."""

import fcntl
import mmap
import os
import time
from pathlib import Path

from cluster.runtime import system

F_FULLFSYNC = 51
LINUX_ONLY = {
    time: ("CLOCK_BOOTTIME",),
    mmap: ("MADV_REMOVE",),
    os: ("fdatasync", "pidfd_open", "pipe2", "posix_fadvise", "posix_fallocate", "sched_getaffinity", "sched_param",
         "sched_setscheduler", "waitid", "O_DIRECT", "O_PATH", "O_TMPFILE", "SCHED_IDLE"),
}  # fmt: skip


def pretend(set_attribute=setattr, delete_attribute=delattr, full_sync=os.fsync):
    """Change this process. ``full_sync`` stands in for F_FULLFSYNC. A test passes the methods of its monkeypatch."""
    real = fcntl.fcntl
    for module, names in LINUX_ONLY.items():
        for name in filter(vars(module).__contains__, names):
            delete_attribute(module, name)
    set_attribute(os, "process_cpu_count", os.cpu_count)  # as Python does where it has no sched_getaffinity
    set_attribute(system, "IS_LINUX", False)
    set_attribute(system, "_PROC", Path(os.devnull))
    set_attribute(system, "_call_prctl", None)
    set_attribute(fcntl, "F_FULLFSYNC", F_FULLFSYNC)
    set_attribute(fcntl, "fcntl", lambda file, *more: full_sync(file) if more == (F_FULLFSYNC,) else real(file, *more))


def variables(folder):
    """The environment in which every Python program does that at its start. ``folder`` gets a file."""
    (folder / "sitecustomize.py").write_text(f"import runpy\nrunpy.run_path({__file__!r})['pretend']()\n")
    return {"PYTHONPATH": str(folder)}
