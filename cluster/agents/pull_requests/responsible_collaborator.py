"""Finds the collaborator who must act at a task's pull request: the one who has passed its issue to SWOOSH."""

from cluster.agents.forges.interface import Forge, ForgeItemNotFound
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL, ForgePull
from cluster.agents.forges.policy.mentions import list_people_to_ask
from cluster.agents.policy.tasks.source_issue import ISSUE_URL_PATTERN, parse_source_issue_url, with_current_issue_url
from cluster.agents.policy.tasks.task_brief import find_task_brief
from swoosh.client.tasks import BoardSnapshot


async def find_responsible_collaborator(forge: Forge, name: str, board: BoardSnapshot, pull: ForgePull) -> str | None:
    """Return that collaborator, or None, as for a task from a plan file. It may raise ``ForgeError``."""
    origin = board.tasks[find_task_brief(name, board.tasks) or name]
    if not (source := parse_source_issue_url(with_current_issue_url(origin, board.rules))):
        return None
    try:
        issue = await forge.issue(int(source["number"]))
        conversation = await forge.read_issue_conversation(issue.number)
    except ForgeItemNotFound:
        return None
    found = ISSUE_URL_PATTERN.fullmatch(issue.url)
    if not found or found["repository"].lower() != source["repository"].lower():
        return None
    labels = issue.labels & {"swoosh", BOARD_BRIEF_LABEL} or issue.labels  # a webhook may use another label
    for login in list_people_to_ask(issue, conversation, labels, pull.author):
        if await forge.has_write_access(login):
            return login
    return None
