"""The records of the simulated WHOOSH, and what each request changes in them.

Its rules are few: the first claim of a role or task wins, and only its holder may complete a task. It knows nothing of
transitions, phases or hashes, as WHOOSH did not. Each change is one SQLite transaction, so a planted fault can undo or
delay it as a whole.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from swoosh.hlc import time_text

TABLES = """
CREATE TABLE IF NOT EXISTS projects(
    id TEXT PRIMARY KEY, brief TEXT, repository TEXT, core_roles TEXT, optional_roles TEXT, deadline TEXT,
    created TEXT);
CREATE TABLE IF NOT EXISTS claims(project TEXT, role TEXT, agent TEXT, PRIMARY KEY(project, role));
CREATE TABLE IF NOT EXISTS tasks(
    id TEXT PRIMARY KEY, project TEXT, title TEXT, issue_url TEXT, status TEXT, agent TEXT, evidence TEXT);
CREATE TABLE IF NOT EXISTS issues(task TEXT PRIMARY KEY, body TEXT, labels TEXT, priority TEXT);
CREATE TABLE IF NOT EXISTS results(task TEXT PRIMARY KEY, result TEXT);
CREATE TABLE IF NOT EXISTS submissions(project TEXT, agent TEXT, artifact TEXT, PRIMARY KEY(project, artifact));
CREATE TABLE IF NOT EXISTS agents(id TEXT PRIMARY KEY, said TEXT, seen TEXT);
"""


class Event(NamedTuple):
    """A request that changes something: its kind (a method of `Records`), the id in its path, and its body."""

    kind: str
    subject: str
    said: Mapping[str, Any]


class Answer(NamedTuple):
    """A status code and a document."""

    status: int
    document: dict[str, Any]


def refused(status: int, reason: str) -> Answer:
    """An error in WHOOSH's format."""
    return Answer(status, {"error": reason})


class Records:
    """Everything that the simulated WHOOSH knows.

    Args:
        path: the database file; `:memory:` for one that ends with the process.
        roles: the core roles of a council if a request names none.
    """

    def __init__(self, path: str, roles: tuple[str, ...]) -> None:
        self._roles = roles
        self.database = sqlite3.connect(path, isolation_level=None)
        self.database.row_factory = sqlite3.Row
        self.database.executescript(TABLES)

    def apply(self, event: Event, now_ms: int, *, keep: bool = True) -> Answer:
        """Make the change that a request asks for, and answer it. Without `keep` the change is undone again."""
        self.database.execute("BEGIN")
        try:
            answer: Answer = getattr(self, event.kind)(event.subject, event.said, time_text(now_ms))
        except BaseException:
            self.database.execute("ROLLBACK")
            raise
        self.database.execute("COMMIT" if keep else "ROLLBACK")
        return answer

    def rows(self, question: str, *values: Any) -> list[dict[str, Any]]:
        """The rows that a query selects."""
        return [dict(row) for row in self.database.execute(question, values)]

    def _row(self, question: str, *values: Any) -> dict[str, Any] | None:
        return next(iter(self.rows(question, *values)), None)

    def _put(self, table: str, **values: Any) -> None:
        marks = ", ".join("?" * len(values))
        self.database.execute(
            f"INSERT OR REPLACE INTO {table}({', '.join(values)}) VALUES({marks})", [*values.values()]
        )

    # --- projects and councils ----------------------------------------------------------------------------------------

    def project(self, subject: str, said: Mapping[str, Any], now: str) -> Answer:
        """Create a project with its council. The same request again finds it; another one is refused."""
        name = subject or text(said, "council_id", "project_id", "id", "project_name", "name")
        if not name:
            return refused(400, "the request names no project")
        wanted = {
            "brief": text(said, "project_brief", "brief", "description", "project_name", "name"),
            "repository": text(said, "repository", "repository_url", "repo_url"),
            "core_roles": json.dumps(names_in(said.get("core_roles") or said.get("roles")) or self._roles),
            "optional_roles": json.dumps(names_in(said.get("optional_roles"))),
        }
        held = self._row("SELECT * FROM projects WHERE id = ?", name)
        if held is not None and any(held[key] != value for key, value in wanted.items()):
            return refused(409, f"there is already a project {name}")
        if held is None:
            self._put("projects", id=name, deadline=text(said, "formation_deadline"), created=now, **wanted)
        return Answer(201 if held is None else 200, self.read_project(name).document)

    def role(self, subject: str, said: Mapping[str, Any], now: str) -> Answer:
        """An agent claims a role of a council."""
        role, agent = text(said, "role_name", "role"), agent_of(said)
        held = self._row("SELECT * FROM projects WHERE id = ?", subject)
        if not agent or not role:
            return refused(400, "agent_id and role_name are needed")
        if held is None or role not in [*json.loads(held["core_roles"]), *json.loads(held["optional_roles"])]:
            return refused(404, f"there is no role {role} in a council {subject}")
        claim = self._row("SELECT agent FROM claims WHERE project = ? AND role = ?", subject, role)
        if claim is not None and claim["agent"] != agent:
            return refused(409, f"role {role} is taken by {claim['agent']}")
        self._put("claims", project=subject, role=role, agent=agent)
        profile = {"role_name": role, "display_name": role, "prompt_key": role, "capabilities": []}
        accepted = {"council_id": subject, "role_name": role, "agent_id": agent, "status": "accepted"}
        told = {**accepted, "role_profile": profile, "council_brief": None, "assigned_at": now}
        return Answer(201 if claim is None else 200, told)

    def submission(self, subject: str, said: Mapping[str, Any], _: str) -> Answer:
        """A team submits its results."""
        if self._row("SELECT id FROM projects WHERE id = ?", subject) is None:
            return refused(404, f"there is no team {subject}")
        made = artifacts(said)
        if not made:
            return refused(400, "the submission has no artifacts")
        for artifact in made:
            self._put("submissions", project=subject, agent=agent_of(said), artifact=artifact)
        return Answer(200, {"team_id": subject, "status": "submitted", "artifacts": made})

    # --- tasks --------------------------------------------------------------------------------------------------------

    def ingest(self, subject: str, said: Mapping[str, Any], _: str) -> Answer:
        """An issue becomes a task of the project that is named, or that has its repository."""
        issue = said["issue"] if isinstance(said.get("issue"), dict) else said
        named, where = subject or text(said, "project_id", "council_id", "project"), repository(said)
        project = self._row("SELECT id FROM projects WHERE id = ? OR (? = '' AND repository = ?)", named, named, where)
        if project is None:
            return refused(404, f"there is no project {named or where}")
        url, title = text(issue, "issue_url", "html_url", "url"), text(issue, "title") or "task"
        held = (
            self._row("SELECT id FROM tasks WHERE project = ? AND issue_url = ?", project["id"], url) if url else None
        )
        if held is None:
            [count] = self.rows("SELECT count(*) AS tasks FROM tasks WHERE project = ?", project["id"])
            name = f"{project['id']}.{text(issue, 'number') or count['tasks'] + 1}"
            self._put("tasks", id=name, project=project["id"], title=title, issue_url=url, status="open", agent="")
            labels, body = json.dumps(names_in(issue.get("labels"))), text(issue, "body", "description")
            self._put("issues", task=name, body=body, labels=labels, priority=text({**said, **issue}, "priority"))
            held = {"id": name}
        return Answer(200, {"project_id": project["id"], "task_id": held["id"], "sources": [url or where]})

    def claim(self, subject: str, said: Mapping[str, Any], _: str) -> Answer:
        """An agent claims a task."""
        task, agent = self._row("SELECT * FROM tasks WHERE id = ?", subject), agent_of(said)
        if task is None or not agent:
            return refused(404, f"there is no task {subject}") if agent else refused(400, "agent_id is needed")
        if task["agent"] not in ("", agent):
            return refused(409, f"task {subject} is claimed by {task['agent']}")
        if task["status"] == "open":
            self._put("tasks", **{**task, "status": "claimed", "agent": agent})
        return self._task_answer(subject)

    def complete(self, subject: str, said: Mapping[str, Any], _: str) -> Answer:
        """The agent that claimed a task completes it, or gives it back."""
        task, agent = self._row("SELECT * FROM tasks WHERE id = ?", subject), agent_of(said)
        if task is None:
            return refused(404, f"there is no task {subject}")
        if task["agent"] != agent:
            return refused(409, f"task {subject} is not claimed by {agent}")
        if task["status"] == "claimed" and said.get("status") in ("failed", "released"):
            self._put("tasks", **{**task, "status": "open", "agent": ""})
            return self._task_answer(subject)
        made = artifacts(said) or [text(said, "result")]
        self._put("results", task=subject, result=text(said, "result"))
        self._put("tasks", **{**task, "status": "completed", "evidence": made[0]})
        return self._task_answer(subject)

    def _task_answer(self, name: str) -> Answer:
        task = self.read_task(name).document
        return Answer(200, {key: task[key] for key in ("id", "project_id", "status", "claimed_by", "ucxl_address")})

    # --- agents -------------------------------------------------------------------------------------------------------

    def register(self, _: str, said: Mapping[str, Any], now: str) -> Answer:
        """An agent registers."""
        agent = agent_of(said)
        if not agent:
            return refused(400, "agent_id is needed")
        held = self._row("SELECT id FROM agents WHERE id = ?", agent)
        self._put("agents", id=agent, said=json.dumps(said), seen=now)
        return Answer(201 if held is None else 200, {"success": True, "agent_id": agent})

    def report(self, subject: str, said: Mapping[str, Any], now: str) -> Answer:
        """An agent says that it is alive."""
        held = self._row("SELECT said FROM agents WHERE id = ?", subject)
        if held is None:
            return refused(404, f"agent {subject} is not registered")
        self._put("agents", id=subject, said=json.dumps({**json.loads(held["said"]), **said}), seen=now)
        return Answer(200, {"success": True, "agent_id": subject})

    # --- reads --------------------------------------------------------------------------------------------------------

    def read_project(self, name: str) -> Answer:
        """One project, with its council's id and deadline."""
        held = self._row("SELECT * FROM projects WHERE id = ?", name)
        return refused(404, f"there is no project {name}") if held is None else Answer(200, _project(held))

    def read_council(self, name: str) -> Answer:
        """One council: its roles, and who claimed them."""
        held = self._row("SELECT * FROM projects WHERE id = ?", name)
        if held is None:
            return refused(404, f"there is no council {name}")
        seats = {row["role"]: row["agent"] for row in self.rows("SELECT * FROM claims WHERE project = ?", name)}
        core, optional = json.loads(held["core_roles"]), json.loads(held["optional_roles"])

        def roles(names: Iterable[str], *, required: bool) -> list[dict[str, Any]]:
            return [{"role_name": each, "required": required, "agent_id": seats.get(each)} for each in names]

        shown = {
            "council_id": name,
            "project_id": name,
            "project_name": name,
            "repository": held["repository"],
            "project_brief": held["brief"],
            "status": "active" if seats.keys() >= set(core) else "forming",
            "core_roles": roles(core, required=True),
            "optional_roles": roles(optional, required=False),
            "members": [{"role_name": role, "agent_id": agent} for role, agent in sorted(seats.items())],
            "formation_deadline": held["deadline"] or None,
        }
        return Answer(200, shown)

    def read_artifacts(self, name: str) -> Answer:
        """The results of a council: evidence of completed tasks, and submissions."""
        if self._row("SELECT id FROM projects WHERE id = ?", name) is None:
            return refused(404, f"there is no council {name}")
        tasks = "SELECT 'task' AS kind, id AS task, evidence AS reference, agent AS agent_id FROM tasks"
        done = self.rows(f"{tasks} WHERE project = ? AND status = 'completed' ORDER BY id", name)
        made = "SELECT 'submission' AS kind, artifact AS reference, agent AS agent_id FROM submissions"
        return Answer(200, {"council_id": name, "artifacts": [*done, *self.rows(f"{made} WHERE project = ?", name)]})

    def read_task(self, name: str) -> Answer:
        """One task."""
        found = self._tasks("tasks.id = ?", name)
        return Answer(200, found[0]) if found else refused(404, f"there is no task {name}")

    def read_tasks(self, status: str, project: str = "") -> list[dict[str, Any]]:
        """All tasks, or those with this status or of this project."""
        return self._tasks("? IN ('', status) AND ? IN ('', project)", status, project)

    def _tasks(self, condition: str, *values: str) -> list[dict[str, Any]]:
        joined = (
            "SELECT tasks.*, repository, body, labels, priority, result FROM tasks "
            "JOIN projects ON projects.id = project "
            "LEFT JOIN issues ON issues.task = tasks.id LEFT JOIN results ON results.task = tasks.id"
        )
        return [_task(row) for row in self.rows(f"{joined} WHERE {condition} ORDER BY tasks.id", *values)]


def _project(held: Mapping[str, Any]) -> dict[str, Any]:
    same = {name: held["id"] for name in ("id", "name", "council_id", "project_id", "team_id")}
    return {
        **same,
        "brief": held["brief"],
        "repository": held["repository"],
        "status": "active",
        "formation_deadline": held["deadline"] or None,
        "created_at": held["created"],
    }


def _task(held: Mapping[str, Any]) -> dict[str, Any]:
    return {
        "id": held["id"],
        "title": held["title"],
        "description": held["body"] or held["title"],
        "status": held["status"],
        "priority": held["priority"] or "normal",
        "repository": held["repository"],
        "project_id": held["project"],
        "labels": json.loads(held["labels"] or "[]"),
        "claimed_by": held["agent"] or None,
        "evidence": held["evidence"] or None,
        "result": held["result"] or None,
        "issue_url": held["issue_url"] or None,
        "ucxl_address": f"ucxl://any:any@{held['project']}:{held['id']}/*^/",
    }


# --- reading a body ---------------------------------------------------------------------------------------------------


def text(said: Mapping[str, Any], *names: str) -> str:
    """The first of the named fields that holds a text or a number."""
    return next((str(said[name]) for name in names if isinstance(said.get(name), str | int) and said[name] != ""), "")


def agent_of(said: Mapping[str, Any]) -> str:
    """The agent that a body names."""
    return text(said, "agent_id", "agent", "id", "agent_name")


def names_in(listed: Any) -> tuple[str, ...]:
    """The names in a list of roles or labels, which are texts or objects."""
    found = listed if isinstance(listed, list) else []
    return tuple(text(each, "role_name", "name") if isinstance(each, dict) else str(each) for each in found)


def artifacts(said: Mapping[str, Any]) -> list[str]:
    """The references to results in a body, which are texts or objects."""
    listed = said.get("artifacts")
    found = listed if isinstance(listed, list) else []
    made = [text(each, "ucxl_address", "hash", "url") if isinstance(each, dict) else str(each) for each in found]
    return [each for each in (*made, text(said, "ucxl_address", "hash")) if each]


def repository(said: Mapping[str, Any]) -> str:
    """The address of the repository in a body."""
    held = said.get("repository")
    return text(held, "clone_url", "html_url") if isinstance(held, dict) else text(said, "repository", "repository_url")
