"""Defines the marker text that clients write into a project before they erase it, and searches a host for that text."""

from collections.abc import Iterator

from chaos.simulation.node import NodeHost
from cluster.storage.kv import ColumnFamily, KeyValue


def build_marker_text(project: str) -> str:
    """Return a text that only this project has. It is also valid as the id of a task and as an idempotency key."""
    return f"password-of-{project}"


def find_marker_text(host: NodeHost, project: str) -> Iterator[str]:
    """Name each place where a host has a project's marker text: in its store, including the log, or in a snapshot."""
    text = build_marker_text(project).encode()
    yield from (f"the store's {family.value}" for family in _list_families_containing(host.kv, text))
    for index in (manifest.last_applied_index for manifest in host.shelf.list_manifests()):
        yield from (
            f"{family.value} of snapshot {index}"
            for family in _list_families_containing(host.shelf.get_store_copy(index), text)
        )


def _list_families_containing(kv: KeyValue, text: bytes) -> list[ColumnFamily]:
    return [family for family in ColumnFamily if any(text in key or text in value for key, value in kv.iterate(family))]
