"""Defines a generated log with its recorded results, and replays it to find differences.

The released commit and the working tree both run this file, so it may use only what both have.
"""

import lzma
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from hashlib import blake2b
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from msgspec.structs import replace

import swoosh
from chaos.workload.solo import TERM, Solo
from swoosh import limits
from swoosh.chart import Chart, load_chart
from swoosh.inputs import Inputs
from swoosh.machine import Applied
from swoosh.outcome import Refused

SAMPLE = Path(__file__).with_name("sample.msgpack.xz")
_DIGEST_BYTES = 4


class Setup(msgspec.Struct, frozen=True):
    """Describes the cluster in which a log begins. With ``small_limits``, even a short log reaches them."""

    seed: int
    chart_version: int
    nodes: int
    settings: dict[str, Any]
    small_limits: dict[str, int]


class Result(msgspec.Struct, frozen=True, array_like=True):
    """Describes what an entry has led to.

    ``digest`` covers its outcomes, its records and the stored state with its hashes, but not the wording of a refusal,
    which a release may improve. ``outcomes`` is the whole answer as JSON. The sample leaves it out.
    """

    digest: bytes
    outcomes: str | None = None


class Log(msgspec.Struct, frozen=True):
    """Holds the entries of a log, and the result of each."""

    setup: Setup
    entries: list[bytes]
    results: list[Result]


class Difference(msgspec.Struct, frozen=True):
    """Describes an entry whose result is not the recorded one."""

    seed: int
    index: int
    entry: bytes
    recorded: Result
    found: Result

    def __str__(self) -> str:
        is_wording = self.recorded.digest == self.found.digest
        what = "the wording of a refusal differs" if is_wording else "the outcome, the records or the state differ"
        return (
            f"seed {self.seed}, entry {self.index}: {what}\n  entry: {self.entry!r}\n"
            f"  recorded: {self.recorded.outcomes or '(only a digest)'}\n  found: {self.found.outcomes}"
        )


@cache
def released_charts() -> dict[int, Chart]:
    """Return the released statecharts by version. Each knows the others, so that a log can change between them."""
    paths = sorted(Path(swoosh.__file__).with_name("charts").glob("*.yaml"))
    charts = [load_chart(path.read_text(encoding="utf-8")) for path in paths]
    return {int(chart.version): chart._replace(others=tuple(charts)) for chart in charts}


def _iter_subclasses(base: type) -> Iterator[type]:
    for each in base.__subclasses__():
        yield each
        yield from _iter_subclasses(each)


@contextmanager
def limits_of(setup: Setup) -> Iterator[None]:
    """Put the log's small limits in the place of the real ones. The types of inputs keep the real ones."""
    for kind in _iter_subclasses(Inputs):
        msgspec.json.Decoder(kind)  # msgspec reads the limits in a type when it first uses the type, and keeps them
    with ExitStack() as stack:
        for name, value in setup.small_limits.items():
            stack.enter_context(patch.object(limits, name, value))
        yield


def result_of(applied: Applied) -> Result:
    """Return the result of an entry that has just been applied."""
    decided = (
        [_without_wording(each) if isinstance(each, Refused) else each for each in applied.outcomes],
        [data for _, data in (*applied.records, *applied.decisions)],
        sorted(applied.rows),
    )
    digest = blake2b(msgspec.msgpack.encode(decided), digest_size=_DIGEST_BYTES).digest()
    return Result(digest, msgspec.json.encode(applied.outcomes).decode())


def _without_wording(refusal: Refused) -> tuple[object, ...]:
    guards = [each if each.ok else replace(each, reasons=()) for each in refusal.guard_outcomes]
    return refusal.code, refusal.failing_guard, refusal.head, guards


def first_difference(log: Log) -> Difference | None:
    """Apply the log's entries to a new machine. Return the first whose result is not the recorded one, if any."""
    setup = log.setup
    solo = Solo(released_charts()[setup.chart_version], nodes=setup.nodes, settings=setup.settings)
    with limits_of(setup):
        for index, (entry, recorded) in enumerate(zip(log.entries, log.results, strict=True), start=2):
            found = result_of(solo.feed(index, TERM, entry))
            if found.digest != recorded.digest or recorded.outcomes not in (None, found.outcomes):
                return Difference(setup.seed, index, entry, recorded, found)
    return None


def read_logs(path: Path) -> list[Log]:
    """Read the logs that ``write_logs`` has written."""
    return msgspec.msgpack.decode(lzma.decompress(path.read_bytes()), type=list[Log])


def write_logs(path: Path, logs: list[Log], *, compression: int = 0) -> None:
    """Write logs to a compressed file."""
    path.write_bytes(lzma.compress(msgspec.msgpack.encode(logs), preset=compression))
