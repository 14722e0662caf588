"""Implements `swoosh target rebuild`, which records a person's request for a rebuild and their choices about work in
doubt.

A merger then rebuilds and checks the target branch.
"""

from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.following.comparison import BranchComparer
from cluster.agents.following.policy import texts
from cluster.agents.following.policy.work import TargetChange
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.merging.problems import format_full_warning
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, TargetBranchState
from cluster.agents.steps import is_refused_by_guard
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import format_name_list, to_one_line
from swoosh import limits
from swoosh.client import Accepted, Board
from swoosh.state import RebuildAnswer, RebuildChoice, TaskRules

_RECORD_ATTEMPTS_MAX = 5


class RebuildRequestResult(NamedTuple):
    """Holds the result of `swoosh target rebuild`.

    ``answered`` lists the changes for which the user's choice was recorded. ``in_doubt`` lists the changes that still
    need a choice.
    """

    target: TargetBranchState
    answered: Sequence[TargetChange]
    in_doubt: Sequence[TargetChange]


async def request_target_rebuild(
    board: Board, repository: MergeRepository, choice: RebuildChoice | None, names: Sequence[str] = ()
) -> RebuildRequestResult:
    """Request a rebuild, and record ``choice`` for the named tasks or commits, or else for all work in doubt.

    Raises:
        ValueError: nothing was recorded. The message says what to do.
        RepositoryError: git failed.
    """
    target, untaken, in_doubt = await _read_untaken_work(board, repository)
    if choice is None and in_doubt:
        raise ValueError(format_full_warning(texts.build_unclear_work_warning(target, in_doubt)))
    chosen = _select_work_for_choice(choice, names, untaken, in_doubt) if choice else []
    if choice is RebuildChoice.REDO:
        await _raise_if_task_text_expired(board, chosen)
    answers = [RebuildAnswer(each.id, choice, each.task or "") for each in chosen if choice]
    for start in range(0, len(answers) or 1, limits.LOCATIONS_MAX):
        await _record_rebuild_request(board, answers[start : start + limits.LOCATIONS_MAX])
    return RebuildRequestResult(target, chosen, (await _read_untaken_work(board, repository))[2] if chosen else [])


async def read_target_branch_state(repository: MergeRepository, rules: TaskRules) -> TargetBranchState:
    """Read the newest commits of the target and of the base branch.

    Raises:
        ValueError: one of the branches is missing.
    """
    branch = rules.target or DEFAULT_TARGET_BRANCH
    tips = await repository.read_branch_tips(branch, *filter(None, [rules.base]))
    if missing := [name or "for agents to begin on" for name in (branch, rules.base) if name not in tips]:
        raise ValueError(
            f"{repository.branch_location} has no branch {missing[0]}; run `swoosh up` in the project's repository"
        )
    return TargetBranchState(branch, tips[branch], tips[rules.base], rules)


async def _read_untaken_work(
    board: Board, repository: MergeRepository
) -> tuple[TargetBranchState, Sequence[TargetChange], list[TargetChange]]:
    """Return the state of the target and base branches, the merged work that the user has not taken, and the work
    that needs the user's decision.
    """
    current, queue = await board.read_with_queue()
    if current.rules.delivery or current.rules.base == (current.rules.target or DEFAULT_TARGET_BRANCH):
        raise ValueError(f"this project's work goes straight into {current.rules.base}, so there is nothing to rebuild")
    target = await read_target_branch_state(repository, current.rules)
    comparer = BranchComparer(repository, current, queue, target)
    untaken = (await comparer.compare_branches()).untaken
    return (
        target,
        untaken,
        [each for each in untaken if each.doubt] or (await comparer.replay_on_user_branch(untaken)).conflicts,
    )


def _select_work_for_choice(
    choice: RebuildChoice, names: Sequence[str], untaken: Sequence[TargetChange], in_doubt: Sequence[TargetChange]
) -> list[TargetChange]:
    candidates = {each.id: each for each in (*untaken, *in_doubt)}.values()
    if unknown := [to_one_line(name) for name in names if name not in map(texts.format_work_name, candidates)]:
        hint = f"that is {texts.format_work_names(untaken)}" if untaken else "there is none"
        raise ValueError(f"{format_name_list(unknown)} is not among the merged work that you have not taken; {hint}")
    chosen = [each for each in candidates if texts.format_work_name(each) in names] if names else list(in_doubt)
    if not chosen:
        raise ValueError(f"no work needs a decision; name the tasks: {texts.REBUILD_COMMAND} --{choice} TASK")
    for each in chosen if choice is RebuildChoice.KEEP else ():
        if each.doubt and not each.doubt.can_be_kept:
            raise ValueError(
                f"{texts.format_work_name(each)} cannot be kept: {each.doubt.reason}. Use --taken, --redo or --drop"
            )
    return chosen


async def _raise_if_task_text_expired(board: Board, work: Sequence[TargetChange]) -> None:
    tasks = (await board.read()).tasks
    if removed := [each.task for each in work if each.task in tasks and tasks[each.task].removed]:
        raise ValueError(
            f"no agent can do {format_name_list(removed)} again, "
            "because the text was removed after the retention period. Use "
            "--keep, --taken or --drop for that work, and add a new task if you still want it"
        )


async def _record_rebuild_request(board: Board, answers: Sequence[RebuildAnswer]) -> None:
    """Record the rebuild request with the user's ``answers``.

    Retry if the cluster refuses it because a merger has taken a step at the same time. Each answer names its commit, so
    it stays valid whatever the merger has recorded.
    """
    for tries_left in reversed(range(_RECORD_ATTEMPTS_MAX)):
        outcome = await board.request_rebuild((await board.read_with_queue())[1], answers)
        if isinstance(outcome, Accepted):
            return
        if not (tries_left and is_refused_by_guard(outcome, "following_unchanged")):
            raise ValueError(explain_unaccepted_step(outcome))
