"""The scripted member of the sample's council. It plays the steps in project.toml, and needs no model.

It really edits the files and runs the commands, and reports them in the Agent Client Protocol, as a coding agent does.
It uses only the standard library, so that it starts quickly.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
import tomllib
from itertools import count
from pathlib import Path
from typing import Any

RUN_SECONDS = 1.5
"""How long a run takes at least, so that a person can watch it."""
_SESSION = "sample"
_PLANNED_FIELDS = ("id", "title", "text", "role", "acceptance", "after")

Step = dict[str, str]


def read_project() -> dict[str, Any]:
    """Return the sample's ``files``, and its ``tasks`` with their steps."""
    return tomllib.loads(Path(__file__).with_name("project.toml").read_text())


class ScriptedRun:
    """One run of the agent: it plans, does or reviews the task that its environment names."""

    def __init__(self) -> None:
        self._calls = count(1)
        self._tasks: dict[str, Any] = {task["id"]: task for task in read_project()["tasks"]}
        self._name = os.environ["SWOOSH_TASK_ID"]

    def play(self) -> None:
        """Play the script for the task."""
        if os.environ["SWOOSH_ROLE"] == "review":
            self._review(self._tasks.get(self._name, {}))
            return
        steps = self._plan(file) if (file := os.environ.get("SWOOSH_PLAN_FILE")) else self._work()
        for step in steps:
            time.sleep(RUN_SECONDS / len(steps))
            self._take_step(step)

    def _plan(self, file: str) -> list[Step]:
        if not Path("BRIEF.md").read_text().startswith(f"# {os.environ['SWOOSH_TASK_TITLE']}\n"):
            return [{"say": "GIVING UP: I am a script, and can plan only for the brief. Use --agent for a real one."}]
        tasks = [{name: task[name] for name in _PLANNED_FIELDS if name in task} for task in self._tasks.values()]
        return [
            {"read": "links/store.py"},
            {"write": file, "content": json.dumps({"tasks": tasks}, indent=2)},
            {"say": "Codes, addresses and expiry come first, then the service, and then its test and the README."},
        ]

    def _work(self) -> list[Step]:
        task, has_earlier_work = self._tasks.get(self._name), bool(_run_in_shell("git status --porcelain").stdout)
        steps: list[Step] | None = task and task.get("rework" if has_earlier_work else "steps")
        if steps:
            return steps
        note = {"write": f"notes/{self._name}.md", "content": f"A real agent would have worked here, {time.ctime()}.\n"}
        return [note, {"say": "I am a script, and cannot follow new instructions, so I have left a note."}]

    def _review(self, task: dict[str, Any]) -> None:
        time.sleep(RUN_SECONDS / 2)
        has_passed = self._run_command(task.get("review", "git log -1 --stat --format=%s"))
        self._say("APPROVE" if has_passed else f"REJECT: {task.get('objection', 'I cannot read the work.')}")

    def _take_step(self, step: Step) -> None:
        match step:
            case {"say": text}:
                self._say(text)
            case {"read": name}:
                self._report_call("read", {"path": name}, _build_text_content(Path(name).read_text()))
            case {"run": command}:
                self._run_command(command)
            case _:
                path = Path(step["write"])
                content = step.get("content") or path.read_text().replace(step["old"], step["new"], 1)
                path.parent.mkdir(exist_ok=True)
                path.write_text(content)
                diff = {"path": step["write"], "oldText": step.get("old"), "newText": step.get("new", content)}
                self._report_call("edit", {"path": step["write"]}, {"type": "diff", **diff})

    def _run_command(self, command: str) -> bool:
        ended = _run_in_shell(command)
        status = "failed" if ended.returncode else "completed"
        self._report_call("execute", {"command": command}, _build_text_content(ended.stdout + ended.stderr), status)
        return not ended.returncode

    def _report_call(self, kind: str, arguments: Step, content: dict[str, Any], status: str = "completed") -> None:
        call = {"toolCallId": str(next(self._calls)), "kind": kind, "title": kind, "rawInput": arguments}
        _send_update(sessionUpdate="tool_call", status=status, content=[content], **call)

    def _say(self, text: str) -> None:
        _send_update(sessionUpdate="agent_message_chunk", content={"type": "text", "text": text})


def _run_in_shell(command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["sh", "-c", command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def _build_text_content(text: str) -> dict[str, Any]:
    return {"type": "content", "content": {"type": "text", "text": text}}


def _send(**message: object) -> None:
    sys.stdout.write(json.dumps({"jsonrpc": "2.0", **message}) + "\n")
    sys.stdout.flush()


def _send_update(**update: object) -> None:
    _send(method="session/update", params={"sessionId": _SESSION, "update": update})


def main() -> None:
    """Respond to the requests on standard input, until it is closed."""
    for request in map(json.loads, sys.stdin):
        match request:
            case {"method": "initialize"}:
                _send(id=request["id"], result={"protocolVersion": 1})
            case {"method": "session/new"}:
                _send(id=request["id"], result={"sessionId": _SESSION})
            case {"method": "session/prompt"}:
                ScriptedRun().play()
                _send(id=request["id"], result={"stopReason": "end_turn"})
            case {"method": _, "id": number}:
                _send(id=number, error={"code": -32601, "message": "Method not found"})
            case _:
                pass


if __name__ == "__main__":
    main()
