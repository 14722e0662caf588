"""Builds the web page's view of a goal.

The view shows either the proposed tasks, as a list and as a graph, or the tasks that the goal has added.
"""

from collections.abc import Sequence
from graphlib import CycleError

import msgspec

from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.goals import has_pending_plan
from cluster.agents.policy.status.briefs import (
    BriefStatus,
    ProposedBriefPlan,
    derive_brief_status,
    describe_proposed_brief_plan,
)
from cluster.agents.policy.views.cards import Badge, TaskLink, build_priority_badge, build_task_link
from cluster.agents.policy.views.graph import DependencyEdge, compute_graph_positions
from cluster.agents.policy.views.highlight import replace_hidden_characters
from cluster.agents.policy.views.markdown import MarkdownNode, parse_markdown_tree
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import Sliced
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, TaskState


class ProposedTaskDraft(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds a ``ProposedTask`` in the form that the page uses."""

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str = ""

    @property
    def proposed_task(self) -> ProposedTask:
        """This is the draft converted to a normalized ``ProposedTask``, ready to be sent to the board."""
        return proposals.normalize_proposed_task(ProposedTask(**msgspec.structs.asdict(self)))


class ProposalViewItem(msgspec.Struct, frozen=True):
    """Describes a proposed task for the page.

    ``body`` is the Markdown tree of its text, and ``badges`` show its priority and labels.
    """

    task: ProposedTaskDraft
    body: list[MarkdownNode | str]
    badges: list[Badge]


class ProposalGraphNode(msgspec.Struct, frozen=True):
    """Says where a proposed task is drawn in the graph; see ``GraphNode``."""

    id: str
    title: str
    layer: int
    row: int


class ProposalGraph(msgspec.Struct, frozen=True):
    """Holds the dependency graph of the proposed tasks; see ``GraphView``."""

    nodes: list[ProposalGraphNode]
    edges: list[DependencyEdge]
    layers: int
    rows: int


class ProposalView(msgspec.Struct, frozen=True):
    """Describes the tasks proposed for a goal, or a person's edit of them, for the web page.

    ``graph`` is None if the dependencies form a cycle. ``faults`` lists the reasons why the tasks cannot be accepted.
    """

    items: list[ProposalViewItem]
    graph: ProposalGraph | None
    faults: list[str]


class GoalView(msgspec.Struct, frozen=True):
    """Describes a goal for the web page.

    ``proposal`` holds the latest proposed tasks until they are accepted. ``added`` lists the tasks that the goal has
    added to the board. For a council's brief, ``proposed_criteria`` go with the proposal, and ``brief`` has the
    accepted ones with their verdicts.
    """

    auto_accept: bool
    proposal: ProposalView | None
    added: list[TaskLink]
    proposed_criteria: ProposedBriefPlan | None = None
    brief: BriefStatus | None = None


def build_goal_view(name: str, task: BoardTask, source: BoardViewInputs) -> Sliced[GoalView | None]:
    """Build the view of a goal. Return None if the task has no plan."""
    if not task.goal or task.is_verification or task.is_checklist_brief:
        return None
    proposal = None
    if task.goal.proposal:
        proposal = yield from build_proposal_view(
            task.goal.proposal, source.board if task.state == TaskState.DONE else None
        )
    elif has_pending_plan(task):
        proposal = ProposalView([], None, [])
    brief = derive_brief_status(name, source.board) if task.brief and task.brief.accepted_revision else None
    added = [build_task_link(other, source) for other, each in source.board.tasks.items() if each.part_of == name]
    return GoalView(task.goal.auto_accept, proposal, added, describe_proposed_brief_plan(task), brief)


def build_proposal_view(tasks: Sequence[ProposedTask], board: BoardSnapshot | None) -> Sliced[ProposalView]:
    """Build the web page's view of the ``tasks`` proposed for a goal.

    If ``board`` is given, also list the reasons why the tasks cannot be added to it.
    """
    items = []
    for task in tasks:
        labels = tuple(map(replace_hidden_characters, task.labels))
        files = tuple(map(replace_hidden_characters, task.files))
        title, text, command = map(replace_hidden_characters, (task.title, task.text, task.acceptance or ""))
        draft = ProposedTaskDraft(task.id, title, text, task.after, task.priority, labels, files, command)
        badges = [*filter(None, [build_priority_badge(task.priority)]), *map(Badge, labels)]
        items.append(ProposalViewItem(draft, (yield from parse_markdown_tree(task.text)), badges))
    return ProposalView(
        items,
        _build_proposal_graph([each.task for each in items]),
        proposals.find_proposal_errors(tasks, board) if board else [],
    )


def _build_proposal_graph(tasks: Sequence[ProposedTaskDraft]) -> ProposalGraph | None:
    titles = {task.id: task.title for task in tasks}
    after = {task.id: [each for each in task.after if each in titles] for task in tasks}
    try:
        places = compute_graph_positions(after, {name: BoardTask(name, number) for number, name in enumerate(titles)})
    except CycleError:
        return None
    nodes = [ProposalGraphNode(name, titles[name], layer, row) for name, (layer, row) in places.items()]
    edges = [DependencyEdge(first, name, met=False) for name, firsts in after.items() for first in firsts]
    size = (max((place[axis] + 1 for place in places.values()), default=0) for axis in (0, 1))
    return ProposalGraph(nodes, edges, *size)
