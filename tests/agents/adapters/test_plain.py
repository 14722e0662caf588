"""Known messages in the last lines of a plain command, and the reset times in them."""

from datetime import datetime

import pytest

from cluster.agents.adapters.base import AgentAccessGrant
from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.resets import parse_reset_time
from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from swoosh.state import AttemptCause
from tests.helpers.agents.launching import job
from tests.helpers.common.zones import local_zone


def ms(moment):
    return round(datetime.fromisoformat(moment).timestamp() * 1_000)


NOW = ms("2026-10-21T12:00+00:00")
"""A Wednesday. Berlin is two hours ahead until Sunday, and then one."""


def unavailable(output):
    return (
        PlainCommandAdapter(["sh"])
        .create_output_reader()
        .build_result(CommandExit(CommandEndCause.EXITED, 1, 1), output, NOW)
        .unavailable
    )


@pytest.mark.parametrize(("words", "hint"), [(["no-such"], "install it"), (["make test"], "leave out the quotes")])
def test_a_missing_program_is_told_with_the_next_step(words, hint):
    with pytest.raises(ValueError, match=f"there is no program {words[0]}; {hint}"):
        PlainCommandAdapter(words)


@pytest.mark.parametrize(
    ("words", "conversational"),
    [
        (["sh", "-c", "make test"], False),
        (["sh", "-c", "pytest claude/tests"], False),
        (["echo", "{}"], True),
        (["sh", "-c", "npm ci && claude -p"], True),
        (["env", "bin/aider"], True),
    ],
)
def test_it_is_known_which_commands_answer_in_words(words, conversational):
    assert PlainCommandAdapter(words).answers_with_text is conversational


def test_a_strict_sandbox_lets_a_known_agent_in_a_command_keep_its_state(tmp_path, monkeypatch):
    monkeypatch.setenv("CODEX_HOME", str(tmp_path / "state"))
    adapter = PlainCommandAdapter(["sh", "-c", "make && codex exec -"])
    access = AgentAccessGrant(ShellAccess.TOOLS, tmp_path)
    grant = adapter.build_invocation(job(), tmp_path, "", access).grant
    assert [each.path for each in grant.state] == [tmp_path / "state"] and "CODEX_*" in grant.variables
    assert PlainCommandAdapter(["sh", "-c", "make"]).build_invocation(job(), tmp_path, "", access).grant.state == ()


@pytest.mark.parametrize(
    ("output", "cause"),
    [
        ("Invalid API key", AttemptCause.LOGIN),
        ("working\nInvalid API key · Fix external API key\n", AttemptCause.LOGIN),
        ("Not logged in · Please run /login", AttemptCause.LOGIN),
        ("\x1b[91m\x1b[1mError: \x1b[0minvalid x-api-key", AttemptCause.LOGIN),
        ("Usage limit reached. Try again at 9.", AttemptCause.LIMIT),
        ("Claude AI usage limit reached|1792590000", AttemptCause.LIMIT),
        ("5-hour limit reached ∙ resets 3pm", AttemptCause.LIMIT),
        ("ERROR: You've hit your usage limit.\ntokens used\n1,234", AttemptCause.LIMIT),
        ("Rate limit exceeded. Try again in 20s.", AttemptCause.LIMIT),
        ('API Error: 529 {"type":"error"}', AttemptCause.OUTAGE),
    ],
)
def test_known_messages_make_a_command_unavailable(output, cause):
    assert unavailable(output).cause is cause


@pytest.mark.parametrize(
    "output",
    [
        "401",
        "rate limit",
        "Error: 429",
        "FAILED tests/test_auth.py::test_key - AssertionError: Invalid API key",
        "E   assert 'Usage limit reached.' == 'ok'",
        "  ✕ rate limit exceeded returns 429 (5 ms)",
        "  ✕ invalid API key is refused (5 ms)",
        "✕ usage limit reached shows a banner",
        "HTTP/1.1 401 Unauthorized",
        "Invalid API key\n" + "and then it worked\n" * 5,
    ],
)
def test_a_test_suite_that_mentions_such_errors_is_not_unavailable(output):
    assert unavailable(output) is None


def test_the_reset_time_may_be_on_the_next_line():
    assert unavailable("Usage limit reached.\nTry again in 2 minutes.").until_ms == NOW + 120_000


@pytest.mark.parametrize(
    ("message", "moment"),
    [
        ("Try again at 9.", "2026-10-21T21:00+02:00"),
        ("try again at 09:30", "2026-10-22T09:30+02:00"),
        ("try again at 15:30 UTC", "2026-10-21T15:30+00:00"),
        ("or try again at 11:18 PM.", "2026-10-21T23:18+02:00"),
        ("try again at 1:58 PM.", "2026-10-21T14:01+02:00"),
        ("try again at Oct 27th, 2026 3:05 AM.", "2026-10-27T03:05+01:00"),
        ("resets 12am", "2026-10-22T00:00+02:00"),
        ("resets 12pm (America/Los_Angeles)", "2026-10-21T12:00-07:00"),
        ("resets 3pm (Asia/Kolkata)", "2026-10-22T15:00+05:30"),
        ("resets 3pm (No/Where)", "2026-10-21T15:00+02:00"),
        ("Your limit will reset at 5pm PST", "2026-10-21T17:00-08:00"),
        ("resets 9pm (UTC+5:30)", "2026-10-21T21:00+05:30"),
        ("resets Nov 2, 3:30pm (Europe/London)", "2026-11-02T15:30+00:00"),
        ("resets Oct 24 at 1am", "2026-10-24T01:00+02:00"),
        ("resets Mon 12:00am", "2026-10-26T00:00+01:00"),
        ("resets tomorrow at 3pm", "2026-10-22T15:00+02:00"),
        ("limit reached|1792590000", "2026-10-21T13:40+00:00"),
        ("try again in 4 days 3 hours 5 minutes.", "2026-10-25T15:05+00:00"),
        ("Your quota will reset after 2h3m10s.", "2026-10-21T14:03:10+00:00"),
        ("Please retry in 23.5s.", "2026-10-21T12:00:23.5+00:00"),
        ("try again in 250ms", "2026-10-21T12:00:00.25+00:00"),
        ("resets at 2026-10-22T01:02:03Z", "2026-10-22T01:02:03+00:00"),
        ("You will regain access on 2026-11-01 at 00:00 UTC.", "2026-11-01T00:00+00:00"),
        ("Access resets at 10:57 PM GMT-3.", "2026-10-21T22:57-03:00"),
        ("resets at 17 UTC", "2026-10-21T17:00+00:00"),
        ("Try again at 9. Or upgrade your plan.", "2026-10-21T21:00+02:00"),
        ('{"type":"usage_limit_reached","resets_at":1792590000,"resets_in_seconds":6000}', "2026-10-21T13:40+00:00"),
        ("retrying 2/5; your limit resets 3pm", "2026-10-21T15:00+02:00"),
        ("will reset at 2026-10-21 20:30:24 [retrying in 2m 22s #8]", "2026-10-21T12:02:22+00:00"),
        ("last status: 429 Too Many Requests; retrying 1/5 in 189ms", None),
        ("Rate limited, retry 3 of 10", None),
        ("Too Many Requests: retry after 5", None),
        ("retrying 2 more times", None),
        ("retry 2: rate limit", None),
        ("retrying at 1/5", None),
        ("retry at 1.5 times the delay", None),
        ("connection reset 3 times", None),
        ("Your quota resets on 1 November", None),
        ("resets Nov 2", None),
        ("try again after 1 week", None),
        ("or try again at 10 de jul. de 2026, 11:52.", None),
        ("or try again at 10. Nov. 2026, 11:52.", None),
        ("rate limit for request a7|1792590000", None),
        ("try again later", None),
        ("try again at 99", None),
        ("resets Feb 31, 3pm", None),
        ("resets at 2026-13-45T01:02Z", None),
        ("try again in 999999999 days", None),
        ("limit reached|1000000000", None),
    ],
)
def test_reset_times_are_read_in_their_usual_forms(message, moment):
    with local_zone("Europe/Berlin"):
        assert parse_reset_time(message, NOW) == (moment and ms(moment))
