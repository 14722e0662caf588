"""Reads the arguments and results of tool calls. Agents give their tools different names, but similar arguments."""

import difflib
import json
from collections.abc import Mapping
from typing import Any

from cluster.agents.adapters.events import ToolCall

SHELL_TOOL_NAMES = ("Bash", "bash", "shell", "run_shell_command")
READ_TOOL_NAMES = ("Read", "read", "read_file")
SEARCH_TOOL_NAMES = ("Grep", "grep", "search", "grep_search", "search_file_content", "read_many_files")
_SUBJECT_ARGUMENT_NAMES = (
    "command",
    "file_path",
    "filePath",
    "pattern",
    "path",
    "dir_path",
    "url",
    "query",
    "description",
)
_EDIT_ARGUMENT_PAIRS = (("old_string", "new_string"), ("oldString", "newString"))
_COMPARED_LINES_MAX = 400
"""Limits the number of lines for which an edit's diff is computed.

Comparing takes up to quadratic time, so a longer text is shown as completely removed and added again.
"""


def build_tool_call(tool: str, arguments: object, call: object = "") -> ToolCall:
    """Build a ``ToolCall`` with the id ``call``.

    Its subject is the most informative argument, and an edit becomes a diff.
    """
    rest: dict[str, Any] = dict(arguments) if isinstance(arguments, dict) else {}
    about = next((name for name in _SUBJECT_ARGUMENT_NAMES if isinstance(rest.get(name), str)), None)
    subject = rest.pop(about) if about else ""
    diff = ""
    for old, new in _EDIT_ARGUMENT_PAIRS:
        if isinstance(rest.get(old), str) and isinstance(rest.get(new), str):
            diff = format_edit_diff(rest.pop(old), rest.pop(new))
    if about in {"file_path", "filePath"} and isinstance(rest.get("content"), str):
        diff = format_edit_diff("", rest.pop("content"))
    return ToolCall(tool, subject, call if isinstance(call, str) else "", _format_arguments(rest), diff)


def format_edit_diff(old: str, new: str) -> str:
    """Format the change from one text to another as a unified diff without line numbers."""
    before, after = old.splitlines(), new.splitlines()
    if max(len(before), len(after)) > _COMPARED_LINES_MAX:
        return "\n".join([*(f"-{line}" for line in before), *(f"+{line}" for line in after)])
    lines = list(difflib.unified_diff(before, after, lineterm=""))[3:]
    return "\n".join("@@" if line.startswith("@@") else line for line in lines)


def extract_content_text(content: object) -> str:
    """Return the text of a tool's result, which is a string or a list of content blocks.

    An image becomes a placeholder.
    """
    match content:
        case str(text) | {"text": str(text)}:
            return text
        case list(blocks):
            return "\n".join(
                filter(None, (extract_content_text(each) for each in blocks if not isinstance(each, list)))
            )
        case {"type": str(kind)}:
            return f"[{kind}]"
        case _:
            return ""


def _format_arguments(arguments: Mapping[str, Any]) -> str:
    return "\n".join(
        f"{name}: {value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)}"
        for name, value in arguments.items()
    )
