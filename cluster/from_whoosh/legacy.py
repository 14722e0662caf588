"""What WHOOSH holds of a project, in SWOOSH's terms.

The comparison and the import read WHOOSH's answers only through this module.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any
from urllib.parse import quote

import msgspec

from cluster.http import responses
from cluster.network.outbound import Blocked, Call, Http, Outbound, Unreachable
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.whoosh_settings import PREFIX
from swoosh import limits
from swoosh.errors import UNREADABLE
from swoosh.merkle import MerkleMap
from swoosh.state import Claim, Council, Execution, Formation, Ingestion, Meta, ProjectRegions, Submission, Task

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
        rows = lenient.objects(document, name)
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
    return lenient.text(document, *PROJECT_IDS)


def written_id(document: Mapping[str, Any], *names: str) -> str:
    """The first of these ids, with every character as WHOOSH writes it: WHOOSH finds it under no other spelling."""
    held = (document.get(name) for name in names)
    return next((str(each) for each in held if isinstance(each, str | int) and each != ""), "")


def regions(
    council: Mapping[str, Any], tasks: Sequence[Mapping[str, Any]], artifacts: Sequence[Mapping[str, Any]]
) -> ProjectRegions:
    """A project as SWOOSH would hold it, from WHOOSH's answers about its council, tasks and artifacts."""
    core, optional = _roles(council, "core_roles"), _roles(council, "optional_roles")
    brief = lenient.text(council, "project_brief", "brief")
    sources = (lenient.text(task, "issue_url") for task in tasks)
    submitted = [lenient.text(made, "reference", "hash") for made in artifacts if made.get("kind") == "submission"]
    return ProjectRegions(
        meta=Meta(
            phase="CREATED",
            brief=brief or project_name(council),
            repository=lenient.text(council, "repository"),
            planned_roles=core,
            formation=Formation(tuple(sorted(optional)), lenient.moment_ms(council, "formation_deadline")),
        ),
        council=Council(claims={role: Claim(agent, PREFIX + agent) for role, agent in _holders(council)}),
        ingestion=Ingestion(source_set=tuple(sorted({source for source in sources if source}))),
        execution=Execution(
            tasks=MerkleMap({task_name(lenient.text(task, "id")): task_of(task) for task in tasks}),
            submissions=(Submission("", "", tuple(sorted(map(lenient.artifact_hash, submitted))), ""),),
        ),
    )


def task_name(theirs: str) -> str:
    """What a task of WHOOSH is called here. Names have no spaces here, and those of WHOOSH begin with the project's."""
    name = theirs if lenient.is_name(theirs) else quote(theirs)
    return name if len(name) <= limits.NAME_CHARS_MAX else lenient.project_id(theirs)  # cut, with a hash of the whole


def _roles(council: Mapping[str, Any], kind: str) -> tuple[str, ...]:
    named = (lenient.text(role, "role_name", "name") for role in lenient.objects(council, kind))
    return tuple(filter(None, named))


def _holders(council: Mapping[str, Any]) -> list[tuple[str, str]]:
    held = [
        (lenient.text(each, "role_name", "role"), lenient.text(each, "agent_id", "agent"))
        for kind in ("core_roles", "optional_roles", "members")
        for each in lenient.objects(council, kind)
    ]
    return [(role, agent) for role, agent in held if role and agent]


def task_of(task: Mapping[str, Any]) -> Task:
    """A task as SWOOSH would hold it."""
    agent = lenient.text(task, "claimed_by")
    return Task(
        title=lenient.text(task, "title", "description") or "task",
        state=STATES.get(lenient.text(task, "status").lower(), "OPEN"),
        owner=PREFIX + agent if agent else "",
        evidence=lenient.text(task, "evidence"),
    )
