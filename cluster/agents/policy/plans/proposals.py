"""Reads the proposal that an agent has written for a goal, and says all that is wrong with a proposal.

An agent writes JSON, as in ``EXAMPLE``. The board has no member for acceptance criteria, so they become the end of each
task's text. Each fault is a sentence that says how to correct it, since the agent or a person gets it as it is.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from cluster.agents.policy.plans.goals import for_the_board, has_secret
from cluster.agents.policy.rules import is_inside_repository
from cluster.agents.policy.scheduling.routing import Workers
from cluster.agents.policy.text import listed, one_line, short_line
from swoosh import limits, text
from swoosh.client.tasks import Seen, Snapshot
from swoosh.merkle import MerkleMap
from swoosh.regions.board.adding import describe_clashes
from swoosh.regions.board.goals import TaskDraft
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, Tasks

FILE = "swoosh-plan.json"
"""Where in its workspace the agent writes the proposal."""
FILE_BYTES_MAX = 1 << 20
EXAMPLE = {
    "id": "parse-dates",
    "title": "Parse dates in queries",
    "text": "What to do, where and why. Markdown.",
    "acceptance": ["`since:2024-05-01` finds only later entries", "tests/test_query.py covers invalid dates"],
    "acceptance_command": "python -m notes search since:2024-05-01",
    "after": ["id-of-another-task"],
    "priority": PRIORITY_NORMAL,
    "files": ["src/query.py", "tests/test_query.py"],
}
_CRITERIA = "Acceptance criteria:\n- "
_MEMBERS_MAX = limits.MEMBERS_MAX - 64
_BYTES_MAX = limits.BODY_BYTES_MAX * 3 // 4
"""A proposal is sent in one request, which also needs room for its envelope and the report of the attempt."""


class Proposal(NamedTuple):
    """What an agent has written. It can be submitted if it has no ``faults``."""

    tasks: tuple[ProposedTask, ...]
    faults: list[str]


class _Written(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A task as an agent writes it."""

    id: str
    title: str
    text: str = ""
    acceptance: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance_command: str | None = None


def read_proposal(data: bytes | None, board: Seen, label_sets: Sequence[Collection[str]] = ()) -> Proposal:
    """The proposal in the agent's file; ``data`` is None without one. ``label_sets`` has the labels of each pool."""
    try:
        items = _items(data)
    except ValueError as error:
        return Proposal((), [str(error)])
    written, misshapen = [], []
    for number, item in enumerate(items, 1):
        try:
            written.append(msgspec.convert(item, _Written))
        except msgspec.ValidationError as error:
            misshapen.append(f"task number {number}: {short_line(str(error))}")
    if misshapen:  # the other tasks would seem to wait for unknown ones
        return Proposal((), [*misshapen, f"a task has only these members: {', '.join(_Written.__struct_fields__)}"])
    tasks = tuple(map(_proposed, written))
    return Proposal(tasks, [*faults(tasks, board), *(f for each in written for f in _agents_faults(each, label_sets))])


def _items(data: bytes | None) -> list[Any]:
    if data is None:
        raise ValueError(f"there is no file {FILE}; write the plan into it, since a plan in your answer is not read")
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"{FILE} has more than {FILE_BYTES_MAX:,} bytes; shorten the texts")
    try:
        found = text.parse_json(text.decode(data))
    except ValueError as error:
        raise ValueError(f"{FILE} cannot be read: {error}") from None
    match found:
        case {"tasks": list(items)} | list(items):
            return items
        case _:
            raise ValueError(f'{FILE} must have one object with a list of tasks: {{"tasks": [...]}}')


def _proposed(task: _Written) -> ProposedTask:
    criteria = "\n- ".join(filter(None, map(one_line, task.acceptance)))
    body = f"{task.text.strip()}\n\n{_CRITERIA}{criteria}" if criteria else task.text
    command = task.acceptance_command or msgspec.UNSET
    return tidied(ProposedTask(task.id, task.title, body, task.after, task.priority, task.labels, task.files, command))


def _agents_faults(task: _Written, label_sets: Sequence[Collection[str]]) -> Iterator[str]:
    """What only an agent's proposal is refused for. A person who edits it knows what they want."""
    name = short_line(task.id, 80)
    if not any(map(str.strip, task.acceptance)):
        yield f'task {name} has no acceptance criteria; say in "acceptance" how a reviewer can tell that it is done'
    if task.labels and not any(set(task.labels) <= set(each) for each in label_sets):
        yield f"task {name} needs the labels {short_line(', '.join(task.labels))}, which no agent has; leave them out"


def as_written(tasks: Iterable[ProposedTask]) -> str:
    """A proposal as an agent would write it, with one task on each line."""
    lines = []
    for task in tasks:
        body, found, criteria = task.text.rpartition(_CRITERIA)
        members = {"text": body.strip(), "acceptance": criteria.split("\n- ")} if found else {}
        members = members_of(task) | {"acceptance": (), "acceptance_command": task.acceptance or ()} | members
        lines.append(json.dumps({name: value for name, value in members.items() if value != ()}, ensure_ascii=False))
    return '{"tasks": [\n  ' + ",\n  ".join(lines) + "\n]}"


def label_sets(snapshot: Snapshot, now_ms: int) -> list[tuple[str, ...]]:
    """The labels of each pool of workers that is there, as far as it has any."""
    return sorted({pool.labels for pool in Workers.of(snapshot.pools, now_ms).pools if pool.labels})


# --- any proposal, also an edited one ---------------------------------------------------------------------------------


def members_of(task: ProposedTask) -> dict[str, Any]:
    """The members that the task has, by their names in requests."""
    return {name: value for name, value in msgspec.structs.asdict(task).items() if value is not msgspec.UNSET}


def tidied(task: ProposedTask) -> ProposedTask:
    """The task without what has no meaning: control characters, empty and repeated list items, ``./`` before a path."""

    def words(items: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(filter(None, (for_the_board(one_line(each)) for each in items))))

    title, files = for_the_board(one_line(task.title)), words(each.removeprefix("./") for each in task.files)
    name, body = for_the_board(one_line(task.id)), for_the_board(task.text)
    command = for_the_board(task.acceptance or "") or msgspec.UNSET
    return ProposedTask(name, title, body, words(task.after), task.priority, words(task.labels), files, command)


def faults(tasks: Sequence[ProposedTask], board: Seen) -> list[str]:
    """Why these tasks cannot be added to the board in one step."""
    if not tasks:
        return ["the plan has no task; it needs at least one"]
    if len(tasks) > limits.PROPOSED_TASKS_MAX:
        return [f"the plan has {len(tasks):,} tasks, and may have {limits.PROPOSED_TASKS_MAX}; join small ones"]
    found = [f"task {short_line(task.id, 80)}: {fault}" for task in tasks for fault in _faults_of(task)]
    repeated = [name for name, count in Counter(task.id for task in tasks).items() if count > 1]
    found += [f"several tasks have the id {short_line(name, 80)}; give each its own" for name in repeated]
    after = {task.id: task.after for task in tasks}
    named = {name: board.tasks[name] for task in tasks for name in (task.id, *task.after) if name in board.tasks}
    found += describe_clashes(Tasks(entries=MerkleMap[BoardTask]().update(named.items())), list(after.items()))
    return [short_line(fault, 400) for fault in (*found, *_too_large(tasks))]


def _faults_of(task: ProposedTask) -> Iterator[str]:
    try:
        msgspec.convert({**members_of(task), "title": task.title or "-"}, TaskDraft)
    except msgspec.ValidationError as error:
        yield str(error)
    if not task.title:
        yield "it has no title; say what should be done"
    if task.acceptance and not task.acceptance.isprintable():  # whoever accepts it must see all of it
        yield "its acceptance command must be one line of printable characters; join commands with &&"
    if outside := [path for path in task.files if path.startswith(("/", "~")) or not is_inside_repository(path)]:
        yield f"name files by their path from the top of the repository, and not {listed(outside, 3)}"
    if has_secret("\n".join((task.title, task.text, task.acceptance or "", *task.labels, *task.files))):
        yield "it seems to contain a secret, and the log would keep it for good; say where to find it instead"


def _too_large(tasks: Sequence[ProposedTask]) -> Iterator[str]:
    """Counts as the node does: each task, its members but for empty lists, and the items of its lists."""
    lists = [each for task in tasks for each in (task.after, task.labels, task.files) if each]
    commands = sum(bool(task.acceptance) for task in tasks)
    if (more := 5 * len(tasks) + commands + len(lists) + sum(map(len, lists)) - _MEMBERS_MAX) > 0:
        yield (
            f"the plan is too large by {more:,} files or dependencies; name folders instead of their files, and leave "
            "out dependencies that follow from others"
        )
    if (size := len(msgspec.json.encode(tasks))) > _BYTES_MAX:
        yield f"the plan has {size:,} bytes, and may have {_BYTES_MAX:,}; shorten the texts"
