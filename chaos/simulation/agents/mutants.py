"""Plants bugs in the statechart's rules, the policies and the drivers. Each guarantee has at least one bug."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any

from msgspec import structs

from chaos.simulation.agents import forge_bugs, history_bugs, pushes, restriction_bugs, wait_bugs
from chaos.simulation.agents.world import Guarantee
from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import disable_guard, substitute, wrap_attribute, wrap_rule
from cluster.agents.evidence import examiner
from cluster.agents.evidence.policy.conclusions import NOT_RUN_RESULT
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.merge_queue import driver
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merge_queue.driver import MergeQueueDriver
from cluster.agents.merge_queue.failure_reasons import FailureExplainer
from cluster.agents.merge_queue.policy import decision as queue_policy
from cluster.agents.merge_queue.policy.decision import (
    BlameFirstCandidate,
    CheckBatch,
    CheckTargetAlone,
    MergeBatch,
    MergeCandidate,
    QueueDecision,
)
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.policy.attempts import agent_requests, outcomes, replies, supervision
from cluster.agents.policy.attempts.availability import AgentCommandAvailability
from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.merging.check_results import RecordedCheckResults
from cluster.agents.policy.merging.target import BranchDrift, BranchDriftRemedy, TargetBranchState
from cluster.agents.policy.plans import sync
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.submissions import gate_rules
from cluster.agents.target_branch import keeper
from cluster.agents.target_branch.keeper import TargetBranchManager
from cluster.agents.workers import planning, planning_prompt, prompts
from cluster.agents.workers.attempt import ClaimLost, TaskAttempt
from cluster.agents.workers.worker import Worker
from swoosh import budgets, catalog
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board import attempts, goals, retries, returns, submissions, usage
from swoosh.regions.board.tasks import replace_tasks
from swoosh.state import AttemptOutcome, ProjectUsage, TaskState
from swoosh.subjects import SUBJECT_GUARD


def _always_return(owner: Any, name: str, result: object) -> Callable[[], None]:
    """Return a function that replaces an attribute with a function that always returns ``result``."""
    return partial(wrap_attribute, owner, name, lambda _: lambda *_, **__: result)


def _without_guard(name: str) -> Callable[[], None]:
    return partial(disable_guard, name)


def _ignore_a_lost_claim() -> None:
    def make_patch(original: Any) -> Any:
        async def heartbeat(self: TaskAttempt, note: str = "") -> None:
            with suppress(ClaimLost):
                await original(self, note)

        return heartbeat

    wrap_attribute(TaskAttempt, "send_heartbeat", make_patch)
    _always_return(supervision, "detect_lost_claim", None)()


def _delete_what_is_not_saved() -> None:
    substitute(TaskAttempt, "is_published", True)


def _save_only_finished_work() -> None:
    async def discard(self: Worker, attempt: TaskAttempt, *_: object, **__: object) -> None:
        if attempt.workspace is not None:
            await attempt.workspace.remove()

    substitute(Worker, "_abandon_attempt", discard)


def _approve_a_quotation() -> None:
    def make_patch(original: Any) -> Any:
        return lambda reply: replies.ReviewerApproval() if "APPROVED" in reply else original(reply)

    wrap_attribute(outcomes, "parse_review_verdict", make_patch)


def _forget_the_holds() -> None:
    wrap_attribute(
        TaskAttempt,
        "submit",
        lambda original: lambda self, work, *more: original(self, replace(work, approval_requirements=()), *more),
    )


def _charge_for_a_limit() -> None:
    substitute(outcomes, "build_unavailable_ending", lambda why: outcomes.build_failed_ending(why.message))


def _charge_for_each_lost_lease() -> None:
    substitute(returns, "FREE_LOST_LEASES_MAX", 0)


def _fail_for_free() -> None:
    def make_patch(original: Any) -> Any:
        return lambda reason: original(reason)._replace(outcome=AttemptOutcome.INTERRUPTED)

    wrap_attribute(outcomes, "build_failed_ending", make_patch)
    substitute(retries, "FREE_RETRIES_MAX", inf)


def _never_wake_blocked_tasks() -> None:
    def make_patch(original: Any) -> Any:
        def claimable(board: BoardSnapshot, workers: PresentWorkerPools | None) -> list[str]:
            names = original(board, workers)
            return [
                name
                for name in names
                if scheduler._get_unblock_merge_count(board.tasks[name]) <= scheduler.count_finished_tasks(board)
            ]

        return claimable

    wrap_attribute(scheduler, "list_claimable_tasks", make_patch)


# --- the merge queue --------------------------------------------------------------------------------------------------


def _always_return_async(owner: Any, name: str, result: object) -> Callable[[], None]:
    """Return a function that replaces an attribute with a coroutine function that always returns ``result``."""

    async def answer(*_: object, **__: object) -> object:
        return result

    return partial(wrap_attribute, owner, name, lambda _: answer)


def _change_queue_decision(
    change: Callable[[QueueDecision, Sequence[MergeCandidate], RecordedCheckResults], QueueDecision],
) -> Callable[[], None]:
    """Return a function that makes ``change`` alter each decision of the merge queue that has candidates."""

    def make_patch(original: Any) -> Any:
        def decide(candidates: Sequence[MergeCandidate], results: RecordedCheckResults, **how: Any) -> Any:
            decision = original(candidates, results, **how)
            return change(decision, candidates, results) if candidates else decision

        return decide

    return partial(wrap_attribute, queue_policy, "decide_queue_step", make_patch)


@_change_queue_decision
def _land_one_more(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], _: RecordedCheckResults
) -> QueueDecision:
    return (
        replace(decision, size=min(decision.size + 1, len(candidates)))
        if isinstance(decision, MergeBatch)
        else decision
    )


@_change_queue_decision
def _land_one_less(decision: QueueDecision, _: Sequence[MergeCandidate], __: RecordedCheckResults) -> QueueDecision:
    return replace(decision, size=max(decision.size - 1, 1)) if isinstance(decision, MergeBatch) else decision


@_change_queue_decision
def _land_on_an_older_check(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], _: RecordedCheckResults
) -> QueueDecision:
    passed = [each for each in candidates[0].checks if each.passed and each.tasks <= len(candidates)]
    return MergeBatch(passed[-1].tasks, passed[-1]) if passed and not isinstance(decision, MergeBatch) else decision


@_change_queue_decision
def _blame_the_neighbour(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], results: RecordedCheckResults
) -> QueueDecision:
    failures = results.list_failures_since_last_pass(candidates[1].tree) if candidates[1:] else []
    return BlameFirstCandidate(failures[-1]) if failures and decision == CheckBatch(1) else decision


@_change_queue_decision
def _blame_after_one_failure(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], results: RecordedCheckResults
) -> QueueDecision:
    failures = results.list_failures_since_last_pass(candidates[0].tree)
    return BlameFirstCandidate(failures[-1]) if failures and results.has_tree_passed(results.target) else decision


@_change_queue_decision
def _blame_without_a_passing_parent(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], results: RecordedCheckResults
) -> QueueDecision:
    failures = results.list_failures_since_last_pass(candidates[0].tree)
    if not failures or not isinstance(decision, CheckTargetAlone):
        return decision
    return BlameFirstCandidate(failures[-1]) if failures[1:] else CheckBatch(1)


@_change_queue_decision
def _never_bisect(
    decision: QueueDecision, candidates: Sequence[MergeCandidate], _: RecordedCheckResults
) -> QueueDecision:
    return CheckBatch(len(candidates)) if isinstance(decision, CheckBatch) else decision


def _name_the_latest_task() -> None:
    async def partner(
        _self: FailureExplainer, _snapshot: QueueSnapshot, _name: str, since: Sequence[HistoryCommit]
    ) -> HistoryCommit:
        return since[-1]

    substitute(FailureExplainer, "_bisect_for_breaking_commit", partner)


def _move_by_force() -> None:
    def make_patch(original: Any) -> Any:
        async def move(self: TargetBranchManager, snapshot: QueueSnapshot, seen: TargetBranchState, *more: str) -> Any:
            return await original(self, snapshot, await self.read(seen.rules), *more)

        return move

    wrap_attribute(TargetBranchManager, "move_target_branch", make_patch)


def _report_from_ancestry() -> None:
    async def report(self: MergeQueueDriver, snapshot: QueueSnapshot, seen: TargetBranchState) -> MergerPassOutcome:
        for name, task in snapshot.waiting.items():
            if await self._repository.has_ancestor(seen.tip, task.commit):
                await self._log.record_merge(name, task, seen.tip)
                return MergerPassOutcome.CHANGED
        return MergerPassOutcome.NOTHING

    substitute(MergeQueueDriver, "record_merges_found_on_target", report)


def _restore_by_force() -> None:
    def remedy(drift: BranchDrift, lost: Sequence[str]) -> BranchDriftRemedy:
        return BranchDriftRemedy.FAST_FORWARD if lost and drift is not BranchDrift.AHEAD else BranchDriftRemedy.RECORD

    substitute(keeper, "choose_drift_remedy", remedy)


# --- budgets and steering ---------------------------------------------------------------------------------------------


def _plant_both(one: Callable[[], None], other: Callable[[], None]) -> Callable[[], None]:
    """Return a function that plants two bugs, for a rule that both the statechart and the drivers enforce."""

    def plant() -> None:
        one()
        other()

    return plant


_ignore_holds = _always_return(supervision, "find_run_blocker", None)
_claim_while_paused = _plant_both(_without_guard("agents_unpaused"), _ignore_holds)
_claim_over_budget = _plant_both(_without_guard("budget_left"), _ignore_holds)
_submit_past_a_message = _plant_both(
    _without_guard("messages_read"), _always_return(Worker, "_needs_rerun_for_missed_message", False)
)


def _charge_heartbeats_again() -> None:
    def make_patch(original: Any) -> Any:
        def end_attempt(c: catalog.Context, *more: Any) -> Any:
            board = original(c, *more)
            task = board.entries[c.inputs.task]
            after = c._replace(regions=structs.replace(c.regions, tasks=board))
            return usage.store_task_with_added_usage(after, task, budgets.total_of(task.attempts[-1]), c.now_ms)

        return end_attempt

    wrap_attribute(attempts, "record_ended_attempt", make_patch)


def _forget_the_day() -> None:
    wrap_attribute(budgets, "with_use", lambda original: lambda *more: ProjectUsage(original(*more).total))


def _keep_messages_back() -> None:
    def make_patch(original: Any) -> Any:
        return lambda *more: None if isinstance(orders := original(*more), supervision.ForwardMessages) else orders

    wrap_attribute(supervision, "decide_attempt_action", make_patch)


def _charge_for_a_stop() -> None:
    wrap_attribute(
        supervision.StopRunOrder, "ending", lambda _: property(lambda stop: outcomes.build_failed_ending(stop.reason))
    )


# --- plan files and goals ---------------------------------------------------------------------------------------------


def _follow_a_torn_read() -> None:
    def make_patch(original: Any) -> Any:
        async def read(self: PlanSync, *more: object) -> Any:
            reading = await original(self, *more)
            self._latest_stamp = self.checkout.fingerprint_plan_files(self.paths)
            return reading

        return read

    wrap_attribute(PlanSync, "_load_plans", make_patch)


def _forget_stops_at_a_restart() -> None:
    def make_patch(original: Any) -> Any:
        async def start(self: PlanSync, *more: object) -> None:
            self._store_stopped_tasks(frozenset())
            await original(self, *more)

        return start

    wrap_attribute(PlanSync, "start", make_patch)


def _reword_begun_work() -> None:
    _without_guard("revisions_fit")()
    wrap_attribute(sync, "_UNSTARTED_STATES", lambda states: (*states, TaskState.CLAIMED))


def _accept_each_plan() -> None:
    def finish_task(original: Any, c: catalog.Context) -> Mapping[str, Any]:
        board = original(c)["tasks"]
        name = c.inputs.task
        task = board.entries[name]
        if submissions.PLAN_HOLD_REASON not in (task.holds or ()):
            return {"tasks": board}
        board = replace_tasks(board, [(name, structs.replace(task, state="ACCEPTED"))])
        return {"tasks": goals.add_planned_tasks(board, name, task.goal.proposal, c.now_ms, by_operator=False)}

    wrap_rule("finish_task", lambda original: partial(finish_task, original))


def _lose_a_proposed_task() -> None:
    wrap_attribute(goals, "convert_to_proposed_tasks", lambda original: lambda drafts: original(drafts[:1]))


def _keep_the_faults_back() -> None:
    def without_faults(original: Any, *given: object) -> Any:
        return original(**inspect.signature(original).bind(*given).arguments | {"faults": ()})

    wrap_attribute(planning_prompt, "build_planning_prompt", lambda original: partial(without_faults, original))


def _correct_for_ever() -> None:
    wrap_attribute(planning.PlanningAttempt, "failure_after_last_correction", lambda _: None)


def _review_failing_work() -> None:
    def make_patch(original: Any) -> Any:
        async def check(*given: object) -> object:
            return NOT_RUN_RESULT, (await original(*given))[1]

        return check

    wrap_attribute(examiner.SubmissionExaminer, "_check_base_and_work", make_patch)


def _repeat_beside_others() -> None:
    wrap_attribute(
        examiner.SubmissionExaminer,
        "_run_check_or_command",
        lambda original: lambda *given, **_: original(*given, alone=False),
    )


def _build_mutants(guarantee: Guarantee, *bugs: tuple[str, int, str, Callable[[], None]]) -> dict[str, Mutant]:
    """Return the mutants that break a guarantee.

    Each bug has a name, a seed that finds it, a description and a patch.
    """
    return {name: Mutant(what, plant, kind=guarantee, seed=seed) for name, seed, what, plant in bugs}


MUTANTS = {
    **_build_mutants(
        Guarantee.ONE_OWNER,
        ("claim-a-claimed-task", 0, "a task that has an owner can be claimed", _without_guard("task_ready")),
        ("ignore-a-lost-claim", 35, "an agent works on after its heartbeat was refused", _ignore_a_lost_claim),
    ),
    **_build_mutants(
        Guarantee.NOTHING_LOST,
        ("delete-what-is-not-saved", 177, "a workspace is deleted although saving failed", _delete_what_is_not_saved),
        ("save-only-finished-work", 18, "an agent that lost its task deletes its work", _save_only_finished_work),
    ),
    **_build_mutants(
        Guarantee.USERS_THINGS,
        (
            "let-links-out",
            920,
            "the gate passes a link out of the repository",
            _always_return(gate_rules, "_does_symlink_escape_checkout", False),
        ),
        (
            "replace-ignored-files",
            86,
            "the gate lets a link replace data/",
            _always_return(gate_rules, "_find_paths_overwriting_ignored_files", ()),
        ),
    ),
    **_build_mutants(
        Guarantee.INDEPENDENT_APPROVAL,
        ("let-earlier-authors-judge", 2085, "an earlier author may approve", _without_guard("judged_by_no_author")),
        ("approve-a-quotation", 12, "a reply that quotes APPROVED approves", _approve_a_quotation),
        ("forget-the-holds", 9, "a submission with a secret needs no person", _forget_the_holds),
    ),
    **_build_mutants(
        Guarantee.TESTED_FIRST,
        ("review-failing-work", 9, "work that fails its own check is submitted", _review_failing_work),
        (
            "keep-the-output-back",
            9,
            "the agent is not told why",
            _always_return(examiner, "_build_examination_failure", examiner.FailureCausedByWork("no")),
        ),
    ),
    **_build_mutants(
        Guarantee.CHECKED,
        ("land-one-more", 5665, "the task behind a batch that has passed lands with it", _land_one_more),
        ("land-one-less", 6625, "a batch that has passed lands without its last task", _land_one_less),
        ("land-on-an-older-check", 6625, "a batch lands on a check of other files or rules", _land_on_an_older_check),
        (
            "land-dropped-tasks",
            6922,
            "a move ignores the newest board",
            _always_return_async(MergerLog, "is_snapshot_current", True),
        ),
        (
            "take-in-unchecked",
            8317,
            "a user's commit is unchecked",
            _always_return_async(TargetBranchManager, "confirm_passed_or_run_check", True),
        ),
        ("report-from-ancestry", 6817, "whatever the target contains is reported as merged", _report_from_ancestry),
    ),
    **_build_mutants(
        Guarantee.MERGED_ONCE,
        (
            "overlook-a-merge",
            6625,
            "a merger does not find the merges on the target",
            _always_return(driver, "find_verified_merge_commit", None),
        ),
    ),
    **_build_mutants(
        Guarantee.TARGET_KEPT,
        ("move-by-force", 6313, "the target moves without compare-and-swap", _move_by_force),
        (
            "never-restore",
            2296,
            "the log follows a rewind",
            _always_return(keeper, "choose_drift_remedy", BranchDriftRemedy.RECORD),
        ),
        ("restore-by-force", 6847, "a restore drops foreign commits", _restore_by_force),
        (
            "merge-discarded-work",
            1012,
            "a submission brings it back",
            _always_return_async(BatchTester, "_find_discarded_tip", None),
        ),
    ),
    **_build_mutants(
        Guarantee.FAIR_TRIES,
        ("blame-the-neighbour", 5665, "bisection ends one step early", _blame_the_neighbour),
        ("blame-after-one-failure", 373, "a task that has failed is not checked again", _blame_after_one_failure),
        ("blame-without-a-passing-parent", 193, "the target is not checked alone", _blame_without_a_passing_parent),
        ("name-the-latest-task", 8458, "a task is said to fail with whatever was merged last", _name_the_latest_task),
        ("repeat-beside-others", 83, "a worker's failed check is not repeated alone", _repeat_beside_others),
        ("charge-for-a-limit", 18, "a usage limit is a failure", _charge_for_a_limit),
        ("charge-for-each-lost-lease", 0, "every lost lease is a failure", _charge_for_each_lost_lease),
        ("charge-for-a-stop", 56, "a pause or a spent budget is a failure", _charge_for_a_stop),
        (
            "charge-for-waiting",
            3,
            "giving up is always a failure",
            _always_return(scheduler, "can_other_tasks_unblock_task", False),
        ),
    ),
    **_build_mutants(
        Guarantee.PROGRESS,
        ("redo-refused-work", 6, "an agent runs again because its push was refused", pushes.redo_refused_work),
        ("never-bisect", 1033, "a batch that has failed is checked again whole", _never_bisect),
        ("fail-for-free", 1397, "a failure costs no try, and free retries have no bound", _fail_for_free),
        ("never-wake-blocked-tasks", 27, "a blocked task waits for merges that never come", _never_wake_blocked_tasks),
        (
            "never-blame-a-task",
            720,
            "a task that fails at once never stops",
            _always_return(AgentCommandAvailability, "is_error_caused_by_task", False),
        ),
    ),
    **_build_mutants(
        Guarantee.SEEN,
        ("ignore-what-was-seen", 0, "an action on an old view hits the present task", _without_guard(SUBJECT_GUARD)),
    ),
    **_build_mutants(
        Guarantee.PLAN_FOLLOWED,
        ("follow-a-torn-read", 41, "a plan that changes while it is read is followed", _follow_a_torn_read),
        ("forget-stops-at-a-restart", 51, "a task that the sync has stopped stays stuck", _forget_stops_at_a_restart),
        ("reword-begun-work", 41, "a task is reworded while an agent has it", _reword_begun_work),
        (
            "never-reopen",
            171,
            "an item that is open again stays dropped",
            _always_return(sync._PlanSyncDecisionBuilder, "_will_reopen_task", False),
        ),
    ),
    **_build_mutants(
        Guarantee.GOALS,
        ("accept-each-plan", 41, "a proposal needs no person", _accept_each_plan),
        ("lose-a-proposed-task", 41, "only a part of a plan is added", _lose_a_proposed_task),
        ("keep-the-faults-back", 41, "an agent is not told what to correct", _keep_the_faults_back),
        ("correct-for-ever", 21, "corrections have no bound", _correct_for_ever),
    ),
    **_build_mutants(
        Guarantee.STAYS_REMOVED,
        ("overlook-a-rewrite", 7, "a rewritten branch is merged like any other", history_bugs.overlook_a_rewrite),
        ("merge-with-ancestors", 7, "a submission brings the commits below it", history_bugs.merge_with_ancestors),
    ),
    **_build_mutants(
        Guarantee.APPLIED_ONCE,
        ("lose-carried-work", 7, "a rebuild leaves out the last task", history_bugs.lose_carried_work),
        ("overlook-copies", 23, "a squash or a cherry-pick takes nothing", history_bugs.overlook_copies),
    ),
    **_build_mutants(
        Guarantee.DELIVERED,
        ("hide-rework-in-a-merge", 28, "a rebase drops the rework unnoticed", forge_bugs.hide_rework_in_a_merge),
        ("trust-each-merge", 45, "nobody compares a merge with the delivery", forge_bugs.trust_each_merge),
        ("push-over-people", 47, "commits of people count as SWOOSH's", forge_bugs.push_over_people),
        ("rebuild-without-people", 47, "a rebuild drops their commits", forge_bugs.rebuild_without_later_commits),
    ),
    **_build_mutants(
        Guarantee.NO_RERUNS,
        ("rerun-for-each-rebuild", 28, "an agent does what a rebuild can", forge_bugs.rerun_for_each_rebuild),
        ("rerun-for-ever", 28, "each delivery sends the work back for free", forge_bugs.rerun_for_ever),
    ),
    **_build_mutants(
        Guarantee.FOLLOWS,
        ("stay-after-a-squash", 23, "a branch with copies of work is not followed", history_bugs.stay_after_a_squash),
    ),
    **_build_mutants(
        Guarantee.SECRETS_STAY,
        ("push-withheld-work", 6, "held work is pushed before anybody has allowed it", pushes.push_withheld_work),
    ),
    **_build_mutants(
        Guarantee.RULES_IN_FORCE,
        ("judge-only-at-submission", 50, "a merger ignores new rules", restriction_bugs.judge_only_at_submission),
        ("count-revoked-approvals", 25, "a revoked key still approves", restriction_bugs.count_revoked_approvals),
        (
            "count-revoked-permissions",
            25,
            "a revoked key still allows a push",
            restriction_bugs.count_revoked_permissions,
        ),
        ("keep-the-built-in-policy", 25, "the cluster's policy is ignored", restriction_bugs.keep_the_built_in_policy),
        ("push-in-a-quarantine", 42, "saved work is pushed in a quarantine", restriction_bugs.push_in_a_quarantine),
        ("flag-no-merge", 122, "an unapproved merge looks like any other", restriction_bugs.flag_no_merge),
        ("trust-outsiders", 25, "an outsider's task is trusted", restriction_bugs.trust_outsiders),
    ),
    **_build_mutants(
        Guarantee.VIEWS_AGREE,
        ("blame-the-reviewers", 6, "the status overlooks that a person must judge", wait_bugs.blame_the_reviewers),
        ("list-no-reviews", 6, "'Needs you' leaves out submissions", wait_bugs.list_no_reviews),
        ("measure-no-decisions", 6, "the metric leaves out a person's decisions", wait_bugs.measure_no_decisions),
    ),
    **_build_mutants(
        Guarantee.LABELS,
        (
            "ignore-labels",
            3,
            "a worker takes the tasks of other pools",
            _always_return(PresentWorkerPools, "may_pool_take_task", True),
        ),
    ),
    **_build_mutants(
        Guarantee.BUDGETS,
        ("miss-a-hold", 50, "programs run on in a hold", restriction_bugs.miss_a_hold),
        ("claim-while-paused", 8, "a pause does not keep agents from claiming", _claim_while_paused),
        ("claim-over-budget", 32, "a spent day does not keep agents from claiming", _claim_over_budget),
        ("review-regardless", 950, "reviewers ignore the pause and the day's budget", _ignore_holds),
        ("charge-heartbeats-again", 8, "an attempt's usage is added again at its end", _charge_heartbeats_again),
        ("forget-the-day", 2, "usage is added to no day", _forget_the_day),
        (
            "forget-the-last-usage",
            32,
            "a stopped attempt reports nothing",
            _always_return_async(TaskAttempt, "report_lost_claim", None),
        ),
        (
            "never-stop",
            50,
            "running programs ignore budgets and the pause",
            _always_return(supervision, "_decide_pause_or_budget_stop", None),
        ),
        (
            "report-usage-late",
            4118,
            "no heartbeat comes early",
            _always_return(supervision, "is_usage_report_due", False),
        ),
    ),
    **_build_mutants(
        Guarantee.STEERING,
        ("submit-past-a-message", 32, "an unread message gets no follow-up", _submit_past_a_message),
        ("keep-messages-back", 56, "no message goes to a running program", _keep_messages_back),
        (
            "allow-whatever-is-asked",
            176,
            "each answer is passed on as yes",
            _always_return(agent_requests, "map_answer_to_original_choice", "yes"),
        ),
        (
            "forget-the-comments",
            26,
            "prompts have no line comments",
            _always_return(prompts, "_find_last_rejection_with_comments", None),
        ),
        (
            "retry-at-once",
            26,
            "a retry does not wait for a save",
            _always_return(supervision, "must_wait_for_previous_agent_to_save", False),
        ),
    ),
}
