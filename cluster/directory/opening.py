"""Opens a cluster's directory of either layout, and first completes a change that a crash has interrupted."""

from pathlib import Path
from shlex import quote

from cluster.config import Misconfigured
from cluster.directory.files import SHARED_CONFIG_FILE, finish_change
from cluster.directory.per_node_directory import PerNodeDirectory
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import PlatformName
from cluster.directory.summary import ClusterSummary
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.paths import exists


def open_directory(path: Path) -> PerNodeDirectory | PlatformDirectory:
    """Open the directory ``path``. Raise Misconfigured if it is not a cluster's."""
    try:
        finish_change(path)
        summary = ClusterSummary.read(path)
    except ValueError as error:
        raise Misconfigured(str(error)) from None
    if not summary.platform:
        return PerNodeDirectory(path, summary)
    if summary.platform not in tuple(PlatformName):
        raise Misconfigured(f"{path / NODE_LIST_FILE_NAME}: platform: expected one of {', '.join(PlatformName)}")
    return PlatformDirectory(path, summary)


def open_platform_directory(path: Path) -> PlatformDirectory:
    """Open the directory ``path``. Raise Misconfigured unless its nodes share one configuration."""
    directory = open_directory(path)
    if not isinstance(directory, PlatformDirectory):
        raise Misconfigured(
            f"{path} was made without --for, so each node has its own configuration and store, and does not need this "
            f"command. To move the cluster to a platform, run `swoosh convert {quote(str(path))} --for PLATFORM`"
        )
    return directory


def find_platform_directory(folder: Path) -> PlatformDirectory | None:
    """Open the directory with a shared configuration that ``folder`` is, or is directly in, if there is one."""
    for path in (folder, folder.resolve().parent):
        if exists(path / NODE_LIST_FILE_NAME) and exists(path / SHARED_CONFIG_FILE):
            directory = open_directory(path)
            return directory if isinstance(directory, PlatformDirectory) else None
    return None
