"""A program gets its prompt, its variables and its attachments, and its transcript is kept."""

import asyncio
import json
import os

import pytest

from cluster.agents import process
from cluster.agents.adapters.claude import ClaudeAdapter
from cluster.agents.adapters.opencode import OpenCodeAdapter
from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.interfaces import AgentIdentity
from cluster.agents.policy.runs import CommandEndCause
from cluster.agents.transcripts import files
from cluster.agents.workers.launcher import ARGUMENT_BYTES_MAX, AgentProcessLauncher
from cluster.runtime.clock import SystemClock
from swoosh.hashing import compute_file_digest
from swoosh.state import AttemptCause, AttemptRole, Usage
from tests.helpers.agents import recordings
from tests.helpers.agents.launching import Folder, entries, job, until


@pytest.fixture
def workspace(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("CLAUDE_CONFIG_DIR", raising=False)
    monkeypatch.setattr(process, "POLL_SECONDS", 0.01)
    return Folder(tmp_path)


def prepare(workspace, adapter, about=None, **options):
    launcher = AgentProcessLauncher(adapter, workspace.folder.parent / "logs", SystemClock(), **options)
    return launcher.prepare_agent_run(about or job(), workspace)


def sh(script, *words):
    return PlainCommandAdapter(["sh", "-c", script, *words])


def claude(workspace, script):
    """The adapter of Claude Code, with a script as its program."""
    program = workspace.scratch_folder / "claude"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    return ClaudeAdapter(str(program))


async def test_a_command_gets_the_prompt_and_the_variables(workspace):
    script = (
        'cat - "$SWOOSH_TASK_FILE"; echo "$SWOOSH_TASK|$SWOOSH_TASK_ID|$SWOOSH_TASK_TITLE|$SWOOSH_ROLE|$SWOOSH_AGENT"'
    )
    about = job(role=AttemptRole.REVIEW, agent=AgentIdentity("ada-1", "ada-1-kiel"), prompt="Ü\n")
    execution = prepare(workspace, sh(script), about)
    run = await execution.run()
    assert run.reply == "Ü\nÜ\nÜ\n|note|Write a note|review|ada-1-kiel\n"
    assert execution.transcript.name == "note.1.log" and execution.transcript.read_text() == run.reply
    assert execution.transcript_hash == compute_file_digest([run.reply.encode()])
    assert list(workspace.folder.iterdir()) == []


async def test_the_prompt_can_be_an_argument_however_long_it_is(workspace):
    prompt = "a\0b" + "é" * ARGUMENT_BYTES_MAX
    await prepare(workspace, sh('printf %s "$0" > given; cat > input', "{}"), job(prompt=prompt)).run()
    given = (workspace.folder / "given").read_text()
    file = workspace.scratch_folder / "task.md"
    assert given.startswith("abé") and given.endswith(f"é\n\nThe whole text is in {file}\n")
    assert file.read_text() == prompt and (workspace.folder / "input").read_text() == ""


async def test_attachments_are_never_written_through_a_link(workspace, tmp_path):
    (tmp_path / "theirs").write_text("mine")
    (workspace.folder / "a.diff").symlink_to(tmp_path / "theirs")
    (workspace.folder / "b.diff").mkdir()
    (workspace.folder / "up").symlink_to(tmp_path)
    about = job(attachments={"a.diff": "1", "b.diff": "2", "up/theirs": "3"})
    run = await prepare(workspace, sh("cat a.diff b.diff up/theirs; rm -r up; ln -s .. up"), about).run()
    assert run.reply == "123" and (tmp_path / "theirs").read_text() == "mine"
    assert not (workspace.folder / "a.diff").exists()


async def test_the_command_inherits_the_lock_of_its_agent(workspace, tmp_path):
    with (tmp_path / "lock").open("w") as lock:
        about = job(agent=AgentIdentity("ada-1", "ada-1", lock=lock.fileno()))
        assert (await prepare(workspace, sh(f"test -e /dev/fd/{lock.fileno()}"), about).run()).exit.succeeded


async def test_what_the_agent_does_is_shown_as_clean_text(workspace):
    blocks = [{"type": "text", "text": "\x1b[2JI look.\nNow."}, {"type": "tool_use", "name": "Bash", "input": {}}]
    blocks[1]["input"] = {"command": "make\n" + "x" * 500}
    event = {"type": "assistant", "message": {"id": "m", "content": blocks, "usage": {"input_tokens": 7}}}
    (workspace.folder / "events").write_text(json.dumps(event) + "\n")
    shown = []
    execution = prepare(
        workspace, claude(workspace, "cat events; exec sleep 600"), show=lambda *said: shown.append(said)
    )
    running = asyncio.ensure_future(execution.run())
    while not shown:
        await asyncio.sleep(0.01)
    running.cancel()
    await asyncio.wait([running])
    assert shown[:3] == [("ada-1", "I look."), ("ada-1", "Now."), ("ada-1", "Bash: make")]
    assert execution.activity == "Bash: make " + "x" * 189
    assert execution.usage.input_tokens == 7 and execution.usage.cost_micros is None
    assert (
        workspace.grant.state[0].path == workspace.folder.parent / ".claude" and workspace.grant.state[0].path.is_dir()
    )


async def test_an_agent_that_keeps_trying_a_bad_key_is_stopped(workspace):
    (workspace.folder / "events").write_text(recordings.read("claude", "bad-key")[-1])
    run = await prepare(workspace, claude(workspace, "cat events; exec sleep 600")).run()
    assert run.unavailable.cause is AttemptCause.LOGIN and run.exit.stop is CommandEndCause.EXITED


@pytest.mark.parametrize(
    ("option", "stop"), [("seconds", CommandEndCause.TIMEOUT), ("silence", CommandEndCause.SILENCE)]
)
async def test_a_run_has_its_limits(workspace, option, stop):
    assert (await prepare(workspace, sh("exec sleep 600"), **{option: 0.01}).run()).exit.stop is stop


async def test_the_prompt_names_the_script_for_a_check_that_cannot_be_permitted(workspace):
    await prepare(workspace, claude(workspace, "head -n 1 > prompt"), job(check="A=1 make test")).run()
    assert f"`sh {workspace.scratch_folder}/check.sh`" in (workspace.folder / "prompt").read_text()


async def test_what_opencode_writes_into_its_settings_is_taken_out_again(workspace, tmp_path, monkeypatch):
    for kind in ("DATA", "STATE", "CACHE", "CONFIG"):
        monkeypatch.delenv(f"XDG_{kind}_HOME", raising=False)
    marked = '{\n  "$schema": "https://opencode.ai/config.json",\n  "a": 2}'
    (tmp_path / "marked").write_text(marked)
    (workspace.folder / ".opencode").mkdir()
    for name, text in {
        "opencode.json": '{\n  "a": 1}',
        "opencode.jsonc": marked,
        ".opencode/opencode.json": "{}",
    }.items():
        (workspace.folder / name).write_text(text)
    script = f"cp ../marked opencode.json; ln -sf {tmp_path}/marked .opencode/opencode.json"
    await prepare(workspace, OpenCodeAdapter(claude(workspace, script).program)).run()
    assert (workspace.folder / "opencode.json").read_text() == '{\n  "a": 2}', "the agent's own change stays"
    assert (workspace.folder / "opencode.jsonc").read_text() == (tmp_path / "marked").read_text() == marked


async def test_only_the_newest_transcripts_are_kept(workspace, tmp_path, monkeypatch):
    monkeypatch.setattr(files, "TRANSCRIPTS_TOTAL_BYTES_MAX", 6 * 4096)
    logs = tmp_path / "logs"
    for name in "abcde":
        await prepare(workspace, sh("true"), job(log_name=name)).run()
    assert len(list(logs.glob("*.log"))) == 5, "they may be in use"
    for age, name in enumerate("abcde"):
        for file in logs.glob(f"{name}.*"):
            os.utime(file, (age, age))
    (logs / "gone.log").symlink_to("nowhere")
    await prepare(workspace, sh("true"), job(log_name="f")).run()
    assert sorted(path.stem for path in logs.glob("?.log")) == list("cdef")


def test_a_run_that_never_started_has_a_hash_too(workspace):
    assert prepare(workspace, sh("true")).transcript_hash == compute_file_digest([])


# --- messages and follow-ups ------------------------------------------------------------------------------------------

TAKE = """take() { read -r line && printf '%s\\n' "$line" | tee -a taken | sed 's/^{/{"isReplay": true, /'; }\n"""


def result(reply, tokens=100, **more):
    """The command with which a stand-in for Claude Code ends a turn."""
    used = {"modelUsage": {"m": {"inputTokens": tokens}}, "total_cost_usd": tokens / 1_000}
    return f"echo '{json.dumps({'type': 'result', 'session_id': 's-1', 'result': reply, **used, **more})}'"


def taken(workspace):
    return [json.loads(line)["message"]["content"] for line in (workspace.folder / "taken").read_text().splitlines()]


async def test_a_message_reaches_claude_while_it_runs_and_its_input_then_ends(workspace):
    execution = prepare(workspace, claude(workspace, f"{TAKE} take; take; {result('Done.')}; cat"))
    running = asyncio.ensure_future(execution.run())
    await until(lambda: execution.send_person_message("/clear"), running)
    assert (await running).reply == "Done." and not execution.send_person_message("Too late")
    prompt, message = taken(workspace)
    assert prompt.startswith("# Write a note\n") and "\n/clear\n" in message and not message.startswith("/")
    assert [each["kind"] for each in entries(execution)] == ["prompt", "person", "message"]


async def test_a_message_that_claude_did_not_take_before_its_end_starts_it_again(workspace):
    script = f"""{TAKE} take
    case "$*" in *"--resume s-1"*) {result("Second.", 250)};; *) read -r dropped; {result("First.")};; esac"""
    execution = prepare(workspace, claude(workspace, script))
    running = asyncio.ensure_future(execution.run())
    await until(lambda: execution.send_person_message("In Frisian"), running)
    assert (await running).reply == "Second." and execution.usage.input_tokens == 250
    assert "In Frisian" in taken(workspace)[1] and "# Write a note" in taken(workspace)[1]


async def test_the_cost_of_claude_is_known_before_its_end(workspace):
    answer = {"type": "control_response", "response": {"response": {"text": "Estimated cost:   $1.25\nMore"}}}
    (workspace.folder / "answer").write_text(json.dumps(answer) + "\n")
    script = f"""{TAKE} take; echo '{{"type": "assistant"}}'; head -n 1 | grep -q get_session_cost && cat answer
    take; {result("Done.", 1_251)}"""
    execution = prepare(workspace, claude(workspace, script))
    running = asyncio.ensure_future(execution.run())
    await until(lambda: execution.usage.cost_micros == 1_250_000, running)
    assert (
        execution.send_person_message("End")
        and (await running).reply == "Done."
        and execution.usage.cost_micros == 1_251_000
    )


@pytest.mark.parametrize(
    ("resumed", "reply", "used"),
    [
        (result("Resumed.", 250), "Resumed.", 150),
        (result("Resumed.", 70), "Resumed.", 70),
        (result("No conversation found", 0, is_error=True), "New.", 100),
    ],
    ids=["usage of the session", "usage of the run", "lost session"],
)
async def test_a_follow_up_continues_the_session_and_the_transcript(workspace, resumed, reply, used):
    adapter = claude(workspace, f'case "$*" in *"--resume s-1"*) {resumed};; *) {result("New.")};; esac')
    launcher = AgentProcessLauncher(adapter, workspace.folder.parent / "logs", SystemClock())
    await launcher.prepare_agent_run(job(), workspace).run()
    execution = launcher.prepare_agent_run(job(prompt="Again", is_follow_up=True), workspace)
    assert (await execution.run()).reply == reply
    assert execution.usage == Usage(input_tokens=used, cost_micros=used * 1_000)
    texts = [each["text"] for each in entries(execution)]
    assert [each.splitlines()[0] for each in texts[:3]] == ["# Write a note", "New.", "Again"] and texts[-1] == reply
    assert json.loads(execution.transcript.read_text().splitlines()[0])["result"] == "New."


async def test_the_reply_of_a_follow_up_has_nothing_of_the_run_before(workspace):
    await prepare(workspace, sh("printf 'QUESTION: Why?'")).run()
    execution = prepare(workspace, sh("echo Done."), job(is_follow_up=True))
    assert not execution.send_person_message("A command takes no messages")
    assert (await execution.run()).reply == "Done.\n" and execution.transcript.read_text() == "QUESTION: Why?\nDone.\n"


async def test_no_secret_of_the_environment_leaves_a_run(workspace, monkeypatch):
    monkeypatch.setenv("SOME_TOKEN", "very-private-value")
    execution = prepare(workspace, sh("echo it is $SOME_TOKEN"))
    assert (await execution.run()).reply == "it is [REDACTED]\n" and execution.activity == "it is [REDACTED]"


async def test_a_prompt_may_be_larger_than_a_pipe_whether_it_is_read_or_not(workspace):
    about = job(prompt="é" * 100_000)
    await prepare(workspace, claude(workspace, f"head -n 1 > taken; {result('Done.')}"), about).run()
    assert [each.splitlines()[0] for each in taken(workspace)] == [about.prompt]
    assert (await prepare(workspace, claude(workspace, result("Done.")), about).run()).reply == "Done."
