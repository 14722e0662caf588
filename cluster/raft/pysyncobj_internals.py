"""Replaces some module globals of PySyncObj, and checks the library's version.

The library has no parameter for its clock, its poller or a journal object, and the message filter needs some of its
private attributes. So this package relies on private names of exactly one release, and refuses any other release at
import. A release that renames an attribute could otherwise switch off a safety rule without an error.

`patch_pysyncobj` also disables pickle, which the library uses for its log, its snapshots and its wire format. If some
code path still calls pickle, the process ends instead of running code from outside.
"""

import _socket
import socket
from collections.abc import Callable

import pysyncobj.serializer as serializer
import pysyncobj.syncobj as library
from pysyncobj.journal import Journal
from pysyncobj.version import VERSION

from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode

PINNED_VERSION = "0.3.17"

if VERSION != PINNED_VERSION:
    raise ImportError(
        f"SWOOSH relies on private names of PySyncObj {PINNED_VERSION}, and found {VERSION}: "
        f"install pysyncobj=={PINNED_VERSION} "
        "(`uv sync --locked`)"
    )

socket.inet_ntop = _socket.inet_ntop  # importing the library replaces it by one that works only on Windows


def patch_pysyncobj(clock: Clock) -> None:
    """Replace PySyncObj's module globals for the journal, poller, clock and pickle.

    The change affects the whole process, so all nodes in one process share one monotonic clock.
    """
    replacements: dict[str, object] = {
        "createJournal": _use_given_journal,
        "createPoller": _NoPoller,
        "PIPE_NOTIFIER_ENABLED": False,
        "monotonicTime": clock.monotonic,
        "pickle": _NoPickle(),
    }
    for name, value in replacements.items():
        setattr(library, name, value)
    vars(serializer)["pickle"] = replacements["pickle"]


def _use_given_journal(journal: Journal) -> Journal:
    """Return ``journal`` unchanged.

    This replaces PySyncObj's journal factory, so that `SyncObjConf.journalFile` can carry a journal object instead of a
    file name.
    """
    return journal


class _NoPoller:
    """Replaces the library's poller. The transport handles all sockets, so there is nothing to poll."""

    def __init__(self, _kind: str) -> None:
        pass

    def poll(self, timeout: float) -> None:
        pass


class _NoPickle:
    """Replaces the library's pickle module. Any use of it is an error, since no code path should reach it."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        exits.exit_fatally(ExitCode.BUG, "the consensus library tried to use pickle", attribute=name)
