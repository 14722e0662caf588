"""Remembers in a cluster's directory with which stores the cluster has begun, so that it does not begin twice."""

import msgspec

from cluster.config import Misconfigured
from cluster.directory.platform_directory import PlatformDirectory
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists
from cluster.storage.bootstrap import Bootstrap
from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

BOOTSTRAP_FILE_NAME = "bootstrap.json"


def read_recorded_bootstrap(directory: PlatformDirectory) -> Bootstrap | None:
    """Return the bootstrap of the directory's cluster, if one was begun. That from before a restore does not count."""
    if not exists(path := directory.path / BOOTSTRAP_FILE_NAME):
        return None
    try:
        recorded = msgspec.json.decode(path.read_bytes(), type=Bootstrap)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Misconfigured(f"{path} is damaged: {error}. Take it from another copy of the directory") from None
    return recorded if recorded.cluster_id == directory.cluster_id else None


def record_bootstrap(directory: PlatformDirectory, bootstrap: Bootstrap) -> None:
    """Store ``bootstrap`` durably."""
    with replace_file_atomically(directory.path / BOOTSTRAP_FILE_NAME) as draft:
        draft.write_bytes(canonical.encode(bootstrap))
