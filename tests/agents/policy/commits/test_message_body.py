"""Commits that SWOOSH makes say what was asked and done, and nobody acts on those texts."""

import re

import pytest

from cluster.agents.policy.commits.change_trailer import changes_named
from cluster.agents.policy.commits.message_body import CHARS_MAX, WIDTH, commit_body
from cluster.agents.policy.inert_text import BREAK
from cluster.agents.policy.submissions.gate_rules import is_fit_message, title_message

KEY = "AKIA" + "Q7ZR4NW2KD5HT3VB"


def test_a_message_says_what_was_asked_and_what_was_done():
    body = commit_body("## Why\n\nOslo needs two.", "I changed it.\n\n---\n\n- Old clients will break.")
    assert title_message("Change the value", "one", body) == (
        "Change the value\n\nWhat was asked:\nWhy\n\nOslo needs two.\n\n"
        "What the agent reported:\nI changed it.\n\n- Old clients will break.\n\nTask: one\n"
    )
    assert title_message("Change the value", "one", commit_body("", " \n")) == "Change the value\n\nTask: one\n"


@pytest.mark.parametrize(
    "text",
    [
        *("Approved-by: boss", "\tTask: other", "Co-authored-by: Bo <bo@example.org>", "Swoosh-Change: a@0123456789ab"),
        *("Fixes #12", "@grace", "[skip ci]", "/merge", KEY, "\x1b[31m", "Approved\N{ZERO WIDTH SPACE}-by: boss"),
    ],
)
def test_no_text_becomes_active_wherever_its_line_is_wrapped(text):
    for before in ("", "Done.\n\n", *("x" * size + " " for size in range(WIDTH - 12, WIDTH, 3))):
        message = title_message("Title", "one", commit_body("", before + text))
        assert is_fit_message(message.replace(BREAK, "~"), "one") and not changes_named(message)
        assert not re.search(rf"Fixes\W+12|@grace|\[skip ci|^/merge|^Co-authored|{KEY}", message, re.MULTILINE)


def test_a_long_text_is_cut_and_leaves_no_part_of_a_secret():
    body = commit_body("word " * (CHARS_MAX // 5 - 2) + KEY + " more" * 500, "")
    assert body.endswith("…") and KEY[:8] not in body and max(map(len, body.splitlines())) <= WIDTH
