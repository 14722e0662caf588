"""Keeps ``apply`` from installing an older release by accident, one that cannot open the nodes' stores, or one
that would refuse requests because the last upgrade was never activated.

A store can be opened by each release that has the active statechart. The nodes say which releases they run, and which
statechart is active. For the time in which they are down, the directory remembers the release that was last installed.

revisions.py refuses an older release on the workstation.
"""

from collections.abc import Callable
from shlex import quote
from typing import NamedTuple

import msgspec

from cluster.common.versions import parse_version
from cluster.config import Misconfigured, packaged_chart
from cluster.directory.files import write_files
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import Release
from cluster.runtime.paths import exists
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

RELEASE_FILE = "release.json"
_RESTORE_ADVICE = "To go back all the same, restore a backup from before the activation, with that release"


class RunningNodes(NamedTuple):
    """Holds what the nodes that have a store and answer say about themselves."""

    versions: tuple[str, ...]
    chart_hashes: tuple[str, ...]
    """Lists their active statecharts."""
    are_majority: bool
    missed_activation: str | None = None
    """Says what to do if all members run the last release, but have not activated its statechart."""


class _Record(msgspec.Struct, frozen=True, omit_defaults=True):
    cluster_id: str
    version: str | None = None
    is_downgrade_allowed: bool = False


def accept_release(directory: PlatformDirectory, release: Release, ask_nodes: Callable[[], RunningNodes]) -> None:
    """Record that ``release`` is about to be installed. Raise Misconfigured if it must not be."""
    first = packaged_chart().find_by_hash(directory.load_genesis().chart_hash)
    if first and int(first.version) > release.statechart:
        raise Misconfigured(
            f"SWOOSH {release.version} cannot open the stores, because this cluster began with statechart "
            f"{first.version}. Nothing was applied. Name a newer release in {directory.settings_path}"
        )
    record = _read_record(directory)
    if record.version == release.version and not record.is_downgrade_allowed:
        return
    nodes = ask_nodes()
    versions = nodes.versions if nodes.are_majority else (*nodes.versions, record.version or "")
    newest = max(versions, key=parse_version)
    if nodes.missed_activation and parse_version(release.version)[:2] > parse_version(newest)[:2]:
        raise Misconfigured(f"{nodes.missed_activation}. Nothing was applied")
    if parse_version(release.version) < parse_version(newest):
        refusal = f"apply would replace SWOOSH {newest} with the older {release.version}, so nothing was applied"
        _require_statechart(nodes, release.statechart, refusal)
        if not record.is_downgrade_allowed:
            raise Misconfigured(
                f"{refusal}. Name the right release in {directory.settings_path}. If you mean to go back, first run "
                f"`swoosh prepare {quote(str(directory.path.absolute()))} --allow-downgrade`"
            )
    _write_record(directory, msgspec.structs.replace(record, version=release.version))


def allow_downgrade(directory: PlatformDirectory, nodes: RunningNodes) -> None:
    """Let the next ``apply`` install an older release. Raise Misconfigured if this release's statechart is active."""
    _require_statechart(nodes, int(packaged_chart().version) - 1, "the cluster cannot go back to an older release")
    _write_record(directory, msgspec.structs.replace(_read_record(directory), is_downgrade_allowed=True))


def end_downgrade(directory: PlatformDirectory) -> None:
    """Take back the permission of `allow_downgrade`, once an ``apply`` has finished."""
    if (record := _read_record(directory)).is_downgrade_allowed:
        _write_record(directory, msgspec.structs.replace(record, is_downgrade_allowed=False))


def _require_statechart(nodes: RunningNodes, newest: int, refusal: str) -> None:
    """Raise Misconfigured unless the active statechart is known to have a version of at most ``newest``."""
    for chart in map(packaged_chart().find_by_hash, nodes.chart_hashes):
        if chart is None or int(chart.version) > newest:
            active = f"Statechart {chart.version}" if chart else "A newer statechart"
            raise Misconfigured(
                f"{refusal}. {active} is active, so the older release could not open the stores. {_RESTORE_ADVICE}"
            )
    if not nodes.are_majority:
        raise Misconfigured(
            f"{refusal}. Most nodes do not answer, so it is unknown whether the older release could open their stores. "
            "Start them with the release that they have, and check that `swoosh status` reaches them"
        )


def _read_record(directory: PlatformDirectory) -> _Record:
    """Read the record of the directory's cluster. That from before a restore does not count."""
    path = directory.path / RELEASE_FILE
    try:
        record = msgspec.json.decode(path.read_bytes(), type=_Record) if exists(path) else None
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Misconfigured(f"{path} is damaged ({error}); delete it, and apply again") from None
    return record if record and record.cluster_id == directory.cluster_id else _Record(directory.cluster_id)


def _write_record(directory: PlatformDirectory, record: _Record) -> None:
    write_files(directory.path, {RELEASE_FILE: msgspec.json.encode(record)})
