"""Changes the board's settings, which the state calls its rules. ``TaskRules`` explains each."""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, OptionalText, Text
from swoosh.regions.board import questions
from swoosh.regions.board.fields import Branch, RequiredBranch
from swoosh.state import TaskRules, Tasks


@inputs
class BoardSettings(Inputs, frozen=True):
    """Sets the board's branches, its check, and how many approvals and tries a task has.

    A field that is left out stays as it is.
    """

    base: Branch | UnsetType = UNSET
    """The name of the branch on which you want agents to begin, such as ``main``. Empty means not set."""
    target: Branch | UnsetType = UNSET
    """The name of the branch into which you want accepted work merged. Empty means ``swoosh/merged``."""
    check: OptionalText | UnsetType = UNSET
    """A shell command of your choice that must succeed before work is merged. Empty checks nothing."""
    approvals: Annotated[int, Meta(ge=0, le=64)] | UnsetType = UNSET
    """How many approvals by agents you require for a submission; one by an operator is always enough. With 0, a board
    without a council accepts work at once, unless it has ``holds``."""
    tries: Annotated[int, Meta(ge=1, le=1_000)] | UnsetType = UNSET
    """The retry limit that you choose: after this many failed attempts, a task waits for a person."""


@effect
def set_task_rules(c: Context[BoardSettings]) -> Mapping[str, Any]:
    """Change the board's rules that the inputs name. Tasks keep the verdicts that they have."""
    board, changes = c.regions.tasks, {name: value for name, value in asdict(c.inputs).items() if value is not UNSET}
    return {"tasks": _replace_rules(board, replace(board.rules, **changes))}


@inputs
class BoardBranches(Inputs, frozen=True):
    """Names the board's base branch and target branch."""

    base: RequiredBranch
    """The name of the branch on which you want agents to begin, such as ``main``."""
    target: Branch = ""
    """The name of the branch into which you want accepted work merged; empty means ``swoosh/merged``. It is ignored if
    ``Tasks.Rules.Target`` is already set."""


@guard
def base_unset(c: Context[object]) -> Verdict:
    """Reads the board's rules; refuses once they name a base branch."""
    if base := c.regions.tasks.rules.base:
        return refused(f"the base branch is {base} already; an operator can change it with TASKS_CONFIGURED")
    return passed("the board has no base branch yet")


@effect
def set_branches(c: Context[BoardBranches]) -> Mapping[str, Any]:
    """Set the board's base branch. Also set its target branch, unless the board already has a target branch."""
    board = c.regions.tasks
    rules = replace(board.rules, base=c.inputs.base, target=board.rules.target or c.inputs.target)
    return {"tasks": replace(board, rules=rules)}


class SharedAnswerInput(Inputs, frozen=True):
    """Gives a question and its answer, which the agents of every task get."""

    question: OptionalText
    """The question, as free text, which may be empty. The state keeps the first 300 characters."""
    answer: Text
    """The answer, as free text."""


@inputs
class RuleChanges(Inputs, frozen=True):
    """Changes the board's rules that ``TASKS_CONFIGURED`` does not set. A rule that is left out stays as it is."""

    follow_ups: Count | UnsetType | None = UNSET
    """How many tasks you let agents add in total, including the ``Tasks.FollowUps`` so far. 0 allows none, and null any
    number."""
    answers: Annotated[tuple[SharedAnswerInput, ...], Meta(max_length=limits.ANSWERS_KEPT)] | UnsetType = UNSET
    """All answers that you want the agents of every task to get. The list replaces ``Tasks.Rules.Answers``."""
    setup: OptionalText | UnsetType = UNSET
    """A shell command of your choice that prepares each workspace. Empty removes it."""
    protected: Annotated[tuple[Text, ...], Meta(max_length=limits.PROTECTED_PATHS_MAX)] | UnsetType = UNSET
    """Your gitignore-style patterns of the paths whose change needs a person's approval. The list replaces
    ``Tasks.Rules.Protected``."""
    caches: Annotated[tuple[Text, ...], Meta(max_length=limits.CACHES_MAX)] | UnsetType = UNSET
    """The ignored folders that you want kept from one check to the next, replacing ``Tasks.Rules.Caches``. Each is a
    relative path without a trailing slash, and no part may be empty, ``.``, ``..`` or ``.git``."""

    def __post_init__(self) -> None:
        for path in self.caches or ():
            if {"", ".", "..", ".git"} & set(path.lower().split("/")):
                raise ValueError(f"caches: expected a folder inside the repository, such as .cache, got {path[:80]!r}")


@effect
def change_task_rules(c: Context[RuleChanges]) -> Mapping[str, Any]:
    """Change the board's rules that the inputs name. A rule with an empty value is removed."""
    board, sent = c.regions.tasks, asdict(c.inputs)
    changes = {name: UNSET if value in (None, "", ()) else value for name, value in sent.items() if value is not UNSET}
    if c.inputs.answers:
        changes["answers"] = tuple(
            questions.build_shared_answer(each.question, each.answer) for each in c.inputs.answers
        )
    return {"tasks": _replace_rules(board, replace(board.rules, **changes))}


def _replace_rules(board: Tasks, rules: TaskRules) -> Tasks:
    """Return a copy of ``board`` with the new ``rules``.

    If the check command or the setup command changes, also clear the merge queue's running check and the recorded
    failure of the target branch.
    """
    if board.queue and rules.check_hash != board.rules.check_hash:
        board = replace(board, queue=replace(board.queue, running=None, target_failure=""))
    return replace(board, rules=rules)
