"""Implements the scripted agent that fills the council roles of the sample project.

The agent performs the steps in project.toml, and needs no language model.

The agent really edits files and runs commands, and reports these actions in the Agent Client Protocol, as a coding
agent does. It uses only the standard library, so that it starts quickly.
"""

import json
import os
import subprocess
import sys
import time
import tomllib
from itertools import count
from pathlib import Path
from typing import Any

RUN_SECONDS_MIN = 1.5
"""Sets the minimum duration of a scripted run, so that a person can watch the run."""
_SESSION_ID = "sample"
_PLANNED_TASK_FIELDS = ("id", "title", "text", "role", "acceptance", "after", "criteria")

ScriptStep = dict[str, str]


def read_sample_project() -> dict[str, Any]:
    """Read project.toml, which holds the sample project's ``files``, and its ``tasks`` with their scripted steps."""
    return tomllib.loads(Path(__file__).with_name("project.toml").read_text())


class ScriptedRun:
    """Performs one run of the scripted agent, which plans, implements or reviews the task named in the environment
    variable SWOOSH_TASK_ID.
    """

    def __init__(self) -> None:
        project = read_sample_project()
        self._calls = count(1)
        self._tasks: dict[str, Any] = {task["id"]: task for task in project["tasks"]}
        self._criteria: list[dict[str, str]] = project["criteria"]
        self._name = os.environ["SWOOSH_TASK_ID"]

    def perform_scripted_steps(self) -> None:
        """Perform the scripted steps that plan, implement or review the task, or that verify the brief."""
        if os.environ["SWOOSH_ROLE"] == "review":
            self._review_task(self._tasks.get(self._name, {}))
            return
        if file := os.environ.get("SWOOSH_VERIFICATION_FILE"):
            self._verify_criteria(file)
            return
        steps = (
            self._build_planning_steps(file)
            if (file := os.environ.get("SWOOSH_PLAN_FILE"))
            else self._choose_work_steps()
        )
        for step in steps:
            time.sleep(RUN_SECONDS_MIN / len(steps))
            self._perform_step(step)

    def _build_planning_steps(self, file: str) -> list[ScriptStep]:
        if not Path("BRIEF.md").read_text().startswith(f"# {os.environ['SWOOSH_TASK_TITLE']}\n"):
            return [{"say": "GIVING UP: I am a script, and can plan only for the brief. Use --agent for a real one."}]
        is_repair = "An earlier plan was accepted" in Path(os.environ["SWOOSH_TASK_FILE"]).read_text()
        chosen = [task for task in self._tasks.values() if task.get("forgotten", False) == is_repair]
        summary = "Codes, addresses and expiry come first, then the service, and then its test."
        if is_repair and "shorten(" in Path("README.md").read_text():  # so a person has found a criterion unmet
            chosen = [self._build_task_for_objection()]
            summary = "I am a script, and cannot follow your objection. One more task leaves a note about it."
        elif is_repair:
            summary = "The first plan forgot the README, so one more task adds an example."
        plan = {
            "criteria": [{name: each[name] for name in ("id", "text", "quote")} for each in self._criteria],
            "tasks": [{name: task[name] for name in _PLANNED_TASK_FIELDS if name in task} for task in chosen],
        }
        return [
            {"read": "README.md" if is_repair else "links/store.py"},
            {"write": file, "content": json.dumps(plan, indent=2)},
            {"say": summary},
        ]

    def _build_task_for_objection(self) -> dict[str, Any]:
        earlier = len(list(Path("notes").glob("objection-*.md")))
        return {
            "id": f"objection-{earlier + 1}",
            "title": "Look at a criterion that you have found unmet",
            "role": "architect",
            "acceptance": ["There is a note about it"],
            "criteria": [each["id"] for each in self._criteria],
        }

    def _verify_criteria(self, file: str) -> None:
        results = []
        for each in self._criteria:
            is_met = self._run_and_report_command(each["verify"])
            evidence = f"Ran `{each['verify']}`, which {'passes' if is_met else 'fails'}."
            results.append({"id": each["id"], "verdict": "met" if is_met else "unmet", "evidence": evidence})
        self._perform_step({"write": file, "content": json.dumps({"results": results}, indent=2)})
        self._send_agent_message("I have tried each criterion on the merged result.")

    def _choose_work_steps(self) -> list[ScriptStep]:
        task = self._tasks.get(self._name)
        has_earlier_work = bool(_run_in_shell("git status --porcelain").stdout)
        steps: list[ScriptStep] | None = task and task.get("rework" if has_earlier_work else "steps")
        if steps:
            return steps
        note = {"write": f"notes/{self._name}.md", "content": f"A real agent would have worked here, {time.ctime()}.\n"}
        return [note, {"say": "I am a script, and cannot follow new instructions, so I have left a note."}]

    def _review_task(self, task: dict[str, Any]) -> None:
        time.sleep(RUN_SECONDS_MIN / 2)
        has_passed = self._run_and_report_command(task.get("review", "git log -1 --stat --format=%s"))
        self._send_agent_message(
            "APPROVE" if has_passed else f"REJECT: {task.get('objection', 'I cannot read the work.')}"
        )

    def _perform_step(self, step: ScriptStep) -> None:
        match step:
            case {"say": text}:
                self._send_agent_message(text)
            case {"read": name}:
                self._report_tool_call("read", {"path": name}, _build_text_content(Path(name).read_text()))
            case {"run": command}:
                self._run_and_report_command(command)
            case _:
                path = Path(step["write"])
                content = step.get("content") or path.read_text().replace(step["old"], step["new"], 1)
                path.parent.mkdir(exist_ok=True)
                path.write_text(content)
                diff = {"path": step["write"], "oldText": step.get("old"), "newText": step.get("new", content)}
                self._report_tool_call("edit", {"path": step["write"]}, {"type": "diff", **diff})

    def _run_and_report_command(self, command: str) -> bool:
        """Run a shell command, and report it as a tool call. Return whether the command succeeded."""
        ended = _run_in_shell(command)
        status = "failed" if ended.returncode else "completed"
        self._report_tool_call(
            "execute", {"command": command}, _build_text_content(ended.stdout + ended.stderr), status
        )
        return not ended.returncode

    def _report_tool_call(
        self, kind: str, arguments: ScriptStep, content: dict[str, Any], status: str = "completed"
    ) -> None:
        call = {"toolCallId": str(next(self._calls)), "kind": kind, "title": kind, "rawInput": arguments}
        _send_session_update(sessionUpdate="tool_call", status=status, content=[content], **call)

    def _send_agent_message(self, text: str) -> None:
        _send_session_update(sessionUpdate="agent_message_chunk", content={"type": "text", "text": text})


def _run_in_shell(command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["sh", "-c", command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def _build_text_content(text: str) -> dict[str, Any]:
    return {"type": "content", "content": {"type": "text", "text": text}}


def _send_json_rpc_message(**message: object) -> None:
    sys.stdout.write(json.dumps({"jsonrpc": "2.0", **message}) + "\n")
    sys.stdout.flush()


def _send_session_update(**update: object) -> None:
    _send_json_rpc_message(method="session/update", params={"sessionId": _SESSION_ID, "update": update})


def main() -> None:
    """Respond to the Agent Client Protocol requests on standard input, until the input is closed."""
    for request in map(json.loads, sys.stdin):
        match request:
            case {"method": "initialize"}:
                _send_json_rpc_message(id=request["id"], result={"protocolVersion": 1})
            case {"method": "session/new"}:
                _send_json_rpc_message(id=request["id"], result={"sessionId": _SESSION_ID})
            case {"method": "session/prompt"}:
                ScriptedRun().perform_scripted_steps()
                _send_json_rpc_message(id=request["id"], result={"stopReason": "end_turn"})
            case {"method": _, "id": number}:
                _send_json_rpc_message(id=number, error={"code": -32601, "message": "Method not found"})
            case _:
                pass


if __name__ == "__main__":
    main()
