"""Converts WHOOSH's data about a project to SWOOSH's types.

The comparison and the import read WHOOSH's responses only through this module.
"""

import json
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cache
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from cluster.common import derived_ids, lenient
from cluster.http import responses
from cluster.http.whoosh.ingest import derive_repository_project_id
from cluster.network.outbound import (
    OutboundBlocked,
    OutboundCall,
    OutboundClient,
    OutboundHttpTransport,
    UnreachableError,
)
from cluster.network.repositories import RepositoryLookup, is_same_repository
from cluster.node.node import Node
from cluster.node.task_index import STATUS
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX
from swoosh import limits
from swoosh.client.transport import HttpReply
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.hashing import digest
from swoosh.state import (
    BoardTask,
    Claim,
    Council,
    Execution,
    Formation,
    IssueDetails,
    MetaRegion,
    ProjectRegions,
    SlurpSubmission,
)

ANSWERED_BY_HEADER = "X-Swoosh-Answered-By"
"""Names the request header that bypasses the routing to WHOOSH.

If its value is `swoosh`, SWOOSH answers the call regardless of the routing flags, and does not forward it to WHOOSH.
`swoosh whoosh import` sends this header.
"""

HAND_BACK_PATH_PREFIX = "/shadow/handed-back"
"""`swoosh whoosh hand-back` announces each of its requests to the comparison, below this path of a node."""

DocumentReader = Callable[[str], Awaitable[Any]]
"""Is a function that reads a path of WHOOSH's API and returns the JSON document, or None if the path does not exist.

The function raises `WhooshReadError` on failure.
"""


class WhooshReadError(Exception):
    """Signals that WHOOSH could not be read. The message gives the reason."""


def build_whoosh_reader(node: Node, sockets: OutboundHttpTransport) -> DocumentReader:
    """Return a function that reads documents from the WHOOSH that the node will replace."""
    whoosh = node.config.whoosh
    outside = OutboundClient(node.outbound_rules, sockets.send)
    headers = {"Authorization": f"Bearer {whoosh.legacy_token}"} if whoosh.legacy_token else {}
    # If the URL leads back to a node, that node must not forward the request to the same URL again.
    headers[ANSWERED_BY_HEADER] = "swoosh"

    async def read(path: str) -> Any:
        try:
            reply = await outside.send_request(OutboundCall("legacy", "GET", whoosh.legacy_url + path, headers=headers))
        except (OutboundBlocked, UnreachableError) as error:
            raise WhooshReadError(f"WHOOSH cannot be read: {error}") from None
        if get_answering_cluster_id(reply):
            raise WhooshReadError("whoosh.legacy_url leads to a SWOOSH node, so set it to WHOOSH's own address")
        return parse_whoosh_response(path, reply.status, reply.body)

    return read


def get_answering_cluster_id(reply: HttpReply) -> str | None:
    """Return the id of the SWOOSH cluster that has answered a request by itself, or None if no cluster has.

    A node adds no headers to a response that it passes on from WHOOSH. A node that is busy, or cannot reach WHOOSH,
    responds with its headers, but has not answered in WHOOSH's place.
    """
    if reply.status == HTTPStatus.TOO_MANY_REQUESTS or reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return None
    return reply.headers.get(responses.CLUSTER_HEADER.lower())


def parse_whoosh_response(path: str, status: int, body: bytes) -> dict[str, Any] | None:
    """Parse the JSON object in WHOOSH's response to a GET of ``path``.

    Return None if ``status`` says that the resource does not exist. Return a bare list as the field `items`.

    Raises:
        WhooshReadError: The response is an error, or is not a JSON object.
    """
    if responses.is_not_found_status(status):
        return None
    try:
        if responses.is_ok_status(status):
            document = msgspec.json.decode(_replace_broken_characters(body), type=dict[str, Any] | list[Any] | None)
            return document if isinstance(document, dict) else {"items": document}
    except DECODE_OR_DEPTH_ERRORS as error:
        raise WhooshReadError(f"the response to GET {path} is not a JSON object: {error}") from None
    raise WhooshReadError(f"GET {path} was answered with status {status}")


_SURROGATE_ESCAPE_PATTERN = re.compile(
    r"\\(?:\\|ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|(?P<lone>ud[89a-f][0-9a-f]{2}))", re.IGNORECASE
)
"""Matches the JSON escape of a backslash, of a pair of surrogates, or of a lone surrogate."""


def _replace_broken_characters(body: bytes) -> str:
    """Decode JSON text, with U+FFFD for each lone surrogate and each byte that is not UTF-8, as Go's parser does."""
    return _SURROGATE_ESCAPE_PATTERN.sub(
        lambda found: "\N{REPLACEMENT CHARACTER}" if found["lone"] else found[0], body.decode(errors="replace")
    )


STATE_BY_WHOOSH_STATUS = {
    "open": "OPEN",
    "claimed": "CLAIMED",
    "in_progress": "CLAIMED",
    "completed": "DONE",
    "done": "DONE",
}
"""Maps a task's status in WHOOSH to its state in SWOOSH. The other known statuses count as open."""
KNOWN_STATUSES = frozenset({*STATE_BY_WHOOSH_STATUS, *STATUS.values()})


def explain_unknown_status(status: str) -> str:
    """Say that a task's ``status`` is not understood, and how to configure its meaning."""
    return f"the status {status[:40]!r} is unknown; say what it means in whoosh.task_statuses of every node"


_ISSUE_URL_PATTERN = re.compile(r"(?P<repository>https?://\S+)/issues/(?P<number>[0-9]+)")
TASK_ID_FIELDS = ("id", "task_id")
PROJECT_ID_FIELDS = ("id", "project_id", "council_id")
"""Lists the fields of WHOOSH's documents that may hold the id of a project or council."""


def get_project_id(document: Mapping[str, Any]) -> str:
    """Return the id of the project or council that WHOOSH's ``document`` describes."""
    return lenient.get_first_text_field(document, *PROJECT_ID_FIELDS)


def get_unmodified_id_field(document: Mapping[str, Any], *names: str) -> str:
    """Return the value of the first of the fields ``names`` that holds an id in ``document``.

    Keep the id exactly as WHOOSH writes it, because WHOOSH accepts no other spelling.
    """
    values = (document.get(name) for name in names)
    return next((str(each) for each in values if isinstance(each, str | int) and each != ""), "")


def get_repository(document: Mapping[str, Any]) -> str:
    """Return the repository of WHOOSH's project, council or task, as a URL if the document shows one."""
    named = _get_named_repository(document)
    of_issue = normalize_issue_address(get_issue_address(document)).rpartition("/issues/")[0]
    return of_issue if not named or (":" not in named and is_same_repository(named, of_issue)) else named


def _get_named_repository(document: Mapping[str, Any]) -> str:
    nested = lenient.get_object_field(document, "repository")
    named = lenient.get_first_text_field(document, "repository_url", "repo_url", "repository")
    return named or lenient.get_first_text_field(nested, "clone_url", "html_url", "full_name")


def get_issue_address(document: Mapping[str, Any]) -> str:
    """Return the URL of the issue from which WHOOSH has made a task or a project.

    WHOOSH has not published the name of this field. Under an unknown name, a URL counts if it is the only one whose
    repository and issue number the document also gives.
    """
    if named := lenient.get_first_text_field(document, "issue_url", "gitea_issue_url", "html_url"):
        return named
    values = {normalize_issue_address(str(each)) for each in document.values() if isinstance(each, str | int)}
    found = [
        url[0]
        for url in map(_ISSUE_URL_PATTERN.fullmatch, values)
        if url and url["number"] in values and is_same_repository(url["repository"], _get_named_repository(document))
    ]
    return found[0] if len(found) == 1 else ""


def get_council_id(project: Mapping[str, Any]) -> str:
    """Return the id of the council that belongs to a row of the list of projects."""
    return get_unmodified_id_field(project, "council_id", *PROJECT_ID_FIELDS)


def format_council_path(project: Mapping[str, Any]) -> str:
    """Return the path of the council that belongs to a row of the list of projects."""
    return f"/api/v1/councils/{quote(get_council_id(project), safe='')}"


async def read_council_artifacts(read: DocumentReader, project: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Read the artifacts of the council that belongs to a row of the list of projects."""
    document = await read(f"{format_council_path(project)}/artifacts") or {}
    lists = (name for name, value in document.items() if isinstance(value, list))
    return lenient.get_object_list_field(document, "artifacts", *lists)


def build_repository_project_row(repository: str) -> dict[str, Any]:
    """Build a row for the project that SWOOSH gives to the tasks of a repository, which need none in WHOOSH."""
    return {"id": derive_repository_project_id(repository), "repository": repository}


def is_repository_project(project: Mapping[str, Any]) -> bool:
    """Return whether the row describes a project that only holds a repository's tasks, and has no council."""
    repository = get_repository(project)
    return bool(repository) and get_project_id(project) == derive_repository_project_id(repository)


def build_project_regions(council: Mapping[str, Any], artifacts: Sequence[Mapping[str, Any]] = ()) -> ProjectRegions:
    """Build a project without tasks as SWOOSH would store it, from WHOOSH's responses about its council."""
    core = _list_role_names(council, "core_roles")
    optional = _list_role_names(council, "optional_roles")
    brief = lenient.get_first_text_field(council, "project_brief", "brief", "description")
    submitted = [
        lenient.get_first_text_field(made, "reference", "hash")
        for made in artifacts
        if made.get("kind") == "submission"
    ]
    return ProjectRegions(
        meta=MetaRegion(
            phase="CREATED",
            brief=brief or get_project_id(council),
            repository=get_repository(council),
            planned_roles=core,
            formation=Formation(tuple(sorted(optional)), lenient.parse_time_field_ms(council, "formation_deadline")),
        ),
        council=Council(
            claims={role: Claim(agent, WHOOSH_PRINCIPAL_PREFIX + agent) for role, agent in _list_role_holders(council)}
        ),
        execution=Execution(
            submissions=(SlurpSubmission("", "", tuple(sorted(map(derived_ids.derive_artifact_hash, submitted))), ""),),
        ),
    )


def derive_task_name(theirs: str) -> str:
    """Derive a valid SWOOSH task name from WHOOSH's task id ``theirs``.

    WHOOSH's task ids begin with the project's id, and so may contain spaces, which SWOOSH's names must not. Such an id
    is percent-encoded, and an overlong name is shortened.
    """
    name = theirs if lenient.is_valid_name(theirs) else quote(theirs)
    # A long name is cut, and gets a hash of the whole.
    return name if len(name) <= limits.NAME_CHARS_MAX else derived_ids.derive_project_id(theirs)


def _list_role_names(council: Mapping[str, Any], kind: str) -> tuple[str, ...]:
    named = (
        lenient.get_first_text_field(role, "role_name", "name") for role in lenient.get_object_list_field(council, kind)
    )
    return tuple(filter(None, named))


def _list_role_holders(council: Mapping[str, Any]) -> list[tuple[str, str]]:
    pairs = [
        (
            lenient.get_first_text_field(each, "role_name", "role"),
            lenient.get_first_text_field(each, "agent_id", "agent"),
        )
        for kind in ("core_roles", "optional_roles", "members")
        for each in lenient.get_object_list_field(council, kind)
    ]
    return [(role, agent) for role, agent in pairs if role and agent]


# --- tasks ------------------------------------------------------------------------------------------------------------


class WhooshListedTask(NamedTuple):
    """Holds one task as WHOOSH's route `GET /api/v1/tasks` lists it.

    ``name`` is the task's id without the project's id, and ``address`` is the URL of the task's issue.
    ``further_result_json`` is an object with the result's artifacts and further texts, or empty if it has neither.
    """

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
    names_project: bool = False
    was_reopened: bool = False
    further_result_json: str = ""

    @property
    def state(self) -> str:
        """Return the task's state in SWOOSH: OPEN, CLAIMED or DONE."""
        return STATE_BY_WHOOSH_STATUS.get(self.status, "OPEN")

    @property
    def issue_number(self) -> str:
        """Return the number of the task's issue, taken from its address or else from its name."""
        last = self.normalized_issue_address.rpartition("/")[2]
        return last if last.isdecimal() else self.name.removeprefix("issue-")

    @property
    def normalized_issue_address(self) -> str:
        """Return the URL of the task's issue in its normalized form, which is the same for all URLs of that issue."""
        return normalize_issue_address(self.address)


def normalize_issue_address(address: str) -> str:
    """Normalize the URL of an issue, so that all URLs of the same issue become equal.

    Gitea's webhooks give two URLs for an issue: the URL of its web page, and its URL in the API.
    """
    return address.replace("/api/v1/repos/", "/", 1).rstrip("/")


def parse_task_row(row: Mapping[str, Any], project: str = "") -> WhooshListedTask:
    """Parse a row of WHOOSH's task list that belongs to the given project."""
    named = (lenient.get_first_text_field(label, "name") for label in lenient.get_object_list_field(row, "labels"))
    title = lenient.get_first_text_field(row, "title", "task_title", "description") or "task"
    text = lenient.get_first_text_field(row, "description", "task_description", "body")
    result = row.get("result")
    further = lenient.get_object_field(row, "details")
    if artifacts := row.get("artifacts"):
        further = {**further, "artifacts": artifacts}
    return WhooshListedTask(
        id=get_unmodified_id_field(row, *TASK_ID_FIELDS),
        name=get_unmodified_id_field(row, *TASK_ID_FIELDS).removeprefix(f"{project}."),
        title=title,
        address=get_issue_address(row),
        text="" if text == title else text,
        repository=get_repository(row),
        labels=tuple(filter(None, (*lenient.get_text_list_field(row, "labels"), *named))),
        priority=lenient.get_first_text_field(row, "priority"),
        status=lenient.get_first_text_field(row, "status").lower(),
        agent=lenient.get_first_text_field(row, "claimed_by", "agent_id"),
        evidence=lenient.get_first_text_field(row, "evidence"),
        result=msgspec.json.encode(result).decode()
        if isinstance(result, dict | list)
        else lenient.get_first_text_field(row, "result"),
        names_project=bool(get_unmodified_id_field(row, "project_id", "council_id")),
        was_reopened=bool(row.get("reason")),
        further_result_json=json.dumps(further) if further else "",
    )


def index_project_ids(projects: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    """Map the id of each project, and that of its council, to the project's id."""
    return {
        alias: get_unmodified_id_field(each, *PROJECT_ID_FIELDS)
        for field in reversed(PROJECT_ID_FIELDS)
        for each in projects
        if (alias := get_unmodified_id_field(each, field))
    }


def build_task_placer(projects: Sequence[Mapping[str, Any]]) -> Callable[[Mapping[str, Any]], str]:
    """Return a function that gives the id of the project of a task's row, exactly as WHOOSH writes that id.

    A task that names none of the ``projects`` belongs to the first one that has the task's repository, or else to a new
    project for that repository. If it has no repository either, the id is empty.
    """
    ids = index_project_ids(projects)
    named = ((get_repository(each), get_unmodified_id_field(each, *PROJECT_ID_FIELDS)) for each in projects)
    owners = RepositoryLookup((address, name) for address, name in named if name)

    @cache
    def find_owner(repository: str) -> str:
        return repository and next(owners.find(repository), derive_repository_project_id(repository))

    def place_task(row: Mapping[str, Any]) -> str:
        return ids.get(get_unmodified_id_field(row, "project_id", "council_id")) or find_owner(get_repository(row))

    return place_task


def build_issue_details(labels: Sequence[str], priority: str) -> IssueDetails:
    """Return an issue's ``labels`` and ``priority`` as ``IssueDetails``.

    Cut them to the number and length that a task on a board allows.
    """
    fitting = sorted({each for each in labels if len(each) <= limits.NAME_CHARS_MAX})
    return IssueDetails(0, tuple(fitting[: limits.ISSUE_LABELS_MAX]), priority[: limits.NAME_CHARS_MAX] or None)


def hash_result_text(text: str) -> str:
    """Return the hash of a task's result ``text``, or an empty string if the text is empty.

    Results are compared by hash, since they may be long or contain a secret.
    """
    return text and digest("legacy-result", text)


def convert_to_board_task(task: WhooshListedTask) -> BoardTask:
    """Return a task of WHOOSH as a board would hold it."""
    agent = "" if task.state == "OPEN" else task.agent
    return BoardTask(
        title=task.title,
        source=task.normalized_issue_address,
        issue=build_issue_details(task.labels, task.priority),
        state=task.state,
        agent=agent,
        owner=agent and WHOOSH_PRINCIPAL_PREFIX + agent,
        claims=int(bool(agent)),
        expires_ms=limits.HLC_MS_MAX,
        evidence=task.evidence,
        note=hash_result_text(task.result),
    )
