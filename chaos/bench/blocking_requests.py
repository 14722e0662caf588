"""Lists the requests whose work can grow with a node's data or with their input, each at its most awkward."""

import hmac
import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

from chaos.bench.large_cluster import BOARD, WEBHOOK_SECRET, Sizes, format_repository
from cluster.chaos.migration.callers import INGEST_PATH, build_issue_body
from swoosh import limits
from swoosh.client import Draft
from swoosh.hashing import HASH_PREFIX

WHOOSH_READS = (
    "/api/v1/tasks",
    "/api/v1/projects?limit=500",
    "/api/v1/projects/project-1",
    "/api/v1/councils/council-1",
    "/api/v1/councils/council-1/artifacts",
    "/api/v1/teams/council-2",
    "/api/v1/agents?limit=500",
    "/api/v1/bootstrap-peers",
    "/api/v1/topology",
    "/api/v1/assignments/agent-1",
    "/api/v1/status",
    "/admin/health/details",
)
READS = (
    "/projects?limit=200",
    "/projects?only_ids=true",
    "/projects?counts=true&attention=paused,waiting",
    "/projects?search=9999&phase=Council:ELECT",
    "/members",
    "/members/events",
    "/metrics",
    "/view/session",
    "/state?project=@cluster",
    "/rejections?everywhere=true",
    "/outboxes",
    "/council/votes?project=council-1",
    *(
        f"{path}{'&' if '?' in path else '?'}project={BOARD}"
        for path in (
            *("/health", "/state", "/next-steps", "/tasks?limit=1000", "/council/tasks", "/board"),
            *("/board/excerpt?each=1000", "/view/board", "/view/board?q=row", "/view/task?task=task-5"),
            *("/view/usage", "/view/graph", "/wal?limit=1000", "/decisions?limit=1000", "/changes?from=2&limit=1000"),
        )
    ),
    f"/api/v1/projects/{BOARD}",
    f"/api/v1/tasks/{BOARD}.task-5",
)
_OUTPUT_LINE = "\x1b[32m✓\x1b[0m the key of row 7 is read\n"
_FOREIGN_LINE = "Карта пуста при открытии файла.\n"


class Call(NamedTuple):
    """Describes a request. With a ``body``, it is a POST. With ``drafts``, the SDK signs and sends them."""

    name: str
    path: str
    body: bytes | None = None
    headers: Mapping[str, str] = {}
    may_be_refused: bool = False
    drafts: Sequence[Draft] = ()


def list_calls(sizes: Sizes, serial: int) -> Iterator[Call]:
    """Yield the calls, first those of WHOOSH's routes. Another ``serial`` number gives new writes."""
    text = "The map stays blank when I open it. " * round(1_800 * sizes.share)
    yield _build_ingestion("a small project", "project-2", serial, "The map is blank.")
    yield from (Call(f"GET {path}", path) for path in (*WHOOSH_READS, *READS))
    page = round(500 * sizes.share)  # so that it is full at each size
    yield Call("GET /api/v1/tasks?status=open, page 2", f"/api/v1/tasks?status=open&limit={page}&offset={page}")
    yield _build_ingestion("the full board, a long text", BOARD, serial, text)
    agent = {"agent_id": "agent-1"}
    task = f"/api/v1/tasks/{BOARD}.issue-{serial}"
    yield _build_post("/api/v1/tasks/{id}/claim", f"{task}/claim", agent)
    yield _build_post("/api/v1/tasks/{id}/complete, a long result", f"{task}/complete", agent | {"result": text * 6})
    review = {"agent_id": "agent-0", "verdict": "reject", "reason": _OUTPUT_LINE * round(9_000 * sizes.share)}
    yield _build_post("/api/v1/tasks/{id}/review, a program's output", f"{task}/review", review)
    yield _build_post("/api/v1/tasks/{id}/claim, again", f"{task}/claim", agent)
    values = agent | {"result": [{"row": "ok"}] * round(20_000 * sizes.share)}
    yield _build_post("/api/v1/tasks/{id}/complete, many values", f"{task}/complete", values)
    yield _build_post("/api/v1/agents/{id}/status", "/api/v1/agents/agent-1/status", {"status": f"busy-{serial}"})
    project = {"project_id": f"new-{serial}", "project_brief": text, "core_roles": ["lead"]}
    yield _build_post("/api/v1/projects, a long brief", "/api/v1/projects", project)
    yield from (call._replace(may_be_refused=True) for call in _list_calls_with_long_lists(sizes))
    rows = f"| {serial} | north | `ok` | 3.4 |\n" * round(1_600 * sizes.share)
    yield _build_webhook("an outsider's table", serial + 1, f"|a|b|c|d|\n|-|-|-|-|\n{rows}")
    yield _build_webhook("an outsider's longest text", serial + 2, f"{serial} {text * 60}")
    foreign = _FOREIGN_LINE * round(23_000 * sizes.share)
    yield _build_webhook("an outsider's longest text in Russian", serial + 3, f"{serial} {foreign}")
    yield _build_webhook("many labels", serial + 4, "The map is blank.", round(160_000 * sizes.share))
    yield from _list_proposals(sizes, serial)


def _list_calls_with_long_lists(sizes: Sizes) -> Iterator[Call]:
    objects = [dict[str, str]()] * round(250_000 * sizes.share)
    words = [f"w{number}" for number in range(round(100_000 * sizes.share))]
    roles = [{"name": "a"}] * round(65_000 * sizes.share)
    agent = {"agent_id": "agent-1"}
    for path, name, fields in (
        ("/api/v1/tasks/ingest", "a long list", {"title": "Many fields", "more": objects}),
        ("/api/v1/tasks/ingest", "many labels", {"title": "Many labels", "labels": words}),
        ("/api/v1/tasks/ingest", "many sources", {"sources": words}),
        ("/api/v1/projects", "many roles", {"project_id": "council-3", "core_roles": roles}),
        ("/api/v1/opportunities/council", "many roles", {"council_id": "council-3", "core_roles": roles}),
        ("/api/v1/teams/council-2/submissions", "many artifacts", agent | {"artifacts": words}),
        ("/api/v1/agents/register", "many capabilities", agent | {"capabilities": words}),
        ("/transitions", "many empty proposals", {"proposals": objects * 4}),
        ("/hmmm/messages", "a long list", {"more": objects[: len(objects) // 4]}),
    ):
        yield _build_post(f"{path}, {name}", path, fields)


def _list_proposals(sizes: Sizes, serial: int) -> Iterator[Call]:
    tasks = [{"id": f"added-{serial}-{number}", "title": "Read it"} for number in range(round(300 * sizes.share))]
    adding = Draft("TASKS_ADDED", {"tasks": tasks}, "project-4")
    yield Call("POST /transition, many tasks", "/transition", drafts=[adding])
    pairs = max(1, round(limits.ENTRY_PROPOSALS_MAX * sizes.share) // 2)
    for name, projects in (
        ("many projects", [f"project-{number}" for number in range(pairs)]),
        ("the full board", [BOARD] * pairs),
    ):
        steps = product(projects, ("CONTROL_PAUSED", "CONTROL_RESUMED"))
        drafts = [Draft(transition, {"reason": "a test"}, project) for project, transition in steps]
        yield Call(f"POST /transitions, a full batch for {name}", "/transitions", drafts=drafts)
    last_projects = range(sizes.projects - sizes.councils)[-33:]
    heavy = [Draft("TASKS_ADDED", {"tasks": tasks}, f"project-{number}") for number in last_projects]
    yield Call("POST /transitions, many tasks in each proposal", "/transitions", drafts=heavy)
    early = [Draft("INGESTION_INDEXED", {"content_hash": HASH_PREFIX + "0" * 64}, BOARD)] * (2 * pairs)
    yield Call("POST /transitions, refused for the full board", "/transitions", drafts=early, may_be_refused=True)


def list_rollout_calls(serial: int) -> Iterator[Call]:
    """Yield the calls to a node in front of a WHOOSH. The first changes WHOOSH's largest project."""
    yield _build_post(f"{INGEST_PATH}, passed on to WHOOSH", INGEST_PATH, build_issue_body("old-0", serial))
    yield from (Call(f"GET {path}", path) for path in ("/rollout", "/rollout/retirement", "/shadow/report"))


def _build_post(name: str, path: str, fields: Mapping[str, Any]) -> Call:
    return Call(f"POST {name}", path, json.dumps(fields).encode())


def _describe_issue(project: str, number: int, text: str) -> dict[str, Any]:
    address = format_repository(project)
    issue = {"number": number, "title": "The map is blank", "body": text, "html_url": f"{address}/issues/{number}"}
    return {"issue": issue, "repository": {"name": project, "full_name": f"survey/{project}", "html_url": address}}


def _build_ingestion(name: str, project: str, number: int, text: str) -> Call:
    path = "/api/v1/tasks/ingest"
    return _build_post(f"{path}, {name}", path, _describe_issue(project, number, text))


def _build_webhook(name: str, number: int, text: str, more_labels: int = 0) -> Call:
    labels = [{"name": name} for name in ("swoosh", *(f"w{each}" for each in range(more_labels)))]
    event = _describe_issue("project-3", number, text)
    event |= {"action": "label_updated", "sender": {"login": "ada"}}
    event["issue"] |= {"state": "open", "user": {"login": "eve"}, "labels": labels}
    body = json.dumps(event).encode()
    signature = hmac.new(WEBHOOK_SECRET.encode(), body, "sha256").hexdigest()
    headers = {"X-Gitea-Event": "issues", "X-Gitea-Signature": signature}
    return Call(f"POST /webhooks/gitea, {name}", "/webhooks/gitea", body, headers)
