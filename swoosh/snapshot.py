"""Defines the manifest of a snapshot, which has the log position of a stored state and the hashes to verify it with.

A snapshot is a complete store, and the manifest describes it (Brief §7: full state, ``lastAppliedIndex``,
``lastAppliedHLC``). Always call ``check`` before you use a snapshot: if the state's hash differs from the manifest, the
snapshot is invalid.
"""

import msgspec
from msgspec import field

from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hlc import HLC, ZERO_HLC
from swoosh.machine import Machine

MANIFEST_FORMAT_VERSION = 1


class SnapshotManifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes a snapshot's log position and hashes.

    ``stamp`` is the newest leader time stamp in microseconds, and ``last_applied_hlc`` is the greatest HLC that any
    project has applied. The manifest does not name the node that made it, so all nodes write the same bytes for the
    same log position.
    """

    last_applied_index: int = field(name="lastAppliedIndex")
    term: int
    last_applied_hlc: str = field(name="lastAppliedHLC")
    stamp: int
    cluster_hash: str
    chart_hash: str
    format: int = MANIFEST_FORMAT_VERSION


def build_manifest(machine: Machine, last_hlc: HLC) -> SnapshotManifest:
    """Build the manifest of a machine's current state.

    ``last_hlc`` is the greatest HLC applied, which the machine's store keeps.
    """
    return SnapshotManifest(
        last_applied_index=machine.position.index,
        term=machine.position.term,
        last_applied_hlc=str(last_hlc),
        stamp=machine.position.stamp_us,
        cluster_hash=machine.cluster_hash,
        chart_hash=machine.registry.cluster.chart.chart_hash,
    )


def encode(manifest: SnapshotManifest) -> bytes:
    """Encode a manifest as the canonical bytes that are stored and hashed."""
    return canonical.encode(manifest)


def decode_manifest(data: bytes) -> SnapshotManifest:
    """Decode a manifest from stored bytes.

    Raises:
        CorruptDataError: the bytes are not a manifest, or have a format that this build cannot read.
    """
    try:
        manifest = msgspec.json.decode(data, type=SnapshotManifest)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"snapshot manifest does not decode: {error}") from None
    if manifest.format != MANIFEST_FORMAT_VERSION:
        raise CorruptDataError(
            f"snapshot of format {manifest.format}; this build reads format {MANIFEST_FORMAT_VERSION}"
        )
    return manifest


def check(manifest: SnapshotManifest, machine: Machine) -> None:
    """Check that the state in ``machine`` matches a snapshot's ``manifest``.

    Load every project, so that each project's hash is verified too.

    Raises:
        CorruptDataError: a project's hash differs from its head row, or fields of the manifest differ from the state.
            The message names all differing fields.
    """
    found = build_manifest(machine, _find_greatest_hlc(machine))
    claimed = msgspec.to_builtins(manifest)
    actual = msgspec.to_builtins(found)
    differing = [f"{name} is {actual[name]}, the manifest says {claimed[name]}" for name in claimed
                 if claimed[name] != actual[name]]  # fmt: skip
    if differing:
        raise CorruptDataError("snapshot: " + "; ".join(differing))


def _find_greatest_hlc(machine: Machine) -> HLC:
    greatest = ZERO_HLC
    for project in filter(None, map(machine.project, machine.project_ids())):
        greatest = max(greatest, HLC.parse(project.regions.hlc_last.hlc))
        machine.cache.trim()
    return greatest
