"""Reads the tasks that an agent has proposed for a goal, and lists all errors in such a proposal.

An agent writes JSON, as in ``EXAMPLE_PROPOSED_TASK``. The board has no field for acceptance criteria, so they are
appended to each task's text. Each error is a sentence that says how to correct it, since the agent or a person sees the
error unchanged.
"""

import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.policy.plans.goals import contains_secret, normalize_board_text
from cluster.agents.policy.plans.new_projects import assign_project_setup
from cluster.agents.policy.rules import is_inside_repository
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.common.text import format_name_list, to_one_line, to_short_line
from swoosh import limits, text
from swoosh.board_council import ROLE_LABEL_PREFIX, BoardCouncil, build_role_label
from swoosh.briefs import VERIFIER_LABEL
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.merkle import MerkleMap
from swoosh.regions.board.adding import describe_new_task_problems
from swoosh.regions.board.goals import TaskDraft
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, Tasks
from swoosh.task_ids import qualify_task_id_by_project, slugify

PROPOSAL_JSON_FILE = "swoosh-plan.json"
"""An agent that plans a goal writes its proposed tasks to this file in its workspace."""
PROPOSAL_FILE_BYTES_MAX = 1 << 20
EXAMPLE_PROPOSED_TASK = {
    "id": "parse-dates",
    "title": "Parse dates in queries",
    "text": "What to do, where and why. Markdown.",
    "acceptance": ["`since:2024-05-01` finds only later entries", "tests/test_query.py covers invalid dates"],
    "acceptance_command": "python -m notes search since:2024-05-01",
    "after": ["id-of-another-task"],
    "priority": PRIORITY_NORMAL,
    "files": ["src/query.py", "tests/test_query.py"],
}
_ACCEPTANCE_CRITERIA_PREFIX = "Acceptance criteria:\n- "
_PROPOSAL_JSON_VALUES_MAX = limits.MEMBERS_MAX - 64
_PROPOSAL_BYTES_MAX = limits.BODY_BYTES_MAX * 3 // 4
"""The tasks proposed for a goal may take at most this many bytes.

They are sent in one request, which also needs room for its envelope and the report of the attempt.
"""


class InvalidAgentFile(Exception):
    """Reports the errors in a plan or a verification that an agent has written. Each argument is one error."""


class ParsedProposal(NamedTuple):
    """Holds the tasks proposed for a goal, and the errors found in them.

    The tasks can be submitted if ``faults`` is empty.
    """

    tasks: tuple[ProposedTask, ...]
    faults: list[str]


class _AgentTaskJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes a proposed task in the JSON form that an agent writes."""

    id: str
    title: str
    text: str = ""
    acceptance: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance_command: str | None = None
    role: str | None = None


def parse_agent_proposal(
    data: bytes | None, board: BoardSnapshot, label_sets: Sequence[Collection[str]] = (), project: str = ""
) -> ParsedProposal:
    """Parse and validate the file in which an agent has proposed tasks for a goal.

    ``data`` is the file's content, or None if there is no file. ``label_sets`` holds the labels of each worker pool.
    If other projects may work on the same repository, the tasks' ids are qualified by ``project``.
    """
    try:
        plan = parse_plan_object(data)
    except ValueError as error:
        return ParsedProposal((), [str(error)])
    return parse_proposed_tasks(plan["tasks"], board, label_sets, project, plan.get("ecosystem"))


def parse_proposed_tasks(
    items: Sequence[object],
    board: BoardSnapshot,
    label_sets: Sequence[Collection[str]],
    project: str,
    ecosystem: object,
    goal: BoardTask | None = None,
) -> ParsedProposal:
    """Convert and validate the JSON ``items`` of a plan's list of tasks, with the ``ecosystem`` that it may name.

    If the ``goal`` comes from an issue, other plans may wait beside its own. So its tasks get ids that no other has.
    """
    written = []
    misshapen = []
    for number, item in enumerate(items, 1):
        try:
            written.append(msgspec.convert(item, _AgentTaskJson))
        except msgspec.ValidationError as error:
            misshapen.append(f"task number {number}: {to_short_line(str(error))}")
    if misshapen:  # the other tasks would seem to wait for unknown ones
        return ParsedProposal(
            (), [*misshapen, f"a task has only these members: {', '.join(_AgentTaskJson.__struct_fields__)}"]
        )
    written = [_correct_role_spelling(each, board.council) for each in written]
    try:
        tasks = assign_project_setup(tuple(map(_convert_to_proposed_task, written)), ecosystem)
    except ValueError as error:
        return ParsedProposal((), [str(error)])
    if board.council and board.council.may_share_repository:
        tasks = _qualify_task_ids(tasks, board, project)
    elif goal and goal.source:
        tasks = _qualify_task_ids(tasks, board, f"{project}/{goal.number}")
    own_faults = (
        fault for each in written for fault in _find_errors_under_agent_rules(each, label_sets, board.council)
    )
    return ParsedProposal(tasks, [*find_proposal_errors(tasks, board), *own_faults])


def parse_json_file(data: bytes | None, name: str, what: str) -> Any:
    """Parse the file ``name``, into which an agent was to write ``what``. Raise ValueError if that is impossible."""
    if data is None:
        raise ValueError(
            f"there is no file {name}; write the {what} into it, since a {what} in your answer is not read"
        )
    if len(data) > PROPOSAL_FILE_BYTES_MAX:
        raise ValueError(f"{name} has more than {PROPOSAL_FILE_BYTES_MAX:,} bytes; shorten the texts")
    try:
        return text.parse_json(text.decode_text_file(data))
    except ValueError as error:
        raise ValueError(f"{name} cannot be read: {error}") from None


def parse_plan_object(data: bytes | None) -> dict[str, Any]:
    """Parse an agent's plan file into an object that has a list of ``tasks``. Raise ValueError if it has none."""
    match parse_json_file(data, PROPOSAL_JSON_FILE, "plan"):
        case list(items):
            return {"tasks": items}
        case {"tasks": list()} as plan:
            return dict(plan)
        case _:
            raise ValueError(f'{PROPOSAL_JSON_FILE} must have one object with a list of tasks: {{"tasks": [...]}}')


def _correct_role_spelling(task: _AgentTaskJson, council: BoardCouncil | None) -> _AgentTaskJson:
    """Replace the task's role by the one member's role that differs from it only in case, spaces or punctuation."""
    if not (task.role and council):
        return task
    matches = [seat.role for seat in council.members if slugify(seat.role) == slugify(task.role)]
    return replace(task, role=matches[0]) if len(matches) == 1 else task


def _qualify_task_ids(tasks: Sequence[ProposedTask], board: BoardSnapshot, scope: str) -> tuple[ProposedTask, ...]:
    """Qualify the ids of a plan's tasks and dependencies by ``scope``, except those that name a task on the board."""
    own = {task.id for task in tasks}

    def qualify(name: str) -> str:
        return name if name in board.tasks and name not in own else qualify_task_id_by_project(name, scope)

    return tuple(
        replace(each, id=qualify(each.id), after=tuple(dict.fromkeys(map(qualify, each.after)))) for each in tasks
    )


def _convert_to_proposed_task(task: _AgentTaskJson) -> ProposedTask:
    criteria = "\n- ".join(filter(None, map(to_one_line, task.acceptance)))
    body = f"{task.text.strip()}\n\n{_ACCEPTANCE_CRITERIA_PREFIX}{criteria}" if criteria else task.text
    command = task.acceptance_command or msgspec.UNSET
    labels = (*task.labels, build_role_label(task.role)) if task.role else task.labels
    return normalize_proposed_task(
        ProposedTask(task.id, task.title, body, task.after, task.priority, labels, task.files, command)
    )


def _find_errors_under_agent_rules(
    task: _AgentTaskJson, label_sets: Sequence[Collection[str]], council: BoardCouncil | None
) -> Iterator[str]:
    """Yield the errors in a proposed ``task`` under the stricter rules for agents, such as missing acceptance criteria.

    These rules do not apply to a person who edits the proposed tasks, who is trusted to know what they want.
    """
    name = to_short_line(task.id, 80)
    if not any(map(str.strip, task.acceptance)):
        yield f'task {name} has no acceptance criteria; say in "acceptance" how a reviewer can tell that it is done'
    if task.labels and not any(set(task.labels) <= set(each) for each in label_sets):
        yield (
            f"task {name} needs the labels {to_short_line(', '.join(task.labels))}, which no agent has; leave them out"
        )
    roles = [seat.role for seat in council.members] if council else []
    if task.role and task.role not in roles:
        advice = f"choose one of {', '.join(roles)}" if roles else "leave it out"
        yield f"task {name} is for the role {to_short_line(task.role, 80)}, which nobody holds; {advice}"


def format_proposal_json(tasks: Iterable[ProposedTask]) -> str:
    """Format a proposal as the JSON that an agent would write, with one task on each line."""
    lines = []
    for task in tasks:
        body, found, criteria = task.text.rpartition(_ACCEPTANCE_CRITERIA_PREFIX)
        members = {"text": body.strip(), "acceptance": criteria.split("\n- ")} if found else {}
        members = (
            get_proposed_task_fields(task) | {"acceptance": (), "acceptance_command": task.acceptance or ()} | members
        )
        if role := next((each for each in task.labels if each.startswith(ROLE_LABEL_PREFIX)), None):
            others = tuple(each for each in task.labels if each != role)
            members |= {"labels": others, "role": role.removeprefix(ROLE_LABEL_PREFIX)}
        lines.append(json.dumps({name: value for name, value in members.items() if value != ()}, ensure_ascii=False))
    return '{"tasks": [\n  ' + ",\n  ".join(lines) + "\n]}"


def list_pool_label_sets(snapshot: FullBoardSnapshot, now_ms: int) -> list[tuple[str, ...]]:
    """List the labels of each worker pool that is currently present.

    Leave out labels that name council roles or verifiers, and pools without labels.
    """
    pools = PresentWorkerPools.from_announced_pools(snapshot.pools, now_ms).pools
    return sorted(
        {
            tuple(each for each in pool.labels if not each.startswith((ROLE_LABEL_PREFIX, VERIFIER_LABEL)))
            for pool in pools
        }
        - {()}
    )


# --- any proposal, also an edited one ---------------------------------------------------------------------------------


def get_proposed_task_fields(task: ProposedTask) -> dict[str, Any]:
    """Return the fields that are set on the task, keyed by their names in requests."""
    return {name: value for name, value in msgspec.structs.asdict(task).items() if value is not msgspec.UNSET}


def normalize_proposed_task(task: ProposedTask) -> ProposedTask:
    """Remove control characters, empty and duplicate list items, and a leading ``./`` in paths from the task."""

    def words(items: Iterable[str]) -> tuple[str, ...]:
        return tuple(dict.fromkeys(filter(None, (normalize_board_text(to_one_line(each)) for each in items))))

    title = normalize_board_text(to_one_line(task.title))
    files = words(each.removeprefix("./") for each in task.files)
    name = normalize_board_text(to_one_line(task.id))
    body = normalize_board_text(task.text)
    command = normalize_board_text(task.acceptance or "") or msgspec.UNSET
    return ProposedTask(name, title, body, words(task.after), task.priority, words(task.labels), files, command)


def find_proposal_errors(tasks: Sequence[ProposedTask], board: BoardSnapshot) -> list[str]:
    """List the reasons why these tasks cannot be added to the board in one step."""
    if not tasks:
        return ["the plan has no task; it needs at least one"]
    if len(tasks) > limits.PROPOSED_TASKS_MAX:
        return [f"the plan has {len(tasks):,} tasks, and may have {limits.PROPOSED_TASKS_MAX}; join small ones"]
    found = [f"task {to_short_line(task.id, 80)}: {fault}" for task in tasks for fault in _find_task_errors(task)]
    repeated = [name for name, count in Counter(task.id for task in tasks).items() if count > 1]
    found += [f"several tasks have the id {to_short_line(name, 80)}; give each its own" for name in repeated]
    after = {task.id: task.after for task in tasks}
    named = {name: board.tasks[name] for task in tasks for name in (task.id, *task.after) if name in board.tasks}
    found += describe_new_task_problems(
        Tasks(entries=MerkleMap[BoardTask]().update(named.items())), list(after.items())
    )
    return [to_short_line(fault, 400) for fault in (*found, *find_size_errors(tasks))]


def _find_task_errors(task: ProposedTask) -> Iterator[str]:
    try:
        msgspec.convert({**get_proposed_task_fields(task), "title": task.title or "-"}, TaskDraft)
    except msgspec.ValidationError as error:
        yield str(error)
    if not task.title:
        yield "it has no title; say what should be done"
    if task.acceptance and not task.acceptance.isprintable():  # whoever accepts it must see all of it
        yield "its acceptance command must be one line of printable characters; join commands with &&"
    if outside := [path for path in task.files if path.startswith(("/", "~")) or not is_inside_repository(path)]:
        yield f"name files by their path from the top of the repository, and not {format_name_list(outside, 3)}"
    if contains_secret("\n".join((task.title, task.text, task.acceptance or "", *task.labels, *task.files))):
        yield "it seems to contain a secret, and the log would keep it for good; say where to find it instead"


def find_size_errors(tasks: Sequence[ProposedTask], more_values: int = 0, more_bytes: int = 0) -> Iterator[str]:
    """Yield an error for each request size limit that the proposed ``tasks`` exceed, with what else is sent.

    Count JSON values as a node does. Each task, each field and each list item counts, but an empty list does not.
    """
    lists = [each for task in tasks for each in (task.after, task.labels, task.files) if each]
    commands = sum(bool(task.acceptance) for task in tasks)
    values = 5 * len(tasks) + commands + len(lists) + sum(map(len, lists)) + more_values
    if (more := values - _PROPOSAL_JSON_VALUES_MAX) > 0:
        yield (
            f"the plan is too large by {more:,} files or dependencies; name folders instead of their files, and leave "
            "out dependencies that follow from others"
        )
    if (size := len(msgspec.json.encode(tasks)) + more_bytes) > _PROPOSAL_BYTES_MAX:
        yield f"the plan has {size:,} bytes, and may have {_PROPOSAL_BYTES_MAX:,}; shorten the texts"
