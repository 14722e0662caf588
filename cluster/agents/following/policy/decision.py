"""What a merger does when the user's branch has changed.

the branch has only gained commits        they are merged into the target
some of them have taken work              the target moves forwards, to the branch plus the other work
the branch has lost commits               the target is rebuilt: the branch plus the work that is not taken
it is unclear whether work is wanted      the target stays, and a person is asked
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from cluster.agents.following.policy.taken_work import Found
from cluster.agents.following.policy.work import Doubt, Histories, Work, taken_records
from cluster.agents.policy.commits.model import Change, FileEdit
from swoosh.client.tasks import WorkLocation
from swoosh.state import BoardTask, Following, RebuildChoice


@dataclass(frozen=True, slots=True)
class Comparison:
    """How the target relates to the user's branch.

    Attributes:
        untaken: the changes that the branch lacks, in order, without those that a person has declined.
        settled: other work that no commit of the user is known to have: it is empty, or a person calls it taken.
        located: copies of work in the user's commits that the log does not know yet.
        removed: see ``Histories.removed``.
        is_outdated: the target has history that the user has removed, or lacks work that they may want back.
        has_copies: the user's new commits have work of the target without its history.
        is_ahead: the target has commits that the branch lacks.
        is_behind: the branch has commits that the target lacks.
    """

    untaken: tuple[Work, ...] = ()
    settled: tuple[Work, ...] = ()
    located: tuple[WorkLocation, ...] = ()
    removed: tuple[str, ...] = ()
    is_outdated: bool = False
    has_copies: bool = False
    is_ahead: bool = False
    is_behind: bool = False


def compare(
    histories: Histories,
    work: Sequence[Work],
    found: Found,
    edits: Mapping[Change, frozenset[FileEdit]],
    tasks: Mapping[str, BoardTask],
    following: Following,
) -> Comparison:
    """Sort the open ``work`` by what was ``found`` in the user's commits, and by a person's answers."""
    answers = {each.commit: each.choice for each in following.answers}
    untaken, settled = [], []
    for each in work:
        answer = answers.get(each.id)
        if each.id in found.taken or answer in (RebuildChoice.REDO, RebuildChoice.DROP):
            continue
        if answer == RebuildChoice.TAKEN or (each.change and not edits[each.change]):
            settled.append(each)
        elif answer == RebuildChoice.KEEP and each.change:
            untaken.append(replace(each, doubt=None))
        else:
            untaken.append(replace(each, doubt=Doubt.PARTLY_TAKEN) if each.id in found.partly else each)
    located = [
        WorkLocation(x.task, x.id, found.taken[x.id])
        for x in work
        if x.task and x.task in tasks and x.id in found.taken
    ]
    copies = {*found.taken.values(), *(record.commit for _, record in taken_records(tasks))}
    return Comparison(
        untaken=tuple(untaken),
        settled=tuple(settled),
        located=tuple(located),
        removed=tuple(histories.removed),
        is_outdated=bool(histories.removed) or any(each.was_in for each in untaken),
        has_copies=any(each.id in copies for each in histories.theirs),
        is_ahead=bool(histories.ours),
        is_behind=bool(histories.theirs),
    )


@dataclass(frozen=True, slots=True)
class Stay:
    """The target has all of the user's commits, and none that they have removed."""


@dataclass(frozen=True, slots=True)
class FastForward:
    """Move the target to the user's newest commit."""


@dataclass(frozen=True, slots=True)
class Merge:
    """Merge the user's newest commit into the target."""


@dataclass(frozen=True, slots=True)
class MergeCopies:
    """Make a merge commit whose files are the user's, with ``work`` applied. Git's own merge would not know that they
    have the other work, and would undo their corrections to it or find a conflict."""

    work: tuple[Work, ...]


@dataclass(frozen=True, slots=True)
class Rebuild:
    """Replace the target with the user's newest commit, plus ``work``."""

    work: tuple[Work, ...]


@dataclass(frozen=True, slots=True)
class AwaitRequest:
    """The target must be rebuilt, but other people use it too."""


@dataclass(frozen=True, slots=True)
class Ask:
    """A person must say what becomes of ``work``."""

    work: tuple[Work, ...]


Decision = Stay | FastForward | Merge | MergeCopies | Rebuild | AwaitRequest | Ask


def decide(comparison: Comparison, *, is_shared: bool, is_requested: bool) -> Decision:
    """The next step. A target that ``is_shared`` is rebuilt only if a person has requested that."""
    if in_doubt := tuple(each for each in comparison.untaken if each.doubt):
        return Ask(in_doubt)
    if is_requested:
        return Rebuild(comparison.untaken)
    if comparison.is_outdated:
        return AwaitRequest() if is_shared else Rebuild(comparison.untaken)
    if not comparison.is_behind:
        return Stay()
    if not comparison.is_ahead:
        return FastForward()
    return MergeCopies(comparison.untaken) if comparison.has_copies else Merge()
