"""Checks the guarantees about budgets, the pause and a person's steering.

The checks run after every log entry, at the start of every program, and each second while a program runs. They do their
own arithmetic, so that a bug in ``swoosh.budgets`` cannot hide itself.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from chaos.simulation.agents.checks import NOTICE_SECONDS, find_work_attempt
from chaos.simulation.agents.git import split_lines
from chaos.simulation.agents.repository import FakeWorkspace
from chaos.simulation.agents.world import Guarantee, ProgramRun, World
from chaos.simulation.plan import HttpFaultRates
from swoosh.client.tasks import BoardSnapshot
from swoosh.hlc import format_timestamp
from swoosh.state import AttemptCause, AttemptRole, BoardTask, Budget, ProjectUsage, TaskState, Usage
from swoosh.wal import WalRecord

REACTION_SECONDS, OVERSHOOT_SECONDS = 2.0, 6.0
"""Without faults, a person's message or stop reaches a program within REACTION_SECONDS.

A program that reports usage beyond a budget is stopped within OVERSHOOT_SECONDS. The manual says about one and about
five seconds.
"""
RECORD_SECONDS = 10.0
"""Without faults, an attempt or a review is recorded within this time after its program has ended."""
STOPPED_BY_BUDGET = "program stopped by a budget"
RESUMED = "stopped work resumed"
_FREE = (AttemptCause.STOPPED, AttemptCause.PAUSE, AttemptCause.BUDGET)

Amount = Counter[str]
"""Counts tokens and money."""
ExpectedReaction = tuple[Guarantee, str, float]
"""Says what must happen to a running program: the guarantee, the text of its violation, and the deadline in seconds."""


class SteeringChecks:
    """Checks the budgets and the steering of one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._report_violation = report_violation
        self._is_lossy = world.context.plan.http != HttpFaultRates()
        self._blocked_since: dict[str, float] = {}
        """Holds, for each task, since when a pause or a budget has forbidden new attempts and reviews."""
        self._claim_ended: dict[tuple[str, int], float] = {}
        self._messages_at_claim: dict[tuple[str, int], int] = {}
        self._uncounted: list[ProgramRun] = []
        """Holds the runs whose usage has not been compared with the log yet."""
        self._counted: dict[str, Amount] = {}
        self.counts: Counter[str] = Counter()
        world.on_run.append(self._on_run)
        world.on_answer = self._on_answer
        for clone in world.clones:
            clone.on_review = self._on_review

    def on_entry(self, before: BoardSnapshot, usage_before: ProjectUsage, records: Sequence[WalRecord]) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        world = self._world
        now_ms = records[0].timestamp // 1000
        for name, new in world.board.tasks.items():
            old = before.tasks.get(name, new)
            if new.claims > old.claims:
                self._messages_at_claim[name, new.claims] = new.messages_sent
                if len(records) == 1 and (why := _explain_why_blocked(before, usage_before, old, now_ms)):
                    self._report_violation(Guarantee.BUDGETS, f"{new.agent} has claimed {name}, although {why}")
            if old.state == TaskState.CLAIMED and (new.state, new.claims) != (old.state, old.claims):
                self._on_claim_ended(name, old, new)
            if new.used != old.used and not _get_used_amount(new) <= _sum_usages(
                run.usage() for run in self._list_runs(name)
            ):
                self._report_violation(
                    Guarantee.BUDGETS,
                    f"{name} is charged {dict(_get_used_amount(new))}, more than its agents have told",
                )
            if _explain_why_blocked(world.board, world.usage, new, now_ms):
                self._blocked_since.setdefault(name, world.now)
            else:
                self._blocked_since.pop(name, None)
        of_tasks = _sum_usages(task.used.usage for task in world.board.tasks.values() if task.used)
        of_days = _sum_usages(day.usage for day in world.usage.days.values())
        if not of_tasks == of_days == _convert_to_amount(world.usage.total.usage):
            self._report_violation(
                Guarantee.BUDGETS, f"tasks have used {of_tasks}, days {of_days}, all {world.usage.total}"
            )

    def _on_claim_ended(self, name: str, old: BoardTask, new: BoardTask) -> None:
        self._claim_ended[name, old.claims] = self._world.now
        runs = self._list_runs(name, old.claims)
        if new.state in (TaskState.DONE, TaskState.ACCEPTED) and runs:
            for message in old.messages or ():
                if not any(_has_received(run, message.text) for run in runs):
                    self._report_violation(
                        Guarantee.STEERING, f"{name} is submitted, but {old.agent} has missed {message.text}"
                    )
        attempt = find_work_attempt(new, old.claims)
        if attempt and attempt.cause == AttemptCause.BUDGET and runs and runs[-1].was_stopped:
            self.counts[STOPPED_BY_BUDGET] += 1

    # --- when a program starts ----------------------------------------------------------------------------------------

    def _on_run(self, run: ProgramRun) -> None:
        task = self._world.board.tasks[run.task]
        self._uncounted.append(run)
        self._check_running_program(run, {})
        if run.role is AttemptRole.WORK:
            self._check_prompt(run, task, run.number, self._messages_at_claim.get((run.task, run.number), 0))
            if len(self._list_runs(run.task, run.number)) > 1:
                self.counts["follow-up run"] += 1
            else:
                self._check_resumed(run, task)
        elif (task.state, task.commit) == (TaskState.DONE, run.base):
            self._check_prompt(run, task, task.claims, task.messages_sent)

    def _on_review(self, workspace: FakeWorkspace) -> None:
        world = self._world
        name = workspace.task
        task = world.board.tasks[name]
        why = (
            _explain_why_blocked(world.board, world.usage, task, world.now_ms)
            if task.commit == workspace.base
            else None
        )
        if why and self._is_overdue(self._blocked_since.get(name, world.now), REACTION_SECONDS):
            self._report_violation(Guarantee.BUDGETS, f"{workspace.agent.name} begins to review {name}, although {why}")

    def _check_prompt(self, run: ProgramRun, task: BoardTask, attempt: int, messages: int) -> None:
        """Check that a prompt has all messages, and the last verdict's comments unless only conflicts are left."""
        earlier = self._list_runs(run.task, run.number)[:-1] if run.role is AttemptRole.WORK else []
        only_resolves = any(each.has_conflicted for each in earlier[-1:])
        verdicts = [each for each in task.past_verdicts or () if each.attempt < attempt and not only_resolves]
        texts = [each.text for each in task.messages or () if each.number <= messages]
        texts += [comment.text for last in verdicts[-1:] for comment in last.comments]
        if missing := [text for text in texts if not _has_received(run, text)]:
            self._report_violation(Guarantee.STEERING, f"the prompt of {run.agent} for {run.task} lacks {missing}")

    def _check_resumed(self, run: ProgramRun, task: BoardTask) -> None:
        """Check that, without faults, the workspace has all that the stopped previous attempt had written."""
        before = self._list_runs(run.task, run.number - 1)
        ended = find_work_attempt(task, run.number - 1)
        if not before or ended is None or ended.cause not in _FREE:
            return
        last = before[-1]
        if (
            self._world.scans_pushes and last.instance.machine != run.instance.machine
        ):  # its work may not have been pushed
            return
        if last.instance.is_alive and last.was_stopped and self._is_calm_since(last.began):
            self.counts[RESUMED] += 1
            if missing := sorted(
                set(last.written) - {line for text in run.files.values() for line in split_lines(text)}
            ):
                self._report_violation(Guarantee.STEERING, f"{run.agent} goes on with {run.task} without {missing}")
        elif last.is_running and self._is_calm_since(last.began):
            self._report_violation(
                Guarantee.STEERING, f"{run.agent} goes on with {run.task} before {last.agent} has stopped"
            )

    # --- while a program runs -----------------------------------------------------------------------------------------

    def _check_running_program(self, run: ProgramRun, due_since: dict[ExpectedReaction, float]) -> None:
        world = self._world
        if not run.is_running or run.was_stopped:
            return
        due_since = {reaction: due_since.get(reaction, world.now) for reaction in self._list_expected_reactions(run)}
        for (guarantee, what, seconds), since in due_since.items():
            if self._is_overdue(since, seconds):
                self._report_violation(guarantee, f"for {world.now - since:.0f} s, {run.agent} at {run.task} {what}")
        world.context.clock.call_later(1.0, partial(self._check_running_program, run, due_since))

    def _on_answer(self, request: str, answer: str) -> None:
        if answer != (given := self._world.answers.get(request)):
            self._report_violation(
                Guarantee.STEERING, f"'{request}' is answered with {answer}, but the person said {given}"
            )

    def _list_expected_reactions(self, run: ProgramRun) -> Iterator[ExpectedReaction]:
        rules = self._world.board.rules
        task = self._world.board.tasks[run.task]
        is_work = run.role is AttemptRole.WORK
        if task.state == TaskState.DROPPED or (is_work and (run.task, run.number) in self._claim_ended):
            yield Guarantee.ONE_OWNER, "has not been stopped, although its task is gone", REACTION_SECONDS
            return
        if self._world.board.hold or (rules.paused and rules.paused.now):
            yield Guarantee.BUDGETS, "has not been stopped for the pause or the hold", REACTION_SECONDS
        if budget := self._find_spent_budget(run, task):
            yield Guarantee.BUDGETS, f"has been over the {budget}'s budget", OVERSHOOT_SECONDS
        elif is_work and not rules.paused:
            for message in (task.messages or ()) if run.instance.takes_messages else ():
                if not _has_received(run, message.text):
                    yield Guarantee.STEERING, f"has not been told {message.text}", REACTION_SECONDS
            if task.request and task.request.text == run.pending_request and task.request.answer:
                yield Guarantee.STEERING, "has not had its answer", REACTION_SECONDS

    def _find_spent_budget(self, run: ProgramRun, task: BoardTask) -> str | None:
        """Return which budget is spent, by the log and by what this program and all running attempts have reported."""
        world = self._world
        rules = self._world.board.rules
        if rules.task_budget and _is_spent(
            rules.task_budget, _count_against_budget(task) + self._sum_unreported_usage(run)
        ):
            return "task"
        if not rules.day_budget:
            return None
        running = (each for each in world.runs if each is run or (each.is_running and each.role is AttemptRole.WORK))
        today = sum(map(self._sum_unreported_usage, running), _sum_used_today(world.usage, world.now_ms))
        return "day" if _is_spent(rules.day_budget, today) else None

    def _sum_unreported_usage(self, run: ProgramRun) -> Amount:
        """Return what this program and its attempt's earlier runs have reported to their driver, and the log lacks."""
        if run.role is AttemptRole.REVIEW:
            return _convert_to_amount(run.usage())
        if (run.task, run.number) in self._claim_ended:
            return Counter()
        reported = _sum_usages(each.usage() for each in self._list_runs(run.task, run.number))
        return reported - _convert_to_amount(self._world.board.tasks[run.task].so_far or Usage())

    def _is_overdue(self, since: float, seconds: float) -> bool:
        """Return whether more than these seconds have passed. After faults, agents get more time."""
        return self._world.measure_fault_free_seconds(since) > (
            seconds if self._is_calm_since(since) else NOTICE_SECONDS
        )

    def _is_calm_since(self, moment: float) -> bool:
        """Return whether no request was lost, and no fault or its aftermath has delayed anything, since that moment."""
        until = self._world.faults_end_at
        return not self._is_lossy and (not until or moment > until + NOTICE_SECONDS)

    # --- after a program has ended ------------------------------------------------------------------------------------

    def check_periodically(self) -> None:
        """Check that a program's reported usage is in the log soon after its end, unless its pool has died."""
        for run in list(self._uncounted):
            ended = run.ended if run.role is AttemptRole.REVIEW else self._claim_ended.get((run.task, run.number))
            if ended is not None and run.ended is not None and self._is_overdue(max(ended, run.ended), RECORD_SECONDS):
                self._uncounted.remove(run)
                if run.instance.is_alive:
                    self._check_counted(run)

    def _check_counted(self, run: ProgramRun) -> None:
        task = self._world.board.tasks[run.task]
        counted = self._counted[run.task] = self._counted.get(run.task, Counter()) + _convert_to_amount(run.usage())
        if not counted <= _get_used_amount(task):
            self._report_violation(
                Guarantee.BUDGETS, f"{run.task} is charged {dict(_get_used_amount(task))}, less than {dict(counted)}"
            )
        attempt = find_work_attempt(task, run.number) if run.role is AttemptRole.WORK else None
        reported = [each.usage() for each in self._list_runs(run.task, run.number)]
        is_unknown = all(each == Usage() for each in reported)
        if attempt and (_convert_to_amount(attempt.usage), attempt.usage == Usage()) != (
            _sum_usages(reported),
            is_unknown,
        ):
            self._report_violation(
                Guarantee.BUDGETS, f"attempt {run.number} at {run.task} has {attempt.usage}, but told {reported}"
            )

    def _list_runs(self, task: str, attempt: int | None = None) -> list[ProgramRun]:
        """Return all runs for a task, or those of one attempt at it."""
        runs = (run for run in self._world.runs if run.task == task)
        return [run for run in runs if attempt is None or (run.role, run.number) == (AttemptRole.WORK, attempt)]


def is_day_spent(board: BoardSnapshot, usage: ProjectUsage, now_ms: int) -> bool:
    """Return whether the log has as much usage for this day as its budget allows."""
    return bool(board.rules.day_budget and _is_spent(board.rules.day_budget, _sum_used_today(usage, now_ms)))


def _explain_why_blocked(board: BoardSnapshot, usage: ProjectUsage, task: BoardTask, now_ms: int) -> str | None:
    """Explain why no attempt and no review may begin for this task, or return None if they may."""
    if board.rules.paused:
        return "the agents are paused"
    if board.rules.task_budget and _is_spent(board.rules.task_budget, _count_against_budget(task)):
        return "its budget is spent"
    return "the day's budget is spent" if is_day_spent(board, usage, now_ms) else None


def _convert_to_amount(usage: Usage) -> Amount:
    return Counter(tokens=(usage.input_tokens or 0) + (usage.output_tokens or 0), micros=usage.cost_micros or 0)


def _sum_usages(usages: Iterable[Usage]) -> Amount:
    return sum(map(_convert_to_amount, usages), Counter())


def _get_used_amount(task: BoardTask) -> Amount:
    return _convert_to_amount(task.used.usage if task.used else Usage())


def _count_against_budget(task: BoardTask) -> Amount:
    return _get_used_amount(task) - _convert_to_amount(task.budget_start or Usage())


def _sum_used_today(usage: ProjectUsage, now_ms: int) -> Amount:
    return _sum_usages(total.usage for day, total in usage.days.items() if format_timestamp(now_ms).startswith(day))


def _is_spent(budget: Budget, used: Amount) -> bool:
    limits = {"tokens": budget.tokens, "micros": budget.cost_micros}
    return any(limit and used[figure] >= limit for figure, limit in limits.items())


def _has_received(run: ProgramRun, text: str) -> bool:
    """Return whether a program has received a text. A prompt quotes a text line by line."""
    return all(line in run.received_text for line in text.splitlines())
