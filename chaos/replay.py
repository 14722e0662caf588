"""Implements ``make replay``, in which agents rebuild a range of a repository's history from shuffled tasks.

Each commit becomes a task without dependencies. The agent is a script: it gives up until the earlier commits to the
same files are merged, and then applies its commit. So the tasks depend on each other as real ones do, and nobody has
told SWOOSH how. All have to be merged without a person's help, and the result has to be the original tree.

The repository is only read. The agents work in a scratch clone that does not have the later history.
"""

import asyncio
import random
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import msgspec

from chaos.live.tools import git
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed, UnsupportedOnMachine, find_free_port
from cluster.chaos.result import RunVerdict
from cluster.common.text import sanitize_text, to_one_line
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.children import build_swoosh_command
from swoosh.client import Accepted, Board
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptRole, TaskState

"""Without -P, a clone of this project would run its own, older SWOOSH."""
AGENTS = 5
STALLED_SECONDS = 600.0
"""The replay fails if the board does not change for this long."""
POLL_SECONDS = 1.0
AGENT = """#!/bin/sh
# Stands for a coding agent. Its arguments are the folder with the patches, and the commit at which the range starts.
echo "$SWOOSH_TASK_ID" >> "$1/runs"
merged=$(git log --format='%(trailers:key=Task,valueonly)' "$2..HEAD")
for task in $(cat "$1/$SWOOSH_TASK_ID.needs"); do
  echo "$merged" | grep -qx "$task" || { echo 'GIVING UP: the code that this changes is not there yet'; exit 0; }
done
git reset --quiet --hard && git apply --index --whitespace=nowarn "$1/$SWOOSH_TASK_ID.patch"
"""


class Commit(NamedTuple):
    """Holds one commit of the range, as a patch against its first parent."""

    task: str
    title: str
    files: frozenset[PurePosixPath]
    patch: bytes

    def overlaps(self, other: Commit) -> bool:
        """Return whether both commits change the same file, or one changes a file where the other has a folder."""
        return any(
            not theirs.isdisjoint((path, *path.parents))
            for ours, theirs in ((self.files, other.files), (other.files, self.files))
            for path in ours
        )


class Result(msgspec.Struct, frozen=True):
    """Holds a replay's figures. ``longest_chain`` counts the commits that can only be merged one after the other."""

    range: str
    seed: int
    tasks: int
    longest_chain: int
    merged: int
    is_original_tree: bool
    runs: int
    outcomes: dict[str, int]
    tries_spent: int
    seconds: int
    unfinished: dict[str, str]
    ending: RunVerdict


async def replay_commits(repository: Path, commits: str, seed: int, directory: Path) -> Result:
    """Replay the first-parent history ``START..END`` of a repository.

    Raises:
        UnsupportedOnMachine: the repository has no such range.
        ExpectationFailed: SWOOSH did not start, or nothing happens any more.
    """
    start, end = _resolve_range(repository, commits)
    history = read_history(repository, start, end)
    needs = find_dependencies(history)
    patches = directory / "patches"
    clone = directory / "replay"
    _write_agent(patches, history, needs)
    _clone_up_to(repository, start, clone)
    began = time.monotonic()
    board = await _run_agents(
        clone, random.Random(seed).sample(history, len(history)), (patches / "agent", patches, start)
    )
    unfinished = {
        name: f"{task.state}: {[*task.reasons, *(task.holds or ())][-1:]}"
        for name, task in board.tasks.items()
        if task.state != TaskState.MERGED
    }
    is_original = not unfinished and _read_tree_id(clone, board.rules.target) == _read_tree_id(repository, end)
    attempts = [each for task in board.tasks.values() for each in task.attempts or () if each.role == AttemptRole.WORK]
    return Result(
        range=f"{start[:10]}..{end[:10]}",
        seed=seed,
        tasks=len(history),
        longest_chain=_measure_longest_chain(needs),
        merged=len(history) - len(unfinished),
        is_original_tree=is_original,
        runs=len((patches / "runs").read_text().split()),
        outcomes=dict(Counter(each.outcome for each in attempts)),
        tries_spent=sum(task.failures for task in board.tasks.values()),
        seconds=round(time.monotonic() - began),
        unfinished=unfinished,
        ending=RunVerdict.HELD if is_original else RunVerdict.VIOLATED,
    )


# --- the history ------------------------------------------------------------------------------------------------------


def _read_tree_id(repository: Path, commit: str) -> bytes:
    return git(repository, "rev-parse", f"{commit}^{{tree}}")


def _resolve_range(repository: Path, commits: str) -> tuple[str, str]:
    """Return the full ids of the two commits of ``START..END``."""
    start, dots, end = commits.partition("..")
    if not (start and dots):
        raise UnsupportedOnMachine(f"{commits} is no range; write START..END, such as HEAD~40..HEAD")
    found = git(repository, "rev-parse", f"{start}^{{commit}}", f"{end or 'HEAD'}^{{commit}}").decode().split()
    return found[0], found[1]


def read_history(repository: Path, start: str, end: str) -> list[Commit]:
    """Return the commits that change a file, oldest first. A rename is a deletion and a new file.

    Raises:
        UnsupportedOnMachine: there is no such commit.
    """
    history = []
    before = start
    for commit in git(repository, "rev-list", "--first-parent", "--reverse", f"{start}..{end}").decode().split():
        compared = ("diff-tree", "-r", "--no-renames", before, commit)
        names = git(repository, *compared, "--name-only", "-z").decode(errors="surrogateescape").split("\0")[:-1]
        subject = git(repository, "log", "-1", "--no-show-signature", "--format=%s", commit).decode(errors="replace")
        if names:
            title = to_one_line(sanitize_text(subject))[:200].strip() or commit
            patch = git(repository, *compared, "--patch", "--binary")
            history.append(Commit(f"commit-{commit[:10]}", title, frozenset(map(PurePosixPath, names)), patch))
        before = commit
    if not history:
        raise UnsupportedOnMachine(f"no commit of {start[:10]}..{end[:10]} changes a file; choose another range")
    return history


def find_dependencies(history: Sequence[Commit]) -> dict[str, list[str]]:
    """Return, for each task, the earlier tasks that change the same files."""
    return {
        commit.task: [earlier.task for earlier in history[:place] if commit.overlaps(earlier)]
        for place, commit in enumerate(history)
    }


def _measure_longest_chain(needs: dict[str, list[str]]) -> int:
    lengths: dict[str, int] = {}
    for task, earlier in needs.items():
        lengths[task] = 1 + max((lengths[each] for each in earlier), default=0)
    return max(lengths.values())


def _write_agent(folder: Path, history: Sequence[Commit], needs: dict[str, list[str]]) -> None:
    folder.mkdir()
    (folder / "runs").touch()
    (folder / "agent").write_text(AGENT)
    (folder / "agent").chmod(0o755)
    for commit in history:
        (folder / f"{commit.task}.patch").write_bytes(commit.patch)
        (folder / f"{commit.task}.needs").write_text("\n".join(needs[commit.task]))


def _clone_up_to(repository: Path, start: str, clone: Path) -> None:
    """Make a repository with the history up to ``start``, and nothing that came later."""
    clone.mkdir()
    form = git(repository, "rev-parse", "--show-object-format").decode().strip()
    git(clone, "init", "--quiet", "--initial-branch=main", f"--object-format={form}")
    git(clone, "config", "user.name", "Ada")
    git(clone, "config", "user.email", "ada@example.org")
    git(clone, "config", "protocol.version", "2")  # the older one fetches only commits that a ref points to
    git(clone, "fetch", "--quiet", "--no-tags", "--update-shallow", repository.absolute(), start)
    git(clone, "reset", "--quiet", "--hard", start)


# --- the agents -------------------------------------------------------------------------------------------------------


async def _run_agents(clone: Path, tasks: Sequence[Commit], agent: Sequence[object]) -> BoardSnapshot:
    """Run `swoosh up`, workers and a reviewer until only a person could help. Return the board."""
    with ExitStack() as running:

        def start_swoosh(name: str, *words: object) -> BackgroundProgram:
            cache = {"XDG_CACHE_HOME": str(clone.parent / "cache")}
            program = BackgroundProgram(
                clone.parent / f"{name}.log", *build_swoosh_command(), *words, cwd=clone, variables=cache
            )
            program.start()
            running.callback(program.stop)
            return program

        start_swoosh("up", "up", "--check", "", "--port", find_free_port()).wait_for_log_pattern("Ctrl-C")
        home = await find_repository_home(clone)
        membership = home.read_membership()
        async with membership.open_client(home.load_signing_key()) as client:
            board = Board(client, membership.project)
            for commit in tasks:
                if not isinstance(added := await board.add([{"id": commit.task, "title": commit.title}]), Accepted):
                    raise ExpectationFailed(f"{commit.task} was not added: {added}")
            start_swoosh("reviewer", "agent", "--review", "--name", "reviewer", "--", "echo", "APPROVED")
            return await _wait_for_workers(
                board, start_swoosh("workers", "agent", "--count", AGENTS, "--until-done", "--", *agent)
            )


async def _wait_for_workers(board: Board, workers: BackgroundProgram) -> BoardSnapshot:
    states = None
    changed = time.monotonic()
    while workers.exit_code is None:
        await asyncio.sleep(POLL_SECONDS)
        now = [(task.state, task.claims) for task in (await board.read()).tasks.values()]
        if now != states:
            states = now
            changed = time.monotonic()
        elif time.monotonic() > changed + STALLED_SECONDS:
            raise ExpectationFailed(
                f"nothing has happened for {STALLED_SECONDS:g} s. The agents said:\n{workers.read_log()[-4000:]}"
            )
    seen = await board.read()
    if not any(task.claims for task in seen.tasks.values()):
        raise ExpectationFailed(f"the agents took no task. They said:\n{workers.read_log()[-4000:]}")
    return seen
