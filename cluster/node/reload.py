"""Reloads the configuration keys that config/file.py marks as `Live` while a node runs."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import structlog

from cluster import config
from cluster.config import NodeConfig
from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch

_log = structlog.get_logger(__name__)


def watch_config(
    path: Path, current_config: Callable[[], NodeConfig], reconfigure: Callable[[NodeConfig], bool], clock: Clock
) -> FileWatch:
    """Create a watch that reloads the configuration when the file at ``path``, or a file that it names, changes.

    ``current_config`` returns the configuration that the node runs with. ``reconfigure`` applies a reloaded
    configuration (`Node.reconfigure`), and returns whether it differs from the previous configuration.
    """

    def reload() -> None:
        if reconfigure(config.load_config(path, held=current_config())):
            _log.info("changed configuration taken")

    return FileWatch(lambda: (path, *current_config().used), reload, clock, what="changed configuration")
