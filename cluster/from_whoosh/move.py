"""Copies projects, councils and tasks between a WHOOSH and a cluster, in either direction.

Both systems speak WHOOSH's protocol. So each item that the target system lacks becomes a request to that system. Each
round requests only the items that are still missing, so a repeated run creates no duplicates. Nothing is ever removed
or replaced, except a claim that has ended in the system that answers the agents.

A task goes to the board of its project, with its issue, claim and result. If the operator asks for Design Briefs, open
tasks become items of a Design Brief instead, and `swoosh worker run --brief-file` makes those items the project's first
plan.
"""

import json
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import quote

from msgspec.structs import replace

from cluster.agents.issues.policy.long_issues import fit_issue_into_task
from cluster.common import derived_ids, lenient
from cluster.from_whoosh import legacy
from cluster.from_whoosh.golden import HttpExchange, RequestSender
from cluster.from_whoosh.inventory import (
    CLUSTER_REQUESTS_AT_ONCE,
    LeftRow,
    MigrationProjectData,
    MigrationSystemData,
    RowKind,
    match_projects,
    read_data_for_migration,
)
from cluster.from_whoosh.legacy import DocumentReader, WhooshListedTask
from cluster.from_whoosh.task_matching import collapse_to_markdown_line, format_brief_item, match_tasks_across_systems
from cluster.network.repositories import RepositoryLookup, is_same_repository, normalize_repository_address
from cluster.runtime.together import run_for_each
from swoosh.errors import Malformed
from swoosh.hlc import format_timestamp
from swoosh.state import ProjectRegions
from swoosh.task_ids import derive_task_id

COPY_ROUNDS_MAX = 5
"""Is the largest number of rounds in which data is copied between WHOOSH and a cluster.

Agents, projects, roles, tasks and results need one round each, because each kind of item depends on the previous kind.
"""
UNLISTED_RESULT = "accepted, but not listed afterwards; it may have been removed, or share its id with another"
CHANGED_RESULT = "not done, since the task has changed meanwhile"
UNKNOWN_AGENT = "unknown"
"""Is the agent name under which a task is completed at the target system if the source lists the task as completed
without an agent. Without a completion, agents would do the task again.
"""
_PAST_DEADLINE_MS = 3_600_000
"""A council that WHOOSH has formed gets a deadline at least this far in the past, whatever the nodes' clocks say."""


class TaskDestination(Enum):
    """Says where a migration copies missing tasks: to the cluster's boards, into Design Briefs, or back to WHOOSH."""

    BOARD = auto()
    BRIEF = auto()
    WHOOSH = auto()


class MigrationStep(NamedTuple):
    """Describes how to copy one missing item to the target system of a migration.

    ``what`` names the item, and ``becomes`` says what it becomes there. ``request`` creates the item. If it is None, an
    operator has to add the item. ``adds`` is the task that the step adds, if any. If the item is a row of one of the
    source's lists, ``kind`` names that list. ``follows`` is the source's task whose claim or result the step copies.
    ``releases`` is the target's task whose claim the step ends.
    """

    project: str
    what: str
    becomes: str
    request: HttpExchange | None = None
    adds: WhooshListedTask | None = None
    kind: RowKind | None = None
    follows: WhooshListedTask | None = None
    releases: WhooshListedTask | None = None

    @property
    def label(self) -> str:
        """Name the item for a reader who does not see its project."""
        if self.kind is RowKind.PROJECTS:
            return f"project {self.project}"
        return self.what if self.kind else f"{self.what} of {self.project}"


StepResults = dict[MigrationStep, str]
"""Maps each step of a migration to the text of its result, such as "done" or the reason for a refusal."""


def set_formation_deadlines(whoosh: MigrationSystemData, now_ms: int) -> MigrationSystemData:
    """Return WHOOSH's data with the deadlines that its councils get in the cluster.

    Only a council that is still forming keeps a deadline in the future. For the others, the cluster then neither asks
    agents nor plans the brief a second time (`was_council_formed_by_whoosh`).
    """

    def set_deadline(project: MigrationProjectData) -> MigrationProjectData:
        meta = project.regions.meta
        past_ms = now_ms - _PAST_DEADLINE_MS
        assert meta.formation is not None
        until_ms = meta.formation.until_ms
        if project.is_forming and not 0 < until_ms <= now_ms:
            return project
        formation = replace(meta.formation, until_ms=min(until_ms or past_ms, past_ms))
        return project._replace(regions=replace(project.regions, meta=replace(meta, formation=formation)))

    return whoosh._replace(projects={name: set_deadline(each) for name, each in whoosh.projects.items()})


async def copy_missing_items(
    held: MigrationSystemData,
    target: DocumentReader,
    ask: RequestSender,
    results: StepResults,
    to: TaskDestination,
    source: DocumentReader | None = None,
) -> None:
    """Copy the missing items from the source system to the ``target`` system. ``held`` is the source system's data.

    Repeat that in rounds until no further item can be created. Record each step's result in ``results`` at once, so
    that the caller knows which steps were done if the copy fails.

    With a ``source``, copy a claim or its end only if that still has the task as in ``held``. The nodes send newer
    changes to WHOOSH meanwhile, which an outdated step would undo. End a claim only if the ``target`` still has it,
    since its agent may have sent a result meanwhile.
    """
    at_once = 1 if to is TaskDestination.WHOOSH else CLUSTER_REQUESTS_AT_ONCE
    for _ in range(COPY_ROUNDS_MAX):
        due = list(plan_migration_steps(held, await read_data_for_migration(target, like=held, at_once=at_once), to))
        settled = ("done", UNLISTED_RESULT, CHANGED_RESULT)
        new = [step for step in due if step.request is not None and results.get(step) not in settled]
        for step in due:
            if step.kind and results.get(step) == "done":
                results[step] = UNLISTED_RESULT
            results.setdefault(step, "for an operator" if step.request is None else "not done")
        execute = partial(_execute_migration_step, ask=ask, results=results, source=source, target=target)
        await _execute_steps(new, execute, at_once)
        if not new:
            break
        changed = {step.project for step in new}
        held = held._replace(projects={name: each for name, each in held.projects.items() if name in changed})


async def _execute_steps(
    steps: Sequence[MigrationStep], execute: Callable[[MigrationStep], Awaitable[None]], at_once: int
) -> None:
    """Register the agents, and then execute the steps of ``at_once`` projects at a time.

    A project's steps keep their order, because its tasks are offered to agents in the order in which they were added.
    """
    by_project: dict[str, list[MigrationStep]] = {}
    for step in steps:
        by_project.setdefault(step.project, []).append(step)
    execute_in_order = partial(run_for_each, action=execute, at_once=1)
    await execute_in_order(by_project.pop("", ()))
    await run_for_each(by_project.values(), execute_in_order, at_once)


async def _execute_migration_step(
    step: MigrationStep, ask: RequestSender, results: StepResults, source: DocumentReader | None, target: DocumentReader
) -> None:
    """Send the request of a migration ``step``, and record its result in ``results``.

    If the step adds a task, also send the task's claim and result at once, so that agents hardly ever see the task as
    open.
    """
    assert step.request is not None
    if await _has_task_changed(step.follows, source) or await _has_task_changed(step.releases, target):
        results[step] = CHANGED_RESULT
        return
    answer = await ask(step.request)
    results[step] = (
        "done"
        if answer.status < 300
        else f"refused: {_read_response_field(answer, 'error')[:200] or f'status {answer.status}'}"
    )
    if _read_response_field(answer, "finished_at"):
        # The cluster has had the task, and has removed it after the retention period.
        return
    if step.adds is not None and results[step] == "done" and (added := _read_response_field(answer, "task_id")):
        for later in _plan_claim_and_result_steps(step.project, step.adds, step.adds._replace(id=added, status="open")):
            await _execute_migration_step(later, ask, results, source, target)


async def _has_task_changed(task: WhooshListedTask | None, read: DocumentReader | None) -> bool:
    if task is None or read is None or task.state == "DONE":
        return False
    current = legacy.parse_task_row(await read(f"/api/v1/tasks/{quote(task.id, safe='')}") or {})
    return (current.state, current.agent) != (task.state, task.agent)


def _read_response_field(answer: HttpExchange, name: str) -> str:
    try:
        return legacy.get_unmodified_id_field(lenient.parse_json_object(answer.answer.encode(errors="replace")), name)
    except Malformed:
        return ""


# --- what is missing --------------------------------------------------------------------------------------------------


class _ProjectInBothSystems(NamedTuple):
    """Holds one project's data in both systems of a migration.

    ``name`` and ``held`` are the project's id and data in the source system. ``known`` and ``there`` are its id and
    data in the target system. ``siblings`` are the target's other projects with the same repository.
    """

    name: str
    held: MigrationProjectData
    known: str
    there: MigrationProjectData
    siblings: Iterator[MigrationProjectData]
    decides_claims: bool


def plan_migration_steps(
    source: MigrationSystemData, target: MigrationSystemData, to: TaskDestination
) -> Iterator[MigrationStep]:
    """Yield a migration step for each item of the ``source`` system that the ``target`` system lacks, in an order
    in which the items can be created.
    """
    yield from _plan_agent_registration_steps(source, target)
    ids = match_projects(source, target)
    with_tasks = RepositoryLookup((each.repository, each) for each in target.projects.values() if each.tasks)
    for name, held in sorted(source.projects.items()):
        own = derived_ids.derive_project_id(name)
        there = target.projects[ids[name]] if name in ids else MigrationProjectData({}, ProjectRegions(), ())
        siblings = (each for each in with_tasks.find(held.repository) if each is not there)
        pair = _ProjectInBothSystems(name, held, ids.get(name, own), there, siblings, source.decides_claims)
        if name not in ids and not held.is_for_repository:
            council = "with its council" if to is TaskDestination.WHOOSH else "whose council the cluster forms"
            yield MigrationStep(
                name,
                "project",
                f"a project {council}",
                _build_post_request("/api/v1/projects", _build_project_body(own, held)),
                kind=RowKind.PROJECTS,
            )
        yield from _plan_role_claim_steps(pair)
        yield from _plan_task_steps(pair, to)


def _plan_agent_registration_steps(source: MigrationSystemData, target: MigrationSystemData) -> Iterator[MigrationStep]:
    """Yield a step that registers each agent which the ``target`` system lacks.

    An agent counts if it has registered or claimed a role in the ``source`` system. Both systems must know the agents,
    since either system may ask agents to join councils.
    """
    claiming = {claim.agent for held in source.projects.values() for claim in held.regions.council.claims.values()}
    for agent in sorted((claiming | source.agents.keys()) - target.agents.keys()):
        registration = {"capabilities": [], **source.agents.get(agent, {}), "agent_id": agent}
        yield MigrationStep(
            "",
            f"agent {agent}",
            "a registered agent",
            _build_post_request("/api/v1/agents/register", registration),
            kind=RowKind.AGENTS if agent in source.agents else None,
        )


def _plan_role_claim_steps(pair: _ProjectInBothSystems) -> Iterator[MigrationStep]:
    core = pair.held.regions.meta.planned_roles
    # Optional roles go first, because the cluster elects a council as soon as its core roles are claimed.
    for role, claim in sorted(pair.held.regions.council.claims.items(), key=lambda each: (each[0] in core, each[0])):
        if role in pair.there.regions.council.claims:
            continue  # whoever has it there keeps it
        asked = {"agent_id": claim.agent, "role_name": role}
        path = f"/api/v1/councils/{quote(pair.known, safe='')}/claims"
        yield MigrationStep(pair.name, f"role {role}", f"a claim of {claim.agent}", _build_post_request(path, asked))


def _plan_task_steps(pair: _ProjectInBothSystems, to: TaskDestination) -> Iterator[MigrationStep]:
    matches = _match_tasks(pair)
    own = normalize_repository_address(pair.held.repository)
    place = (
        {"repository": pair.there.repository or pair.held.repository}
        if pair.held.is_for_repository
        else {"project_id": pair.known}
    )
    if to is TaskDestination.WHOOSH:
        yield from _plan_edit_steps(pair, matches)
    namesakes = _index_unmatched_tasks_by_number(pair, matches)
    due = [each for each in pair.held.tasks if each.id not in matches or not _is_same_work(each, matches[each.id])]
    is_any_missing = len(matches) < len(pair.held.tasks)
    numbers = {derive_task_id(each.name.removeprefix("issue-")) for each in pair.there.tasks if is_any_missing}

    def is_own(task: WhooshListedTask) -> bool:
        return normalize_repository_address(task.normalized_issue_address).startswith(f"{own}/")

    # Issues of several repositories may share a number. Those of the project's own go first, and keep theirs.
    for task in sorted(due, key=lambda task: not is_own(task)):
        what = f"issue {task.address}" if task.id == task.address else f"task {task.id}"
        if task.id in matches:
            there = matches[task.id]
            if pair.decides_claims and _has_claim_ended(task, there, to):
                yield _plan_release_step(pair.name, task, there)
                there = there._replace(status="open")
            if _was_done_twice(task, there):
                advice = f"a second result of {there.id}, by {task.agent} and not {there.agent}; save it yourself"
                yield MigrationStep(pair.name, what, advice)
            yield from _plan_claim_and_result_steps(pair.name, task, there)
        elif not task.address and (other := namesakes.get(task.issue_number)):
            advice = f"{other.id}, if you give both the same title; if that is another task, add this one yourself"
            yield MigrationStep(pair.name, what, advice, kind=RowKind.TASKS)
        elif to is not TaskDestination.BRIEF or pair.held.is_for_repository:
            body = {**place, **_build_ingest_body(task, own, numbers)}
            request = _build_post_request("/api/v1/tasks/ingest", body)
            yield MigrationStep(pair.name, what, "a task", request, task, RowKind.TASKS)
        elif task.state != "DONE":
            yield MigrationStep(
                pair.name,
                what,
                "an open item of the Design Brief for `swoosh worker run`",
                adds=task,
                kind=RowKind.TASKS,
            )


def _plan_edit_steps(pair: _ProjectInBothSystems, matches: Mapping[str, WhooshListedTask]) -> Iterator[MigrationStep]:
    """Name each unfinished task that has another title or text at WHOOSH, which has no known route for an edit."""
    for task in pair.held.tasks:
        there = matches.get(task.id)
        if there is None or task.state == "DONE" or (task.title, task.text) == (there.title, there.text):
            continue
        theirs = fit_issue_into_task(there.title, there.text, "")
        has_other_text = bool(task.text and there.text) and not theirs.is_cut and theirs.text != task.text
        if theirs.title != task.title or has_other_text:
            yield MigrationStep(pair.name, f"task {task.id}", f"the new title or text of {there.id}")


def _index_unmatched_tasks_by_number(
    pair: _ProjectInBothSystems, matches: Mapping[str, WhooshListedTask]
) -> dict[str, WhooshListedTask]:
    """Map issue numbers to those of the target's tasks that have neither an address nor a match.

    A task with such a number may be the same issue under a new title, or another one. Only a person can tell.
    """
    matched = {each.id for each in matches.values()}
    unmatched = (each for each in pair.there.tasks if not each.address and each.id not in matched)
    return {each.issue_number: each for each in unmatched if each.issue_number.isdecimal()}


def _is_same_work(task: WhooshListedTask, other: WhooshListedTask) -> bool:
    return (task.state, task.agent) == (other.state, other.agent)


def _was_done_twice(task: WhooshListedTask, other: WhooshListedTask) -> bool:
    """Return whether the two systems have different results, from different agents."""
    agents = {task.agent, other.agent} - {"", UNKNOWN_AGENT}
    return task.state == other.state == "DONE" and len(agents) > 1 and task.result != other.result


def _match_tasks(pair: _ProjectInBothSystems) -> dict[str, WhooshListedTask]:
    """Map the id of each task of a project to the same task in the target system.

    If either system has placed a task only by its repository, it may be in any project of that repository.
    """
    matches = match_tasks_across_systems(pair.held.tasks, pair.there.tasks)
    rest = [each for each in pair.held.tasks if each.id not in matches]
    while rest and (sibling := next(pair.siblings, None)):
        is_by_repository = pair.held.is_for_repository or sibling.is_for_repository
        names_project = {each.id: each.names_project for each in rest}
        for name, other in match_tasks_across_systems(rest, sibling.tasks).items():
            if is_by_repository or not (names_project[name] and other.names_project):
                matches[name] = other
        rest = [each for each in rest if each.id not in matches]
    return matches


def _build_ingest_body(task: WhooshListedTask, own: str, numbers: set[str]) -> dict[str, Any]:
    """Build the body of the request that adds ``task`` to the target system.

    ``own`` is the normalized address of the project's repository. ``numbers`` holds the issue numbers that are already
    in use in the project; this function adds the task's number to that set.
    """
    title, text, _ = fit_issue_into_task(task.title, task.text, task.address or f"WHOOSH's task {task.name[:200]}")
    given = {"body": text, "url": task.address, "labels": task.labels, "priority": task.priority}
    issue = {
        "number": task.issue_number,
        "title": title,
        **{name: value for name, value in given.items() if value},
    }
    if own and task.repository and not is_same_repository(task.repository, own):  # it has numbers of its own
        return {"issue": issue, "repository": task.repository}
    number = (
        derived_ids.derive_project_id(task.address or f"task {task.id}")
        if derive_task_id(task.issue_number) in numbers
        else task.issue_number
    )
    numbers.add(derive_task_id(number))
    return {"issue": {**issue, "number": number}}


def _has_claim_ended(task: WhooshListedTask, there: WhooshListedTask, to: TaskDestination) -> bool:
    """Return whether the target's task ``there`` has a claim that the source's ``task`` no longer has.

    A claim at WHOOSH that the cluster has never seen stays, since its agent works under the task's old id.
    """
    if there.state != "CLAIMED" or not there.agent:
        return False
    if task.state == "OPEN":
        return task.was_reopened or to is not TaskDestination.WHOOSH
    return task.agent != there.agent


def _plan_release_step(project: str, task: WhooshListedTask, there: WhooshListedTask) -> MigrationStep:
    path = f"/api/v1/tasks/{quote(there.id, safe='')}/complete"
    request = _build_post_request(path, {"agent_id": there.agent, "status": "released"})
    return MigrationStep(
        project, f"task {task.id}", f"given back by {there.agent}", request, follows=task, releases=there
    )


def _plan_claim_and_result_steps(
    project: str, task: WhooshListedTask, there: WhooshListedTask
) -> Iterator[MigrationStep]:
    """Yield the migration steps that copy the claim and the result of ``task`` to the target system.

    ``there`` is the same task in the target system. Skip a claim or result that it already has.
    """
    agent = task.agent or (UNKNOWN_AGENT if task.state == "DONE" else "")
    if not agent or task.state == "OPEN" or there.state == "DONE" or there.status == "cancelled":
        return
    what = f"task {task.id}"
    path = f"/api/v1/tasks/{quote(there.id, safe='')}"
    if there.state == "OPEN":
        claim = _build_post_request(f"{path}/claim", {"agent_id": agent})
        yield MigrationStep(project, what, f"a claim of {agent}", claim, follows=task)
    if task.state == "DONE":
        completion = _build_post_request(f"{path}/complete", _build_completion_body(task, agent))
        yield MigrationStep(project, what, "a completed task", completion, follows=task)


def _build_completion_body(task: WhooshListedTask, agent: str) -> dict[str, Any]:
    is_artifact = task.evidence not in ("", task.result, legacy.hash_result_text(task.result))
    return {
        "artifacts": [task.evidence] if is_artifact else [],
        **json.loads(task.further_result_json or "{}"),
        "agent_id": agent,
        "status": "completed",
        "result": task.result,
    }


def _build_project_body(name: str, held: MigrationProjectData) -> dict[str, Any]:
    def roles(kind: str) -> list[dict[str, Any]]:
        described = ("agent_name", "description", "required_skills")
        return [
            {"role_name": role, **{field: each[field] for field in described if each.get(field)}}
            for each in lenient.get_object_list_field(held.council, kind)
            if (role := lenient.get_first_text_field(each, "role_name", "name"))
        ]

    meta = held.regions.meta
    formation = held.regions.meta.formation
    asked = {
        "project_id": name,
        "project_name": lenient.get_first_text_field(held.council, "project_name", "name") or name,
        "project_brief": meta.brief,
        "repository": meta.repository,
        "core_roles": roles("core_roles"),
        "optional_roles": roles("optional_roles"),
    }
    until = formation.until_ms if formation else 0
    return {**asked, "formation_deadline": format_timestamp(until)} if until else asked


def _build_post_request(path: str, said: Mapping[str, Any]) -> HttpExchange:
    return HttpExchange(path, "POST", json.dumps(said, ensure_ascii=False))  # escapes would double its size


# --- open tasks -------------------------------------------------------------------------------------------------------


def list_tasks_missing_from_briefs(source: MigrationSystemData, target: MigrationSystemData) -> list[LeftRow]:
    """List the completed tasks that the cluster lacks, and that an import into Design Briefs does not copy."""
    return [
        LeftRow(RowKind.TASKS, step.adds.id, "it is completed; import without --briefs to copy it", is_wanted=False)
        for step in plan_migration_steps(source, target, TaskDestination.BOARD)
        if step.adds and step.adds.state == "DONE" and not source.projects[step.project].is_for_repository
    ]


def build_design_briefs(results: StepResults) -> dict[str, str]:
    """Build a Design Brief for each project whose open tasks are missing in the cluster, with one item for each such
    task.

    Return the briefs by the project's id in the cluster.
    """
    found: dict[str, list[str]] = {}
    for step in results:
        if step.adds is not None and step.request is None:
            lines = found.setdefault(
                derived_ids.derive_project_id(step.project), [f"# {collapse_to_markdown_line(step.project)}\n\n"]
            )
            lines.append(format_brief_item(step.adds))
    return {project_id: "".join(dict.fromkeys(lines)) for project_id, lines in found.items()}
