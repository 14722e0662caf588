"""Reads what a task's agents get of its pull request besides the feedback on the board, whose length is limited."""

from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.forges.interface import Forge
from cluster.agents.forges.policy.material import Part
from cluster.agents.forges.policy.quotations import QuotableText
from cluster.agents.pull_requests.policy import feedback
from swoosh.state import BoardTask


@dataclass(frozen=True, slots=True)
class PullRequestMaterial:
    """Holds the ``parts`` of a pull request, and the whole text of each remark that the board has shortened."""

    parts: Sequence[Part] = ()
    long_remarks: Sequence[str] = ()


async def read_pull_request_material(
    forge: Forge, number: int, task: BoardTask, others: Sequence[QuotableText]
) -> PullRequestMaterial:
    """Read the remarks that the task has got. Their authors may have quoted ``others``. It may raise ``ForgeError``."""
    conversation = await forge.read_pull_conversation(number)
    reviews = await forge.read_pull_reviews(number)
    writers = feedback.collect_reviewers_with_write_access(reviews)
    for login in sorted(feedback.collect_authors_with_unknown_access(conversation, reviews)):
        if await forge.has_write_access(login):
            writers.add(login)
    discussion = feedback.PullDiscussion(conversation, reviews, frozenset(writers), quotable=tuple(others))
    remarks = feedback.collect_handled_remarks(task, discussion)
    parts = [*(part for each in remarks for part in each.parts), *discussion.material.list_withheld()]
    return PullRequestMaterial(parts, [each.whole_text for each in remarks if each.is_shortened])
