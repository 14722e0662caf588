"""`swoosh target rebuild`: records a person's request and answers. A merger then rebuilds and checks the target."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.following.comparison import Comparer
from cluster.agents.following.policy import texts
from cluster.agents.following.policy.work import Work
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.merging.problems import full_text
from cluster.agents.policy.merging.target import TARGET, Target
from cluster.agents.policy.refusals import why_not
from cluster.agents.policy.text import listed, one_line
from cluster.agents.steps import is_refused_by
from swoosh import limits
from swoosh.client import Accepted, Board
from swoosh.state import RebuildAnswer, RebuildChoice, TaskRules

_TRIES = 5


class Requested(NamedTuple):
    """The work that was ``answered`` for, and that which is still ``in_doubt``."""

    target: Target
    answered: Sequence[Work]
    in_doubt: Sequence[Work]


async def request_rebuild(
    board: Board, repository: MergeRepository, choice: RebuildChoice | None, names: Sequence[str] = ()
) -> Requested:
    """Ask for a rebuild, with ``choice`` for the named tasks or commits, or else for all work that is in doubt.

    Raises:
        ValueError: nothing was recorded; the text says what to do.
        RepositoryError: git failed.
    """
    target, untaken, in_doubt = await _read(board, repository)
    if choice is None and in_doubt:
        raise ValueError(full_text(texts.in_doubt(target, in_doubt)))
    chosen = _chosen(choice, names, untaken, in_doubt) if choice else []
    if choice is RebuildChoice.REDO:
        await _check_not_removed(board, chosen)
    answers = [RebuildAnswer(each.id, choice, each.task or "") for each in chosen if choice]
    for start in range(0, len(answers) or 1, limits.LOCATIONS_MAX):
        await _record(board, answers[start : start + limits.LOCATIONS_MAX])
    return Requested(target, chosen, (await _read(board, repository))[2] if chosen else [])


async def read_target(repository: MergeRepository, rules: TaskRules) -> Target:
    """Both branches.

    Raises:
        ValueError: one is missing.
    """
    branch = rules.target or TARGET
    tips = await repository.tips(branch, *filter(None, [rules.base]))
    if missing := [name or "for agents to begin on" for name in (branch, rules.base) if name not in tips]:
        raise ValueError(
            f"{repository.location} has no branch {missing[0]}; run `swoosh up` in the project's repository"
        )
    return Target(branch, tips[branch], tips[rules.base], rules)


async def _read(board: Board, repository: MergeRepository) -> tuple[Target, Sequence[Work], list[Work]]:
    """The branches, the work that is not taken, and that which is in doubt."""
    seen, queue = await board.read_with_queue()
    if seen.rules.delivery or seen.rules.base == (seen.rules.target or TARGET):
        raise ValueError(f"this project's work goes straight into {seen.rules.base}, so there is nothing to rebuild")
    target = await read_target(repository, seen.rules)
    comparer = Comparer(repository, seen, queue, target)
    untaken = (await comparer.compare()).untaken
    return target, untaken, [each for each in untaken if each.doubt] or (await comparer.replay(untaken)).conflicts


def _chosen(
    choice: RebuildChoice, names: Sequence[str], untaken: Sequence[Work], in_doubt: Sequence[Work]
) -> list[Work]:
    known = {each.id: each for each in (*untaken, *in_doubt)}.values()
    if unknown := [one_line(name) for name in names if name not in map(texts.name_of, known)]:
        left = f"that is {texts.names_of(untaken)}" if untaken else "there is none"
        raise ValueError(f"{listed(unknown)} is not among the merged work that you have not taken; {left}")
    chosen = [each for each in known if texts.name_of(each) in names] if names else list(in_doubt)
    if not chosen:
        raise ValueError(f"no work is in doubt; name the tasks that you mean: {texts.REBUILD} --{choice} TASK")
    for each in chosen if choice is RebuildChoice.KEEP else ():
        if each.doubt and not each.doubt.can_be_kept:
            raise ValueError(
                f"{texts.name_of(each)} cannot be kept: {each.doubt.reason}. Use --taken, --redo or --drop"
            )
    return chosen


async def _check_not_removed(board: Board, work: Sequence[Work]) -> None:
    tasks = (await board.read()).tasks
    if removed := [each.task for each in work if each.task in tasks and tasks[each.task].removed]:
        raise ValueError(
            f"no agent can do {listed(removed)} again, because the text was removed after the retention period. Use "
            "--keep, --taken or --drop for that work, and add a new task if you still want it"
        )


async def _record(board: Board, answers: Sequence[RebuildAnswer]) -> None:
    """Answers name their commits, so they stay right whatever a merger has recorded meanwhile."""
    for tries_left in reversed(range(_TRIES)):
        outcome = await board.request_rebuild((await board.read_with_queue())[1], answers)
        if isinstance(outcome, Accepted):
            return
        if not (tries_left and is_refused_by(outcome, "following_unchanged")):
            raise ValueError(why_not(outcome))
