"""Plants bugs in the delivery of pull requests. The docstring of each function describes its bug."""

from dataclasses import replace
from typing import Any

from chaos.simulation.patching import substitute, wrap_attribute
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.branch import BranchCommit
from cluster.agents.pull_requests.policy.delivery import HumanCommitObstacle, MergeCompleteness, Plan
from cluster.agents.pull_requests.trials import PullBranchTrials
from cluster.agents.pull_requests.writer import PullCommitWriter


def hide_rework_in_a_merge() -> None:
    """Rework on top of people's commits is a merge commit, and nobody compares the result of a rebase with it."""

    def make_patch(original: Any) -> Any:
        async def deliver(
            self: PullCommitWriter, name: Any, result: Any, parent: str, message: str, *, sign: bool
        ) -> Any:
            commit = await original(self, name, result, parent, message, sign=sign)
            repository = self._repository
            is_on_top = any(
                each.id == parent for each in await repository.history(parent, without=[await _read_base_tip(self)])
            )
            return (
                await repository.write_merger_commit(result.tree, [parent, await _read_base_tip(self)], message)
                if is_on_top
                else commit
            )

        return deliver

    wrap_attribute(PullCommitWriter, "_write_submission_commit", make_patch)
    trust_each_merge()


async def _read_base_tip(writer: PullCommitWriter) -> str:
    return (await writer._repository.read_branch_tips("main"))["main"]


def trust_each_merge() -> None:
    """Whatever the forge has merged counts as the task's change."""
    substitute(delivery, "classify_merge_completeness", lambda *_, **__: MergeCompleteness.WHOLE)


def push_over_people() -> None:
    """Commits of people count as SWOOSH's own."""
    substitute(BranchCommit, "has_human_work", False)


def rebuild_without_later_commits() -> None:
    """A rebuild leaves out what people have added to a submission."""

    def make_patch(original: Any) -> Any:
        def plan(*arguments: Any, **more: Any) -> Any:
            found = original(*arguments, **more)
            return replace(found, later=()) if isinstance(found, Plan) else found

        return plan

    wrap_attribute(delivery, "plan_branch_update", make_patch)


def rerun_for_each_rebuild() -> None:
    """A request whose dependencies have changed goes back to an agent."""

    def make_patch(original: Any) -> Any:
        async def run(self: PullBranchTrials, snapshot: Any, target: Any, branch: Any, *more: Any, **how: Any) -> Any:
            if snapshot.waiting[branch.task].is_delivered:
                return HumanCommitObstacle(branch.tip or target.tip)
            return await original(self, snapshot, target, branch, *more, **how)

        return run

    wrap_attribute(PullBranchTrials, "trial_apply_submission", make_patch)


def rerun_for_ever() -> None:
    """Each delivery finds another conflict, so that no rerun costs a try."""

    def make_patch(_: Any) -> Any:
        async def run(self: PullBranchTrials, snapshot: Any, target: Any, branch: Any, *more: Any, **how: Any) -> Any:
            return HumanCommitObstacle(snapshot.waiting[branch.task].commit)

        return run

    wrap_attribute(PullBranchTrials, "trial_apply_submission", make_patch)
