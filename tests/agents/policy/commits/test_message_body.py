"""Commits that SWOOSH makes say what was asked and done, and nobody acts on those texts."""

import re

import pytest

from cluster.agents.policy.commits.change_trailer import parse_change_trailers
from cluster.agents.policy.commits.message_body import BODY_LINE_WIDTH, BODY_TEXT_CHARS_MAX, format_commit_body
from cluster.agents.policy.inert_text import ZERO_WIDTH_SPACE
from cluster.agents.policy.submissions.gate_rules import build_gate_commit_message, is_acceptable_commit_message

KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"


def test_a_message_says_what_was_asked_and_what_was_done():
    body = format_commit_body("## Why\n\nOslo needs two.", "I changed it.\n\n---\n\n- Old clients will break.")
    assert build_gate_commit_message("Change the value", "one", body) == (
        "Change the value\n\nWhat was asked:\nWhy\n\nOslo needs two.\n\n"
        "What the agent reported:\nI changed it.\n\n- Old clients will break.\n\nTask: one\n"
    )
    assert (
        build_gate_commit_message("Change the value", "one", format_commit_body("", " \n"))
        == "Change the value\n\nTask: one\n"
    )


@pytest.mark.parametrize(
    "text",
    [
        *("Approved-by: boss", "\tTask: other", "Co-authored-by: Bo <bo@example.org>", "Swoosh-Change: a@0123456789ab"),
        *("Fixes #12", "@grace", "[skip ci]", "/merge", KEY, "\x1b[31m", "Approved\N{ZERO WIDTH SPACE}-by: boss"),
    ],
)
def test_no_text_becomes_active_wherever_its_line_is_wrapped(text):
    for before in ("", "Done.\n\n", *("x" * size + " " for size in range(BODY_LINE_WIDTH - 12, BODY_LINE_WIDTH, 3))):
        message = build_gate_commit_message("Title", "one", format_commit_body("", before + text))
        assert is_acceptable_commit_message(
            message.replace(ZERO_WIDTH_SPACE, "~"), "one"
        ) and not parse_change_trailers(message)
        assert not re.search(rf"Fixes\W+12|@grace|\[skip ci|^/merge|^Co-authored|{KEY}", message, re.MULTILINE)


def test_a_long_text_is_cut_and_leaves_no_part_of_a_secret():
    body = format_commit_body("word " * (BODY_TEXT_CHARS_MAX // 5 - 2) + KEY + " more" * 500, "")
    assert body.endswith("…") and KEY[:8] not in body and max(map(len, body.splitlines())) <= BODY_LINE_WIDTH
