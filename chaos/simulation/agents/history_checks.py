"""Checks that the target branch follows the user's branch, lacks what the user has removed, and has each change once.

expectations.py computes what the target branch must have. Following takes time. So a difference is a violation only if
it has lasted for a while without faults, and no reported problem explains it.
"""

from collections import Counter
from collections.abc import Callable, Iterator

from chaos.simulation.agents.expectations import Expectations, Line, Tip
from chaos.simulation.agents.git import split_lines
from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.world import BASE, TARGET, Guarantee, World
from cluster.agents.following.driver import NOT_FOLLOWED_WARNINGS
from swoosh.state import Following, RebuildChoice, TaskState
from swoosh.status.problem_codes import ProblemCode

REBUILT = "rebuilt target"
TAKEN = "work that was taken as a copy"
ANSWERED = "answer about work in doubt"
FOLLOW_SECONDS = 150.0
"""This allows for a poll of the remote, a check that was running, and a few more checks."""
STEPS_MAX = 50
"""Mergers may change their record of the user's branch this often while the user does nothing."""


class HistoryChecks:
    """Checks one run, if ``is_on``. That requires that nobody but the ``Rewriter`` changes the branches."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None], *, is_on: bool) -> None:
        self._world = world
        self._objects = world.objects
        self._report_violation = report_violation
        self._is_on = is_on
        self._expected = Expectations(self._read_tip(world.branches[BASE]))
        self._had: set[Line] = set()
        """Holds all lines that the user's branch has ever had."""
        self._left: set[str] = set()
        """Holds the user's commits that the target branch has had and lost."""
        self._submissions: set[str] = set()
        self._following = Following()
        self._version_then = 0
        self._since = 0.0
        """At this time the user last acted, or the target branch was last as expected."""
        self.counts: Counter[str] = Counter()

    def on_base_moved(self, old: str, new: str) -> None:
        """Record that the user has changed their branch."""
        self._expected.on_base_moved(self._read_tip(new), is_rewrite=not self._objects.has_ancestor(new, old))
        self._had.update(self._expected.base.lines)
        self._on_user_action()

    def on_move(self, merger: str, old: str, new: str) -> None:
        """Check a move of the target branch. The merger may not know of the latest rewrite yet, but must undo none."""
        if not (self._is_on and old):
            return
        before, after = self._read_tip(old), self._read_tip(new)
        if back := self._expected.find_returned_commits(before, after) & self._left:
            self._report_violation(
                Guarantee.STAYS_REMOVED, f"{merger} has brought back the removed commits {sorted(back)}"
            )
        self._left |= before.commits - after.commits

    def on_entry(self) -> None:
        """Note what an entry of the log says about submissions and the user's answers."""
        world = self._world
        old = self._following
        new = self._world.queue.following or Following()
        self._following = new
        if not self._is_on:
            return
        for submission in world.submissions.keys() - self._submissions:
            self._submissions.add(submission)
            self._expected.on_work(self._find_added_lines(submission))
        for answer in (each for each in new.answers if each not in old.answers):
            world.log_event("user", f"answers {answer.choice} for {answer.task or answer.commit[:8]}")
            self._expected.on_answer(RebuildChoice(answer.choice), self._find_added_lines(answer.commit))
            self.counts[ANSWERED] += 1
        if new.requested and (new.answers, True) != (old.answers, old.requested):
            self._on_user_action()
        if new.commit != old.commit:
            self._expected.on_followed(self._read_tip(new.commit))
        self.counts[REBUILT] = len(world.rebuilds)
        self.counts[TAKEN] = sum(bool(task.taken) for task in world.board.tasks.values())
        if new.version > self._version_then + STEPS_MAX:
            self._report_violation(Guarantee.PROGRESS, "mergers record the user's branch again and again")

    def check_periodically(self) -> None:
        """Check that the target branch is as the user expects, unless a reported problem explains the difference."""
        fault = next(self._find_violations(), None)
        if fault is None or self.find_blocking_problem():
            self._since = self._world.now
        elif self._world.measure_fault_free_seconds(self._since) > FOLLOW_SECONDS:
            self._report_violation(*fault)

    def is_settled(self) -> bool:
        """Return whether the target branch has followed the user's branch."""
        is_recorded = self._following.commit == self._world.branches[BASE] and not self._following.requested
        return not self._is_on or (is_recorded and not any(self._find_violations()))

    def find_blocking_problem(self) -> ProblemCode | None:
        """Return the reported problem that keeps the target branch from following the user's newest commit.

        If these checks are off, a problem counts only if it keeps a target branch with lost work from being restored.
        """
        world = self._world
        if not self._is_on and world.branches.get(TARGET) == world.queue.commit:
            return None
        codes = (each.code for each in world.queue.warnings or () if each.commit == world.branches[BASE])
        return next((ProblemCode(code) for code in codes if code in NOT_FOLLOWED_WARNINGS), None)

    def is_target_outdated(self) -> bool:
        """Return whether the target branch has something that the user has removed."""
        return self._expected.is_outdated(self._read_tip(self._world.branches[TARGET]))

    def is_new(self, commit: str) -> bool:
        """Return whether the user's branch has never had any line that this commit adds."""
        return self._had.isdisjoint(self._find_added_lines(commit))

    def _on_user_action(self) -> None:
        self._since = self._world.now
        self._version_then = self._following.version

    def _find_violations(self) -> Iterator[tuple[Guarantee, str]]:
        board = self._world.board
        tip = self._world.branches.get(TARGET)
        if self._is_on and tip:
            merged = {
                name: self._find_added_lines(board.tasks[name].commit) for name in board.in_state(TaskState.MERGED)
            }
            yield from self._expected.find_violations(self._read_tip(tip), merged)

    def _read_tip(self, commit: str) -> Tip:
        objects = self._objects
        own = {each for each in objects.find_reachable(commit) if objects.commits[each].author == PERSON}
        return Tip(own, self._count_lines(commit))

    def _count_lines(self, commit: str) -> Counter[Line]:
        return Counter(
            Line(path, text) for path, each in self._objects.read_files(commit).items() for text in split_lines(each)
        )

    def _find_added_lines(self, commit: str) -> set[Line]:
        return self._count_lines(commit).keys() - self._count_lines(self._objects.get_first_parent(commit)).keys()
