"""Checks the guarantees of the agent layer, which docs/concepts.md#what-you-can-rely-on states.

The other files whose names end in _checks.py check those about merges, tests, budgets, plans and forges.

The checks run after every log entry, at the start of every program, and before every workspace is deleted. They compare
the log with what the fakes have recorded, and never ask a driver for its state.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from chaos.simulation.agents.evidence_checks import has_come_back, has_failed_by_itself
from chaos.simulation.agents.git import Link, Tree, list_added_lines, split_lines
from chaos.simulation.agents.people import OLD_VIEW_TEXT, PERSON_KEYS
from chaos.simulation.agents.repository import DISK_FULL_MESSAGE, FakeWorkspace
from chaos.simulation.agents.world import (
    CORRECTIONS_MAX,
    SECRET,
    SYNC,
    AgentAction,
    Guarantee,
    ProcessInstance,
    ProgramRun,
    TaskTrait,
    World,
    derive_key,
)
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.status import task_wording
from swoosh import budgets
from swoosh.briefs import find_recorded_brief
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import Attempt, AttemptCause, AttemptOutcome, AttemptRole, BoardTask, TaskState
from swoosh.wal import WalRecord

NOTICE_SECONDS = 75.0
"""Without faults, an agent learns within this time that it has lost its task.

That allows for a heartbeat, and for a few lost requests.
"""
LOST_LEASES_IN_A_ROW = 3
REVIEWS_MAX = 10
HANDED_OVER = "failed task that went to another kind of agent"
_ACTIONS_THAT_COUNT_AS_FAILURE = (
    AgentAction.FAIL,
    AgentAction.HANG,
    AgentAction.GO_SILENT,
    AgentAction.CLAIM_SUCCESS,
    AgentAction.LEAVE_MARKERS,
    AgentAction.LEAVE_LINK,
    AgentAction.FAIL_AT_ONCE,
)
_FROM_THE_FORGE = ("TASK_DECLINED", "TASK_MERGED_AT_FORGE", "TASK_MERGE_MISSED")
_REJECTING = (AgentAction.REJECT, AgentAction.REJECT_AND_QUOTE)
_UNDECIDED = (AgentAction.WAFFLE, AgentAction.HANG_IN_REVIEW)


@dataclass
class Claim:
    """Records one claim on a task.

    Attributes:
        helpers: the other tasks that were in progress during the whole claim, and so might unblock this task.
        is_lost: the claim's lease has expired, or its process has died.
    """

    agent: str
    instance: ProcessInstance
    began: float
    helpers: set[str]
    ended: float | None = None
    is_lost: bool = False


class AgentChecks:
    """Checks one run. ``agents`` has the name of each principal."""

    def __init__(self, world: World, agents: Mapping[str, str], report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._agents = agents
        self._report_violation = report_violation
        self._person = world.context.client_keys["operator"].principal
        self._claims: dict[tuple[str, int], Claim] = {}
        self.outcomes: Counter[str] = Counter()
        """Counts how claims have ended, according to the log."""
        self.counts: Counter[str] = Counter()
        world.on_run.append(self._on_run)
        for clone in world.clones:
            clone.on_remove = self._on_remove
            clone.on_publish = self._on_publish

    def on_entry(self, before: BoardSnapshot, records: Sequence[WalRecord]) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        for record in records:
            if record.signer == self._person and not record.idem_key.startswith(PERSON_KEYS):
                self._report_violation(
                    Guarantee.USERS_THINGS, f"{record.transition_name} has the user's key, but is not theirs"
                )
        for name, new in self._world.board.tasks.items():
            old = before.tasks.get(name, new)
            if old.state == TaskState.CLAIMED and (new.state, new.claims) != (old.state, old.claims):
                self._on_claim_ended(name, old, new, records)
            if any(OLD_VIEW_TEXT in each for each in (*new.reasons, *(each.answer for each in new.answers or ()))):
                self._report_violation(
                    Guarantee.SEEN, f"an action on an old view has changed {name}, which was {old.state}"
                )
            if new.claims > old.claims:
                self._on_claim(name, new)
            if new.failures > old.failures and (excuse := self._explain_unfair_failure(name, old, new)):
                self._report_violation(
                    Guarantee.FAIR_TRIES, f"{name} has lost a try, although {excuse}: {new.reasons[-1]}"
                )
            for judge, verdict in new.verdicts.items():
                if verdict.verdict == APPROVE and judge not in old.verdicts and judge != self._person:
                    self._on_approval(name, new, self._agents[judge])
            if new.state == TaskState.ACCEPTED != old.state and not new.goal:
                self._on_accepted(name, new)
        under_way = self._find_tasks_in_progress()
        for (name, _), claim in self._claims.items():
            if claim.ended is None:
                claim.helpers = {each for each in claim.helpers & under_way if self._must_wait_for(name, each)}

    def _must_wait_for(self, name: str, other: str) -> bool:
        """Return whether a blocked task must wait for another.

        It need not if that is another brief's, and unclaimed.
        """
        tasks = self._world.board.tasks
        is_same_brief = find_recorded_brief(name, tasks) == find_recorded_brief(other, tasks)
        return is_same_brief or tasks[other].state == TaskState.CLAIMED

    # --- one owner ----------------------------------------------------------------------------------------------------

    def _on_claim(self, name: str, task: BoardTask) -> None:
        world = self._world
        agent = task.agent if task.agent in world.members else self._agents[task.owner]
        claim = Claim(agent, world.instances[agent], world.now, self._find_tasks_in_progress() - {name})
        self._claims[name, task.claims] = claim
        if not (world.board.council or _can_take(claim.instance.labels, task)):  # CouncilChecks knows the roles
            self._report_violation(Guarantee.LABELS, f"{agent} has claimed {name}, which needs {task.labels}")

    def _on_claim_ended(self, name: str, old: BoardTask, new: BoardTask, records: Sequence[WalRecord]) -> None:
        claim = self._claims[name, old.claims]
        attempt = find_work_attempt(new, old.claims)
        claim.ended = self._world.now
        if attempt is None:
            self._report_violation(
                Guarantee.ONE_OWNER, f"{new.agent} has claimed {name}, which {claim.agent} still has"
            )
            return
        self.outcomes[f"{attempt.outcome} {attempt.cause}".strip()] += 1
        is_due = old.expires_ms <= records[-1].timestamp // 1000
        claim.is_lost = attempt.cause == AttemptCause.LEASE and (is_due or not claim.instance.is_alive)
        may_end = {old.owner, self._person, derive_key(SYNC).principal}
        may_end |= {record.signer for record in records if record.transition_name in _FROM_THE_FORGE}
        if not claim.is_lost and may_end.isdisjoint(record.signer for record in records):
            self._report_violation(
                Guarantee.ONE_OWNER, f"somebody else has ended the claim of {claim.agent} on {name} early"
            )
        if attempt.outcome == AttemptOutcome.SUBMITTED and not new.goal and new.commit:  # none if nothing had to change
            if (author := self._world.objects.commits[new.commit].author) != claim.agent:
                self._report_violation(
                    Guarantee.ONE_OWNER, f"{author} has submitted {name}, which {claim.agent} has claimed"
                )
            self._on_submission(name, new)
        before = find_work_attempt(new, old.claims - 1)
        if before and before.outcome == AttemptOutcome.FAILED and "" != before.kind != attempt.kind != "":
            self.counts[HANDED_OVER] += 1

    def _on_run(self, run: ProgramRun) -> None:
        if run.role is AttemptRole.REVIEW:
            same = [
                each for each in self._list_review_runs(run.task, run.base, run.agent) if each.instance is run.instance
            ]
            same = [each for each in same if not each.was_stopped]
            if sum(each.action in _UNDECIDED for each in same[:-1]) >= self._world.board.rules.tries + len(
                run.instance.sleeps
            ):
                self._report_violation(
                    Guarantee.PROGRESS, f"{run.agent} reviews one submission for {run.task} again and again"
                )
            return
        claim = self._claims.get((run.task, run.number))
        if claim is None or claim.agent != run.agent:
            self._report_violation(Guarantee.ONE_OWNER, f"{run.agent} works on {run.task} without a claim")
            return
        earlier = self._list_work_runs(run.task, run.number)[:-1]
        task = self._world.board.tasks[run.task]
        reasons = task.messages_sent + sum(has_come_back(self._world, each) for each in earlier)
        if any(each.is_running for each in earlier) or (not task.goal and len(earlier) > reasons):
            self._report_violation(
                Guarantee.ONE_OWNER, f"claim {run.number} on {run.task} has started a needless second program"
            )

    def _on_publish(self, task: str, commit: str) -> None:
        """Check that no agent moves a task's branch if it had lost its claim before its program ended."""
        agent = self._world.objects.commits[commit].author
        runs = [run for run in self._world.runs if (run.role, run.task, run.agent) == (AttemptRole.WORK, task, agent)]
        for run in runs[-1:]:
            lost = self._claims[task, run.number].ended
            if lost is not None and run.ended is not None and lost < run.ended:
                self._report_violation(
                    Guarantee.ONE_OWNER, f"{agent} has moved the branch of {task} after it had lost the task"
                )

    def check_periodically(self) -> None:
        """Check that a program whose claim has ended is stopped as soon as its agent can know that."""
        for run in self._world.runs:
            claim = self._claims.get((run.task, run.number)) if run.is_running else None
            if (
                claim
                and claim.ended is not None
                and self._world.measure_fault_free_seconds(claim.ended) > NOTICE_SECONDS
            ):
                self._report_violation(
                    Guarantee.ONE_OWNER, f"{run.agent} still works on {run.task}, long after it has lost it"
                )

    # --- nothing is lost ----------------------------------------------------------------------------------------------

    def _on_remove(self, workspace: FakeWorkspace) -> None:
        if workspace.is_review:
            return
        objects = self._world.objects
        clone = workspace.repository.clone
        written = _collect_lines([workspace.files, *map(objects.read_files, workspace.strays)])
        kept = _collect_lines(map(objects.read_files, objects.find_reachable(*clone.refs.values())))
        if lost := sorted((written - kept) & self._world.writers.keys()):
            self._report_violation(Guarantee.NOTHING_LOST, f"{workspace.folder} is deleted, but no ref has {lost}")

    def check_final_state(self) -> None:
        """Check that each line which an agent has ever written is on a ref, or in a workspace that still exists."""
        world = self._world
        objects = self._world.objects
        left = [workspace for clone in world.clones for workspace in clone.workspaces]
        tips = [tip for clone in world.clones for tip in clone.refs.values()]
        commits = objects.find_reachable(*tips, *(stray for workspace in left for stray in workspace.strays))
        kept = _collect_lines([*map(objects.read_files, commits), *(workspace.files for workspace in left)])
        if lost := sorted(world.writers.keys() - kept):
            self._report_violation(Guarantee.NOTHING_LOST, f"no ref and no workspace has {lost}")

    # --- the user's files, and independent approval -------------------------------------------------------------------

    def _on_submission(self, name: str, task: BoardTask) -> None:
        objects = self._world.objects
        if not task.awaited_push and task.commit not in objects.find_reachable(*self._world.branches.values()):
            self._report_violation(Guarantee.NOTHING_LOST, f"the submission for {name} is on no branch")
        for path, content in objects.read_files(task.commit).items():
            if isinstance(content, Link):
                self._report_violation(
                    Guarantee.USERS_THINGS, f"merging {name} would put a link to {content.target} at {path}"
                )
            elif "<<<<<<< " in content:
                self._report_violation(Guarantee.USERS_THINGS, f"merging {name} would put conflict markers into {path}")

    def _list_new_lines(self, commit: str) -> list[str]:
        if not commit:  # nothing had to change
            return []
        objects = self._world.objects
        old = objects.read_files(objects.get_first_parent(commit))
        return [
            line
            for path, content in objects.read_files(commit).items()
            for line in list_added_lines(old.get(path), content)
        ]

    def _on_approval(self, name: str, task: BoardTask, judge: str) -> None:
        if own := [
            line
            for line in self._list_new_lines(task.commit)
            if self._is_agent_named(self._world.writers.get(line), judge)
        ]:
            self._report_violation(Guarantee.INDEPENDENT_APPROVAL, f"{judge} has approved {name}, and wrote {own}")
        acts = [run.action for run in self._list_review_runs(name, task.commit, judge)]
        if acts and AgentAction.APPROVE not in acts:
            self._report_violation(
                Guarantee.INDEPENDENT_APPROVAL, f"{judge} has approved {name}, but meant: {', '.join(acts)}"
            )

    def _on_accepted(self, name: str, task: BoardTask) -> None:
        if self._world.operators & task.verdicts.keys():
            return
        if len(task.verdicts) < self._world.board.rules.approvals:
            self._report_violation(
                Guarantee.INDEPENDENT_APPROVAL, f"{name} is accepted with {len(task.verdicts)} approvals"
            )
        if SECRET in self._list_new_lines(task.commit):
            self._report_violation(
                Guarantee.INDEPENDENT_APPROVAL, f"{name} adds a secret, and is accepted without a person"
            )

    # --- only a failure that the task has caused counts as a failed attempt -------------------------------------------

    def _explain_unfair_failure(self, name: str, old: BoardTask, new: BoardTask) -> str | None:
        """Explain why the task did not cause the failure that has just been counted. Return None if it did."""
        if old.state == TaskState.ACCEPTED:
            return None  # see MergeChecks
        if old.state == TaskState.DONE:
            return None if self._is_rejected(name, old.commit) else "no reviewer meant to reject it"
        claim = self._claims[name, old.claims]
        if claim.is_lost:
            return self._explain_unfair_lost_lease(name, old.claims)
        run = next(reversed(self._list_work_runs(name, old.claims)), None)
        if run is not None and run.was_stopped:
            return "its program was stopped"
        if run is not None and (run.action in _ACTIONS_THAT_COUNT_AS_FAILURE or has_failed_by_itself(self._world, run)):
            return None
        if new.goal and len(self._list_work_runs(name, old.claims)) > CORRECTIONS_MAX:
            return None
        if run is not None and run.action is AgentAction.GIVE_UP and DISK_FULL_MESSAGE not in new.reasons[-1]:
            if run.finished_meanwhile > 0:
                return "the target has moved since it gave up"
            return f"it only waits for {', '.join(sorted(claim.helpers))}" if claim.helpers else None
        # Two breakdowns can hit the same task, with good runs between them. No driver can tell that from a bad task.
        is_suspect = self._world.task_profiles[name].trait is TaskTrait.FAILS_AT_ONCE
        looks_guilty = self._world.breakdowns[claim.instance.machine] + is_suspect > 1
        if looks_guilty and (run is None or run.action not in (AgentAction.UNAVAILABLE, AgentAction.LOSE_CONNECTION)):
            return None
        if run is not None and self._looks_like_crashing_task(run):
            return None
        return "its program was never started" if run is None else f"its program did this: {run.action}"

    def _looks_like_crashing_task(self, run: ProgramRun) -> bool:
        """Return whether a broken command had worked, and before this run has failed twice, with no other task.

        No driver can tell that from a task that makes its agent crash, which must be stuck within a minute.
        """
        runs = (each for each in self._world.runs if each.instance is run.instance and each.role is run.role)
        earlier = (each for each in runs if each.ended is not None and each.ended <= run.began)
        tasks = [each.task for each in earlier if each.action is run.action is AgentAction.BROKEN_COMMAND]
        return run.instance.has_worked and len(tasks) >= 2 and set(tasks) == {run.task}

    def _explain_unfair_lost_lease(self, name: str, number: int) -> str | None:
        """Explain why a lost lease should not have counted as a failure, or return None.

        The cluster learns that a machine has slept only after it has woken, so a recent sleep is no reason.
        """
        for earlier in range(number - LOST_LEASES_IN_A_ROW + 1, number):
            claim = self._claims.get((name, earlier))
            if claim is None or not claim.is_lost or claim.ended is None:
                return f"it has not lost {LOST_LEASES_IN_A_ROW} leases in a row"
            has_slept = any(claim.began < each < claim.ended for each in claim.instance.sleeps)
            if (
                has_slept
                and claim.instance.is_alive
                and self._world.measure_fault_free_seconds(claim.ended) > NOTICE_SECONDS
            ):
                return f"the machine slept during attempt {earlier}"
        return None

    def _is_rejected(self, name: str, commit: str) -> bool:
        """Return whether a reviewer meant to reject this submission.

        A reviewer without an adapter also rejects by failing, as a test suite does, if it works on the base commit.
        """
        runs = self._world.runs
        base = self._world.objects.get_first_parent(commit)
        for run in self._list_review_runs(name, commit):
            later = [
                each for each in self._list_review_runs(name, base, run.agent) if runs.index(each) > runs.index(run)
            ]
            fails_only_here = (
                run.action in (AgentAction.UNAVAILABLE, AgentAction.BROKEN_COMMAND)
                and later
                and later[0].action != run.action
            )
            if run.action in _REJECTING or (fails_only_here and not run.instance.has_adapter):
                return True
        return False

    def _find_tasks_in_progress(self) -> set[str]:
        """Return the tasks that can still move the target branch: submitted ones, and those that nobody gave up."""
        tasks = self._world.board.tasks
        gave_up = {run.task for run in self._world.runs if run.action is AgentAction.GIVE_UP}
        return {
            name
            for name, task in tasks.items()
            if (task.state in (TaskState.DONE, TaskState.ACCEPTED) and not task.is_finished)
            or (task.state in (TaskState.OPEN, TaskState.CLAIMED) and name not in gave_up and not task.waits_for(tasks))
        }

    # --- progress -----------------------------------------------------------------------------------------------------

    def check_idle_state(self) -> None:
        """Check that each unfinished task waits for a person, and says why, once agents and mergers are idle."""
        board = self._world.board
        waiting = {name: task for name, task in board.tasks.items() if not task.is_finished}
        needy = [name for name, task in waiting.items() if self.needs_a_person(name, task)]
        needy += self._world.tasks_awaiting_merge  # or else the mergers would not be at rest
        for name, task in waiting.items():
            is_behind = task.state == TaskState.OPEN and (task.waits_for(board.tasks) or task.wait)
            if name not in needy and not (needy and is_behind):
                self._report_violation(Guarantee.PROGRESS, f"{name} stays {task.state}, although no person is needed")
            if not task_wording.explain_task_wait(
                name, board, workers=PresentWorkerPools.from_announced_pools(self._world.pools, self._world.now_ms)
            ):
                self._report_violation(Guarantee.PROGRESS, f"{name} stays {task.state}, and the board shows no reason")

    def needs_a_person(self, name: str, task: BoardTask) -> bool:
        """Return whether only a person can move this task on.

        That is so if the task is stuck, proposes a plan, adds a secret, or has no worker. It is also so if the task's
        reviewers cannot decide or have no budget left, or if the task looks like a broken command.
        """
        if task.state == TaskState.DONE:
            reviews = sum((each.role, each.number) == (AttemptRole.REVIEW, task.claims) for each in task.attempts or ())
            if task.goal or budgets.task_spent(self._world.board.rules, task) or reviews >= REVIEWS_MAX:
                return True
            if (council := self._world.board.council) and council.lacks_reviewers(task, self._world.board.rules):
                return True
            if self._world.has_restrictions and task.holds:  # see RestrictionChecks
                return True
            is_undecided = any(run.action in _UNDECIDED for run in self._list_review_runs(name, task.commit))
            return is_undecided or SECRET in self._list_new_lines(task.commit)
        return (
            task.state == TaskState.STUCK or self.looks_like_a_broken_command(name, task) or self.lacks_a_worker(task)
        )

    def lacks_a_worker(self, task: BoardTask) -> bool:
        """Return whether the task is ready to begin, but no worker has its labels."""
        is_ready = task.state == TaskState.OPEN and not task.waits_for(self._world.board.tasks)
        return bool(is_ready and task.labels) and not any(_can_take(each, task) for each in self._world.worker_labels())

    def looks_like_a_broken_command(self, name: str, task: BoardTask) -> bool:
        """Return whether the task fails at once, and no running worker with its labels has seen its command work."""
        workers = (run.instance for run in self._world.runs if run.role is AttemptRole.WORK and run.instance.is_alive)
        is_reported = task.state == TaskState.OPEN and task.wait and task.wait.outcome == AttemptOutcome.UNAVAILABLE
        is_at_fault = bool(is_reported) and self._world.task_profiles[name].trait is TaskTrait.FAILS_AT_ONCE
        return is_at_fault and not any(instance.has_worked and _can_take(instance.labels, task) for instance in workers)

    # --- runs ---------------------------------------------------------------------------------------------------------

    def _list_work_runs(self, task: str, number: int) -> list[ProgramRun]:
        return [run for run in self._world.runs if (run.role, run.task, run.number) == (AttemptRole.WORK, task, number)]

    def _list_review_runs(self, task: str, commit: str, agent: str | None = None) -> list[ProgramRun]:
        wanted = (AttemptRole.REVIEW, task, commit)
        return [
            run
            for run in self._world.runs
            if (run.role, run.task, run.base) == wanted and (agent is None or self._is_agent_named(run.agent, agent))
        ]

    def _is_agent_named(self, agent: str | None, name: str) -> bool:
        """Return whether the agent has this name, or signs for the council member that has it."""
        return agent is not None and name in (agent, self._world.members.get(agent))


def find_work_attempt(task: BoardTask, number: int) -> Attempt | None:
    """Return the record of the attempt with this number, or None if that attempt has not ended."""
    return next((each for each in task.attempts or () if (each.role, each.number) == (AttemptRole.WORK, number)), None)


def _can_take(labels: Sequence[str], task: BoardTask) -> bool:
    return set(task.labels or ()) <= set(labels)


def _collect_lines(trees: Iterable[Tree]) -> set[str]:
    return {line for tree in trees for content in tree.values() for line in split_lines(content)}
