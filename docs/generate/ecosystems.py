"""Generates the reference of package managers and build tools, from the table of ecosystems."""

from collections.abc import Iterable

from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, LANGUAGES
from docs.generate.markdown import format_code_list, render_page, render_table

_DETECTION = """\
# Package managers and build tools

This page lists the tools for which SWOOSH finds a project's check and installs its packages. For any other project,
[name the commands yourself](../agents.md#set-up-the-tests) with `--check` and `--setup`.

## How the check is found

SWOOSH looks at your committed files. It prefers a target `test`, `tests` or `check` of a Makefile or justfile.
Otherwise it takes, for each language, the first tool in this table for which the project has a file and tests. For
other languages, it adds the projects in folders such as `backend` and `services/api`. Between two lock files, it
prefers the tool that the project names, or else one that is installed. The setup gets further arguments where the
project needs them, such as the dependency group that has pytest.

Checks run with `CI=true`, unless you have set `CI` yourself.
"""

_PREPARED_WORKSPACES = """\
## Prepared workspaces

SWOOSH keeps the folder that one of these setups has made, and copies it into later workspaces. The copy is taken before
any agent runs, so an agent's edits of installed packages stay in its workspace. The setup runs again when a manifest, a
lock file, the tool or its settings change. A command that you name with `--setup` runs in every workspace.

The check that lets work merge never gets a copy. It runs the setup, so it has the packages that the commit asks for.
"""

_CACHES = """\
## Caches of package managers

The workspaces of a repository share download caches, which `swoosh clean` deletes. Your own caches are not used, so the
first run takes longer. To use one, add its folder to `swoosh.writable`, or with `--sandbox off`, set its variable.
Agents can write to these caches, so they do not protect you from a malicious agent.
"""

_LOCK_FILES = """\
## Lock files

When finished work changes the dependencies in a manifest, SWOOSH updates the lock file in the agent's sandbox, with
access to the network. The new lock file becomes part of the work.

A package manager's failure counts as a failed attempt only if its message blames the project's files, for example for a
version that does not exist. Otherwise SWOOSH retries without an agent, and asks you if the failure lasts.
"""

_TEST_RUNNERS = """\
## Test runners

For these runners, [findings](findings.md) can name single tests.
"""


def render_ecosystems_page() -> str:
    """List what SWOOSH runs and keeps for each tool."""
    commands = (
        (each.name, format_code_list(each.markers), f"`{each.check}`", f"`{each.setup.command}`" if each.setup else "")
        for each in ECOSYSTEMS
    )
    layouts = ((each.name, one.name, f"`{one.check.format('…')}`") for each in ECOSYSTEMS for one in each.layouts)
    folders = ((each.name, f"`{each.setup.folder}`") for each in ECOSYSTEMS if each.setup and each.setup.folder)
    caches = (
        (
            each.name,
            format_code_list(sorted({cache.variable for cache in each.caches if not cache.only_strict})),
            format_code_list(sorted({cache.variable for cache in each.caches if cache.only_strict})),
        )
        for each in ECOSYSTEMS
        if each.caches
    )
    locks = (
        (each.name, format_code_list(each.locks), f"`{each.update_lock}`")
        for each in ECOSYSTEMS
        if each.locks and each.update_lock
    )
    runners = ((each.name, format_code_list(each.runners)) for each in LANGUAGES if each.runners)
    return render_page(
        _DETECTION,
        _render_distinct_rows(("tool", "any of these files", "check", "setup"), commands),
        "These kinds of projects have commands of their own. SWOOSH keeps the first command that passes.\n",
        _render_distinct_rows(("tool", "layout", "check"), layouts),
        _PREPARED_WORKSPACES,
        _render_distinct_rows(("tool", "folder"), folders),
        _CACHES,
        _render_distinct_rows(("tool", "variables that SWOOSH sets", "only in the sandbox"), caches),
        _LOCK_FILES,
        _render_distinct_rows(("tool", "lock files", "command"), locks),
        _TEST_RUNNERS,
        _render_distinct_rows(("language", "runners"), runners),
    )


def _render_distinct_rows(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    """Render a table without repeated rows. A tool may have several entries that differ only in other columns."""
    return render_table(head, dict.fromkeys(rows))
