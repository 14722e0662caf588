"""Handles Design Briefs, which are Gitea issues that start a project with a council."""

from http import HTTPStatus

from aiohttp import web

from cluster.agents.forges.policy.items import BRIEF_TITLE_KEYWORD
from cluster.agents.forges.webhooks import IssueEvent
from cluster.agents.issues.policy.issue_tasks import BRIEF_ISSUE_LABEL
from cluster.common import derived_ids, lenient
from cluster.http import responses
from cluster.http.request import NODE_APP_KEY, get_request_deadline
from cluster.http.whoosh import adapter, councils, issues, projects, reading, repositories
from cluster.http.whoosh.adapter import WhooshRequest
from cluster.http.whoosh.councils import CouncilRequest
from cluster.http.whoosh.issue_events import RecordedIssueEvent
from cluster.http.whoosh.issue_owners import find_issue_projects, is_made_for_issue
from cluster.network.repositories import normalize_repository_address
from cluster.node.node import Node
from cluster.providers.whoosh_settings import WhooshSettings, was_council_formed_by_whoosh
from swoosh import limits
from swoosh.errors import Malformed
from swoosh.hlc import HLC
from swoosh.state import Project, ProjectRegions, as_project

NAMES_BETWEEN_PAUSES = 256
_CLOCK_SKEW_MS = 60_000


def is_design_brief(event: IssueEvent) -> bool:
    """Return whether an issue is an open Design Brief."""
    return (
        event.is_open
        and BRIEF_ISSUE_LABEL in event.labels
        and BRIEF_TITLE_KEYWORD in lenient.get_first_text_field(event.issue, "title").lower()
    )


async def create_project_from_brief(
    request: web.Request, call: WhooshRequest, event: IssueEvent, order: RecordedIssueEvent
) -> web.Response:
    """Propose PROJECT_CREATED for a Design Brief."""
    node = request.app[NODE_APP_KEY]
    missing = await node.reader.read("linearizable", get_request_deadline(request))
    if missing is not None:
        return responses.build_outcome_response(missing)
    owner = (await find_issue_projects(request, event)).owner
    if owner and owner.is_polled:
        return responses.build_ignored_response(owner.reason)
    project_id = await _choose_project_id(request, event)
    wanted = councils.add_name_and_role_descriptions(
        node, build_council_request_from_brief(node.config.whoosh, node.signer.now_ms, event), "", {}
    )
    if imported := await _find_imported_project(request, event, wanted.brief):
        return responses.build_ignored_response(f"the project of this issue was imported from WHOOSH as {imported}")

    if not node.machine.has_project(project_id) and (earlier := await _find_project_without_id(request, call, event)):
        return responses.build_ignored_response(
            f"this issue got the project {earlier} under an earlier name of its repository; if that project is for "
            "another repository, open a new issue with the label"
        )

    def is_allowed(_: str) -> bool:
        standing = order.standing
        return node.machine.has_project(project_id) or (
            standing.has_state and standing.has_labels and standing.has_text
        )

    def build_intent(project: Project) -> adapter.RequestDecision:
        intent = projects.build_new_project_intent(project, wanted)
        if event.identity:
            intent = intent._replace(inputs=intent.inputs | {"repository_id": event.identity.id})
        return order.restrict(intent, is_allowed)

    response = await adapter.propose_and_respond(request, call, project_id, build_intent, is_current=True)
    is_first_event = lenient.get_first_text_field(call.document, "action") == "opened" and not order.is_overtaken
    if response.status == HTTPStatus.CONFLICT and not is_first_event:
        # Gitea reports every later change, too.
        return responses.build_ignored_response("the project of this issue exists already")
    return response


async def _choose_project_id(request: web.Request, event: IssueEvent) -> str:
    """Return the id of the issue's project, which may have been made under an earlier name of the repository."""
    node = request.app[NODE_APP_KEY]
    index = await reading.refresh_project_index(request)
    usual = _find_legacy_project_id(node, event) or derive_brief_project_id(event)
    if event.identity is None:
        return usual
    for name in index.find_by_repository((), event.identity):
        if is_made_for_issue(name, index.get_entry(name), event):
            return name
    if repositories.has_taken_name(node, event, usual):
        return derived_ids.derive_issue_project_id(_get_repository_full_name(event), event.number, event.identity.id)
    return usual


async def _find_project_without_id(request: web.Request, call: WhooshRequest, event: IssueEvent) -> str | None:
    """Find the issue's project, if its repository was renamed before the project had recorded the repository's id.

    Nodes cannot ask the forge. So they go by the host and the issue's number, age and title. If the event itself may
    have made the issue a brief, its text must be the same too.
    """
    action = lenient.get_first_text_field(call.document, "action")
    if action == "opened" or event.identity is None:
        return None
    node = request.app[NODE_APP_KEY]
    index = await reading.refresh_project_index(request)
    renamed = lenient.get_object_field(lenient.get_object_field(call.document, "changes"), "title")
    title = lenient.get_first_text_field(renamed, "from") or lenient.get_first_text_field(event.issue, "title")
    text = lenient.get_first_text_field(event.issue, "body", max_chars=limits.BRIEF_CHARS_MAX)
    host = normalize_repository_address(event.identity.address).partition("/")[0]
    for number, name in enumerate(list(index.ids), 1):
        if number % NAMES_BETWEEN_PAUSES == 0:
            await node.clock.sleep(0)
        entry = index.get_entry(name)
        if entry.identity or not is_made_for_issue(name, entry, event):
            continue
        if not (project := await reading.read_outline_after_pause(node, name)):
            continue
        meta = as_project(project.regions).meta
        first_title, _, first_text = meta.brief.partition("\n\n")
        if (
            normalize_repository_address(meta.repository).partition("/")[0] == host
            and first_title == title
            and (first_text == text or not action.startswith("label"))
            and lenient.parse_time_field_ms(event.issue, "created_at")
            <= HLC.parse(meta.created_hlc).ms + _CLOCK_SKEW_MS
        ):
            return name
    return None


async def _find_imported_project(request: web.Request, event: IssueEvent, brief: str) -> str | None:
    """Return the id of the project for which WHOOSH has formed a council from this issue, or None if there is none."""
    node = request.app[NODE_APP_KEY]
    index = await reading.refresh_project_index(request)
    addresses = issues.list_repository_urls({"repository": event.repository})
    for name in index.find_by_repository(addresses, event.identity):
        if project := await reading.read_outline_after_pause(node, name):
            meta = as_project(project.regions).meta
            if was_council_formed_by_whoosh(meta) and is_same_brief(meta.brief, brief):
                return name
    return None


def is_same_brief(one: str, other: str) -> bool:
    """Return whether two briefs have the text of the same issue. Either may lack the issue's title."""
    shorter, longer = sorted((one.strip(), other.strip()), key=len)
    return bool(shorter) and shorter in (longer, longer.partition("\n")[2].strip())


def derive_brief_project_id(event: IssueEvent) -> str:
    """Return the id of the project that a Design Brief issue starts. The id has the form ``OWNER.REPOSITORY-NUMBER``.

    Raise ``Malformed`` if the issue has no number, or its repository has no name.
    """
    return derived_ids.derive_issue_project_id(_get_repository_full_name(event), event.number)


def _find_legacy_project_id(node: Node, event: IssueEvent) -> str | None:
    """Return the id of the project that an earlier release of SWOOSH created for this issue, or None if there is no
    such project.

    Earlier releases never appended a hash to a project's id.
    """
    project = node.machine.read_outline(
        derived_ids.derive_project_id(f"{_get_repository_full_name(event).replace('/', '.')}-{event.number}")
    )
    if project is None or not isinstance(project.regions, ProjectRegions):
        return None
    here = map(normalize_repository_address, issues.list_repository_urls({"repository": event.repository}))
    return project.id if normalize_repository_address(project.regions.meta.repository) in here else None


def _get_repository_full_name(event: IssueEvent) -> str:
    name = lenient.get_first_text_field(event.repository, "name")
    if not name or not event.number:
        raise Malformed("the issue has no number, or its repository no name")
    return (lenient.get_first_text_field(event.repository, "full_name") or name).lower()


def build_council_request_from_brief(whoosh: WhooshSettings, now_ms: int, event: IssueEvent) -> CouncilRequest:
    """Build the council request for a Design Brief issue, with the configured core and optional roles.

    Raise ``Malformed`` if the issue's text is too long.
    """
    text = lenient.get_first_text_field(event.issue, "body", max_chars=limits.BRIEF_CHARS_MAX)
    optional = [name for name, profile in whoosh.profiles.items() if not profile.core]
    asked = {
        "brief": f"{lenient.get_first_text_field(event.issue, 'title')}\n\n{text}".strip(),
        "repository": (*issues.list_repository_urls({"repository": event.repository}), "")[0],
        "optional_roles": [{"role_name": name} for name in optional],
    }
    return councils.parse_council_request(whoosh, now_ms, asked)
