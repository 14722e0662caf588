"""Formats the parts of a plan so that all their words are displayed, and compares a plan with the one before it.

The board keeps only the newest plan. So a plan's comment ends with a hidden line, which has a hash of each task and
criterion. The next plan is compared with those hashes, and so with the plan that people have seen.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from textwrap import indent, wrap
from urllib.parse import parse_qsl, urlencode

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.material import remove_gap_notes
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.policy.inert_text import (
    ZERO_WIDTH_SPACE,
    escape_as_one_line,
    format_safe_block_quote,
    format_safe_code_block,
    sanitize_forge_markdown,
)
from cluster.agents.policy.status.briefs import CriterionStatus
from swoosh import canonical
from swoosh.hashing import compute_hex_digest
from swoosh.state import BoardTask, ProposedTask

_MARKDOWN_CHARS_MAX = 8_000
_CODE_COLUMNS = 100
_CODE_ROWS = 80
_HIDING_MARKUP_PATTERN = re.compile(r"\][(\[:]|\[\[|\$.*\$|\\[(\[]|&\w+;|```|~~~", re.DOTALL)
"""Matches links, formulas, entities and fences. HTML and pictures are already disabled."""
_HASHES_PATTERN = re.compile(r"<!-- swoosh-plan tasks:(?P<tasks>\S*) criteria:(?P<criteria>\S*) -->\s*\Z")
_HASH_DIGITS = 8

PlanHashes = dict[str, dict[str, str]]
"""Has the keys ``tasks`` and ``criteria``. Each maps the id of an item to a hash of what its comment shows."""


def format_whole_text(text: str) -> Iterator[str]:
    """Quote an untrusted text with its lists. One that is very long, or whose Markdown may hide words, is code."""
    from cluster.agents.forges.policy.visible_text import extract_visible_text  # most processes never need its parser

    if not (safe := sanitize_forge_markdown(text).expandtabs(4).strip()):
        return
    quoted = format_safe_block_quote(safe)
    visible = extract_visible_text(quoted.replace(ZERO_WIDTH_SPACE, " "))
    if _must_be_code(safe) or visible.has_hidden_text or remove_gap_notes(visible.text) != visible.text:
        yield from map(format_safe_block_quote, _format_as_code(safe))
    else:
        yield quoted


def format_whole_list(items: Sequence[str], heading: str) -> Iterator[str]:
    """Yield the heading and a paragraph for each untrusted line, or nothing for an empty list."""
    if items:
        yield heading
    for each in items:
        yield from _format_item(each)


def format_planned_tasks(tasks: Sequence[ProposedTask]) -> Iterator[str]:
    """Yield the paragraphs that list the tasks, each with its text below its title."""
    if tasks:
        yield "### Tasks"
    for each in tasks:
        after = f" (after {', '.join(each.after)})" if each.after else ""
        yield from _format_item(f"`{each.id}`: **{each.title}**{after}")
        yield from (indent(paragraph, "  ") for paragraph in format_whole_text(each.text))


def _format_item(text: str) -> Iterator[str]:
    line = escape_as_one_line(text)
    yield from _format_as_code(line) if _must_be_code(line) else [f"- {line}"]


def _must_be_code(text: str) -> bool:
    return len(text) > _MARKDOWN_CHARS_MAX or _HIDING_MARKUP_PATTERN.search(text) is not None


def _format_as_code(text: str) -> Iterator[str]:
    rows: list[str] = []
    for line in text.splitlines():
        rows += wrap(line, _CODE_COLUMNS, break_on_hyphens=False) or [""]
    for first in range(0, len(rows), _CODE_ROWS):
        yield format_safe_code_block("\n".join(rows[first : first + _CODE_ROWS]))


def compute_plan_hashes(tasks: Sequence[ProposedTask], criteria: Sequence[CriterionStatus]) -> PlanHashes:
    """Compute the hashes by which a plan is compared with the next one."""
    return {
        "tasks": {each.id: _hash_texts(each.title, each.text, *each.after) for each in tasks},
        "criteria": {each.id: _hash_texts(each.text, each.quote, *each.tasks) for each in criteria},
    }


def _hash_texts(*texts: str) -> str:
    return compute_hex_digest("plan item", canonical.encode([each.split() for each in texts]))[:_HASH_DIGITS]


def format_plan_hashes(hashes: PlanHashes) -> str:
    """Format the hidden line that must end a plan's last comment."""
    return f"<!-- swoosh-plan tasks:{urlencode(hashes['tasks'])} criteria:{urlencode(hashes['criteria'])} -->"


def format_plan_changes(
    view: IssueView, goal: BoardTask, hashes: PlanHashes, accepted_tasks: Collection[str]
) -> Iterator[str]:
    """Say how the plan with these ``hashes`` differs from the last one that the issue shows, if it shows one."""
    if (earlier := _read_last_plan_hashes(view, goal)) is None:
        return
    lines = []
    for noun, kept in ("tasks", accepted_tasks), ("criteria", ()):
        old = earlier[noun]
        new = hashes[noun]
        changes = {
            "New": [name for name in new if name not in old],
            "Changed": [name for name in new if name in old and new[name] != old[name]],
            "Removed": [name for name in old if name not in new and name not in kept],
        }
        lines += [f"{change} {noun}: `{'`, `'.join(names)}`" for change, names in changes.items() if names]
    yield from format_whole_list(lines or ["No task or criterion has new wording."], "### Since the last plan")


def _read_last_plan_hashes(view: IssueView, goal: BoardTask) -> PlanHashes | None:
    """Return None if the issue shows no plan, or if its comment has no hashes, as one of an earlier release."""
    prefix = f"plan {goal.number}."
    plans = [each for each in view.swoosh_comments if (parse_comment_marker(each) or "").startswith(prefix)]
    found = _HASHES_PATTERN.search(plans[-1].text) if plans else None
    return {noun: dict(parse_qsl(pairs)) for noun, pairs in found.groupdict().items()} if found else None
