"""An agent that judges what others have done.

A review needs no claim, because a second opinion does no harm. But on one machine no more agents look at the same work
than the board wants verdicts.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import mkdtemp

from cluster.agents.git.command import GitError, git
from cluster.agents.names import hold
from cluster.agents.policy.text import CHARS
from cluster.agents.process import Failed, Output
from cluster.agents.runner import prompts as orders
from cluster.agents.runner.pool import Agent, Ended, Unable, reason, refused_by
from cluster.agents.runner.prompts import Answer
from cluster.agents.runner.worker import start_of
from cluster.agents.workspace.workspace import Worktree
from swoosh.client import Accepted
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask

FOLDER = "review-"
"""How the names of its folders begin."""
AGAIN_SECONDS = 600.0
"""After which work is looked at again on which there was no verdict."""


class Reviewer(Agent):
    """Judges the work on one task after the other, but never its own."""

    role = orders.REVIEW
    _answers = False
    """Whether its command answers in words. Then an exit code without them is no verdict."""

    def wanted(self, seen: Seen) -> list[str]:
        """The work that awaits a verdict of somebody else."""
        before = self.crew.clock.monotonic() - AGAIN_SECONDS
        return [
            name
            for name in seen.in_state("DONE")
            if self.principal not in (seen.tasks[name].owner, *seen.tasks[name].verdicts)
            and self.failed.get(name, before) <= before
        ]

    async def take(self, task: str, seen: Seen) -> bool | None:
        """Judge the work on a task, unless enough others are at it."""
        about = seen.tasks[task]
        places = max(1, seen.rules.approvals - len(about.verdicts))  # with lower rules, the next verdict decides
        with _place(self.crew.home.folder / "reviews", task, places) as found:
            if not found:
                return None
            self.say(f"looks at {task}: {about.title}")
            output = self.output(f"{task}.{about.claims}.{self.name}")
            try:
                verdict = await self._judge(task, about, seen, output)
            except (Failed, GitError) as failure:
                self.say(f"has no verdict on {task}: {failure} (all output: {output.path})")
                return False
            work, word = about.commit or about.evidence, verdict.word.lower()
            outcome = await self.show(lambda why: self.board.judge(task, work, word, why), verdict.reason[:CHARS])
        if isinstance(outcome, Accepted):
            self.say(f"approves {task}" if word == "approve" else f"rejects {task}: {verdict.reason}")
            return True
        is_late = refused_by("verdict_awaited", outcome)
        self.say(f"{'was too late for' if is_late else 'cannot judge'} {task}: {outcome}")
        return is_late

    async def _judge(self, task: str, about: BoardTask, seen: Seen, output: Output) -> Answer:
        """Have the command look at the work.

        Raises:
            Failed: it came to no verdict.
            Unable: it fails at once, in the same words whether the work is there or not.
        """
        branches = self.branches
        onto = await start_of(branches, seen.rules)
        await branches.tip(about.branch)  # fetches the work, if it is elsewhere
        work = about.commit or onto
        since = await branches.fork(onto, work)
        changed = (await git(branches.repository, "diff", "--name-only", "-z", since, work)).rstrip("\0").split("\0")
        text = orders.review(about, since, changed, seen.rules.check)

        async def look(commit: str, output: Output) -> Ended:
            self.folder.mkdir(parents=True, exist_ok=True)
            # a new folder each time: the last one stays if it has files that cannot be deleted
            worktree = Worktree(branches, Path(mkdtemp(prefix=f"{FOLDER}{task}-", dir=self.folder)), self.name)
            try:
                await worktree.open(commit)
                return await self.command(text, task, about.title, worktree.folder, output)
            finally:
                with suppress(GitError):  # the next start of an agent tries again
                    await worktree.discard()

        code, answer, at_once = await look(work, output)
        if at_once and since != work and (said := output.last()):
            without = self.output(f"{task}.{about.claims}.{self.name}.without")
            if (await look(since, without)).at_once and without.last() == said:
                raise Unable(said)
        self._answers |= bool(answer) or orders.uses_words(self.crew.orders.command, output.tail)
        if code < 0 or (answer and answer.word == orders.GIVING_UP) or (code and self._answers and not answer):
            raise Failed(reason(code, output))
        if self._answers and not answer:
            raise Failed(f"it said neither {orders.APPROVE} nor {orders.REJECT}; {output.ending}")
        if code or (answer and answer.word == orders.REJECT):
            return Answer(orders.REJECT, (answer and answer.reason) or reason(code, output))
        return Answer(orders.APPROVE, "")


@contextmanager
def _place(folder: Path, task: str, places: int) -> Iterator[bool]:
    """Take one of the places for those who look at a task. Yields whether there was one."""
    for number in range(places):
        path = folder / f"{task}.{number}"
        lock = hold(path)
        if lock is not None:
            try:
                yield True
            finally:
                path.unlink(missing_ok=True)
                os.close(lock)
            return
    yield False
