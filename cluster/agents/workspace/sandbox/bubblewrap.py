"""Builds the command line of bubblewrap, and finds out whether bubblewrap works on this machine."""

import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from cluster.common.text import sanitize_last_lines
from cluster.runtime import system
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget

UNPRIVILEGED_USER_ID = "1000"
_SIGNALS_IGNORED_BY_WRAPPER = "TERM,INT"
_APPARMOR_RESTRICTION = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_APPARMOR_ADVICE = (
    "AppArmor blocks it; allow it with `echo 'abi <abi/4.0>, profile bwrap {program} flags=(unconfined) {{ userns, }}' "
    "| sudo tee /etc/apparmor.d/bwrap && sudo apparmor_parser -r /etc/apparmor.d/bwrap`"
)


async def explain_why_bubblewrap_fails() -> str | None:
    """Say why this machine has no sandbox, and how to get one. Return None if it has one."""
    if not system.IS_LINUX:
        return "it needs Linux; run SWOOSH in a container or a virtual machine"
    if (program := shutil.which("bwrap")) is None:
        return "bubblewrap is not installed; install it, for example with `sudo apt install bubblewrap`"
    trial = await ChildProcess(
        wrap_command_for_sandbox_test(["true"]), stderr=StdioTarget.PIPE, group=ProcessGroupMode.INHERITED
    ).run()
    if trial.returncode == 0:
        return None
    why = sanitize_last_lines(trial.stderr.decode(errors="replace"), 1)
    advice = "allow it to create user namespaces"
    with suppress(OSError):
        if _APPARMOR_RESTRICTION.read_text().strip() == "1":
            advice = _APPARMOR_ADVICE.format(program=os.path.realpath(program))
    return f"bubblewrap does not work here ({why}); {advice}"


def wrap_command_for_sandbox_test(words: Sequence[str]) -> tuple[str, ...]:
    """Wrap a command in a sandbox's namespaces, but without its mounts, to test whether it can run in a sandbox."""
    return (*build_bubblewrap_prefix(["--dev-bind", "/", "/", "--proc", "/proc"]), *words)


def build_bubblewrap_prefix(options: Sequence[str], variables: Sequence[str] = ()) -> tuple[str, ...]:
    """Return the arguments that go before a command to run it in bubblewrap.

    ``variables`` are arguments for `env`. They apply before bubblewrap starts, since the command can read bubblewrap's
    own environment in /proc.

    Bubblewrap is made to ignore SIGTERM and SIGINT, while the command still receives them. Otherwise a signal to the
    process group would end bubblewrap, which would kill the command at once. The root user is mapped to an ordinary
    user, because Codex could not otherwise start its own bubblewrap.
    """
    user = ("--unshare-user", "--uid", UNPRIVILEGED_USER_ID, "--gid", UNPRIVILEGED_USER_ID) if os.geteuid() == 0 else ()
    isolation = ("--unshare-pid", "--unshare-ipc", "--die-with-parent", "--cap-drop", "ALL", *user)
    env = _resolve_program_path("env")
    bwrap = _resolve_program_path("bwrap")
    before = (env, f"--ignore-signal={_SIGNALS_IGNORED_BY_WRAPPER}", *variables)
    after = (env, f"--default-signal={_SIGNALS_IGNORED_BY_WRAPPER}", "--")
    return (*before, bwrap, *isolation, *options, "--", *after)


def _resolve_program_path(program: str) -> str:
    """Return the absolute path of ``program``, according to SWOOSH's own PATH.

    A bare name would be unsafe, since the PATH of a sandboxed command may begin with a folder that agents can write,
    such as .venv/bin.
    """
    return os.path.abspath(shutil.which(program) or f"/usr/bin/{program}")
