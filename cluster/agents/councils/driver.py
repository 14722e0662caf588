"""Drives a project whose council works on the task board through its life cycle: ingestion, preparing the environment,
and the work cycles.

The driver reads the board, asks ``policy/cycle.py`` which step is due, takes that step, and starts over. It keeps no
state that a restart would lose, and several drivers may serve one project. `swoosh up` and `swoosh helper` run the
driver.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from cluster.agents.councils import ingestion
from cluster.agents.councils.briefs import ProjectBriefAdder, add_project_brief, list_other_checkboxes
from cluster.agents.councils.interfaces import CouncilRepository
from cluster.agents.councils.policy.cycle import (
    Propose,
    RunSetupTrial,
    TakeIngestionStep,
    WaitForBoardChange,
    decide_cycle_step,
)
from cluster.agents.interfaces import SetupFailed
from cluster.agents.policy.merging.problems import format_full_warning
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.steps import propose_with_text_or_placeholder
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import format_count_with_noun, format_name_list, sanitize_text, to_one_line
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh import limits
from swoosh.board_council import BoardCouncil
from swoosh.client import Accepted, Board, Outcome, Refused, Unavailable
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS, BoardSnapshot, FullBoardSnapshot
from swoosh.outcome import Code
from swoosh.state import TaskRules, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

RETRY_SECONDS, ERROR_SECONDS, IDLE_SECONDS = 1.0, 10.0, 60.0
"""How long to wait after a refusal, after an error in the repository, and at most without news."""
LASTING_REFUSAL_SECONDS = 30.0
"""Refusals are reported after this time. Shorter ones are usual, since the board changes while a step is sent."""
_IGNORED_TRANSITIONS = tuple(each for each in PROGRESS_ONLY_TRANSITIONS if each != "AGENTS_PRESENT")
_PLANNING_PHASES = ("IDLE", "PLAN")
_LISTED_NAMES_MAX = 8


class _CachedNewestCommit(NamedTuple):
    """Caches the address of the branch's newest commit (``source``), and the time at which it was read.

    ``context`` holds what the board said about the branch at that time, and ``unmerged`` the tasks that were still to
    be merged.
    """

    source: str
    read_at: float
    context: tuple[object, ...]
    unmerged: tuple[str, ...]


class CouncilDriver:
    """Takes the life-cycle steps of one project that has a council.

    The client of ``board`` needs the role operator or ``proposer:*``.
    """

    def __init__(
        self,
        board: Board,
        content: CouncilRepository,
        clock: Clock,
        say: Callable[[str], None],
        add_brief: ProjectBriefAdder = add_project_brief,
    ) -> None:
        self._board = board
        self._content = content
        self._clock = clock
        self._say = say
        self._add_brief = add_brief
        self._changed = asyncio.Event()
        self._newest: _CachedNewestCommit | None = None
        self._ingesting_for_cycle: int | None = None
        """The cycle whose plan is being prepared on ``_newest``. Further merges do not begin that again."""
        self._has_read_brief = False
        self._last_problem: str | None = None
        self._refused_since: float | None = None
        self._approved_without_policy_role: set[str] = set()
        """The tasks whose approval does not release their secrets."""

    async def run(self) -> None:
        """Take the steps that are due. Return once the project has no council on the board.

        Raises:
            Rejected: the cluster does not let this caller read the project.
        """
        await run_until_first_ends(self._watch_board_changes(), self._take_due_steps())

    async def ingest_newest_commit(self) -> None:
        """Take only the steps of ingestion that are due now, and explain a quarantine. Stop at a refusal."""
        while self._refused_since is None:
            snapshot = await self._board.snapshot()
            if (council := snapshot.board.council) is None:
                break
            is_current = await self._is_newest_commit_ingested(snapshot, council)
            if not isinstance(decide_cycle_step(snapshot, is_content_current=is_current), TakeIngestionStep):
                break
            await self._clock.sleep(await self._take_ingestion_step(snapshot.board))
        await self._explain_quarantine()

    async def _watch_board_changes(self) -> None:
        async for _ in self._board.changes(*_IGNORED_TRANSITIONS):
            self._changed.set()

    async def _take_due_steps(self) -> None:
        while True:
            self._changed.clear()
            try:
                snapshot = await self._board.snapshot()
                if snapshot.board.council is None:
                    return
                seconds = await self._take_next_step(snapshot, snapshot.board.council)
            except Unavailable as error:
                seconds = max(RETRY_SECONDS, error.retry_after)
            except (RepositoryError, OSError) as error:
                await self._report_repository_error(error)
                await self._clock.sleep(ERROR_SECONDS)
                continue
            if seconds:
                with suppress(TimeoutError):
                    await run_with_timeout(self._clock, seconds, self._changed.wait())

    async def _take_next_step(self, snapshot: FullBoardSnapshot, council: BoardCouncil) -> float:
        """Take the project's next step that is due.

        Return how many seconds to wait for a change of the board afterwards.
        """
        if council.is_held:
            await self._explain_quarantine()
            return IDLE_SECONDS
        rules = snapshot.board.rules
        is_planning = council.phase in _PLANNING_PHASES
        if not rules.base:
            branches = {
                "base": await self._content.find_default_branch(),
                "target": rules.target or DEFAULT_TARGET_BRANCH,
            }
            return await self._report_refusal_and_choose_wait(
                await self._propose_transition("TASK_BRANCHES_SET", branches)
            )
        if not self._has_read_brief:
            return await self._add_design_brief_to_board(snapshot)
        is_current = not is_planning or await self._is_newest_commit_ingested(snapshot, council)
        unmerged = self._newest.unmerged if self._newest else ()
        merged_later = {name for name in unmerged if snapshot.board.tasks[name].state == TaskState.MERGED}
        decision = decide_cycle_step(snapshot, is_content_current=is_current, merged_later=merged_later)
        if isinstance(decision, WaitForBoardChange):
            self._refused_since = None
        if isinstance(decision, Propose | WaitForBoardChange):
            await self._clear_resolved_warnings(snapshot)
        match decision:
            case Propose() as step:
                outcome = await self._propose_transition(step.transition, step.inputs, step.window_id)
                if isinstance(outcome, Accepted) and (news := _describe_step(step, council)):
                    self._say(news)
                return await self._report_refusal_and_choose_wait(outcome)
            case TakeIngestionStep():
                self._ingesting_for_cycle = council.cycle
                return await self._take_ingestion_step(snapshot.board)
            case RunSetupTrial(setup):
                return await self._run_and_record_setup_trial(rules, setup)
            case WaitForBoardChange() if self._ingesting_for_cycle is not None:
                self._ingesting_for_cycle = None  # there is time to look for a newer commit
                return 0.0
            case WaitForBoardChange(_, seconds):
                longest = self._content.poll_seconds if is_planning else IDLE_SECONDS
                return longest if seconds is None else min(max(seconds, 0.01), longest)

    # --- the brief ----------------------------------------------------------------------------------------------------

    async def _add_design_brief_to_board(self, snapshot: FullBoardSnapshot) -> float:
        """Add the project's design brief to the board, as tasks or as a goal.

        Return how many seconds to wait afterwards.

        Do so only if a webhook or a request has created the project.
        """
        state = await self._board.client.state(self._board.project, projection=["Meta"])
        meta = state.projection["Meta"] if state else {}
        if meta.get("Formation"):
            for each in () if snapshot.board.tasks else list_other_checkboxes(meta["Brief"]):
                self._say(sanitize_text(f"This checkbox of the brief is no task: {each}"))
            try:
                if failure := await self._add_brief(self._board, meta["Brief"], snapshot.board.tasks):
                    return await self._report_refusal_and_choose_wait(failure)
            except ValueError as error:
                advice = f"Add one: swoosh task add --project {self._board.project} 'TITLE'"
                text = sanitize_text(f"the brief has no usable task: {error}")
                if not snapshot.board.tasks:
                    await self._print_and_record_warning(Problem(ProblemCode.BRIEF_UNUSABLE, text, advice))
        self._has_read_brief = True
        return 0.0

    # --- content and environment --------------------------------------------------------------------------------------

    async def _is_newest_commit_ingested(self, snapshot: FullBoardSnapshot, council: BoardCouncil) -> bool:
        """Return whether the newest commit of the project's branch is the commit that was ingested last.

        The branch is read again in each cycle. While the project rests, it is also read after each merge that the log
        records, and at the polling interval.
        """
        board = snapshot.board
        now = self._clock.monotonic()
        newest = self._newest
        context = council.cycle, snapshot.queue.commit, board.totals.finished, board.rules.base, board.rules.delivery
        if newest and council.has_ingested(newest.source):  # otherwise another driver may know a newer one
            is_fresh = newest.context == context and now < newest.read_at + self._content.poll_seconds
            if is_fresh or self._ingesting_for_cycle == council.cycle:
                return True
        source = await self._content.find_start_commit_address(board.rules)
        newest = self._newest = _CachedNewestCommit(source, now, context, tuple(board.in_state(TaskState.ACCEPTED)))
        return council.has_ingested(newest.source)

    async def _take_ingestion_step(self, board: BoardSnapshot) -> float:
        state = await self._board.client.state(self._board.project, projection=ingestion.INGESTION_REGIONS)
        assert state is not None, "the project has a board"
        newest = self._newest.source if self._newest else await self._content.find_start_commit_address(board.rules)
        ignored = self._approved_without_policy_role
        needing_person = {name: task for name, task in board.tasks.items() if task.holds and name not in ignored}
        step = await ingestion.prepare_ingestion_step(state, self._content, newest, needing_person)
        # Other steps of the project do not matter, but another driver's step in the same region does.
        region = "Policy" if step.transition in ("INGESTION_REJECTED", "POLICY_FINDINGS_APPROVED") else "Ingestion"
        outcome = await self._board.client.propose(
            step.transition, project=self._board.project, inputs=step.inputs, decided_on=state.hash_of(region)
        )
        if isinstance(outcome, Refused) and "task" in step.inputs and outcome.code == Code.GUARD_REJECTED:
            ignored.add(step.inputs["task"])
        for each in step.following if isinstance(outcome, Accepted) else ():
            # Findings that do not arrive are found again after the release.
            await self._propose_transition(each.transition, each.inputs)
        return await self._report_refusal_and_choose_wait(outcome)

    async def _explain_quarantine(self) -> None:
        """If the project is quarantined, tell the user where suspected secrets were found, and how to release the
        quarantine.
        """
        project = self._board.project
        state = await self._board.client.state(project, projection=["Policy"])
        if state and (policy := state.projection["Policy"])["Phase"] == "QUARANTINED":
            findings = (*policy["Findings"], *policy.get("FurtherFindings", ()))
            places = format_name_list([to_one_line(each["Location"]) for each in findings], _LISTED_NAMES_MAX)
            self._report_problem_if_new(
                f"The project is quarantined, and no agent runs: {to_one_line(policy['Rationale'])}, at {places}. "
                "If that "
                f"is no real secret, type: swoosh quarantine release --project {project} --reason 'A test key'"
            )

    async def _run_and_record_setup_trial(self, rules: TaskRules, setup: str) -> float:
        passed = True
        output = ""
        try:
            await self._content.run_setup_trial(rules)
        except SetupFailed as error:
            passed = False
            output = sanitize_text(str(error))[-limits.TEXT_CHARS_MAX :]
            self._say(
                f"{output}\nThe council waits for its setup. Commit a fix, or name another command with "
                "`swoosh up --setup 'COMMAND'`."
            )
        inputs = {"setup": setup, "passed": passed}
        outcome = await propose_with_text_or_placeholder(
            lambda text: self._propose_transition("ENVIRONMENT_TRIAL_RECORDED", {**inputs, "output": text}), output
        )
        if not isinstance(outcome, Accepted):  # a trial is too expensive to repeat at every change of the board
            await self._clock.sleep(ERROR_SECONDS)
        return await self._report_refusal_and_choose_wait(outcome)

    # --- steps and problems -------------------------------------------------------------------------------------------

    async def _propose_transition(self, transition: str, inputs: Mapping[str, Any], window_id: str = "") -> Outcome:
        return await self._board.client.propose(
            transition, project=self._board.project, inputs=inputs, window_id=window_id, on_stale="resubmit"
        )

    async def _report_refusal_and_choose_wait(self, outcome: Outcome) -> float:
        """Return how many seconds to wait after a step with this ``outcome``.

        Tell the user if the step was refused for a reason that a retry will not fix, or if refusals have lasted.
        """
        if isinstance(outcome, Accepted):
            self._refused_since = None
            return 0.0
        if not isinstance(outcome, Refused):
            return RETRY_SECONDS
        now = self._clock.monotonic()
        self._refused_since = now if self._refused_since is None else self._refused_since
        is_lasting = now >= self._refused_since + LASTING_REFUSAL_SECONDS
        if not is_lasting and outcome.code not in (Code.NOT_AUTHORISED, Code.INPUTS_INVALID):
            return RETRY_SECONDS
        text = sanitize_text(f"the council cannot go on: {explain_unaccepted_step(outcome)}")[: limits.TEXT_CHARS_MAX]
        await self._print_and_record_warning(Problem(ProblemCode.STEP_REFUSED, text, "SWOOSH tries again."))
        await self._clock.sleep(ERROR_SECONDS)  # the warning itself changes the board
        return 0.0

    async def _report_repository_error(self, error: Exception) -> None:
        text = sanitize_text(f"the council cannot use the repository: {error}")[: limits.TEXT_CHARS_MAX]
        with suppress(Unavailable):
            await self._print_and_record_warning(
                Problem(ProblemCode.CONTENT_UNAVAILABLE, text, "SWOOSH tries again by itself.")
            )

    async def _print_and_record_warning(self, warning: Problem) -> None:
        """Print a warning and record it on the board, unless it repeats the problem that was reported last."""
        if self._report_problem_if_new(format_full_warning(warning)):
            await self._board.warn(warning.to_warning())

    async def _clear_resolved_warnings(self, snapshot: FullBoardSnapshot) -> None:
        """Clear the driver's warnings on the board, if their cause is gone.

        Call this only when no work in the repository is pending.
        """
        for each in snapshot.queue.warnings or ():
            is_brief_replaced = each.code == ProblemCode.BRIEF_UNUSABLE and snapshot.board.tasks
            is_refusal_over = each.code == ProblemCode.STEP_REFUSED and self._refused_since is None
            if is_brief_replaced or is_refusal_over or each.code == ProblemCode.CONTENT_UNAVAILABLE:
                await self._board.clear_warning(each)
                self._last_problem = None

    def _report_problem_if_new(self, problem: str) -> bool:
        is_new = problem != self._last_problem
        self._last_problem = problem
        if is_new:
            self._say(problem)
        return is_new


def _describe_step(step: Propose, council: BoardCouncil) -> str | None:
    """Return a message that tells the user about an accepted ``step``, or None if the step is not worth reporting."""
    match step.transition:
        case "EXECUTION_BEGUN":
            roles = format_name_list([seat.role for seat in council.seats if seat.principal], limits.ROLES_MAX)
            return f"The content is pinned, the environment is ready, and the council is elected: {roles}."
        case "CYCLE_PLAN_LOCKED" if step.inputs["tasks"]:
            return (
                f"Cycle {step.inputs['cycle']} begins, "
                f"with {format_name_list(list(step.inputs['tasks']), _LISTED_NAMES_MAX)}."
            )
        case "CYCLE_WORK_ACCEPTED" if tasks := [each["task"] for each in step.inputs["submissions"]]:
            names = format_name_list(tasks, _LISTED_NAMES_MAX)
            return f"Cycle {council.cycle} accepts {format_count_with_noun(len(tasks), 'task')}: {names}."
        case _:
            return None
