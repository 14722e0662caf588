"""Command lines of the coding agents, and what their events mean. The recordings come from the real programs."""

import json
import tomllib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.agents.adapters.base import AgentAccessGrant
from cluster.agents.adapters.events import MessageEvent, ToolCall
from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.registry import (
    ADAPTERS_BY_NAME,
    KNOWN_AGENT_NAMES,
    can_agent_edit_outside_start_folder,
    create_adapter,
    list_installed_agents,
)
from cluster.agents.adapters.structured import EXIT_WAIT_MS_MAX, REPLY_CHARS_MAX, prepare_allowed_check_commands
from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from swoosh.state import AttemptCause, AttemptRole, Usage
from tests.helpers.agents import recordings
from tests.helpers.agents.launching import job
from tests.helpers.common.zones import local_zone

NOW = 1_760_000_000_000
GOOD = CommandExit(CommandEndCause.EXITED, 0, 1)
BAD = CommandExit(CommandEndCause.EXITED, 1, 1)
SILENT = CommandExit(CommandEndCause.SILENCE, 15, 1_200)
each_agent = pytest.mark.parametrize("name", KNOWN_AGENT_NAMES)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Has all four agents, and a scratch home."""
    for name in KNOWN_AGENT_NAMES:
        (tmp_path / name).touch(0o755)
    for variable in ("CLAUDE_CONFIG_DIR", "CODEX_HOME", "GEMINI_CLI_HOME", "OPENCODE_CONFIG_CONTENT"):
        monkeypatch.delenv(variable, raising=False)
    for kind in ("DATA", "STATE", "CACHE", "CONFIG"):
        monkeypatch.delenv(f"XDG_{kind}_HOME", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def fed(name, lines):
    reader = ADAPTERS_BY_NAME[name](name).create_output_reader()
    for line in lines:
        reader.parse_line(line if isinstance(line, str) else json.dumps(line), NOW)
    return reader


def recorded(name, case):
    return recordings.read(name, case)[-1].splitlines()


def answers_of_claude(case):
    return [line for line in recorded("claude", case) if line.startswith('{"type":"assistant"')]


# --- choosing and starting --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ("", "choose one of claude, codex, gemini, opencode"),
        ("cursor", "no adapter for the agent 'cursor'"),
        ("gemini", "npm install -g @google/gemini-cli`, or choose one that is installed: claude, codex, opencode"),
        ("claude --model 'opus", "a quotation mark is not closed"),
        ("goose", "use 'acp COMMAND'"),
        ("codex exec", "a name and flags"),
        ("claude --output-format=text", "--output-format cannot be added"),
        ("opencode --dir elsewhere", "--dir cannot be added"),
        ("codex -Celsewhere", "-C cannot be added"),
    ],
)
def test_a_wrong_agent_is_refused_with_the_next_step(machine, spec, message):
    (machine / "gemini").unlink()
    with pytest.raises(ValueError, match=message):
        create_adapter(spec)


@each_agent
@pytest.mark.parametrize("role", AttemptRole)
def test_no_agent_gets_a_blanket_permission(machine, name, role):
    started = create_adapter(f"{name} --model 'a b'").build_invocation(
        job(role=role, check="make test"), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine)
    )
    assert started.words[0] == str(machine / name) and "a b" in started.words and started.reads_stdin
    assert not [
        word for word in started.words[1:] if word in ("yolo", "--auto") or "danger" in word or "bypass" in word
    ]
    assert started.grant.state[0].path.is_dir()
    assert all(each.path.is_relative_to(machine) for each in started.grant.state)
    assert list_installed_agents() == list(KNOWN_AGENT_NAMES)


@pytest.mark.parametrize(
    ("spec", "ours"),
    [
        ("claude --permission-mode=auto", "acceptEdits"),
        ("claude --dangerously-skip-permissions", "acceptEdits"),
        ("codex -s read-only", "workspace-write"),
        ("codex -c sandbox_mode=read-only", "workspace-write"),
        ("gemini -y", "auto_edit"),
        ("opencode --log-level INFO", "ERROR"),
    ],
)
def test_flags_of_the_user_win(machine, spec, ours):
    assert (
        ours
        in create_adapter(spec.split()[0])
        .build_invocation(job(), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine))
        .words
    )
    assert (
        ours
        not in create_adapter(spec)
        .build_invocation(job(), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine))
        .words
    )


@pytest.mark.parametrize(
    ("spec", "check", "shell"),
    [
        ("claude", "make", ShellAccess.CHECK),
        ("claude", "", ShellAccess.NONE),
        ("claude --allowedTools 'Bash(git *)' BashOutput --model Bash", "make", ShellAccess.CHECK),
        ("claude --allowedTools Edit Bash", "", ShellAccess.ANY),
        ("claude --allowed-tools=Edit,Bash(*)", "", ShellAccess.ANY),
        ("claude --permission-mode bypassPermissions", "", ShellAccess.ANY),
        ("claude --dangerously-skip-permissions --disallowedTools Bash", "make", ShellAccess.NONE),
        ("claude --tools Read,Edit", "make", ShellAccess.NONE),
        ("claude --restricted --tools Bash", "make", ShellAccess.CHECK),
        ("gemini", "make", ShellAccess.CHECK),
        ("gemini --allowed-tools 'run_shell_command(git)'", "", ShellAccess.NONE),
        ("gemini --allowed-tools run_shell_command", "", ShellAccess.ANY),
        ("gemini --approval-mode yolo", "", ShellAccess.ANY),
        ("gemini --approval-mode plan", "make", ShellAccess.NONE),
        ("codex", "", ShellAccess.ANY),
        ("opencode", "", ShellAccess.ANY),
    ],
)
def test_it_is_known_which_programs_an_agent_can_run(machine, spec, check, shell):
    assert create_adapter(spec).resolve_shell_access(ShellAccess.CHECK if check else ShellAccess.NONE) is shell


@each_agent
def test_a_follow_up_names_the_session_of_the_run_before(machine, name):
    adapter = fed(name, recorded(name, "work")).create_resuming_adapter()
    words = adapter.build_invocation(job(), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine)).words
    assert words[words.index(adapter.sessions.word) + 1] == adapter.resumed.id
    assert adapter.resumed.usage.output_tokens == 30
    assert fed(name, [{adapter.sessions.key: "--yolo"}]).create_resuming_adapter() is None


def test_each_part_of_a_simple_check_is_permitted(tmp_path):
    parts = ["make lint", "./t.sh -j=2", "tail -n 5"]
    assert prepare_allowed_check_commands("make lint && ./t.sh -j=2 | tail -n 5; make lint", tmp_path) == (parts, None)


@pytest.mark.parametrize("check", ["A=1 make", "cd a && make", "make > x", "pytest -k 'a; b'", "a $(b)", "a\nb", "a &"])
def test_any_other_check_goes_into_a_script(tmp_path, check):
    commands, note = prepare_allowed_check_commands(check, tmp_path)
    assert commands == [f"sh {tmp_path}/check.sh"] and commands[0] in note
    assert (tmp_path / "check.sh").read_text() == f"{check}\n"


def test_codex_is_told_that_tests_may_lack_the_network(machine):
    def note(spec):
        return (
            create_adapter(spec)
            .build_invocation(job(check="make"), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine))
            .note
        )

    assert "local ports" in note("codex") and note("codex -c sandbox_workspace_write.network_access=true") is None


def test_codex_keeps_the_path_because_it_uses_no_login_shell(machine):
    invocation = create_adapter("codex").build_invocation(
        job(), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine)
    )
    assert "-c allow_login_shell=false" in " ".join(invocation.words)


@pytest.mark.parametrize("flag", ["-c", "-lc"])
def test_codex_shows_a_command_without_its_shell(machine, flag):
    item = {"id": "1", "type": "command_execution", "command": f"/bin/bash {flag} 'make test'"}
    events = create_adapter("codex").parse_events({"type": "item.started", "item": item}, 0)
    assert list(events) == [ToolCall("shell", "make test", "1")]


def test_gemini_keeps_the_policies_of_its_user(machine):
    (machine / ".gemini" / "policies").mkdir(parents=True)
    words = (
        create_adapter("gemini")
        .build_invocation(job(check="a && b"), machine, "", AgentAccessGrant(ShellAccess.CHECK, machine))
        .words
    )
    ours, theirs = (Path(words[number + 1]) for number, word in enumerate(words) if word == "--policy")
    assert tomllib.loads(ours.read_text())["rule"][0]["commandPrefix"] == ["a", "b"]
    assert theirs == machine / ".gemini" / "policies"


def test_agents_that_cannot_work_outside_their_folder_are_known():
    confined = [
        name for name in (*KNOWN_AGENT_NAMES, "cursor", "other") if not can_agent_edit_outside_start_folder(name)
    ]
    assert confined == ["codex", "gemini", "cursor"]


# --- events -----------------------------------------------------------------------------------------------------------


@each_agent
@pytest.mark.parametrize("case", recordings.CASES)
def test_recorded_runs_are_understood(name, case):
    ended, began_ms, ended_ms, output = recordings.read(name, case)
    reader = (
        PlainCommandAdapter(["sh", "-c", name]) if case.startswith("plain") else ADAPTERS_BY_NAME[name](name)
    ).create_output_reader()
    with local_zone("UTC"):
        for line in output.splitlines():
            reader.parse_line(line, ended_ms)
        run = reader.build_result(ended, output, ended_ms)
    recordings.check(name, case, run, reader.usage, began_ms, ended_ms)


@each_agent
def test_messages_and_tool_calls_are_typed_events(name):
    reader = fed(name, [])
    events = [event for line in recorded(name, "work") for event in reader.parse_line(line, NOW)]
    first, second = (event.subject for event in events if isinstance(event, ToolCall))
    assert "note.txt" in first and "sh check.sh" in second
    assert {event.text for event in events if isinstance(event, MessageEvent)} == {recordings.REPLIES["work"]}


@each_agent
def test_unknown_events_and_broken_json_are_ignored(name):
    noise = [
        '{"type": "result", ',
        '{"type": "new"}',
        "{" * 9,
        '{"a":' * 50_000,
        "[]",
        "",
        '{"a": ' + "9" * 9_000 + "}",
    ]
    reader = fed(name, [each for line in recorded(name, "review") for each in (line, *noise)])
    recordings.check(name, "review", reader.build_result(GOOD, "", NOW), reader.usage, NOW, NOW)


@each_agent
def test_a_run_without_any_event_is_an_error(name):
    run = fed(name, ['{"type": "new"}', "APPROVE"]).build_result(GOOD, "APPROVE\n", NOW)
    assert "exit code 0 without an event" in run.error and run.error.endswith("It printed: APPROVE")
    assert (run.reply, run.unavailable, run.structured) == ("", None, False)


def test_an_agent_that_crashes_is_quoted():
    lines = ["an old warning", {"type": "system", "subtype": "init"}, "FATAL ERROR: out of memory"]
    run = fed("claude", lines).build_result(BAD, "", NOW)
    assert run.error == "Claude Code ended with exit code 1: FATAL ERROR: out of memory"
    assert fed("claude", lines).build_result(GOOD, "", NOW).error is None


def places(value, path=()):
    yield path
    members = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, member in members:
        yield from places(member, (*path, key))


def replaced(value, path, new):
    if not path:
        return new
    copy = value.copy()
    copy[path[0]] = replaced(value[path[0]], path[1:], new)
    return copy


@pytest.mark.slow
@each_agent
def test_no_value_in_an_event_is_fatal(name):
    lines = [line for case in ("work", "bad-key", "usage-limit") for line in recorded(name, case) if line[:2] == '{"']
    for record in {tuple(places(record)): record for record in map(json.loads, lines)}.values():
        for path in places(record):
            for odd in (None, -1, 10**30, float("nan"), "\ud800", [{}], {"a": []}):
                reader = fed(name, [replaced(record, path, odd)])
                assert all(each is None or each >= 0 for each in (reader.usage.input_tokens, reader.usage.cost_micros))
                run = reader.build_result(GOOD, "", NOW)
                (run.error or "").encode()


@pytest.mark.extended
@given(st.text())
def test_no_line_is_fatal(line):
    for name in KNOWN_AGENT_NAMES:
        assert fed(name, [line]).build_result(BAD, line, NOW).error


@each_agent
def test_what_came_before_a_tool_call_is_no_final_message(name):
    calls = [line for line in recorded(name, "work") if "check.sh" in line]
    assert fed(name, [*recorded(name, "review"), *calls]).build_result(BAD, "", NOW).reply == ""


@each_agent
def test_the_output_of_a_tool_is_no_error(name):
    lines = [line.replace("check.sh", "Invalid API key · status 429 rate limit") for line in recorded(name, "work")]
    assert fed(name, lines).build_result(BAD, "\n".join(lines), NOW).unavailable is None


@each_agent
def test_an_agent_that_goes_silent_while_it_waits_for_a_limit_is_unavailable(name):
    reader = fed(name, [])
    for line in recorded(name, "recovered"):
        if any(getattr(event, "retrying", False) for event in reader.parse_line(line, NOW)):
            break
    assert not reader.should_stop(NOW)
    assert reader.build_result(SILENT, "", NOW).unavailable.cause is AttemptCause.LIMIT


@each_agent
def test_an_error_from_which_the_agent_has_recovered_does_not_count(name):
    assert fed(name, recorded(name, "recovered")).build_result(SILENT, "", NOW).unavailable is None


def retry(kind, status, delay_ms=500):
    return {"type": "system", "subtype": "api_retry", "error": kind, "error_status": status, "retry_delay_ms": delay_ms}


def test_claude_is_stopped_only_when_waiting_is_pointless():
    refused = retry("authentication_failed", 401)
    answer = answers_of_claude("question")[0]
    assert fed("claude", [refused] * 3).should_stop(NOW)
    assert not fed("claude", [refused, refused, answer, refused]).should_stop(NOW), "it has renewed its token"
    assert not fed("claude", [retry("server_error", 529)] * 9).should_stop(NOW)
    far = fed("claude", [retry("rate_limit", 429, 600_000)])
    assert far.should_stop(NOW) and far.build_result(BAD, "", NOW).unavailable.until_ms == NOW + 600_000


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        ("unexpected status 503 Service Unavailable", AttemptCause.OUTAGE),
        ("stream disconnected before completion: error sending request", AttemptCause.OUTAGE),
        ("Your access token could not be refreshed. Please log out and sign in again.", AttemptCause.LOGIN),
        ("Quota exceeded. Check your plan and billing details.", AttemptCause.LIMIT),
        ("Codex ran out of room in the model's context window.", None),
    ],
)
def test_only_errors_that_would_hit_any_task_make_an_agent_unavailable(message, cause):
    run = fed("codex", [{"type": "turn.failed", "error": {"message": message}}]).build_result(BAD, "", NOW)
    assert run.error == message and (run.unavailable and run.unavailable.cause) == cause


def test_the_exact_reset_time_wins_over_the_rounded_one():
    lines = recorded("claude", "usage-limit")
    (exact,) = (json.loads(line)["rate_limit_info"]["resetsAt"] for line in lines if "rate_limit_event" in line)
    assert fed("claude", lines).build_result(BAD, "", NOW).unavailable.until_ms == exact * 1_000


def test_a_limit_beyond_which_the_user_pays_is_no_error():
    limit = {"status": "rejected", "resetsAt": NOW // 1_000 + 600, "isUsingOverage": True}
    lines = [*recorded("claude", "question"), {"type": "rate_limit_event", "rate_limit_info": limit}]
    assert fed("claude", lines).build_result(GOOD, "", NOW).unavailable is None


def test_a_limit_that_the_user_has_set_is_an_error_of_the_attempt():
    run = fed("claude", [{"type": "result", "is_error": True, "subtype": "error_max_turns"}]).build_result(
        GOOD, "", NOW
    )
    assert (run.error, run.unavailable) == ("error_max_turns", None)


def test_usage_is_known_before_the_end_and_counted_once():
    first, second, _ = answers_of_claude("work")
    assert fed("claude", [first, first, second]).usage == Usage(input_tokens=200, cached_tokens=80)
    assert fed("codex", recorded("codex", "bad-key")).usage == Usage()


def test_fragments_make_one_message_of_bounded_size():
    def fragments(*texts):
        said = ({"type": "message", "role": "assistant", "content": each, "delta": True} for each in texts)
        return fed("gemini", said).build_result(GOOD, "", NOW).reply

    assert fragments("APP", "ROVE") == "APPROVE"
    assert fragments(*["x" * REPLY_CHARS_MAX] * 3, "y") == "x" * (REPLY_CHARS_MAX - 1) + "y"


@each_agent
def test_an_agent_that_reports_success_and_does_not_exit_has_succeeded(name):
    lines = recorded(name, "work")
    later = NOW + EXIT_WAIT_MS_MAX
    finished = fed(name, lines)
    working = fed(name, [*lines, *lines[: len(lines) // 2]])
    assert finished.should_stop(later) and not finished.should_stop(later - 1)
    assert finished.build_result(BAD, "", later).succeeded and finished.build_result(SILENT, "", NOW).succeeded
    assert not finished.build_result(BAD, "", NOW).succeeded, "it has exited with an error by itself"
    assert not working.should_stop(later) and not working.build_result(SILENT, "", later).succeeded


def test_an_agent_is_not_finished_while_it_has_tasks_in_the_background():
    change = {"type": "system", "subtype": "background_tasks_changed"}
    lines = [change | {"tasks": [{"task_id": "a"}]}, *recorded("claude", "work")]
    assert not fed("claude", lines).should_stop(NOW + EXIT_WAIT_MS_MAX)
    assert fed("claude", [*lines, change | {"tasks": []}]).should_stop(NOW + EXIT_WAIT_MS_MAX)


def test_a_server_in_the_background_does_not_keep_a_finished_agent_running():
    server = {"type": "system", "subtype": "background_tasks_changed", "tasks": [{"task_type": "local_bash"}]}
    reader = fed("claude", [server, *recorded("claude", "work")])
    later = NOW + EXIT_WAIT_MS_MAX
    reader.parse_line('{"type": "keep_alive"}', later - 1)
    assert reader.should_stop(later) and reader.build_result(BAD, "", later).succeeded
