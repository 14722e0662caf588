"""Remembers the directories that `swoosh init` has made, so that their owner's commands read without --key.

A key that is found here only reads, and only at the addresses that its directory lists. To sign, the user must name it.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

from cluster.cli.common.known_clusters import normalize_endpoint_for_comparison
from cluster.local_cluster.home import get_user_cache_folder
from cluster.runtime.paths import exists
from swoosh.client import Key
from swoosh.client.tokens import KeyTokens, SignedToken
from swoosh.client.transport import CLUSTER_HEADER, HttpReply


def remember_directory(path: Path, cluster_id: str) -> None:
    """Record where the directory of a cluster is, and forget the directories that are gone."""
    with suppress(OSError):  # if the cache cannot be written, commands need --cluster
        for link in _list_links():
            if not exists(link):
                link.unlink()
        _get_folder().mkdir(parents=True, exist_ok=True)
        (_get_folder() / cluster_id).symlink_to(path.resolve())


class CommandTokens(KeyTokens):
    """Makes tokens from a command's key, or else from the admin's key in the directory of the cluster that asks."""

    def __init__(self, load_key: Callable[[], Key | None], list_endpoints: Callable[[], Collection[str]]) -> None:
        super().__init__(lambda: load_key() or _load_admin_key(self._responder, list_endpoints()))
        self._responder: str | None = None

    def answer(self, reply: HttpReply, cluster_id: str | None = None) -> SignedToken | None:
        self._responder = reply.headers.get(CLUSTER_HEADER)
        return super().answer(reply, cluster_id)


def _load_admin_key(cluster_id: str | None, endpoints: Collection[str]) -> Key | None:
    from cluster.directory.summary import ADMIN_KEY_FILE, ClusterSummary

    asked = set(map(normalize_endpoint_for_comparison, endpoints))
    with suppress(OSError, ValueError):
        for path in (link for link in _list_links() if link.name == cluster_id):
            listed = {normalize_endpoint_for_comparison(row.http) for row in ClusterSummary.read(path).nodes}
            if asked and asked <= listed:
                return Key.load(path / ADMIN_KEY_FILE)
    return None


def _list_links() -> list[Path]:
    return list(_get_folder().iterdir()) if exists(_get_folder()) else []


def _get_folder() -> Path:
    return get_user_cache_folder() / "directories"
