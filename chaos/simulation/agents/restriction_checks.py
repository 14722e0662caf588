"""Checks each merge and each push against the protected paths, the policy, the keys and the hold that were in force.

Git and the log cannot change in one atomic step. So an action is correct if the rules have allowed it at some moment
since its driver could last read them. The checks read the files themselves, and use neither a task's approval
requirements nor the product's rules.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from functools import partial

from chaos.simulation.agents.git import list_added_lines, list_changed_paths, split_lines
from chaos.simulation.agents.repository import format_own_branch
from chaos.simulation.agents.world import OWN_SECRET, WORKFLOWS, Guarantee, ProgramRun, RulesInForce, World
from swoosh.client.tasks import BoardSnapshot
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import BoardTask, ProjectHold, TaskState

RACE_SECONDS = 2.0
"""A change of the rules may come too late for a push or a record that follows it within this time."""
RESPONSE_SECONDS = 0.05
"""Each push asks about a quarantine itself, so a quarantine can be too late only while the response is on its way."""
HELD_AGAIN = "accepted work that was held again"
STOPPED_BY_HOLD = "program stopped by a hold"
FLAGGED = "merge that was flagged"
UNTRUSTED = "run for an outsider's task"


class RestrictionChecks:
    """Checks the restrictions of one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._objects = world.objects
        self._report_violation = report_violation
        self._approvers: dict[str, set[str]] = defaultdict(set)
        self._allowers: dict[str, set[str]] = defaultdict(set)
        """These record who has ever approved each submission, and who has allowed its push."""
        self._outside: set[str] = set()
        self._pushed: set[str] = set()
        self.counts: Counter[str] = Counter()
        if world.has_restrictions:
            world.on_run.append(self._on_run)
            world.on_push = self._on_push
            world.on_merger_move = self._on_merger_move

    def on_entry(self, before: BoardSnapshot) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        world = self._world
        if world.board.hold and not before.hold:  # SteeringChecks checks that the programs stop
            self.counts[STOPPED_BY_HOLD] += sum(run.is_running for run in world.runs)
        for name, task in world.board.tasks.items() if world.has_restrictions else ():
            old = before.tasks.get(name, task)
            self._outside |= {name} if task.outside else set()
            self._approvers[task.commit] |= {by for by, each in task.verdicts.items() if each.verdict == APPROVE}
            if task.unpushed and task.unpushed.allowed_by:
                self._allowers[task.commit].add(task.unpushed.allowed_by)
            if (old.state, task.state) == (TaskState.ACCEPTED, TaskState.DONE):
                self._on_held_again(name, task)
            if task.state == TaskState.MERGED != old.state:
                self._on_merge_recorded(name, task)

    def _on_held_again(self, name: str, task: BoardTask) -> None:
        self.counts[HELD_AGAIN] += 1
        rules = self._world.in_force
        if not (self._explain_need_for_person(task.commit, rules) or self._approvers[task.commit] & rules.revoked):
            self._report_violation(
                Guarantee.RULES_IN_FORCE, f"{name} is held again, although no rule and no key is against it"
            )

    def _on_merge_recorded(self, name: str, task: BoardTask) -> None:
        self.counts[FLAGGED] += bool(task.unapproved)
        if not task.unapproved:
            self._check_was_allowed(
                f"the merge of {name} is not flagged", lambda x: self._explain_merge_ban(task.commit, x)
            )

    def _on_run(self, run: ProgramRun) -> None:
        self.counts[UNTRUSTED] += run.is_untrusted
        if run.task in self._outside and not run.is_untrusted:
            self._report_violation(
                Guarantee.RULES_IN_FORCE, f"{run.agent} is trusted with {run.task}, which an outsider wrote"
            )

    def _on_merger_move(self, branch: str, old: str, new: str, since: float) -> None:
        """Check a merger's push or merge. ``since`` is the time when the merger's previous call to git ended."""
        world = self._world
        history = self._objects.find_reachable
        self._check_was_allowed(f"a merger has pushed {branch}", _explain_quarantine, world.now - RESPONSE_SECONDS)
        added = self._objects.with_originals(history(new) - history(*filter(None, [old])))
        for name, task in world.board.tasks.items():
            explain = partial(self._explain_merge_ban, task.commit)
            if branch == format_own_branch(name):
                self._check_was_allowed(f"{name} is pushed to its pull request", explain)
            elif task.commit in added and not world.board.rules.delivery:
                self._check_was_allowed(f"{name} is merged", explain, since)

    def _on_push(self, commit: str) -> None:
        act = f"an agent's machine has pushed {commit[:8]}"
        self._check_was_allowed(act, _explain_quarantine, self._world.now - RESPONSE_SECONDS)
        self._check_was_allowed(act, partial(self._explain_push_ban, commit))
        self._pushed |= self._objects.find_reachable(commit)

    def _check_was_allowed(
        self, act: str, explain_ban: Callable[[RulesInForce], str | None], since: float | None = None
    ) -> None:
        since = self._world.now - RACE_SECONDS if since is None else since
        if all(bans := [explain_ban(each) for each in self._world.list_in_force_since(since)]):
            self._report_violation(Guarantee.RULES_IN_FORCE, f"{act}, although {bans[-1]}")

    def _explain_merge_ban(self, submission: str, rules: RulesInForce) -> str | None:
        valid = self._approvers[submission] - rules.revoked
        if valid & self._world.operators:
            return None
        if len(valid) < self._world.board.rules.approvals:
            return "its approver is revoked"
        return self._explain_need_for_person(submission, rules)

    def _explain_need_for_person(self, submission: str, rules: RulesInForce) -> str | None:
        old, new = (
            self._objects.read_files(self._objects.get_first_parent(submission)),
            self._objects.read_files(submission),
        )
        for path in list_changed_paths(old, new):
            if path.startswith(rules.protected):
                return f"no person's approval covers the protected {path}"
            if rules.has_own_policy and OWN_SECRET in list_added_lines(old.get(path), new.get(path)):
                return f"no person's approval covers the secret in {path}"
        return None

    def _explain_push_ban(self, commit: str, rules: RulesInForce) -> str | None:
        is_allowed = ((self._allowers[commit] | self._approvers[commit]) - rules.revoked) & self._world.operators
        new = self._list_forbidden(self._objects.find_reachable(commit), rules) - self._list_forbidden(
            self._pushed, rules
        )
        return f"nobody has allowed {min(new)}" if new and not is_allowed else None

    def _list_forbidden(self, commits: Iterable[str], rules: RulesInForce) -> set[str]:
        """Return the files with the secret, and the versions of workflows."""
        files = [item for commit in commits for item in self._objects.read_files(commit).items()]
        secrets = {path for path, content in files if rules.has_own_policy and OWN_SECRET in split_lines(content)}
        return secrets | {f"{path}: {text!r}" for path, text in files if path.startswith(WORKFLOWS)}


def _explain_quarantine(rules: RulesInForce) -> str | None:
    return "the project is quarantined" if rules.hold is ProjectHold.QUARANTINED else None
