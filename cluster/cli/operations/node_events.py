"""Opens a node's history of events for the commands that work on its data directory."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster.config import NodeConfig
from cluster.events.file import EVENTS_FILE_NAME, DiskEventFile
from cluster.events.history import EventHistory, read_owner
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.runtime.paths import exists
from cluster.runtime.system import read_boot_id
from cluster.security import owners
from cluster.shhh.process_scanner import PROCESS_SCANNER
from cluster.shhh.scanner import Scanner
from cluster.storage.kv import is_store_open_elsewhere
from cluster.storage.snapshot_install import find_current_store_path
from swoosh.errors import CorruptDataError


def load_event_history(settings: NodeConfig, clock: Clock) -> EventHistory:
    """Read the node's events. Only one process at a time may add to them."""
    file = DiskEventFile(settings.data_dir / EVENTS_FILE_NAME)
    events = EventHistory(file, clock, cluster=settings.cluster_id, node=settings.node_id, boot=read_boot_id())
    events.redact = Scanner(settings.policy).redact_text
    return events


def record_while_stopped(data_dir: Path, clock: Clock, record: Callable[[EventHistory], None]) -> None:
    """Let ``record`` add to the events of a stopped node, if its disk allows that. No configuration is needed.

    No history is begun here, because the directory may be the mount point of a missing disk.
    """
    path = data_dir / EVENTS_FILE_NAME
    with suppress(OSError, CorruptDataError, exits.FatalExit), exits.raise_instead_of_exiting():
        if not exists(path) or is_store_open_elsewhere(find_current_store_path(data_dir)):
            return
        file = DiskEventFile(path)
        owner = read_owner(file)
        if owner is None:
            file.close()
            return
        cluster, node = owner
        events = EventHistory(file, clock, cluster=cluster, node=node, boot=read_boot_id())
        events.redact = PROCESS_SCANNER.scanner.redact_text
        record(events)
        events.close_without_run()
        owners.chown_to_directory_owner([path], data_dir)


def record_failed_starts_in(data_dir: Path, clock: Clock) -> None:
    """From now on, record a fatal exit as a failed start of the node in ``data_dir``."""

    def record(code: ExitCode | None, reason: str) -> None:
        if code is not None:
            record_while_stopped(data_dir, clock, partial(EventHistory.record_failed_start, code=code, reason=reason))

    exits.set_exit_recorder(record)
