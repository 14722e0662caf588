"""A child process gets only what its description names, and has ended when its caller goes on."""

import asyncio
import os
import signal
import subprocess

import pytest
import uvloop

from cluster.runtime.children import (
    ChildProcess,
    ProcessGroupMode,
    StdioTarget,
    StopMethod,
    build_python_command,
    build_swoosh_command,
)

PIPES = {"stdin": StdioTarget.PIPE, "stdout": StdioTarget.PIPE, "stderr": StdioTarget.PIPE}


@pytest.mark.parametrize("blocks", [False, True])
async def test_a_child_gets_its_input_folder_and_variables(tmp_path, monkeypatch, blocks):
    monkeypatch.setenv("SECRET", "of the parent")
    script = 'read -r line; echo "$line $GIVEN $SECRET"; pwd >&2; exit 3'
    child = ChildProcess(("/bin/sh", "-c", script), folder=tmp_path, environment={"GIVEN": "this"}, **PIPES)
    done = child.run_blocking(b"sent\n") if blocks else await child.run(b"sent\n")
    assert (done.returncode, done.stdout, done.stderr) == (3, b"sent this \n", f"{tmp_path.resolve()}\n".encode())


@pytest.mark.parametrize(
    ("group", "shares_session", "shares_group"),
    [
        (ProcessGroupMode.OWN_SESSION, False, False),
        (ProcessGroupMode.OWN_GROUP, True, False),
        (ProcessGroupMode.INHERITED, True, True),
    ],
)
async def test_a_child_runs_in_the_group_that_is_asked_for(group, shares_session, shares_group):
    async with ChildProcess(("sleep", "600"), group=group).run_during_block() as process:
        assert (os.getsid(process.pid) == os.getsid(0)) is shares_session
        assert (os.getpgid(process.pid) == os.getpgid(0)) is shares_group


@pytest.mark.parametrize(
    ("stop", "number"), [(StopMethod.KILL, signal.SIGKILL), (StopMethod.TERMINATE_GROUP, signal.SIGTERM)]
)
async def test_a_child_in_our_group_is_stopped_alone(stop, number):
    async with ChildProcess(("sleep", "600"), group=ProcessGroupMode.INHERITED).run_during_block(stop) as process:
        pass
    assert process.returncode == -number


@pytest.mark.parametrize("stop", [StopMethod.KILL_GROUP, StopMethod.TERMINATE_GROUP])
async def test_stopping_a_group_ends_what_the_child_has_started(stop):
    async with ChildProcess(("sh", "-c", "sleep 600 & echo; wait"), stdout=StdioTarget.PIPE).run_during_block(
        stop
    ) as process:
        await process.stdout.readline()
    assert await process.stdout.read() == b""  # the pipe closes only when `sleep` has ended too


@pytest.mark.parametrize(("stop", "code"), [(StopMethod.KILL, -signal.SIGKILL), (StopMethod.LET_FINISH, 0)])
async def test_a_cancelled_caller_waits_for_the_end_of_its_child(stop, code):
    started = asyncio.get_running_loop().create_future()

    async def call():
        async with ChildProcess(("cat",), stdin=StdioTarget.PIPE).run_during_block(stop) as process:
            started.set_result(process)
            await process.wait()

    caller = asyncio.ensure_future(call())
    process = await started
    caller.cancel()
    await asyncio.sleep(0)
    process.stdin.close()
    await asyncio.wait([caller])
    assert caller.cancelled() and process.returncode == code


def test_a_blocking_caller_does_not_wait_beyond_its_timeout():
    with pytest.raises(subprocess.TimeoutExpired):
        ChildProcess(("sleep", "600")).run_blocking(seconds=0.01)


def test_a_child_starts_on_the_event_loop_of_a_node(tmp_path):
    child = ChildProcess(("cat",), folder=tmp_path, group=ProcessGroupMode.INHERITED, **PIPES)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        assert runner.run(child.run(b"sent")).stdout == b"sent"


@pytest.mark.slow
def test_our_python_ignores_the_modules_in_its_working_directory(tmp_path):
    for name in ("cluster", "click", "runpy"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('a module of the user has run')")
    done = ChildProcess(build_swoosh_command("--version"), folder=tmp_path, **PIPES).run_blocking()
    assert done.stdout.startswith(b"swoosh, version"), done.stderr


def test_our_python_prefers_the_given_packages_to_the_installed_ones(tmp_path):
    (tmp_path / "cluster").mkdir()
    (tmp_path / "cluster" / "__init__.py").touch()
    (tmp_path / "cluster" / "__main__.py").write_text("import sys; print(__name__, sys.argv[1:])")
    done = ChildProcess(build_python_command("cluster", "two words", "-m", packages=tmp_path), **PIPES).run_blocking()
    assert done.stdout == b"__main__ ['two words', '-m']\n", done.stderr
