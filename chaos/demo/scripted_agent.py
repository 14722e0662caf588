"""Stands in for Claude Code in `make demo`: plays the steps in links.toml, and prints the same JSON events.

It really edits the files and runs the commands. Its tokens and costs are made up. It uses only the standard library.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import threading
import time
import tomllib
from pathlib import Path
from typing import Any

PROJECT = Path(__file__).with_name("links.toml")
STEP_SECONDS_MAX = 2.0
"""A long run takes its first steps quickly, so that there is something to see, and then waits before its last."""
FIRST_TOKENS, TOKENS_PER_STEP, OUTPUT_TOKENS = 14_000, 2_300, 410
DOLLARS_PER_TOKEN = 3e-6


class Run:
    """One run of the agent."""

    def __init__(self, prompt: str) -> None:
        self._prompt, self._requests, self._tokens = prompt, 0, 0
        self._printing = threading.Lock()

    def play(self, steps: list[dict[str, str]], seconds: float) -> None:
        """Take the steps in about this time, and report the result."""
        self._print(type="system", subtype="init", session_id="demo")
        threading.Thread(target=self._listen, daemon=True).start()
        pause = min(seconds / len(steps), STEP_SECONDS_MAX)
        *first, last = steps
        for step in first:
            time.sleep(pause)
            if "ask" in step and step["ask"] not in self._prompt:
                return self._finish(f"QUESTION: {step['ask']}")
            self._take(step)
        time.sleep(seconds - pause * len(first))
        return self._finish(last["say"])

    def _take(self, step: dict[str, str]) -> None:
        match step:
            case {"say": text}:
                self._assistant({"type": "text", "text": text})
            case {"read": name}:
                self._use("Read", {"file_path": name}, Path(name).read_text())
            case {"run": command}:
                done = subprocess.run(["sh", "-c", command], capture_output=True, text=True, check=False)
                self._use("Bash", {"command": command}, done.stdout + done.stderr, failed=done.returncode != 0)
            case {"write": name, "content": content}:
                Path(name).parent.mkdir(exist_ok=True)
                Path(name).write_text(content)
                self._use("Write", {"file_path": name, "content": content}, f"Wrote {name}")
            case {"write": name, "old": old, "new": new}:
                Path(name).write_text(Path(name).read_text().replace(old, new, 1))
                self._use("Edit", {"file_path": name, "old_string": old, "new_string": new}, f"Edited {name}")
            case _:
                pass

    def _listen(self) -> None:
        """Answer on standard input as Claude Code does: tell the cost so far, and confirm each message."""
        has_prompt = False
        for line in map(json.loads, open(0, closefd=False)):  # noqa: SIM115 - sys.stdin would be locked at the exit
            if line["type"] == "control_request":
                told = {"text": f"Total cost: ${self._tokens * DOLLARS_PER_TOKEN:.4f}"}
                self._print(type="control_response", response={"request_id": line["request_id"], "response": told})
                continue
            self._print(**line, isReplay=True)
            if has_prompt:
                self._assistant({"type": "text", "text": "I have your message. As a script, I cannot act on it."})
            has_prompt = True

    def _use(self, tool: str, arguments: dict[str, str], output: str, *, failed: bool = False) -> None:
        call = f"call-{self._requests}"
        self._assistant({"type": "tool_use", "id": call, "name": tool, "input": arguments})
        result = {"type": "tool_result", "tool_use_id": call, "content": output, "is_error": failed}
        self._print(type="user", message={"role": "user", "content": [result]})

    def _assistant(self, block: dict[str, Any]) -> None:
        tokens = FIRST_TOKENS + self._requests * TOKENS_PER_STEP
        self._requests, self._tokens = self._requests + 1, self._tokens + tokens
        message = {"id": str(self._requests), "content": [block], "usage": {"input_tokens": tokens}}
        self._print(type="assistant", message=message)

    def _finish(self, text: str) -> None:
        self._assistant({"type": "text", "text": text})
        used = {"demo": {"inputTokens": self._tokens, "outputTokens": self._requests * OUTPUT_TOKENS}}
        cost = self._tokens * DOLLARS_PER_TOKEN
        self._print(type="result", subtype="success", is_error=False, result=text, total_cost_usd=cost, modelUsage=used)

    def _print(self, **event: object) -> None:
        with self._printing:
            print(json.dumps(event), flush=True)


def script_for(name: str, role: str) -> tuple[list[dict[str, str]], float]:
    """The steps for a task, and how long they take. For a task that it does not know or has done, it leaves a note."""
    if role == "review":
        return [{"run": "git log -1 --stat --format=%s"}, {"say": "APPROVE"}], 2.0
    known = {task["id"]: task for task in tomllib.loads(PROJECT.read_text())["tasks"]}
    is_resumed = subprocess.run(["git", "status", "--porcelain"], capture_output=True, check=True).stdout
    if name in known and not is_resumed:
        return known[name]["steps"], known[name]["seconds"]
    note = {"write": f"notes/{name}.md", "content": f"A real agent would have worked on this at {time.ctime()}.\n"}
    return [note, {"say": "As a script, I cannot follow new instructions, so I have left a note."}], 6.0


def planning_script(goal: str, title: str, file: str) -> tuple[list[dict[str, str]], float]:
    """The steps for a goal. Whatever that is, the plan has the same four tasks."""

    def task(name: str, what: str, criterion: str, *after: str) -> dict[str, object]:
        return {
            "id": f"{name}-{goal[-4:]}",
            "title": f"{what}: {title}",
            "acceptance": [criterion],
            "after": [f"{each}-{goal[-4:]}" for each in after],
            "files": [f"notes/{name}-{goal[-4:]}.md"],
        }

    tasks = [
        task("design", "Design", "A note names the functions that change"),
        task("build", "Build", "The tests pass, and cover the new behaviour", "design"),
        task("describe", "Describe", "README.md has an example", "design"),
        task("try", "Try out", "The example in README.md works as it is written", "build", "describe"),
    ]
    steps = [{"read": "README.md"}, {"write": file, "content": json.dumps({"tasks": tasks}, indent=2)}]
    return [*steps, {"say": "As a script, I plan every goal alike: design, then build and describe, then try."}], 5.0


if __name__ == "__main__":
    if "SWOOSH_TASK_ID" not in os.environ:
        sys.exit("this program is started by `make demo`")
    run = Run(Path(os.environ["SWOOSH_TASK_FILE"]).read_text())
    if plan_file := os.environ.get("SWOOSH_PLAN_FILE"):
        run.play(*planning_script(os.environ["SWOOSH_TASK_ID"], os.environ["SWOOSH_TASK_TITLE"], plan_file))
    else:
        run.play(*script_for(os.environ["SWOOSH_TASK_ID"], os.environ["SWOOSH_ROLE"]))
