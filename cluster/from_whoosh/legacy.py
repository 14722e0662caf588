"""What WHOOSH holds of a project, in SWOOSH's terms.

The comparison and the import read WHOOSH's answers only through this module.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from cluster.http import responses
from cluster.network.outbound import Blocked, Call, Http, Outbound, Unreachable
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import PREFIX
from swoosh import limits
from swoosh.errors import UNREADABLE
from swoosh.hashing import digest
from swoosh.merkle import MerkleMap
from swoosh.state import (
    BoardTask,
    Claim,
    Council,
    Execution,
    Formation,
    IssueDetails,
    Meta,
    ProjectRegions,
    Submission,
    Tasks,
)

PAGE = 500
Read = Callable[[str], Awaitable[Any]]
"""Reads a path of WHOOSH and returns its document; None if WHOOSH has none. Raises Unread."""


class Unread(Exception):
    """WHOOSH could not be read, for the reason given."""


def reads_of(node: Node, sockets: Http) -> Read:
    """Reads of the WHOOSH that a node is to replace."""
    whoosh, outside = node.config.whoosh, Outbound(node.outbound_rules, sockets.send)
    headers = {"Authorization": f"Bearer {whoosh.legacy_token}"} if whoosh.legacy_token else {}

    async def read(path: str) -> Any:
        try:
            reply = await outside.request(Call("legacy", "GET", whoosh.legacy_url + path, headers=headers))
        except (Blocked, Unreachable) as error:
            raise Unread(f"WHOOSH cannot be read: {error}") from None
        return document(path, reply.status, reply.body)

    return read


def document(path: str, status: int, body: bytes) -> dict[str, Any] | None:
    """The document in an answer of WHOOSH; None if it has none.

    Raises:
        Unread: it answered something else.
    """
    if responses.is_missing(status):
        return None
    try:
        if responses.succeeded(status):
            return msgspec.json.decode(body, type=dict[str, Any])
    except UNREADABLE as error:
        raise Unread(f"the answer to GET {path} is no JSON object: {error}") from None
    raise Unread(f"GET {path} was answered with status {status}")


async def pages(read: Read, name: str) -> list[dict[str, Any]]:
    """All rows of a list."""
    found: list[dict[str, Any]] = []
    while True:
        document = await read(f"/api/v1/{name}?limit={PAGE}&offset={len(found)}") or {}
        rows = lenient.get_object_list(document, name)
        found += rows
        total = document.get("total")
        if not rows or not isinstance(total, int) or len(found) >= total:
            return found


STATES = {"open": "OPEN", "claimed": "CLAIMED", "in_progress": "CLAIMED", "completed": "DONE", "done": "DONE"}
"""{status of a task in WHOOSH: its state here}. Any other status counts as open."""


PROJECT_IDS = ("id", "project_id", "council_id")
"""The fields in which WHOOSH gives the id of a project or council."""


def project_name(document: Mapping[str, Any]) -> str:
    """The id of a project or council."""
    return lenient.get_text(document, *PROJECT_IDS)


def written_id(document: Mapping[str, Any], *names: str) -> str:
    """The first of these ids, with every character as WHOOSH writes it: WHOOSH finds it under no other spelling."""
    held = (document.get(name) for name in names)
    return next((str(each) for each in held if isinstance(each, str | int) and each != ""), "")


def regions(
    council: Mapping[str, Any], tasks: Sequence[Mapping[str, Any]], artifacts: Sequence[Mapping[str, Any]]
) -> ProjectRegions:
    """A project as SWOOSH would hold it, from WHOOSH's answers about its council, tasks and artifacts."""
    core, optional = _roles(council, "core_roles"), _roles(council, "optional_roles")
    brief = lenient.get_text(council, "project_brief", "brief")
    board = {task_name(lenient.get_text(task, "id")): _on_board(listed_task(task)) for task in tasks}
    submitted = [lenient.get_text(made, "reference", "hash") for made in artifacts if made.get("kind") == "submission"]
    return ProjectRegions(
        meta=Meta(
            phase="CREATED",
            brief=brief or project_name(council),
            repository=lenient.get_text(council, "repository"),
            planned_roles=core,
            formation=Formation(tuple(sorted(optional)), lenient.get_time_ms(council, "formation_deadline")),
        ),
        council=Council(claims={role: Claim(agent, PREFIX + agent) for role, agent in _holders(council)}),
        tasks=Tasks(entries=MerkleMap(board)),
        execution=Execution(
            submissions=(Submission("", "", tuple(sorted(map(lenient.artifact_hash, submitted))), ""),),
        ),
    )


def task_name(theirs: str) -> str:
    """What a task of WHOOSH is called here. Names have no spaces here, and those of WHOOSH begin with the project's."""
    name = theirs if lenient.is_name(theirs) else quote(theirs)
    return (
        name if len(name) <= limits.NAME_CHARS_MAX else lenient.derive_project_id(theirs)
    )  # cut, with a hash of the whole


def _roles(council: Mapping[str, Any], kind: str) -> tuple[str, ...]:
    named = (lenient.get_text(role, "role_name", "name") for role in lenient.get_object_list(council, kind))
    return tuple(filter(None, named))


def _holders(council: Mapping[str, Any]) -> list[tuple[str, str]]:
    held = [
        (lenient.get_text(each, "role_name", "role"), lenient.get_text(each, "agent_id", "agent"))
        for kind in ("core_roles", "optional_roles", "members")
        for each in lenient.get_object_list(council, kind)
    ]
    return [(role, agent) for role, agent in held if role and agent]


# --- tasks ------------------------------------------------------------------------------------------------------------


class ListedTask(NamedTuple):
    """A row of `GET /api/v1/tasks`. ``name`` is its id without the project's, and ``address`` that of its issue."""

    id: str
    name: str
    title: str
    address: str = ""
    text: str = ""
    repository: str = ""
    labels: tuple[str, ...] = ()
    priority: str = ""
    status: str = "open"
    agent: str = ""
    evidence: str = ""
    result: str = ""

    @property
    def state(self) -> str:
        """OPEN, CLAIMED or DONE."""
        return STATES.get(self.status, "OPEN")

    @property
    def number(self) -> str:
        """The number of its issue, from the address or else from the name."""
        last = self.issue_key.rpartition("/")[2]
        return last if last.isdecimal() else self.name.removeprefix("issue-")

    @property
    def issue_key(self) -> str:
        """See `issue_key`."""
        return issue_key(self.address)


def issue_key(address: str) -> str:
    """What is equal in all addresses of an issue. Gitea's webhooks have one for its page and one for its API."""
    return address.replace("/api/v1/repos/", "/", 1).rstrip("/")


def listed_task(row: Mapping[str, Any], project: str = "") -> ListedTask:
    """Read a task of the project with this id."""
    named = (lenient.get_text(label, "name") for label in lenient.get_object_list(row, "labels"))
    title, text = lenient.get_text(row, "title", "description") or "task", lenient.get_text(row, "description")
    result = row.get("result")
    return ListedTask(
        id=written_id(row, "id"),
        name=written_id(row, "id").removeprefix(f"{project}."),
        title=title,
        address=lenient.get_text(row, "issue_url"),
        text="" if text == title else text,
        repository=lenient.get_text(row, "repository"),
        labels=tuple(filter(None, (*lenient.get_text_list(row, "labels"), *named))),
        priority=lenient.get_text(row, "priority"),
        status=lenient.get_text(row, "status").lower(),
        agent=lenient.get_text(row, "claimed_by"),
        evidence=lenient.get_text(row, "evidence"),
        result=msgspec.json.encode(result).decode()
        if isinstance(result, dict | list)
        else lenient.get_text(row, "result"),
    )


def tasks_by_project(
    projects: Sequence[Mapping[str, Any]], tasks: Sequence[dict[str, Any]]
) -> dict[str, list[ListedTask]]:
    """The tasks of each project, by its id as written. A task that names no project belongs to that of its
    repository."""
    owners = {lenient.get_text(each, "repository"): written_id(each, *PROJECT_IDS) for each in reversed(projects)}
    owners.pop("", None)
    found: dict[str, list[ListedTask]] = {}
    for row in tasks:
        project = written_id(row, "project_id", "council_id") or owners.get(lenient.get_text(row, "repository"), "")
        found.setdefault(project, []).append(listed_task(row, project))
    return found


def compared_details(labels: Sequence[str], priority: str) -> IssueDetails:
    """An issue's labels and priority, as far as a task has room for them."""
    fitting = sorted({each for each in labels if len(each) <= limits.NAME_CHARS_MAX})
    return IssueDetails(0, tuple(fitting[: limits.ISSUE_LABELS_MAX]), priority[: limits.NAME_CHARS_MAX] or None)


def result_hash(text: str) -> str:
    """Results are compared by hash, since they may be long or contain a secret. Empty if there is no result."""
    return text and digest("legacy-result", text)


def _on_board(task: ListedTask) -> BoardTask:
    agent = "" if task.state == "OPEN" else task.agent
    return BoardTask(
        title=task.title,
        source=task.issue_key,
        issue=compared_details(task.labels, task.priority),
        state=task.state,
        agent=agent,
        owner=agent and PREFIX + agent,
        claims=int(bool(agent)),
        expires_ms=limits.HLC_MS_MAX,
        evidence=task.evidence,
        note=result_hash(task.result),
    )
