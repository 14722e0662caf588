"""A program named `claude` that needs no model: it runs a shell script, and prints Claude Code's stream-json events."""

import json
import shlex
import sys
from pathlib import Path

WORK = 'echo "$SWOOSH_TASK_TITLE" > "$SWOOSH_TASK_ID.txt"; echo Done.'
REVIEW = "echo APPROVE"
_INIT = {"type": "system", "subtype": "init", "session_id": "scripted"}
_TOOL_USE = {"type": "tool_use", "id": "1", "name": "Bash", "input": {"command": "echo [bold]working"}}
_RAN = {"type": "assistant", "message": {"content": [_TOOL_USE | {"id": "2", "input": {"command": "%s"}}]}}
_RESULT = {
    "type": "result",
    "subtype": "success",
    "is_error": False,
    "total_cost_usd": 0.25,
    "modelUsage": {"scripted": {"inputTokens": 1000, "outputTokens": 100}},
}
_FINISH = f"import json, sys; print(json.dumps(dict({_RESULT!r}, result=sys.stdin.read())))"


def install(folder: Path, *, work: str = WORK, review: str = REVIEW) -> None:
    """Write `claude` into a folder for PATH. What ``work`` or ``review`` prints becomes its final message.

    With `ran COMMAND`, they report a tool call. It tells `swoosh doctor` that it is logged in.
    A stand-in for `systemd-inhibit` goes there too, so that no test changes when this machine sleeps.
    """
    events = (_INIT, {"type": "assistant", "message": {"role": "assistant", "content": [_TOOL_USE]}})
    script(
        folder / "claude",
        f"""exec < /dev/null
case "$*" in
--version) echo '2.0.0 (scripted)'; exit;;
'auth status') echo '{{"loggedIn": true}}'; exit;;
esac
printf '%s\\n' {shlex.join(map(json.dumps, events))}
exec 3>&1; ran() {{ printf {shlex.quote(json.dumps(_RAN))} "$1" >&3; echo >&3; }}
if test "$SWOOSH_ROLE" = review; then
{review}
else
{work}
fi | {shlex.join((sys.executable, "-S", "-c", _FINISH))}""",
    )
    script(folder / "systemd-inhibit", 'echo $$ > "$0.pid"; exec cat')


def script(path: Path, text: str) -> None:
    """Write an executable shell script."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
