"""What a pull request holds, and tasks that begin on top of one. Statechart 6 adds these rules.

A request has commits of its own, which a helper makes from the submission. The log records them, so that every helper
can tell them from those of people, put them below a dependent task, and compare them with what the forge has merged.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Inputs
from swoosh.regions import attempts, forges, tasks
from swoosh.state import BoardTask, Delivery, Dependency, PullContent, PullState, TaskRules


@inputs
class DeliveryRuleWithStacks(forges.DeliveryRule, frozen=True):
    """The kind of ``forge`` that gets pull requests; see ``Delivery``. Without one, SWOOSH merges by itself."""

    stacks: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.stacks and not self.forge:
            raise ValueError("stacks: name a forge too, since only pull requests are stacked")

    @property
    def delivery(self) -> Delivery | UnsetType:
        """The rule, as the state keeps it."""
        return Delivery(self.forge, self.reopens, self.stacks or UNSET) if self.forge else UNSET


class NewDependency(Inputs, frozen=True):
    """See ``Dependency``."""

    task: str
    commit: str | None = None

    def __post_init__(self) -> None:
        tasks.check_ids("task", self.task)
        if self.commit is not None:
            tasks.check_commit("commit", self.commit)


class NewContent(Inputs, frozen=True):
    """See ``PullContent``."""

    base: str
    head: str
    dependencies: Annotated[tuple[NewDependency, ...], Meta(max_length=limits.DEPENDENCIES_MAX)] = ()

    def __post_init__(self) -> None:
        tasks.check_commit("base", self.base)
        tasks.check_commit("head", self.head)


@inputs
class PullRequestWithContent(forges.PullRequestReport, frozen=True):
    """The task's pull request, the submission that it has, and whether it has been closed without a merge.

    ``content`` names the commits that were made for the submission. ``altered`` says that the forge has merged another
    change than theirs.
    """

    content: NewContent | None = None
    altered: bool = False


@effect
def set_delivery_v2(c: Context) -> Mapping[str, Any]:
    """Record how accepted work is delivered. Whether tasks may begin on open pull requests changes at once."""
    board = forges.set_delivery(c)["tasks"]
    marked = ((name, task, _marked(task, board.rules)) for name, task in board.unfinished())
    changed = [(name, new) for name, old, new in marked if new != old]
    return {"tasks": replace(board, entries=board.entries.update(changed))}


@effect
def record_pull_request_v2(c: Context) -> Mapping[str, Any]:
    """Record the pull request, in place of an earlier one. It keeps its content while its submission is the same."""
    sent, held = c.inputs, tasks._task(c).pull_request
    task = forges.record_pull_request(c)["tasks"].entries[sent.task]
    content = held.content if held and (held.number, held.commit) == (sent.number, sent.commit) else UNSET
    if sent.content:
        dependencies = tuple(Dependency(each.task, each.commit) for each in sent.content.dependencies)
        content = PullContent(sent.content.base, sent.content.head, dependencies)
    pull = replace(task.pull_request, content=content, altered=sent.altered or UNSET)
    return tasks._put(c, [(sent.task, _marked(replace(task, pull_request=pull), c.regions.tasks.rules))])


@effect
def record_missed_merge(c: Context) -> Mapping[str, Any]:
    """Record the pull request as merged, and let the task wait for a person, unless it was dropped."""
    task = tasks._task(c)
    changed = {"tasks": c.regions.tasks} if task.is_finished else forges.decline_task(c)
    return attempts.amended(c, changed, pull_request=forges._ended(task, PullState.MERGED))


def _marked(task: BoardTask, rules: TaskRules) -> BoardTask:
    if not task.pull_request:
        return task
    stackable = bool(rules.delivery and rules.delivery.stacks and task.open_pull_request)
    return replace(task, pull_request=replace(task.pull_request, stackable=stackable or UNSET))
