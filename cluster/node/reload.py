"""Reloads the configuration while a node runs: the keys that config/file.py marks as `Live`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import structlog

from cluster import config
from cluster.config import Config
from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch

_log = structlog.get_logger(__name__)


def watch(path: Path, held: Callable[[], Config], reconfigure: Callable[[Config], bool], clock: Clock) -> FileWatch:
    """Watch a configuration file, and the files that it names.

    Args:
        held: what the node runs with.
        reconfigure: uses what was read anew (`Node.reconfigure`). Returns whether anything differs.
    """

    def reload() -> None:
        if reconfigure(config.load(path, held=held())):
            _log.info("changed configuration taken")

    return FileWatch(lambda: (path, *held().used), reload, clock, what="changed configuration")
