"""A goal on its page: the proposal as a list and as a graph, or the tasks that it has added."""

from __future__ import annotations

from collections.abc import Sequence
from graphlib import CycleError

import msgspec

from cluster.agents.policy.plans import proposals
from cluster.agents.policy.views.cards import Badge, TaskLink, link, priority_badge
from cluster.agents.policy.views.graph import Edge, places_of
from cluster.agents.policy.views.highlight import visible
from cluster.agents.policy.views.markdown import Node, markdown_tree
from cluster.agents.policy.views.slices import Sliced
from cluster.agents.policy.views.source import Source
from swoosh.client.tasks import Seen
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, TaskState


class Draft(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A ``ProposedTask`` as the page spells it."""

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str = ""

    @property
    def proposed(self) -> ProposedTask:
        """The task for the board."""
        return proposals.tidied(ProposedTask(**msgspec.structs.asdict(self)))


class ProposalItem(msgspec.Struct, frozen=True):
    """A proposed task. ``body`` is the Markdown tree of its text, and ``badges`` show its priority and labels."""

    task: Draft
    body: list[Node | str]
    badges: list[Badge]


class Place(msgspec.Struct, frozen=True):
    """Where a proposed task is drawn; see ``GraphNode``."""

    id: str
    title: str
    layer: int
    row: int


class ProposalGraph(msgspec.Struct, frozen=True):
    """The dependencies among the proposed tasks; see ``GraphView``."""

    nodes: list[Place]
    edges: list[Edge]
    layers: int
    rows: int


class ProposalView(msgspec.Struct, frozen=True):
    """A proposal, or a person's edit of one. It has no ``graph`` if tasks wait for each other.

    ``faults`` say why it cannot be accepted.
    """

    items: list[ProposalItem]
    graph: ProposalGraph | None
    faults: list[str]


class GoalView(msgspec.Struct, frozen=True):
    """``proposal`` is the latest one, until it is accepted. ``added`` are the tasks that have come of the goal."""

    auto_accept: bool
    proposal: ProposalView | None
    added: list[TaskLink]


def goal_view(name: str, task: BoardTask, source: Source) -> Sliced[GoalView | None]:
    """None if the task is no goal."""
    if not task.goal:
        return None
    proposal = None
    if task.goal.proposal:
        proposal = yield from proposal_view(task.goal.proposal, source.board if task.state == TaskState.DONE else None)
    added = [link(other, source) for other, each in source.board.tasks.items() if each.part_of == name]
    return GoalView(task.goal.auto_accept, proposal, added)


def proposal_view(tasks: Sequence[ProposedTask], board: Seen | None) -> Sliced[ProposalView]:
    """The view of these tasks. Their faults are looked for only if they may be added to a ``board``."""
    items = []
    for task in tasks:
        labels, files = tuple(map(visible, task.labels)), tuple(map(visible, task.files))
        title, text, command = map(visible, (task.title, task.text, task.acceptance or ""))
        draft = Draft(task.id, title, text, task.after, task.priority, labels, files, command)
        badges = [*filter(None, [priority_badge(task.priority)]), *map(Badge, labels)]
        items.append(ProposalItem(draft, (yield from markdown_tree(task.text)), badges))
    return ProposalView(items, _graph([each.task for each in items]), proposals.faults(tasks, board) if board else [])


def _graph(tasks: Sequence[Draft]) -> ProposalGraph | None:
    titles = {task.id: task.title for task in tasks}
    after = {task.id: [each for each in task.after if each in titles] for task in tasks}
    try:
        places = places_of(after, {name: BoardTask(name, number) for number, name in enumerate(titles)})
    except CycleError:
        return None
    nodes = [Place(name, titles[name], layer, row) for name, (layer, row) in places.items()]
    edges = [Edge(first, name, met=False) for name, firsts in after.items() for first in firsts]
    size = (max((place[axis] + 1 for place in places.values()), default=0) for axis in (0, 1))
    return ProposalGraph(nodes, edges, *size)
