"""Reloads the configuration keys that config/file.py marks as `Live` while a node runs."""

from collections.abc import Callable
from pathlib import Path

import structlog

from cluster.config import NodeConfig
from cluster.config.node import build_reloaded_config
from cluster.config.reader import list_keys_needing_restart, read_config_file
from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch

_log = structlog.get_logger(__name__)


def create_config_file_watch(
    path: Path,
    current_config: Callable[[], NodeConfig],
    reconfigure: Callable[[NodeConfig], bool],
    clock: Clock,
    report_restart_keys: Callable[[list[str]], None] = lambda keys: None,
) -> FileWatch:
    """Create a watch that reloads the configuration when its files change.

    The watch covers the file at ``path`` and the files named in it.

    ``current_config`` returns the configuration that the node runs with. ``reconfigure`` applies a reloaded
    configuration (`Node.apply_reloaded_config`), and returns whether it differs from the previous configuration.
    After each reload, ``report_restart_keys`` gets the changed keys that need a restart.
    """

    def reload() -> None:
        written = read_config_file(path, None)
        if reconfigure(build_reloaded_config(current_config(), written, path.absolute().parent)):
            _log.info("changed configuration taken")
        if keys := list_keys_needing_restart(current_config().file, written.file):
            _log.warning("configuration", notice=f"restart this node to apply the change of {', '.join(keys)}")
        report_restart_keys(keys)

    return FileWatch(lambda: (path, *current_config().used), reload, clock, what="changed configuration")
