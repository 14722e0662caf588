"""The manifest of a snapshot: the log position of a stored state, and the hashes to check it with.

A snapshot is a complete store, and the manifest describes it (Brief §8: full state, ``lastAppliedIndex``,
``lastAppliedHLC``). Always call ``check`` before you use a snapshot: if the state's hash differs from the manifest, the
snapshot is invalid.
"""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh import canonical
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.hlc import HLC, ZERO
from swoosh.machine import Machine

FORMAT = 1


class Manifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """``stamp`` is the newest leader stamp in microseconds; the HLC is the greatest that any project has applied.

    It does not name the node that made it, so all nodes write the same bytes for one log position.
    """

    last_applied_index: int = field(name="lastAppliedIndex")
    term: int
    last_applied_hlc: str = field(name="lastAppliedHLC")
    stamp: int
    cluster_hash: str
    chart_hash: str
    format: int = FORMAT


def describe(machine: Machine, last_hlc: HLC) -> Manifest:
    """The manifest of a machine's current state. ``last_hlc`` is the greatest HLC applied, which its store keeps."""
    return Manifest(
        last_applied_index=machine.position.index,
        term=machine.position.term,
        last_applied_hlc=str(last_hlc),
        stamp=machine.position.stamp_us,
        cluster_hash=machine.cluster_hash,
        chart_hash=machine.registry.cluster.chart.chart_hash,
    )


def encode(manifest: Manifest) -> bytes:
    """Canonical bytes: what is stored and hashed."""
    return canonical.encode(manifest)


def decode(data: bytes) -> Manifest:
    """The manifest of stored bytes.

    Raises:
        Corrupt: not a manifest, or one of a format this build does not read.
    """
    try:
        manifest = msgspec.json.decode(data, type=Manifest)
    except UNREADABLE as error:
        raise Corrupt(f"snapshot manifest does not decode: {error}") from None
    if manifest.format != FORMAT:
        raise Corrupt(f"snapshot of format {manifest.format}; this build reads format {FORMAT}")
    return manifest


def check(manifest: Manifest, machine: Machine) -> None:
    """Check that a state matches its manifest. Loads every project, so that each is verified.

    Raises:
        Corrupt: a project does not hash to its head, or a member of the manifest differs; the text names them all.
    """
    found = describe(machine, _last_hlc(machine))
    claimed, actual = msgspec.to_builtins(manifest), msgspec.to_builtins(found)
    differing = [f"{name} is {actual[name]}, the manifest says {claimed[name]}" for name in claimed
                 if claimed[name] != actual[name]]  # fmt: skip
    if differing:
        raise Corrupt("snapshot: " + "; ".join(differing))


def _last_hlc(machine: Machine) -> HLC:
    held = (machine.project(project_id) for project_id in machine.project_ids())
    return max((HLC.parse(project.regions.hlc_last.hlc) for project in held if project is not None), default=ZERO)
