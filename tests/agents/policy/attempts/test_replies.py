"""An agent's answer is found however it is dressed up, and nothing else is taken for one."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.agents.policy.attempts.replies import (
    CompleteSignal,
    GivingUpSignal,
    QuestionSignal,
    ReviewerApproval,
    ReviewerRejection,
    parse_agent_signal,
    parse_commit_subject,
    parse_review_verdict,
)


@pytest.mark.parametrize(
    "reply",
    [
        "I looked at it.\nAPPROVE",
        "APPROVE.\n",
        "`APPROVE`",
        "**APPROVED**\nThank you!",
        "## Verdict: APPROVE",
        "\N{WHITE HEAVY CHECK MARK} APPROVE",
        "My verdict is **APPROVE**",
        "APPROVE - all tests pass",
        "Fine.\r\nAPPROVE\r\nThank you.\r\n",
        "reading 50%\rAPPROVE",
        "\x1b[32mAPPROVE\x1b[0m",
        "It adds these states:\n- PENDING\n- REJECTED\n\nAPPROVE",
        "The code:\n```\nREJECT: 1\n```\nAPPROVE",
        "Bad input is rejected, as `REJECT` in the table says.\nAPPROVE",
    ],
)
def test_approvals(reply):
    assert parse_review_verdict(reply) == ReviewerApproval()


@pytest.mark.parametrize(
    ("reply", "reason"),
    [
        ("REJECT: no test", "no test"),
        ("**REJECT:** 1. no test\n2. no docs\n", "1. no test\n2. no docs"),
        ("`REJECT: no test`", "no test`"),
        ("REJECT: `parse` has no test", "`parse` has no test"),
        ("REJECT:`parse` has no test", "`parse` has no test"),
        ("`REJECT: ` `==` is wrong", "`==` is wrong"),
        ("**REJECT** - --force is ignored", "--force is ignored"),
        ("REJECT: .gitignore is missing", ".gitignore is missing"),
        ("REJECT:\n- no test\n- no docs", "- no test\n- no docs"),
        ("REJECT\nThere is no test.", "There is no test."),
        ("REJECT \N{EM DASH} no test", "no test"),
        ("REJECT:\n```\n2 failed\n```\nFix that.", "```\n2 failed\n```\nFix that."),
        ("\x1b[31mREJECT: no test\x1b[0m", "no test"),
        ("REJECT because there is no test", "because there is no test"),
        ("**Final verdict: REJECT** There is no test.", "There is no test."),
        ("REJECT: these states are left:\n- PENDING\n- APPROVED", "these states are left:\n- PENDING\n- APPROVED"),
        ("REJECT: it prints\nAPPROVED", "it prints\nAPPROVED"),
        ("REJECT: it prints\n```\nAPPROVE\n```", "it prints\n```\nAPPROVE\n```"),
        ("APPROVE\nNo, wait.\nREJECT: no test", "no test"),
    ],
)
def test_rejections(reply, reason):
    assert parse_review_verdict(reply) == ReviewerRejection(reason)


@pytest.mark.parametrize(
    "reply",
    [
        "",
        "APPROVE if there were a test",
        "APPROVE - once there is a test",
        "APPROVED: false",
        "APPROVE or REJECT?",
        "I cannot APPROVE this",
        "REJECTING it would be wrong",
        "REJECTED     tcp  --  anywhere",
        "These are left:\n- APPROVED",
        "These are left:\n* APPROVED",
        "These are left:\n1. APPROVED",
        "These are left:\nPENDING\nAPPROVED",
        "It prints:\n> APPROVE",
        "It prints:\n    APPROVED",
        'It prints:\n"APPROVED"',
        "It prints:\n```text\nAPPROVE\n```",
        "+APPROVE",
        "First I thought:\nREJECT: no test\nbut there is one.\n\nAPPROVE",
        "I must REJECT this. It always prints\nAPPROVED",
        "Verdict: reject\nIt always prints\nAPPROVED",
        "- REJECT: no test\n\nAPPROVE",
        "This must be rejected. It always prints\nAPPROVED",
        "It is wrong:\n```\nAPPROVE\nmore code",
        "These are left:\n\N{BULLET} APPROVED",
        "It prints:\n\N{LEFT DOUBLE QUOTATION MARK}APPROVED.\N{RIGHT DOUBLE QUOTATION MARK}",
        "\N{CROSS MARK} APPROVE",
        "Expected answer: APPROVE",
        "I do not approve. The page shows\nAPPROVED\nto everyone.",
        "NOT APPROVED, because it prints\nAPPROVE",
    ],
)
def test_no_verdict(reply):
    assert parse_review_verdict(reply) is None


LINES = st.lists(st.sampled_from(["APPROVE", "**APPROVED**", "- APPROVED", "Verdict: APPROVE", "PENDING", "", "text"]))


@pytest.mark.slow
@given(LINES, st.sampled_from(["REJECT", "REJECT: no", "**REJECTED**", "So I REJECT it.", "Rejected: no"]), LINES)
def test_a_reply_with_a_rejection_never_approves(before, rejection, after):
    assert parse_review_verdict("\n".join([*before, rejection, *after])) != ReviewerApproval()


@pytest.mark.parametrize(
    ("reply", "signal"),
    [
        ("GIVING UP: the page is gone", GivingUpSignal("the page is gone")),
        ("**GIVING UP**, the page is gone", GivingUpSignal("the page is gone")),
        ("GIVING UP: no lexer\nNEEDS: `lexer`, tokens-2", GivingUpSignal("no lexer", ("lexer", "tokens-2"))),
        ("NEEDS: lexer\nGIVING UP: no lexer", GivingUpSignal("no lexer", ("lexer",))),
        ("I looked.\n**QUESTION:** Which one?\n- TOML\n- YAML", QuestionSignal("Which one?\n- TOML\n- YAML")),
        ("GIVING UP: unclear\nQUESTION: Which one?", QuestionSignal("Which one?")),
        ("GIVING UP: `make` is missing", GivingUpSignal("`make` is missing")),
        ("`QUESTION:` `a` or `b`?", QuestionSignal("`a` or `b`?")),
        ("All is there.\nCOMPLETE\n", CompleteSignal()),
        ("GIVING UP: the state is never\nCOMPLETE", GivingUpSignal("the state is never\nCOMPLETE")),
        ("\x1b[1mGIVING UP:\x1b[0m no lexer", GivingUpSignal("no lexer")),
        ("COMPLETE the form first", None),
        ("Half is done.\n```\nGIVING UP: no lexer\n```\n", GivingUpSignal("no lexer")),
        ("Half is done.\n- GIVING UP: no lexer\nNEEDS: lexer", GivingUpSignal("no lexer", ("lexer",))),
        ("> GIVING UP: no lexer\n", GivingUpSignal("no lexer")),
        ("The log said:\n> GIVING UP: no retries left\nThat is fixed.", None),
        ("New states:\n- GIVING UP\n- DONE", None),
        ("`GIVING UP` is now printed after the last retry.", None),
        ("Done.\nQUESTION: none\n**GIVING UP:** N/A", None),
        ("QUESTION: None of them fits. Which one?", QuestionSignal("None of them fits. Which one?")),
        ("- QUESTION: a label of the form", None),
        ("The template:\n```\nQUESTION: {text}\nGIVING UP: never\n```\nDone.", None),
    ],
)
def test_signals(reply, signal):
    assert parse_agent_signal(reply) == signal


@pytest.mark.slow
@pytest.mark.parametrize("piece", ["```a\n", "- \n", "~", "_", " ", "verdict ", "REJECTED\nAPPROVED\n"])
def test_a_long_reply_is_read_in_linear_time(piece):
    """Quadratic time would take minutes to hours here, and end in the timeout of the test."""
    reply = f"{piece * (400_000 // len(piece))}x\nREJECT: no"
    assert (parse_review_verdict(reply), parse_agent_signal(reply)) == (ReviewerRejection("no"), None)


@pytest.mark.parametrize(
    ("reply", "subject"),
    [
        ("Done.\nSUBJECT: fix(parser): read TOML\n", "fix(parser): read TOML"),
        ("SUBJECT: none", None),
        ("SUBJECT:\nDone.", None),
        ("The mail has\n```\nSUBJECT: Hello\n```", None),
    ],
)
def test_a_commit_subject(reply, subject):
    assert parse_commit_subject(reply) == subject
