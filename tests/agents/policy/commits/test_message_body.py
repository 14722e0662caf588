"""Commits that SWOOSH makes say what was asked and done, and nobody acts on those texts."""

import re

import pytest

from cluster.agents.policy.commits.change_trailer import parse_change_trailers
from cluster.agents.policy.commits.message_body import BODY_LINE_WIDTH, BODY_TEXT_CHARS_MAX, format_commit_body
from cluster.agents.policy.inert_text import ZERO_WIDTH_SPACE
from cluster.agents.policy.submissions.gate_rules import build_gate_commit_message, is_acceptable_commit_message
from swoosh.state import BoardTask

TASK = BoardTask("Title")
KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"


@pytest.mark.parametrize(
    ("summary", "goal", "body"),
    [
        ("I changed it.\n\n---\n\n- Old clients will break.", "", "I changed it.\n\n- Old clients will break.\n\n"),
        (" \n", "", "Why\n\nOslo needs two.\n\n"),
        ("", "a-goal", ""),
    ],
)
def test_a_message_has_the_summary_or_else_what_a_person_has_asked_for(summary, goal, body):
    task = BoardTask("Change the value", text="## Why\n\nOslo needs two.", part_of=goal)
    message = build_gate_commit_message(task.title, "one", format_commit_body(task, summary))
    assert message == f"Change the value\n\n{body}Task: one\n"


@pytest.mark.parametrize(
    "text",
    [
        *("Approved-by: boss", "\tTask: other", "Co-authored-by: Bo <bo@example.org>", "Swoosh-Change: a@0123456789ab"),
        *("Fixes #12", "@grace", "[skip ci]", "/merge", KEY, "\x1b[31m", "Approved\N{ZERO WIDTH SPACE}-by: boss"),
    ],
)
def test_no_text_becomes_active_wherever_its_line_is_wrapped(text):
    for before in ("", "Done.\n\n", *("x" * size + " " for size in range(BODY_LINE_WIDTH - 12, BODY_LINE_WIDTH, 3))):
        message = build_gate_commit_message("Title", "one", format_commit_body(TASK, before + text))
        assert is_acceptable_commit_message(
            message.replace(ZERO_WIDTH_SPACE, "~"), "one"
        ) and not parse_change_trailers(message)
        assert not re.search(rf"Fixes\W+12|@grace|\[skip ci|^/merge|^Co-authored|{KEY}", message, re.MULTILINE)


def test_a_long_text_is_cut_and_leaves_no_part_of_a_secret():
    body = format_commit_body(TASK, "word " * (BODY_TEXT_CHARS_MAX // 5 - 2) + KEY + " more" * 500)
    assert body.endswith("…") and KEY[:8] not in body and max(map(len, body.splitlines())) <= BODY_LINE_WIDTH


@pytest.mark.parametrize("more", ["\nFURTHER WORK: add\na cache", " FURTHER WORK: a cache", "\n**FURTHER WORK:** none"])
def test_further_work_is_no_part_of_the_change(more):
    assert format_commit_body(TASK, f"It parses.{more}\n\nIt is fast.") == "It parses.\n\nIt is fast."
