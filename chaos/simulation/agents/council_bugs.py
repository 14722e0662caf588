"""Plants bugs in the rules and policies of a council on the board. Each of its six rules has at least one."""

from collections.abc import Callable
from typing import Any

from chaos.simulation.agents.council_checks import CouncilRule
from chaos.simulation.agents.issue_stops import STOP_RULE
from chaos.simulation.agents.wait_bugs import blame_the_reviewers
from chaos.simulation.agents.world import Guarantee
from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute, wrap_attribute, wrap_rule
from cluster.agents.policy.scheduling import members
from swoosh import board_council, catalog
from swoosh.board_council import BoardCouncil, ClaimObstacle
from swoosh.regions.board import verdicts
from swoosh.status import issue_stops


def _let_anybody_claim() -> None:
    wrap_rule("council_allows_claim", lambda _: lambda _c: catalog.passed("it was not looked at"))


def _ignore_the_work_window() -> None:
    def make_patch(original: Any) -> Any:
        return lambda *arguments: None if (found := original(*arguments)) is ClaimObstacle.WINDOW else found

    wrap_attribute(BoardCouncil, "find_claim_obstacle", make_patch)


def _accept_with_the_verdict() -> None:
    substitute(verdicts, "is_goal_being_planned", lambda _task: True)


def _accept_without_approvals() -> None:
    substitute(BoardCouncil, "count_missing_approvals", lambda *_arguments: 0)


def _refuse_results_outside_work() -> None:
    def make_patch(original: Any) -> Any:
        refusal = catalog.refused("results are taken only in WORK")
        return lambda c: original(c) if c.regions.execution.phase == "WORK" or c.inputs.proposal else refusal

    wrap_rule("proposal_fits", make_patch)


def _refuse_verdicts_outside_review() -> None:
    def make_patch(original: Any) -> Any:
        refusal = catalog.refused("verdicts are taken only in REVIEW")
        return lambda c: original(c) if c.regions.execution.phase == "REVIEW" or "operator" in c.roles else refusal

    wrap_rule("judge_seated", make_patch)


def _wait_for_stuck_tasks() -> None:
    substitute(board_council, "is_task_running", lambda task: task.state in ("CLAIMED", "STUCK"))
    substitute(BoardCouncil, "list_tasks_held_up_by_phase", lambda *_: [])


def _keep_the_old_plan() -> None:
    wrap_rule("members_replaced", lambda _: lambda _c: catalog.refused("only an operator can drop the plan"))


def _let_every_member_review() -> None:
    substitute(members, "_choose_reviewers", lambda council, task, _missing: council.list_remaining_reviewers(task))


def _ignore_stops() -> None:
    substitute(issue_stops, "read_stop", lambda _task: None)


_BUGS: tuple[tuple[str, str, int, str, Callable[[], None]], ...] = (
    ("let-anybody-claim", CouncilRule.GUARDS_DECIDE, 0, "a claim needs no seat", _let_anybody_claim),
    ("ignore-the-work-window", CouncilRule.GUARDS_DECIDE, 1, "a claim needs no window", _ignore_the_work_window),
    ("accept-with-the-verdict", CouncilRule.ONLY_IN_REVERB, 0, "an approval accepts at once", _accept_with_the_verdict),
    ("accept-unreviewed", Guarantee.INDEPENDENT_APPROVAL, 0, "REVERB needs no approvals", _accept_without_approvals),
    ("refuse-late-results", CouncilRule.WINDOWS_COST_NOTHING, 1, "results need WORK", _refuse_results_outside_work),
    (
        "refuse-early-verdicts",
        CouncilRule.WINDOWS_COST_NOTHING,
        0,
        "verdicts need REVIEW",
        _refuse_verdicts_outside_review,
    ),
    ("wait-for-stuck-tasks", CouncilRule.NOTHING_HOLDS_UP, 6, "WORK waits for a person", _wait_for_stuck_tasks),
    ("keep-the-old-plan", CouncilRule.CHANGES_LOSE_NOTHING, 2, "a replacement needs an operator", _keep_the_old_plan),
    ("let-every-member-review", CouncilRule.NO_MORE_RUNS, 0, "members take no turns", _let_every_member_review),
    ("ignore-stops", STOP_RULE, 0, "agents go on for a stopped issue", _ignore_stops),
    (
        "blame-the-members",
        Guarantee.VIEWS_AGREE,
        0,
        "the status overlooks that a person must judge",
        blame_the_reviewers,
    ),
)
MUTANTS = {name: Mutant(what, plant, kind=kind, seed=seed) for name, kind, seed, what, plant in _BUGS}
