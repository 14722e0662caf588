"""Generates llms.txt, the contents of the manual for programs."""

import re

from docs.generate.paths import DOCS

_INTRODUCTION = """\
# SWOOSH

> SWOOSH is a deterministic orchestrator for teams of AI agents, replicated with Raft, and a drop-in replacement for
> WHOOSH. It takes a project from a design brief to reviewed work, and runs coding agents on git repositories.

Each page is Markdown. A node serves this list as `/llms.txt`, the pages below `/docs/`, and its HTTP API as
`/openapi.json`. A refusal always says what to do next. After a timeout the outcome is unknown: repeat the request with
the same `idem_key`. Links to pictures, and to files outside `docs/`, work only in the repository.
"""


def render_llms_txt() -> str:
    """List the guides, and then the pages of the reference."""
    return _INTRODUCTION + _copy_index("docs") + _copy_index("docs/reference")


def _copy_index(folder: str) -> str:
    """Copy the headings of the README.md in ``folder``, and the pages that it lists."""
    contents = (DOCS.parent / folder / "README.md").read_text(encoding="utf-8")
    lines = re.findall(r"^## .+|^- \[.+?\]\(\S+\.md\): .+", contents, re.MULTILINE)
    return "".join(
        f"\n{line}\n\n" if line.startswith("#") else line.replace("](", f"]({folder}/", 1) + "\n" for line in lines
    )
