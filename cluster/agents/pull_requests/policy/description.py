"""Builds the texts that SWOOSH writes at a pull request: its section of the description, and its comments.

The section lies between two hidden markers, and people may write around it.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from textwrap import indent
from typing import NamedTuple

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.policy.attempts.replies import parse_unverified_items
from cluster.agents.policy.inert_text import (
    format_safe_block_quote,
    format_safe_code_block,
    sanitize_forge_markdown,
)
from cluster.agents.policy.status.result import ReviewConcern, list_review_concerns
from cluster.agents.policy.status.task_status import EndedWithQuestion, StuckUntilRetry, derive_awaiting_input_status
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.submissions.approvals import get_real_review_verdicts
from cluster.agents.policy.tasks.source_issue import parse_source_issue_url
from cluster.agents.policy.tasks.unmerged_dependencies import has_closed_pull_request
from cluster.agents.pull_requests.policy import agent_texts
from cluster.agents.pull_requests.policy.agent_texts import PullTexts
from cluster.agents.pull_requests.policy.checkboxes import keep_ticks
from cluster.common.text import SHORT_COMMIT_DIGITS, to_one_line, to_short_line
from swoosh.limits import REVIEW_ROUNDS_MAX
from swoosh.state import BoardTask, FindingKind, PullRequest, WaitCause
from swoosh.status.issue_stops import STOP_TOPIC, find_newest_note

_TASK_CHARS = 8_000
_USER_KEY_NAME = "person"
"""`swoosh up` registers the key of its user under this name."""
_REASON_CHARS = 1_000
_REVIEW_POINTS_CHARS_MAX = 8_000
_SECTION_CHARS_MAX = 60_000
"""SWOOSH's section of a pull request's description leaves out the receipt if it would be longer than this many
characters.

GitHub refuses a description of more than 65,536 characters, and people may add their own text.
"""
_SECTION_BEGIN_MARKER = "<!-- swoosh:task {name} - SWOOSH rewrites this part. Write above or below it. -->"
_SECTION_END_MARKER = "<!-- swoosh:end -->"
_SECTION_PATTERN = re.compile(rf"<!-- swoosh:task [^>]*-->.*?{_SECTION_END_MARKER}", re.DOTALL)
_RELEASED_SUMMARY_PATTERN = re.compile(r"(?:^### Summary\s+(?:^>.*\n)+\s*)?(?=^### Task `)", re.MULTILINE)
"""Matches the place of the summary in a section that a release up to 0.12 has written."""
_DROP_MARKER_PREFIX = "dropped"
_DEPENDENCIES_HEADING = "### Merge these first"
_FEEDBACK_INSTRUCTIONS = (
    "<sub>An agent has written this. To ask it something or to request changes, write a review, or begin a comment "
    "with `/swoosh`.</sub>"
)


class ReviewAndCheckSummary(NamedTuple):
    """Describes how a submission was reviewed and checked before it got its pull request.

    Attributes:
        names: It maps each principal that approved the submission to its name.
        base: It is the commit into which the submission was merged for the check.
        command: It is the check command without secrets, or None if the project has no check.
        receipt: It is the signed commit message for that merge, which is stored with the receipts.
    """

    names: Mapping[str, str]
    base: str
    command: str | None
    receipt: str


class MergeWithReceipt(NamedTuple):
    """Describes the merge of a pull request's commit ``head`` into the commit ``base``.

    ``message`` is its commit message, which contains a receipt.
    """

    base: str
    head: str
    message: str


class PullNotice(NamedTuple):
    """Holds a comment that SWOOSH posts on a pull request.

    The hidden ``marker`` identifies the occasion of the comment, so that the same comment is not posted twice.
    """

    marker: str
    text: str


def build_description_section(
    name: str,
    task: BoardTask,
    evidence: ReviewAndCheckSummary,
    dependencies: Mapping[str, BoardTask],
    merge: MergeWithReceipt | None,
    head: str,
    brief: BoardTask | None = None,
) -> str:
    """Build SWOOSH's section of a pull request's description.

    The section describes the task's accepted submission, which is the commit ``head`` there, and lists its unmerged
    ``dependencies``. It names the issue of the task's ``brief``, which its merge must not close.
    """
    start = [
        _SECTION_BEGIN_MARKER.format(name=name),
        *_format_dependencies_section(dependencies),
        *_iter_description_paragraphs(name, task, brief),
        *_format_review_section(task, evidence, head),
    ]
    whole = "\n\n".join([*start, *_format_receipt_section(merge), _FEEDBACK_INSTRUCTIONS, _SECTION_END_MARKER])
    return (
        whole
        if len(whole) <= _SECTION_CHARS_MAX
        else "\n\n".join([*start, _FEEDBACK_INSTRUCTIONS, _SECTION_END_MARKER])
    )


def replace_description_section(description: str, own: str) -> str:
    """Return a pull request's ``description`` with SWOOSH's section replaced by ``own``.

    Keep everything that people have written around the section, and the boxes that they have ticked in it.
    """
    if _SECTION_PATTERN.search(description):
        return _SECTION_PATTERN.sub(lambda old: keep_ticks(old[0], own), description, count=1)
    return f"{description.rstrip()}\n\n{own}".lstrip()


def replace_agent_texts(name: str, task: BoardTask, pull: ForgePull) -> PullTexts:
    """Return the title and the description of ``pull`` with the agent's new subject and summary. Keep all the rest."""
    title = agent_texts.choose_pull_title(task, pull)
    part = agent_texts.build_summary_part(task)
    if agent_texts.SUMMARY_PATTERN.search(pull.text):
        return PullTexts(
            title, agent_texts.SUMMARY_PATTERN.sub(lambda old: keep_ticks(old[0], part), pull.text, count=1)
        )
    if _RELEASED_SUMMARY_PATTERN.search(pull.text):
        return PullTexts(title, _RELEASED_SUMMARY_PATTERN.sub(lambda _: f"{part}\n\n", pull.text, count=1))
    if _SECTION_PATTERN.search(pull.text):
        return PullTexts(title, pull.text.replace(_SECTION_END_MARKER, f"{part}\n\n{_SECTION_END_MARKER}", 1))
    section = "\n\n".join([_SECTION_BEGIN_MARKER.format(name=name), part, _SECTION_END_MARKER])
    return PullTexts(title, replace_description_section(pull.text, section))


def is_description_for_task(name: str, description: str) -> bool:
    """Return whether SWOOSH wrote the pull request ``description`` for the task ``name``.

    Recognize both the hidden marker and the ``Task:`` trailer, which is all that earlier releases wrote.
    """
    return f"<!-- swoosh:task {name} " in description or f"Task: {name}" in description.splitlines()


def has_dependencies_section(description: str) -> bool:
    """Return whether a pull request's ``description`` has SWOOSH's list of other pull requests that must be merged
    first.
    """
    return _DEPENDENCIES_HEADING in agent_texts.SUMMARY_PATTERN.sub("", description).splitlines()


def build_new_submission_notice(task: BoardTask, head: str, message: str) -> PullNotice:
    """Build the comment that announces a new submission, which is the commit ``head`` of its pull request.

    The comment quotes the agent's ``message`` about its update.
    """
    quotation = f"\n\n{format_safe_block_quote(message)}" if message.strip() else ""
    if task.resubmitted:
        text = "The agent has answered without changing a file."
        return PullNotice(f"submission {task.commit} {task.claims}", text + quotation)
    text = f"{_format_agent_name(task)} has pushed {head[:SHORT_COMMIT_DIGITS]}."
    return PullNotice(f"submission {task.commit}", text + quotation)


def build_check_not_rerun_notice(task: BoardTask, pull: ForgePull, checks: Sequence[str]) -> PullNotice:
    """Build the comment which says that the failed ``checks`` have not run since an update that pushed nothing."""
    names = ", ".join(f'"{_escape_name_for_markdown(each)}"' for each in checks)
    text = (
        f"CI has not run again since the agent's update, which needed no push. So {names} still shows the earlier "
        "failure, which is not counted again. Run that check again, or comment `/swoosh Push again`."
    )
    if agent_texts.has_other_title(task, pull):
        title = format_safe_code_block(agent_texts.build_pull_title(task))
        text += f"\n\nSWOOSH keeps the title, because a person has edited it. The agent suggests:\n\n{title}"
    return PullNotice(f"not-rerun {task.claims}", text)


def build_absorbed_commits_notice(commits: Sequence[str], branch: str) -> PullNotice:
    """Build the comment which says that a rebuilt pull request no longer has some ``commits`` that people had pushed.

    Their changes are part of the new submission.
    """
    text = (
        f"SWOOSH has rebuilt this branch. These commits no longer apply by themselves: {', '.join(commits)}. The agent "
        f"has worked their changes into the newest commit, and the originals are on the branch `{branch}`."
    )
    return PullNotice(f"folded {commits[-1]}", text)


def build_stuck_task_notice(task: BoardTask) -> PullNotice:
    """Build the comment for an open pull request whose task waits for a person."""
    marker = f"stuck {task.since_ms}"
    status = derive_awaiting_input_status(task)
    if isinstance(status, EndedWithQuestion):
        how = "To answer, begin a comment with `/swoosh`."
        return PullNotice(marker, f"The agent has a question:\n\n{format_safe_block_quote(status.question)}\n\n{how}")
    why = f"It has reached its retry limit. The last reason: {''.join(task.reasons[-1:])}"
    how = "For another attempt, comment `/swoosh retry`. The agent gets any text after that."
    if isinstance(status, StuckUntilRetry):
        why = status.reason
        if status.code == WaitCause.REVIEWS:
            why = f"Agents have acted on {REVIEW_ROUNDS_MAX} rounds of reviews, so the latest feedback waits."
        if status.code == WaitCause.BUDGET:
            how = "An operator can give it a new budget with `swoosh task retry`."
    return PullNotice(
        marker,
        f"No agent works on this for now.\n\n{format_safe_block_quote(_truncate_text(why, _REASON_CHARS))}\n\n{how}",
    )


def build_earlier_text_notice(task: BoardTask) -> PullNotice:
    """Build the comment for a pull request whose agent has not seen the last edit of its issue."""
    text = (
        "**This work was made for an earlier text of its issue**, which has been edited since. "
        "To have it updated, comment `/swoosh Follow the edited issue`."
    )
    return PullNotice(f"edited {task.claims}", text)


def build_missed_edit_notice(task: BoardTask) -> PullNotice:
    """Build the comment for a pull request whose issue has an edit that its agents have not got."""
    if not parse_source_issue_url(task):
        text = (
            "**This work was begun for an earlier text of its brief's issue.** "
            "Compare the work with the issue before you merge."
        )
        return PullNotice("missed-edit", text)
    text = (
        "**This work was made for an earlier text of its issue.** The issue has been edited since, and no agent has "
        "got that edit. Compare the work with the issue before you merge. To have it updated, read the issue, take "
        "its label off and put it on again, and then comment `/swoosh Follow the edited issue` here."
    )
    return PullNotice(f"missed-edit {task.claims}", text)


def build_stop_notice(task: BoardTask) -> PullNotice:
    """Build the comment that confirms a `/swoosh stop` on the task's open pull request."""
    number, _ = find_newest_note(task, STOP_TOPIC)
    return PullNotice(
        f"stopped {number}",
        "The agents of this task are stopped, and their work is kept. Feedback waits until you comment "
        "`/swoosh retry`.",
    )


def build_dropped_task_notice(task: BoardTask) -> PullNotice:
    """Build the comment for a pull request that is about to be closed because its task was dropped."""
    why = f"\n\n{format_safe_block_quote(_truncate_text(task.note, _REASON_CHARS))}" if task.note.strip() else ""
    return PullNotice(
        f"{_DROP_MARKER_PREFIX} {task.since_ms}", f"SWOOSH closes this request, because its task was dropped.{why}"
    )


def build_already_merged_notice(task: BoardTask) -> PullNotice:
    """Build the comment for a pull request that is about to be closed because the base branch got its change in
    another way.
    """
    text = (
        "SWOOSH closes this request, because the base branch already has its change, "
        f"as of {task.merged[:SHORT_COMMIT_DIGITS]}. "
        "That happens when a later request that includes it is merged first. The task counts as merged."
    )
    return PullNotice(f"merged {task.merged}", text)


def build_duplicate_pull_notice(recorded: PullRequest) -> PullNotice:
    """Build the comment for closing a second pull request of the same task."""
    return PullNotice("duplicate", f"SWOOSH has closed this request, because it duplicates {recorded.url}")


def build_stranger_pull_notice() -> PullNotice:
    """Build the comment with which SWOOSH closes a stranger's pull request from a task's branch.

    A stranger is somebody without write access to the repository.
    """
    return PullNotice("stranger", "SWOOSH has closed this request, because it opens the one for this branch itself.")


def is_drop_notice_marker(marker: str | None) -> bool:
    """Return whether ``marker`` identifies the comment with which SWOOSH closes the pull request of a dropped task."""
    return marker is not None and marker.startswith(_DROP_MARKER_PREFIX)


def _format_dependencies_section(tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    if not tasks:
        return
    yield _DEPENDENCIES_HEADING
    yield "\n".join(f"- `{name}`: {_format_dependency_line(task)}" for name, task in tasks.items())
    yield "This request is a draft until then. SWOOSH rebuilds it whenever one of them is merged, changed or closed."


def _format_dependency_line(task: BoardTask) -> str:
    if record := task.open_pull_request:
        return f"{sanitize_forge_markdown(record.url)}, included here as a commit"
    if task.pull_request and has_closed_pull_request(task):
        url = sanitize_forge_markdown(task.pull_request.url)
        return f"{url} was closed without a merge, and is left out here. Reopen it, or retry or drop that task."
    return "no open request, left out here"


def _iter_description_paragraphs(name: str, task: BoardTask, brief: BoardTask | None) -> Iterator[str]:
    yield agent_texts.build_summary_part(task)
    if parse_source_issue_url(task):
        yield f"Closes {task.source}"
    elif brief and parse_source_issue_url(brief):
        yield f"Part of {brief.source}"
    if points := [str(each) for each in list_review_concerns(task) if not _is_in_summary(each, task)]:
        yield "Look at these points with care:"
        yield format_safe_block_quote(
            _truncate_text("\n".join(f"- {to_one_line(each)}" for each in points), _REVIEW_POINTS_CHARS_MAX)
        )
    if not parse_source_issue_url(task):  # no issue says what was asked for
        yield f"<details><summary>Task <code>{name}</code></summary>"
        yield format_safe_block_quote(_truncate_text(f"{to_one_line(task.title)}\n\n{task.text}", _TASK_CHARS))
        yield "</details>"


def _is_in_summary(concern: ReviewConcern, task: BoardTask) -> bool:
    """Return whether the concern only repeats what the agent's summary says that it could not verify."""
    if concern.kind != FindingKind.UNVERIFIED:
        return False
    return findings.build_finding(FindingKind.UNVERIFIED, parse_unverified_items(task.note)) in (task.findings or ())


def _format_review_section(task: BoardTask, evidence: ReviewAndCheckSummary, head: str) -> Iterator[str]:
    yield "<details><summary>Review and check</summary>"
    yield f"{_format_agent_name(task)} has submitted {head[:SHORT_COMMIT_DIGITS]}."
    verdicts = get_real_review_verdicts(task)
    for who, verdict in verdicts.items():
        name = evidence.names[who]
        reviewer = "A person" if name == _USER_KEY_NAME else _escape_name_for_markdown(name)
        yield f"{reviewer} has approved it{':' if verdict.reason.strip() else '.'}"
        if verdict.reason.strip():
            yield format_safe_block_quote(_truncate_text(verdict.reason, _REASON_CHARS))
    if not verdicts:
        yield "Nobody has reviewed it in SWOOSH."
    if task.runs:
        yield "These runs were made before the review:"
        yield format_safe_block_quote("\n".join(f"- {each}" for each in findings.format_test_runs(task.runs)))
    if evidence.command is None:
        yield "The project has no check in SWOOSH."
    else:
        yield from (
            f"It has passed this check on top of {evidence.base[:SHORT_COMMIT_DIGITS]}:",
            format_safe_code_block(evidence.command),
        )
    yield "To verify this in a clone, before or after the merge, type `swoosh receipts fetch` and `swoosh audit`."
    yield "</details>"


def _format_receipt_section(merge: MergeWithReceipt | None) -> Iterator[str]:
    """Yield the paragraphs of a pull request's description that contain the receipt, for programs to read.

    The receipt is indented, so that it does not count as a receipt line if the forge uses the description as the
    message of a squash commit.
    """
    if merge:
        yield "<details><summary>Receipt</summary>"
        yield f"This message is signed for the merge of {merge.head} into {merge.base}."
        yield from (indent(merge.message.rstrip("\n"), "    "), "</details>")


def _format_agent_name(task: BoardTask) -> str:
    return _escape_name_for_markdown(task.agent or "An agent")


def _escape_name_for_markdown(name: str) -> str:
    # Backticks and tildes could begin a code block.
    return sanitize_forge_markdown(to_short_line(name.replace("`", "'").replace("~", "-"), 80))


def _truncate_text(text: str, chars: int) -> str:
    return text if len(text) <= chars else f"{text[:chars]}…"
