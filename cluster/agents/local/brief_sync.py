"""Follows the file with a council's brief: an edit is a revision, or a new brief once the old one has ended.

The file is remembered with its last text, so an edit while SWOOSH is stopped counts too, and an unchanged copy on one
machine never undoes an edit on another.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from cluster.agents.actions.base import SECRET_REDACTED_NOTICE, require_step_accepted
from cluster.agents.actions.goals import accept_plan_unseen, add_goal_if_missing
from cluster.agents.councils import briefs as reading
from cluster.agents.councils.policy.briefs import (
    choose_unused_brief_id,
    find_brief_from_file,
    has_same_words,
    has_text_of,
)
from cluster.agents.local.plan_checkout import GitPlanFiles, PlanSnapshot
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.plans.reading import derive_plan_name
from cluster.agents.policy.plans.goals import NewGoal, contains_secret, describe_goal_status
from cluster.common.text import get_secret_scanner
from cluster.git.command import GitError
from cluster.local_cluster.files import get_synced_brief_path
from cluster.runtime.clock import Clock
from cluster.runtime.durable import replace_file_atomically
from swoosh.briefs import has_brief_ended
from swoosh.client import Board, ClientError
from swoosh.client.tasks import BoardSnapshot
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem
from swoosh.text import decode_text_file, describe_read_error

POLL_SECONDS, QUIET_SECONDS, RETRY_SECONDS = 1.0, 10.0, 15.0
"""An edit counts once the file has been unchanged for ``QUIET_SECONDS``, so that several saves cost one run."""


class _SyncedBrief(msgspec.Struct, frozen=True):
    file: str
    copy: PlanSnapshot


@dataclass(slots=True)
class BriefSync:
    """Keeps the board's brief in step with the file ``name``. ``notices`` says why it currently is not."""

    checkout: GitPlanFiles
    name: str
    auto_accept: bool
    clock: Clock
    _before: PlanSnapshot | None = None
    _is_named: bool = False
    _follows_tasks: bool = False
    _is_plain_plan: bool = False
    notices: Sequence[Problem] = ()

    @classmethod
    def load(cls, checkout: GitPlanFiles, path: Path | None, clock: Clock, *, auto_accept: bool) -> BriefSync | None:
        """Follow the brief at ``path``, or else that of the last run. Return None if there is neither."""
        name = derive_plan_name(path, checkout.home.top) if path else None
        with suppress(FileNotFoundError, *DECODE_OR_DEPTH_ERRORS):
            synced = msgspec.json.decode(get_synced_brief_path(checkout.home).read_bytes(), type=_SyncedBrief)
            if name in (None, synced.file):
                return cls(checkout, synced.file, auto_accept, clock, synced.copy, name is not None)
        return cls(checkout, name, auto_accept, clock, None, True) if name else None

    def _is_under_way(self, board: BoardSnapshot) -> bool:
        """Return whether the file has a planned brief that has not ended. Its new checkboxes are then no tasks."""
        name = find_brief_from_file(self.name, board.tasks)
        return name is not None and not has_brief_ended(board.tasks[name], board.tasks)

    async def start(self, board: Board, plans: PlanSync, base: str | None, say: Callable[[str], None]) -> PlanSync:
        """Put the brief on the board, or its edits since the last run. Return the ``plans`` as they must be followed.

        Raises:
            ValueError: the user has named the brief, and it cannot be added.
        """
        seen = await board.read()
        top = self.checkout.home.top
        paths = plans.paths
        others = [each for each in paths if derive_plan_name(each, top) != self.name]
        origins = (seen.tasks[each].origin for each in seen.unfinished)
        if self._before is None and any(each and each.file == self.name for each in origins):
            self._is_plain_plan = True  # it began as a plain list of tasks, as under earlier releases, and ends as one
            return await PlanSync.read(self.checkout, [*others, top / self.name], base, self.clock)
        self._follows_tasks = len(others) < len(paths) and not self._is_under_way(seen)
        must_succeed = self._is_named and not (seen.hold and seen.tasks)  # an edit can wait for the end of a hold
        await (self._sync(board, say, is_start=True) if must_succeed else self._sync_or_notify(board, say))
        checkout = replace(self.checkout, brief=self.name)
        return await PlanSync.read(checkout, paths if self._follows_tasks else others, base, self.clock)

    async def run(self, board: Board, say: Callable[[str], None]) -> None:
        """Follow edits until cancelled."""
        seen: object = None
        due: float | None = None
        while True:
            if (now := self.checkout.fingerprint_plan_files([self.checkout.home.top / self.name])) != seen:
                seen = now
                due = self.clock.monotonic() + QUIET_SECONDS
            elif due is not None and self.clock.monotonic() >= due and not self._is_plain_plan:
                await self._sync_or_notify(board, say)
                due = self.clock.monotonic() + RETRY_SECONDS if self.notices else None
            await self.clock.sleep(POLL_SECONDS)

    async def _sync_or_notify(self, board: Board, say: Callable[[str], None]) -> None:
        try:
            await self._sync(board, say)
        except FileNotFoundError:
            self.notices = ()
        except (OSError, ValueError, GitError, ClientError) as error:
            self._notify(describe_read_error(error) if isinstance(error, OSError) else str(error), say)

    def _notify(self, reason: str, say: Callable[[str], None]) -> None:
        text = f"The council does not follow the edit of {self.name} yet: {reason.rstrip('.')}."
        if [each.text for each in self.notices] != [text]:
            self.notices = (Problem(ProblemCode.PLAN_FILE, text),)
            say(text)

    async def _sync(self, board: Board, say: Callable[[str], None], *, is_start: bool = False) -> None:
        now = await self.checkout.take_plan_snapshot(self.checkout.home.top / self.name, self.name)
        before = self._before
        written = _read_text(now)
        seen = await board.read()
        current = find_brief_from_file(self.name, seen.tasks)
        if before and has_same_words(_read_text(before), written) and (seen.tasks or not is_start):
            if is_start and current and self.auto_accept:
                await accept_plan_unseen(board, current, seen.tasks[current])
        elif reason := before and await self._explain_wait(now, before, is_start=is_start):
            return self._notify(reason, say)
        elif before and await self._is_written_by_agent(seen):
            say(f"An agent's work has changed {self.name}. That is no revision of the brief; an edit of yours is.")
        else:
            await self._send_text(board, seen, written, say)
        self._before = now
        self.notices = ()
        with replace_file_atomically(get_synced_brief_path(self.checkout.home)) as draft:
            draft.write_bytes(msgspec.json.encode(_SyncedBrief(self.name, now)))

    async def _explain_wait(self, now: PlanSnapshot, before: PlanSnapshot, *, is_start: bool) -> str | None:
        if not is_start and await self.checkout.has_switched_branch(now, before):
            return f"another branch is checked out. To use its brief, start again with --brief {self.name}"
        return await self.checkout.explain_why_not_syncable(self.name, now, before)

    async def _is_written_by_agent(self, board: BoardSnapshot) -> bool:
        """Return whether the file is exactly as one of the merged tasks has made it."""
        git = self.checkout.git
        merges = [board.tasks[each].merged for each in board.in_state(TaskState.MERGED)]
        if Path(self.name).is_absolute() or not merges:
            return False
        asked = "".join(f"{commit}^:{self.name}\n{commit}:{self.name}\n" for commit in merges)
        blobs = (await git("cat-file", "--batch-check=%(objectname)", send=asked)).splitlines()
        own = await git("hash-object", "--", self.name)
        return any(old != new == own for old, new in zip(blobs[::2], blobs[1::2], strict=False))

    async def _send_text(self, board: Board, seen: BoardSnapshot, written: str, say: Callable[[str], None]) -> None:
        if contains_secret(written):
            say(SECRET_REDACTED_NOTICE)
        text = get_secret_scanner().redact_text(written)
        current = find_brief_from_file(self.name, seen.tasks)
        if current and self._is_under_way(seen):
            if await self._revise(board, seen, current, NewGoal.from_text(text, auto_accept=self.auto_accept)):
                say(f"The brief in {self.name} has changed. Its tasks that have not begun wait for a new plan.")
        elif isinstance(goal := reading.parse_design_brief(text, self.name, auto_accept=self.auto_accept), NewGoal):
            say(reading.describe_reading(text, self.name))
            if current and has_text_of(seen.tasks[current], goal):
                goal = replace(goal, name=current)
            elif current and self._before:  # the user may have gone back to an earlier text
                goal = replace(goal, name=choose_unused_brief_id(goal, seen.tasks))
            say(describe_goal_status(goal.id, await add_goal_if_missing(board, replace(goal, file=self.name))))
        elif not self._follows_tasks:
            raise ValueError(f"it now lists tasks. To run them, start again with --brief {self.name}")
        else:
            await self._share_checklist(board, seen, text, say)

    async def _revise(self, board: Board, seen: BoardSnapshot, name: str, goal: NewGoal) -> bool:
        """Make ``goal`` the next revision of the brief ``name``, and return whether it differs from the last."""
        if is_new := not has_text_of(seen.tasks[name], goal):
            require_step_accepted(await board.revise_brief(name, goal.title, goal.text, auto_accept=goal.auto_accept))
        return is_new

    async def _share_checklist(self, board: Board, seen: BoardSnapshot, text: str, say: Callable[[str], None]) -> None:
        """Let the agents read what a list of tasks says besides its tasks. ``PlanSync`` adds the tasks themselves."""
        how = reading.describe_reading(text, self.name)
        if not self._before or how != reading.describe_reading(_read_text(self._before), self.name):
            say(how)
        current = find_brief_from_file(self.name, seen.tasks)
        try:
            goal = NewGoal.from_text(text)
        except ValueError as error:
            return say(f"Each agent gets only its own task of {self.name}, because {error}.")
        if current and seen.tasks[current].is_checklist_brief:
            await self._revise(board, seen, current, goal)
        elif reading.has_more_than_tasks(text) and goal.id not in seen.tasks:
            outcome = await board.add_brief(goal.id, goal.title, goal.text, file=self.name, checklist=True)
            require_step_accepted(outcome)


def _read_text(snapshot: PlanSnapshot) -> str:
    return decode_text_file(b"".join(snapshot.files.values()))
