"""Computes the state of one project after an earlier entry, in a process of its own (`python -m
cluster.integrity.earlier_state`).

It begins with the nearest state that is kept (cluster/storage/history.py) and judges the entries after it again. Guards
read only the project itself and what all projects share, so proposals for other projects are left out, and the work
depends little on the number of projects. A restored cluster continues the log of another one, and judges each entry
under the id that was its cluster's.

The node that asks sends frames: the question; the entries that are newer than the kept ones, in lists that end with an
empty one; and the ledger entries of the keys that it is then asked for. Every question waits for the start of this
process, so it imports little.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any

import msgspec

from cluster.integrity.replay import Replay
from cluster.runtime.system import end_with_parent
from cluster.storage import history
from cluster.storage.charts import packaged_chart
from cluster.storage.history import Entry, History, Mark, Part
from swoosh import diff, idempotency, state
from swoosh import entry as log_entry
from swoosh.chart import Chart
from swoosh.entry import BatchItem, FactItem, Item, LogEntry, Note, ProposalItem
from swoosh.errors import ChartError, Corrupt
from swoosh.facts import Known
from swoosh.machine import Applied, Machine, MemorySource
from swoosh.outcome import Accepted, Change
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.reducer import Place
from swoosh.restore import LEFT_OUT, RESTORED
from swoosh.state import Project, Row

TOO_OLD = "it is older than what is kept"
NICENESS = 10
"""This process runs at a lower priority than the node."""


class Continued(msgspec.Struct, frozen=True):
    """A cluster whose state was restored, and the last of its entries in that state."""

    cluster_id: str
    last: int


class Question(msgspec.Struct, frozen=True):
    """Which state is wanted: that of ``project`` after the last entry up to ``upto.index`` that is not stamped later
    than ``upto.stamp_us``.

    With ``since``, an earlier place, the answer also lists what changed after it. It stops early, at an entry with
    which there are ``steps_max`` steps or more.

    ``earlier`` has the clusters that this one was restored from, the latest first.
    """

    directory: str
    cluster_id: str
    project: str
    upto: Mark
    since: Mark | None = None
    steps_max: int = 0
    earlier: tuple[Continued, ...] = ()

    def cluster_at(self, index: int) -> str:
        """The id of the cluster that an entry belongs to."""
        return next((each.cluster_id for each in reversed(self.earlier) if index <= each.last), self.cluster_id)

    def after(self, index: int) -> int:
        """The index of the next entry."""
        return index + (LEFT_OUT if any(index == each.last for each in self.earlier) else 1)


class Step(msgspec.Struct, frozen=True):
    """An accepted transition: who proposed it, and what it changed."""

    index: int
    seq: int
    transition: str
    signer: str
    on_behalf_of: str
    hlc: str
    changes: tuple[Change, ...]


class Earlier(msgspec.Struct, frozen=True, tag=True):
    """A state: its place in the log, and the rows of the project, none if it did not exist. ``steps`` lead to it."""

    at: Mark
    rows: list[Row]
    steps: list[Step]


class NotKept(msgspec.Struct, frozen=True, tag=True):
    """The state cannot be shown."""

    reason: str


Answer = Earlier | NotKept
Key = tuple[str, str]
"""A project and an idempotency key."""
LedgerRow = tuple[str, str, bytes]
"""What the ledger has under a key."""
Judged = tuple[int, int, LogEntry]
"""Index and term of an entry, and what it says about the project that is asked for."""
Event = Judged | Part
"""An entry, or the restore of a cluster, with the part that begins with it."""


class _Named(msgspec.Struct):
    """The members of a proposal that say what it is about."""

    project: str = DEFAULT_PROJECT
    idem_key: str = ""


def main() -> int:
    """Answer one question from standard input, on standard output."""
    end_with_parent()
    os.nice(NICENESS)
    told, answers = history.frames_in(sys.stdin.buffer.read), sys.stdout.buffer
    _say(answers, answer(_read(told, Question), told, answers, packaged_chart()))
    return 0


def answer(question: Question, told: Iterator[bytes], answers: IO[bytes], chart: Chart) -> Answer:
    """The answer to a question. ``told`` has the other frames from the node, and it is asked through ``answers``."""
    try:
        newer = list(_newer(told))  # all of it, whatever the answer: the node could not write to a process that ended
        parts = _parts_from(question)
        if not parts:
            return NotKept(TOO_OLD)
        events, at = _events(question, parts, newer)
        _say(answers, [key for event in events if not isinstance(event, Part) for key in _keys_in_batches(event[2])])
        ledger = _read(told, list[LedgerRow])
        return _judge(question, parts[0], events, at, ledger, chart)
    except FileNotFoundError:
        return NotKept(TOO_OLD)  # it was removed by now
    except (Corrupt, ChartError) as error:
        return NotKept(str(error))


def _parts_from(question: Question) -> list[Part]:
    """The part in which the answer begins, and all later ones."""
    first = question.since or question.upto
    parts = History(Path(question.directory)).parts()
    begun = sum(_reaches(first, part.begin) for part in parts)
    return parts[begun - 1 :] if begun else []


def _reaches(place: Mark, entry: Mark) -> bool:
    """Whether an entry is at or before a place. For a place given as a time, the index is only an upper bound."""
    return entry.index <= place.index and entry.stamp_us <= place.stamp_us


def _events(question: Question, parts: list[Part], newer: list[Entry]) -> tuple[list[Event], Mark]:
    """What happened to the project up to the place that is asked for, and the last entry up to there.

    Raises:
        Corrupt: entries are missing or damaged.
    """
    found, at, about = list[Event](), parts[0].begin, frozenset((question.project, CLUSTER))
    for place, event in _log(question, parts, newer):
        if at.index == question.upto.index:
            break
        if place.index <= at.index:
            continue  # it was sent, and is kept by now
        if place.index != question.after(at.index):
            raise Corrupt(f"entry {question.after(at.index)} is not kept")
        following = Mark(place.index, max(at.stamp_us, place.stamp_us))
        if not _reaches(question.upto, following):
            break
        at = following
        if isinstance(event, Part):
            found.append(event)
        elif event is not None and (items := tuple(_items(event[2].items, about))):
            found.append((*event[:2], event[2]._replace(items=items)))
    else:
        if at.index < question.upto.index:
            raise Corrupt(f"entry {question.after(at.index)} is not kept")
    return found, at


def _log(question: Question, parts: list[Part], newer: list[Entry]) -> Iterator[tuple[Mark, Event | None]]:
    """Every entry with its place. The first entry of a restored cluster is not stored, only the state after it."""
    firsts = [question.after(each.last) for each in question.earlier]
    for part in parts:
        if part.begin.index in firsts:
            yield part.begin, part
        yield from map(_decoded, history.entries_of(part))
    yield from map(_decoded, newer)


def _decoded(entry: Entry) -> tuple[Mark, Judged | None]:
    index, term, data = entry
    if data is None:
        return Mark(index, 0), None
    told = log_entry.decode(data)
    return Mark(index, told.stamp_us), (index, term, told)


def _newer(told: Iterator[bytes]) -> Iterator[Entry]:
    while entries := _read(told, list[Entry]):
        yield from entries


def _items(items: Iterable[Item | Note], about: frozenset[str]) -> Iterator[Item]:
    """Facts, and what is proposed for these projects."""
    for item in items:
        match item:
            case ProposalItem():
                if _named(item).project in about:
                    yield item
            case BatchItem(proposals=proposals):
                chosen = tuple(each for each in proposals if _named(each).project in about)
                if chosen:
                    yield item._replace(proposals=chosen)
            case FactItem():
                yield item
            case _:
                pass  # notes change no project


def _keys_in_batches(entry: LogEntry) -> Iterator[Key]:
    """The keys that may repeat an earlier operation. A proposal alone enters the log only if it changes something, but
    a batch does so as a whole."""
    batches = (item for item in entry.items if isinstance(item, BatchItem))
    for named in (_named(each) for batch in batches for each in batch.proposals):
        yield named.project, named.idem_key


def _named(item: ProposalItem) -> _Named:
    return msgspec.json.decode(item.sent, type=_Named)


def _source(part: Part, project: str, ledger: list[LedgerRow]) -> MemorySource:
    """The state with which a part begins, as far as it matters to a project. ``ledger`` may have later entries too."""
    opening, rows = history.state_of(part, frozenset((project, CLUSTER)))
    source = MemorySource((), opening.position)
    known = ((name, key, idempotency.decode(row)) for name, key, row in ledger)
    earlier = tuple(each for each in known if each[2].index <= opening.position.index)
    facts = tuple(msgspec.json.decode(fact, type=Known) for fact in opening.facts)
    source.commit(Applied(opening.position, rows=tuple(rows), ledger=earlier, facts=facts))
    return source


def _judge(
    question: Question, begin: Part, events: list[Event], at: Mark, ledger: list[LedgerRow], chart: Chart
) -> Earlier:
    """Apply the events to the state in ``begin``. ``at`` is the place that they lead to."""

    def begun(part: Part) -> Replay:
        return Replay(chart, question.cluster_at(part.begin.index), _source(part, question.project, ledger))

    replay, steps = begun(begin), list[Step]()
    for event in events:
        place = event.begin if isinstance(event, Part) else Mark(event[0], event[2].stamp_us)
        is_asked = question.since is not None and not _reaches(question.since, place)
        if isinstance(event, Part):
            before = replay.machine.project(question.project)
            replay = begun(event)
            if is_asked:
                steps += _restored(before, replay.machine.project(question.project), place.index)
        else:
            index, term, entry = event
            if is_asked:
                steps += _steps(replay.machine, Place(index, term, entry.stamp_us), entry, question.project)
            replay.apply(index, term, log_entry.encode(entry))
        if question.since is not None and len(steps) >= question.steps_max:
            at = place
            break
    project = replay.machine.project(question.project)
    return Earlier(at, [] if project is None else list(state.rows_changed(None, project)), steps)


def _steps(machine: Machine, place: Place, entry: LogEntry, project: str) -> Iterator[Step]:
    """What an entry will change in a project."""
    layer = machine.pending.open()
    outcomes = layer.explained([outcome for item in entry.items for outcome in layer.judge(place, item)])
    accepted = (each for each in outcomes if isinstance(each, Accepted) and not each.duplicate)
    for record, outcome in zip((step.record for step in layer.steps), accepted, strict=True):
        if record.project == project:
            who = (record.signer, record.on_behalf_of, record.hlc, outcome.changes or ())
            yield Step(record.index, record.seq, record.transition_name, *who)


def _restored(before: Project | None, after: Project | None, index: int) -> Iterator[Step]:
    """What the restore of a cluster changed in a project. Only ``@cluster`` has a record of it."""
    if before is not None and after is not None and before.seq != after.seq:
        last = after.regions.hlc_last
        moved = tuple(diff.changes(before.regions, after.regions))
        yield Step(index, after.seq, RESTORED, last.signer, "", last.hlc, moved)


def _read(told: Iterator[bytes], kind: Any) -> Any:
    return msgspec.msgpack.decode(next(told), type=kind)


def _say(answers: IO[bytes], value: object) -> None:
    answers.write(history.frame_of(value))
    answers.flush()


if __name__ == "__main__":
    sys.exit(main())
