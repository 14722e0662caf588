"""Stores the data of the simulated WHOOSH, and applies each request to that data.

The simulated WHOOSH has few rules: the first claim of a role or task wins, and only the agent that claimed a task may
complete it. Like the real WHOOSH, it knows nothing of transitions, phases or hashes. Each change is one SQLite
transaction, so an injected fault can undo or delay the change as a whole.
"""

import json
import sqlite3
import weakref
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from swoosh.hashing import compute_hex_digest
from swoosh.hlc import format_timestamp

SCHEMA_SQL = """
CREATE TABLE IF NOT EXISTS projects(
    id TEXT PRIMARY KEY, brief TEXT, repository TEXT, core_roles TEXT, optional_roles TEXT, deadline TEXT,
    created TEXT);
CREATE TABLE IF NOT EXISTS repositories(id TEXT PRIMARY KEY, url TEXT);
CREATE TABLE IF NOT EXISTS claims(project TEXT, role TEXT, agent TEXT, PRIMARY KEY(project, role));
CREATE TABLE IF NOT EXISTS tasks(
    id TEXT PRIMARY KEY, project TEXT, title TEXT, issue_url TEXT, status TEXT, agent TEXT, evidence TEXT);
CREATE INDEX IF NOT EXISTS tasks_by_issue ON tasks(project, issue_url);
CREATE INDEX IF NOT EXISTS tasks_by_status ON tasks(status, id);
CREATE TABLE IF NOT EXISTS issues(task TEXT PRIMARY KEY, body TEXT, labels TEXT, priority TEXT);
CREATE TABLE IF NOT EXISTS results(task TEXT PRIMARY KEY, result TEXT);
CREATE TABLE IF NOT EXISTS submissions(project TEXT, agent TEXT, artifact TEXT, PRIMARY KEY(project, artifact));
CREATE TABLE IF NOT EXISTS agents(id TEXT PRIMARY KEY, said TEXT, seen TEXT);
"""


class WhooshWriteRequest(NamedTuple):
    """Describes a request that changes the data of the simulated WHOOSH.

    ``kind`` names the method of `WhooshDatabase` that applies the request. ``subject`` is the id in the request's path,
    and ``said`` is the request's body.
    """

    kind: str
    subject: str
    said: Mapping[str, Any]


class WhooshJsonResponse(NamedTuple):
    """Holds the status code and the JSON body of a response."""

    status: int
    document: dict[str, Any]


def build_error_response(status: int, reason: str) -> WhooshJsonResponse:
    """Build an error response in WHOOSH's format."""
    return WhooshJsonResponse(status, {"error": reason})


class WhooshDatabase:
    """Stores all data of the simulated WHOOSH in SQLite.

    Args:
        path: Names the database file. With `:memory:`, the data ends with the process.
        roles: A council gets these core roles if its request names none.
    """

    def __init__(self, path: str, roles: tuple[str, ...]) -> None:
        self._roles = roles
        # The connection is closed with this object, by whichever thread collects it.
        self.database = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        weakref.finalize(self, self.database.close)
        self.database.row_factory = sqlite3.Row
        self.database.executescript(SCHEMA_SQL)

    def apply_request(self, event: WhooshWriteRequest, now_ms: int, *, keep: bool = True) -> WhooshJsonResponse:
        """Make the change that the write request ``event`` asks for, and return the response.

        Roll the change back unless ``keep`` is true.
        """
        self.database.execute("BEGIN")
        try:
            answer: WhooshJsonResponse = getattr(self, event.kind)(event.subject, event.said, format_timestamp(now_ms))
        except BaseException:
            self.database.execute("ROLLBACK")
            raise
        self.database.execute("COMMIT" if keep else "ROLLBACK")
        return answer

    def query_rows(self, question: str, *values: Any) -> list[dict[str, Any]]:
        """Run an SQL query and return its rows."""
        return [dict(row) for row in self.database.execute(question, values)]

    def _query_first_row(self, question: str, *values: Any) -> dict[str, Any] | None:
        return next(iter(self.query_rows(question, *values)), None)

    def _upsert_row(self, table: str, **values: Any) -> None:
        marks = ", ".join("?" * len(values))
        self.database.execute(
            f"INSERT OR REPLACE INTO {table}({', '.join(values)}) VALUES({marks})", [*values.values()]
        )

    # --- projects and councils ----------------------------------------------------------------------------------------

    def project(self, subject: str, said: Mapping[str, Any], now: str) -> WhooshJsonResponse:
        """Create a project with its council.

        Return the existing project if the same request is repeated, and refuse a different request for the same id.
        """
        name = subject or get_first_text_field(said, "council_id", "project_id", "id", "project_name", "name")
        if not name:
            return build_error_response(400, "the request names no project")
        wanted = {
            "brief": get_first_text_field(said, "project_brief", "brief", "description", "project_name", "name"),
            "repository": get_first_text_field(said, "repository", "repository_url", "repo_url"),
            "core_roles": json.dumps(
                extract_role_or_label_names(said.get("core_roles") or said.get("roles")) or self._roles
            ),
            "optional_roles": json.dumps(extract_role_or_label_names(said.get("optional_roles"))),
        }
        existing = self._query_first_row("SELECT * FROM projects WHERE id = ?", name)
        if existing is not None and any(existing[key] != value for key, value in wanted.items()):
            return build_error_response(409, f"there is already a project {name}")
        if existing is None:
            self._upsert_row(
                "projects", id=name, deadline=get_first_text_field(said, "formation_deadline"), created=now, **wanted
            )
        return WhooshJsonResponse(201 if existing is None else 200, self.read_project(name).document)

    def role(self, subject: str, said: Mapping[str, Any], now: str) -> WhooshJsonResponse:
        """Let an agent claim a role in a council."""
        role = get_first_text_field(said, "role_name", "role")
        agent = get_agent_id(said)
        project_row = self._query_first_row("SELECT * FROM projects WHERE id = ?", subject)
        if not agent or not role:
            return build_error_response(400, "agent_id and role_name are needed")
        if project_row is None or role not in [
            *json.loads(project_row["core_roles"]),
            *json.loads(project_row["optional_roles"]),
        ]:
            return build_error_response(404, f"there is no role {role} in a council {subject}")
        claim = self._query_first_row("SELECT agent FROM claims WHERE project = ? AND role = ?", subject, role)
        if claim is not None and claim["agent"] != agent:
            return build_error_response(409, f"role {role} is taken by {claim['agent']}")
        self._upsert_row("claims", project=subject, role=role, agent=agent)
        profile = {"role_name": role, "display_name": role, "prompt_key": role, "capabilities": []}
        accepted = {"council_id": subject, "role_name": role, "agent_id": agent, "status": "accepted"}
        body = {**accepted, "role_profile": profile, "council_brief": None, "assigned_at": now}
        return WhooshJsonResponse(201 if claim is None else 200, body)

    def submission(self, subject: str, said: Mapping[str, Any], _: str) -> WhooshJsonResponse:
        """Store the results that a team submits."""
        if self._query_first_row("SELECT id FROM projects WHERE id = ?", subject) is None:
            return build_error_response(404, f"there is no team {subject}")
        references = extract_artifact_references(said)
        if not references:
            return build_error_response(400, "the submission has no artifacts")
        for artifact in references:
            self._upsert_row("submissions", project=subject, agent=get_agent_id(said), artifact=artifact)
        return WhooshJsonResponse(200, {"team_id": subject, "status": "submitted", "artifacts": references})

    # --- tasks --------------------------------------------------------------------------------------------------------

    def ingest(self, subject: str, said: Mapping[str, Any], _: str) -> WhooshJsonResponse:
        """Add the issue in the request body ``said`` as a task.

        Use the project that the request names, or else the project that has the request's repository. If the
        repository has none, the task has no project, and the table `repositories` says where it belongs.
        """
        issue = said["issue"] if isinstance(said.get("issue"), dict) else said
        named = subject or get_first_text_field(said, "project_id", "council_id", "project")
        where = get_repository_url(said)
        project = self._query_first_row(
            "SELECT id FROM projects WHERE id = ? OR (? = '' AND repository = ?)", named, named, where
        )
        if project is None and where and not named:
            project = {"id": compute_hex_digest("repository", where.encode(errors="replace"))[:12]}
            self._upsert_row("repositories", id=project["id"], url=where)
        if project is None:
            return build_error_response(404, f"there is no project {named or where}")
        url = get_first_text_field(issue, "issue_url", "html_url", "url")
        title = get_first_text_field(issue, "title") or "task"
        task_row = (
            self._query_first_row("SELECT id FROM tasks WHERE project = ? AND issue_url = ?", project["id"], url)
            if url
            else None
        )
        if task_row is None:
            [count] = self.query_rows("SELECT count(*) AS tasks FROM tasks WHERE project = ?", project["id"])
            name = f"{project['id']}.{get_first_text_field(issue, 'number') or count['tasks'] + 1}"
            self._upsert_row(
                "tasks", id=name, project=project["id"], title=title, issue_url=url, status="open", agent=""
            )
            labels = json.dumps(extract_role_or_label_names(issue.get("labels")))
            body = get_first_text_field(issue, "body", "description")
            self._upsert_row(
                "issues",
                task=name,
                body=body,
                labels=labels,
                priority=get_first_text_field({**said, **issue}, "priority"),
            )
            task_row = {"id": name}
        return WhooshJsonResponse(
            200, {"project_id": project["id"], "task_id": task_row["id"], "sources": [url or where]}
        )

    def claim(self, subject: str, said: Mapping[str, Any], _: str) -> WhooshJsonResponse:
        """Let an agent claim a task."""
        task = self._query_first_row("SELECT * FROM tasks WHERE id = ?", subject)
        agent = get_agent_id(said)
        if task is None or not agent:
            return (
                build_error_response(404, f"there is no task {subject}")
                if agent
                else build_error_response(400, "agent_id is needed")
            )
        if task["agent"] not in ("", agent):
            return build_error_response(409, f"task {subject} is claimed by {task['agent']}")
        if task["status"] == "open":
            self._upsert_row("tasks", **{**task, "status": "claimed", "agent": agent})
        return self._build_task_response(subject)

    def complete(self, subject: str, said: Mapping[str, Any], _: str) -> WhooshJsonResponse:
        """Complete a task, or reopen it if the agent returns it. Only the agent that claimed the task may do so."""
        task = self._query_first_row("SELECT * FROM tasks WHERE id = ?", subject)
        agent = get_agent_id(said)
        if task is None:
            return build_error_response(404, f"there is no task {subject}")
        if task["agent"] != agent:
            return build_error_response(409, f"task {subject} is not claimed by {agent}")
        if said.get("status") in ("failed", "released"):
            if task["status"] != "claimed":
                return build_error_response(409, f"task {subject} is {task['status']}")
            self._upsert_row("tasks", **{**task, "status": "open", "agent": ""})
            return self._build_task_response(subject)
        references = extract_artifact_references(said) or [get_first_text_field(said, "result")]
        self._upsert_row("results", task=subject, result=get_first_text_field(said, "result"))
        self._upsert_row("tasks", **{**task, "status": "completed", "evidence": references[0]})
        return self._build_task_response(subject)

    def _build_task_response(self, name: str) -> WhooshJsonResponse:
        task = self.read_task(name).document
        return WhooshJsonResponse(
            200, {key: task[key] for key in ("id", "project_id", "status", "claimed_by", "ucxl_address")}
        )

    # --- agents -------------------------------------------------------------------------------------------------------

    def register(self, _: str, said: Mapping[str, Any], now: str) -> WhooshJsonResponse:
        """Register an agent."""
        agent = get_agent_id(said)
        if not agent:
            return build_error_response(400, "agent_id is needed")
        existing = self._query_first_row("SELECT id FROM agents WHERE id = ?", agent)
        self._upsert_row("agents", id=agent, said=json.dumps(said), seen=now)
        return WhooshJsonResponse(201 if existing is None else 200, {"success": True, "agent_id": agent})

    def report(self, subject: str, said: Mapping[str, Any], now: str) -> WhooshJsonResponse:
        """Record a status report from the registered agent ``subject``, which shows that the agent is alive."""
        existing = self._query_first_row("SELECT said FROM agents WHERE id = ?", subject)
        if existing is None:
            return build_error_response(404, f"agent {subject} is not registered")
        self._upsert_row("agents", id=subject, said=json.dumps({**json.loads(existing["said"]), **said}), seen=now)
        return WhooshJsonResponse(200, {"success": True, "agent_id": subject})

    # --- reads --------------------------------------------------------------------------------------------------------

    def read_project(self, name: str) -> WhooshJsonResponse:
        """Return one project, with its council's id and deadline."""
        project_row = self._query_first_row("SELECT * FROM projects WHERE id = ?", name)
        return (
            build_error_response(404, f"there is no project {name}")
            if project_row is None
            else WhooshJsonResponse(200, _format_project_row(project_row))
        )

    def read_council(self, name: str) -> WhooshJsonResponse:
        """Return one council, with its roles and the agents that claimed them."""
        project_row = self._query_first_row("SELECT * FROM projects WHERE id = ?", name)
        if project_row is None:
            return build_error_response(404, f"there is no council {name}")
        seats = {row["role"]: row["agent"] for row in self.query_rows("SELECT * FROM claims WHERE project = ?", name)}
        core = json.loads(project_row["core_roles"])
        optional = json.loads(project_row["optional_roles"])

        def roles(names: Iterable[str], *, required: bool) -> list[dict[str, Any]]:
            return [{"role_name": each, "required": required, "agent_id": seats.get(each)} for each in names]

        shown = {
            "council_id": name,
            "project_id": name,
            "project_name": name,
            "repository": project_row["repository"],
            "project_brief": project_row["brief"],
            "status": "active" if seats.keys() >= set(core) else "forming",
            "core_roles": roles(core, required=True),
            "optional_roles": roles(optional, required=False),
            "members": [{"role_name": role, "agent_id": agent} for role, agent in sorted(seats.items())],
            "formation_deadline": project_row["deadline"] or None,
        }
        return WhooshJsonResponse(200, shown)

    def read_artifacts(self, name: str) -> WhooshJsonResponse:
        """Return a council's results, which are its submissions and the evidence of its completed tasks."""
        if self._query_first_row("SELECT id FROM projects WHERE id = ?", name) is None:
            return build_error_response(404, f"there is no council {name}")
        tasks = "SELECT 'task' AS kind, id AS task, evidence AS reference, agent AS agent_id FROM tasks"
        done = self.query_rows(f"{tasks} WHERE project = ? AND status = 'completed' ORDER BY id", name)
        made = "SELECT 'submission' AS kind, artifact AS reference, agent AS agent_id FROM submissions"
        return WhooshJsonResponse(
            200, {"council_id": name, "artifacts": [*done, *self.query_rows(f"{made} WHERE project = ?", name)]}
        )

    def read_task(self, name: str) -> WhooshJsonResponse:
        """Return one task, or a 404 response if it does not exist."""
        found = self._query_tasks("tasks.id = ?", name)
        return WhooshJsonResponse(200, found[0]) if found else build_error_response(404, f"there is no task {name}")

    def read_tasks(self, status: str, project: str = "") -> list[dict[str, Any]]:
        """Return the tasks that have ``status`` and belong to ``project``.

        An empty ``status`` or ``project`` matches all tasks.
        """
        return self._query_tasks("? IN ('', status) AND ? IN ('', project)", status, project)

    def count_tasks(self, status: str) -> int:
        """Count the tasks that have ``status``, or all tasks if that is empty."""
        condition = _build_status_condition(status)
        count: int = self.database.execute(f"SELECT count(*) FROM tasks WHERE {condition}", [status]).fetchone()[0]
        return count

    def read_page_of_tasks(self, status: str, positions: range) -> list[dict[str, Any]]:
        """Return the tasks at ``positions`` among those that `count_tasks` counts, sorted by id."""
        condition = _build_status_condition(status)
        page = f"SELECT id FROM tasks WHERE {condition} ORDER BY id LIMIT {len(positions)} OFFSET {positions.start}"
        return self._query_tasks(f"tasks.id IN ({page})", status)

    def _query_tasks(self, condition: str, *values: str) -> list[dict[str, Any]]:
        joined = (
            "SELECT tasks.*, projects.id AS project_id, coalesce(repository, url) AS repository, "
            "body, labels, priority, result FROM tasks "
            "LEFT JOIN projects ON projects.id = project LEFT JOIN repositories ON repositories.id = project "
            "LEFT JOIN issues ON issues.task = tasks.id LEFT JOIN results ON results.task = tasks.id"
        )
        return [
            _format_task_row(row) for row in self.query_rows(f"{joined} WHERE {condition} ORDER BY tasks.id", *values)
        ]


def _build_status_condition(status: str) -> str:
    """Build a condition whose one parameter is ``status``. SQLite uses the index only for a plain comparison."""
    return "status = ?" if status else "? = ''"


def _format_project_row(held: Mapping[str, Any]) -> dict[str, Any]:
    same = {name: held["id"] for name in ("id", "name", "council_id", "project_id", "team_id")}
    return {
        **same,
        "brief": held["brief"],
        "repository": held["repository"],
        "status": "active",
        "formation_deadline": held["deadline"] or None,
        "created_at": held["created"],
    }


def _format_task_row(held: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "id": held["id"],
        "title": held["title"],
        "description": held["body"] or held["title"],
        "status": held["status"],
        "priority": held["priority"] or "normal",
        "repository": held["repository"],
        "project_id": held["project_id"],
        "labels": json.loads(held["labels"] or "[]"),
        "claimed_by": held["agent"] or None,
        "evidence": held["evidence"] or None,
        "result": held["result"] or None,
        "issue_url": held["issue_url"] or None,
        "ucxl_address": f"ucxl://any:any@{held['project']}:{held['id']}/*^/",
    }


# --- reading a body ---------------------------------------------------------------------------------------------------


def get_first_text_field(said: Mapping[str, Any], *names: str) -> str:
    """Return the first text or number among the fields ``names`` of the request body ``said``, as a string.

    Return an empty string if there is no such field.
    """
    return next((str(said[name]) for name in names if isinstance(said.get(name), str | int) and said[name] != ""), "")


def get_agent_id(said: Mapping[str, Any]) -> str:
    """Return the id of the agent that a request body names."""
    return get_first_text_field(said, "agent_id", "agent", "id", "agent_name")


def extract_role_or_label_names(listed: Any) -> tuple[str, ...]:
    """Return the names in a list of roles or labels, whose items may be strings or objects."""
    found = listed if isinstance(listed, list) else []
    return tuple(
        get_first_text_field(each, "role_name", "name") if isinstance(each, dict) else str(each) for each in found
    )


def extract_artifact_references(said: Mapping[str, Any]) -> list[str]:
    """Return the references to results in a request body. They may be given as strings or objects."""
    listed = said.get("artifacts")
    found = listed if isinstance(listed, list) else []
    made = [
        get_first_text_field(each, "ucxl_address", "hash", "url") if isinstance(each, dict) else str(each)
        for each in found
    ]
    return [each for each in (*made, get_first_text_field(said, "ucxl_address", "hash")) if each]


def get_repository_url(said: Mapping[str, Any]) -> str:
    """Return the URL of the repository in a request body."""
    held = said.get("repository")
    return (
        get_first_text_field(held, "clone_url", "html_url")
        if isinstance(held, dict)
        else get_first_text_field(said, "repository", "repository_url")
    )
