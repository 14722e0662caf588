"""Implements ``make demo-faults``, in which six agents write a small book together, while much goes wrong.

The commands are those that a user types, on a new repository and three nodes. Only the coding agent is a shell script,
so that nobody needs a model. On the way the leading node is killed, one agent is killed and one freezes, two tasks
change the same line, and one fails the repository's check at first.
"""

import asyncio
import os
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import SWOOSH_COMMAND, BackgroundProgram, ExpectationFailed, find_free_ports
from cluster.chaos.result import RunVerdict
from cluster.local_cluster.home import find_repository_home
from swoosh.client import Board, Client, Rejected, Unavailable
from swoosh.client.tasks import BoardSnapshot

TIMEOUT_SECONDS = 240.0
LEASE_SECONDS = 6
HISTORY = "%h %s, by %(trailers:key=Done-by,valueonly,separator=%x20)"
TRIES = 20
"""On a slow machine, a healthy agent may be late more often than the three times that are usual."""
CHAPTERS = ("Once upon a time", "The wood", "The wolf", "The bridge", "The king", "The feast", "The night", "The end")
COVER = {"author", "motto"}
"""These tasks change the same line."""
PLAN = "".join(
    [
        *(f"- [ ] Write the chapter “{title}” {{#chapter-{number}}}\n" for number, title in enumerate(CHAPTERS, 1)),
        "- [ ] Name the author on the cover {#author}\n",
        "- [ ] Put a motto on the cover {#motto}\n",
        f"- [ ] List the chapters {{#contents after={','.join(f'chapter-{n + 1}' for n in range(len(CHAPTERS)))}}}\n",
        "- [ ] Count the chapters {#count after=contents}\n",
    ]
)
MAKEFILE = """test:
\t@for file in chapters/*; do grep -q '^Chapter' $$file || { echo "$$file lacks its heading"; exit 1; }; done
"""
AGENT = """#!/bin/sh
# Stands for a coding agent. It solves marked conflicts by keeping both sides, then does its task.
task=$(cat)
marked=$(git grep -l '^<<<<<<< ')
test -z "$marked" || sed -i -e '/^<<<<<<< /d' -e '/^=======$/d' -e '/^>>>>>>> /d' $marked
sleep 1
test "$SWOOSH_ROLE" = review && echo APPROVE && exit
case $SWOOSH_TASK_ID in
  chapter-7) echo "$task" | grep -q 'lacks its heading' && heading='Chapter: ' # it forgets that at first
             echo "$heading$SWOOSH_TASK_TITLE" > chapters/7 ;;
  chapter-*) echo "Chapter: $SWOOSH_TASK_TITLE" > "chapters/${SWOOSH_TASK_ID#chapter-}" ;;
  contents)  cat chapters/* > contents ;;
  count)     wc -l < contents > count ;;
  *)         grep -q "^$SWOOSH_TASK_TITLE" cover && echo COMPLETE ||
             sed -i "s/^To be written$/$SWOOSH_TASK_TITLE/" cover ;;
esac
"""


class Book:
    """Holds the repository and the programs that work on it. Each command that is started is reported to ``say``."""

    def __init__(self, folder: Path, say: Callable[[str], None]) -> None:
        self.top = folder / "book"
        self._folder = folder
        self._say = say
        self._script = folder / "writer"
        self._running: list[BackgroundProgram] = []

    def create_repository(self) -> None:
        """Create the repository, and the script that stands in for a coding agent."""
        (self.top / "chapters").mkdir(parents=True)
        for name, text in (("PLAN.md", PLAN), ("Makefile", MAKEFILE), ("cover", "To be written\n")):
            (self.top / name).write_text(text)
        (self.top / "chapters" / "0").write_text("Chapter: How to read this book\n")
        self._script.write_text(AGENT)
        self._script.chmod(0o755)
        self.run_git("init", "--quiet", "--initial-branch=main", ".")
        self.run_git("add", ".")
        self.run_git(
            "-c", "user.name=Ada", "-c", "user.email=ada@example.org", "commit", "--quiet", "-m", "Plan a book"
        )

    def run_git(self, *words: str) -> str:
        """Run a git command, and return what it prints."""
        done = subprocess.run(["git", *words], cwd=self.top, capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def start_swoosh(self, *words: str, shown: bool = False) -> BackgroundProgram:
        """Start a ``swoosh`` command in a terminal of its own."""
        self._say(f"$ swoosh {' '.join(words)}")
        log = None if shown else self._folder / f"{len(self._running)}.log"
        own = {"XDG_CACHE_HOME": str(self._folder / "cache")}
        self._running.append(BackgroundProgram(log, *SWOOSH_COMMAND, *words, cwd=self.top, variables=own))
        self._running[-1].start()
        return self._running[-1]

    def start_agents(self, *options: str) -> BackgroundProgram:
        """Start `swoosh agent` with these options."""
        return self.start_swoosh("agent", "--lease", str(LEASE_SECONDS), *options, "--", str(self._script))

    def close(self) -> None:
        """Press Ctrl-C in all terminals, the last one first, and close them."""
        for each in reversed(self._running):
            with suppress(subprocess.TimeoutExpired):
                each.interrupt()
            each.close()


async def write_book_under_faults(book: Book, say: Callable[[str], None], *, shown: bool = False) -> BoardSnapshot:
    """Let the agents write the book, and inject faults meanwhile. Return the finished board.

    Raises:
        ExpectationFailed: something did not happen in time.
    """
    book.create_repository()
    port = str(find_free_ports(3)[0])
    rules = ("--check", "make test", "--tries", str(TRIES))
    book.start_swoosh("up", "--nodes", "3", "--port", port, "--tasks", "PLAN.md", *rules, shown=shown)
    home = await find_repository_home(book.top)
    while not home.cluster_file.exists():
        await asyncio.sleep(0.1)
    nodes = LiveCluster(home.folder / "cluster")
    joined = home.read_membership()
    async with Client(joined.endpoints, key=home.load_signing_key()) as client:
        board = Board(client, joined.project)

        async def wait_for_board[T](what: str, found: Callable[[BoardSnapshot], T | None]) -> T:
            async def read_and_test() -> T | None:
                with suppress(Unavailable, Rejected):
                    return found(await board.read())
                return None

            return await nodes.wait_for(what, read_and_test, TIMEOUT_SECONDS)

        await wait_for_board("the tasks", lambda seen: seen if seen.tasks else None)
        killed = book.start_agents("--name", "unlucky")  # one after the other, so that tasks are left for each
        task = await wait_for_board("unlucky to work", partial(_find_task_claimed_by, "unlucky"))
        killed.close()
        say(f"! unlucky is killed while it works on {task}")
        frozen = book.start_agents("--name", "sleepy")
        task = await wait_for_board("sleepy to work", partial(_find_task_claimed_by, "sleepy"))
        os.killpg(frozen.pid, signal.SIGSTOP)
        say(f"! sleepy freezes while it works on {task}")
        book.start_agents("--count", "3", "--name", "writer")
        await wait_for_board("a writer to work", partial(_find_task_claimed_by, "writer"))
        leader = await nodes.wait_for("a leader", partial(_fetch_leader, nodes))
        os.kill(_find_pid(str(home.folder / "cluster" / leader / "swoosh.toml")), signal.SIGKILL)
        say(f"! {leader}, which leads the nodes, is killed")

        await wait_for_board(
            "the task of sleepy to come back", lambda seen: None if _find_task_claimed_by("sleepy", seen) else seen
        )
        os.killpg(frozen.pid, signal.SIGCONT)
        say(f"! sleepy wakes up; it has lost {task}")

        # Nothing is merged without the editor. So both changes of the cover rest on the same line, and must conflict.
        await wait_for_board(
            "both changes of the cover", lambda seen: seen if set(seen.in_state("DONE")) >= COVER else None
        )
        book.start_agents("--review", "--name", "editor")
        return await wait_for_board(
            "the book", lambda seen: seen if all(t.is_finished for t in seen.tasks.values()) else None
        )


def _find_task_claimed_by(agent: str, seen: BoardSnapshot) -> str | None:
    return next((name for name in seen.in_state("CLAIMED") if seen.tasks[name].agent.startswith(agent)), None)


async def _fetch_leader(nodes: LiveCluster) -> str | None:
    reports = (await nodes.fetch_all_status_reports()).reports.values()
    return next((report["consensus"]["leader"] for report in reports if report["consensus"]["leader"]), None)


def _find_pid(argument: str) -> int:
    """Return the id of the process that was started with this argument."""
    for process in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if argument in process.read_text().split("\0"):
                return int(process.parent.name)
    raise ExpectationFailed(f"no process has {argument}")


async def run_book_demo(folder: Path) -> RunVerdict:
    """Run the demo, and print the book's history."""
    book = Book(folder, print)
    try:
        seen = await write_book_under_faults(book, print, shown=True)
    finally:
        book.close()
    target = seen.rules.target
    print(f"\n$ git log {target}\n{book.run_git('log', '--first-parent', f'--format={HISTORY}', f'main..{target}')}")
    print(f"\n$ git show {target}:contents\n{book.run_git('show', f'{target}:contents')}")
    print("\nEach task was merged once. Do the same with your own repository: docs/start.md")
    return RunVerdict.HELD
