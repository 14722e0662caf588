"""Builds a target branch with many merged tasks, and its board, without a cluster, for benchmarks and tests.

`git fast-import` writes the history. It is asked for each commit and tree, because the next receipt signs them.
"""

import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO

from chaos.workload import receipts
from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.receipts.audit import MERGER_EMAIL
from cluster.agents.take.taker import MergedWorkTaker, TakeOptions, TakeResult
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.git.command import AGENT_EMAIL_SUFFIX
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, MergeQueue, TaskState

BATCH = 8
Files = Mapping[str, str]


def write_merges(repository: Path, first: Files, work: Mapping[str, Files]) -> dict[str, BoardTask]:
    """Give the branch main one commit with the ``first`` files, and merge each task's files into the target."""
    command = ["git", "fast-import", "--quiet", "--force"]
    with subprocess.Popen(command, cwd=repository, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as git:
        assert git.stdin and git.stdout
        return _write_history(_Importer(git.stdin, git.stdout), first, work)


def write_numbered_merges(checkout: Path, count: int) -> dict[str, BoardTask]:
    """Merge the tasks t1, t2 and so on. Each adds a file, and an entry below one of three headings of one changelog."""
    work = {
        f"t{each}": {f"parts/{each % 32}/t{each}": f"{each}\n", "CHANGELOG.md": _format_changelog(each)}
        for each in range(1, count + 1)
    }
    tasks = write_merges(checkout, {"CHANGELOG.md": _format_changelog(0)}, work)
    subprocess.run(["git", "reset", "--quiet", "--hard"], cwd=checkout, check=True)
    return tasks


async def take_merged_work(
    checkout: Path,
    board: BoardSnapshot,
    request: TakeOptions,
    say: Callable[[str], None],
    queue: MergeQueue | None = None,
) -> TakeResult:
    """Do what `swoosh take` does once it has read the board, with the admin's key."""
    workspaces = WorkspaceFactory(await find_repository_home(checkout), SystemClock(), SandboxMode.OFF)
    signer = (receipts.build_identity("admin", "admin", None),)
    key = receipts.KEYS["admin"]
    return await MergedWorkTaker(
        workspaces, board, queue or MergeQueue(), signer, key.sign_statement, request, say
    ).apply_to_user_branch()


def _format_changelog(count: int) -> str:
    sections = (
        f"\n### {heading}\n\n" + "".join(f"- Part t{each}.\n" for each in range(first, count + 1, 3))
        for first, heading in enumerate(("Added", "Changed", "Fixed")[:count], 1)
    )
    return f"# Changelog\n\n## Unreleased\n{''.join(sections)}\n## 1.0\n\n### Added\n\n- The beginning.\n"


class _Importer:
    """Writes commits through a running `git fast-import`."""

    def __init__(self, commands: IO[str], answers: IO[str]) -> None:
        self._commands = commands
        self._answers = answers
        self._mark = 0
        self._marks: dict[str, int] = {}

    def write_commit(self, branch: str, message: str, parents: list[str], change: str, email: str) -> tuple[str, str]:
        """Write a commit. Return its id and its tree."""
        self._mark += 1
        links = "".join(
            f"{word} :{self._marks[each]}\n" for word, each in zip(("from", "merge"), parents, strict=False)
        )
        self._commands.write(
            f"commit refs/heads/{branch}\nmark :{self._mark}\ncommitter somebody <{email}> {self._mark} +0000\n"
            f'data {len(message)}\n{message}{links}{change}\nget-mark :{self._mark}\nls :{self._mark} ""\n'
        )
        self._commands.flush()
        commit = self._answers.readline().strip()
        tree = self._answers.readline().split()[2]
        self._marks[commit] = self._mark
        return commit, tree


def _write_history(importer: _Importer, first: Files, work: Mapping[str, Files]) -> dict[str, BoardTask]:
    tip, _ = importer.write_commit("main", "Begin\n", [], _format_file_commands(first), "pat@example.org")
    names = list(work)
    tasks = dict[str, BoardTask]()
    for start in range(0, len(names), BATCH):
        batch = []
        last = tip
        for name in names[start : start + BATCH]:
            last, tree = importer.write_commit(
                DEFAULT_TARGET_BRANCH,
                "Write it\n",
                [last],
                _format_file_commands(work[name]),
                f"ada{AGENT_EMAIL_SUFFIX}",
            )
            batch.append((name, last, tree))
        for position, (name, commit, tree) in enumerate(batch, 1):
            receipt = receipts.build_receipt(name, commit, batch[-1][2], position=position, size=len(batch))
            message = receipts.format_merge_message(receipt, tree, [tip, commit])
            tip, _ = importer.write_commit(
                DEFAULT_TARGET_BRANCH, message, [tip, commit], f'M 040000 {tree} ""\n', MERGER_EMAIL
            )
            tasks[name] = BoardTask(
                f"Add {name}", len(tasks) + 1, f"We need {name}.", state=TaskState.MERGED, commit=commit, merged=tip
            )
    return tasks


def _format_file_commands(files: Files) -> str:
    return "".join(f"M 100644 inline {path}\ndata <<END\n{text}END\n" for path, text in files.items())
