"""Checks the guarantees of the merge queue.

The checks run at every move of the target branch, after every log entry, and when all mergers are idle. They compare
what mergers do with the checks that really ran and with the files of commits, never with a merger's own records.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise

from chaos.simulation.agents.defects import find_defects, format_clashing_line
from chaos.simulation.agents.git import Tree
from chaos.simulation.agents.merge_repository import MERGER
from chaos.simulation.agents.world import TARGET, Guarantee, World
from cluster.agents.receipts.audit import MERGER_EMAIL, AuditedHistory, AuditRequirements, audit_history
from cluster.agents.receipts.format import RawCommit
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, TaskState

BATCH = "batch of 8 or more"
BISECTION = "bisection of 4 or more levels"
LARGE, DEEP = 8, 4
"""A batch counts from LARGE tasks on. A bisection counts if its culprit was checked in batches of DEEP sizes."""
CALLS_MAX = 2_000
"""A merger may call git this often within a minute in which the log does not change."""


class MergeChecks:
    """Checks the mergers of one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._objects = world.objects
        self._report_violation = report_violation
        self._accepted: dict[str, tuple[float, int, int]] = {}
        """Holds when each submission was accepted, and the lengths of ``World.boards`` and ``World.tips`` at that time.
        """
        self._batch_ends: dict[str, str] = {}
        """Maps each merge of a submission to the last commit of the batch that brought it onto the target branch."""
        self._raced: set[str] = set()
        """Holds the discarded commits that a merger has brought back, because it had decided so before the reset."""
        self._calls: Counter[str] = Counter()
        self._calls_counted = (0, 0)
        self.on_moved: list[Callable[[str, str, str], None]] = []
        """These functions also check each move. They get the merger's name, the old commit and the new commit."""
        self.counts: Counter[str] = Counter()
        """Counts the situations that the run has tested."""

    # --- moves of the target ------------------------------------------------------------------------------------------

    def on_move(self, merger: str, old: str, new: str, entries_known: int) -> None:
        """Check a merger's move of the target branch.

        The move must respect the first ``entries_known`` log entries. It may race with later entries, because git and
        the log cannot change in one atomic step.
        """
        world = self._world
        objects = self._objects
        boards = world.boards[entries_known - 1 :]
        had = objects.find_reachable(*filter(None, [old]))
        follows_reset = any(new == each.commit for each in world.resets)
        rebuilds = new in world.rebuilds
        restores = new in world.tips and objects.has_ancestor(new, old)
        if old:
            is_exempt = follows_reset or restores or objects.commits[new].tree == objects.commits[old].tree
            is_exempt |= rebuilds and any(objects.commits[new].tree == objects.commits[x].tree for x in world.tips)
        else:
            is_exempt = new in world.base_tips
        if not is_exempt and not any(self._has_passed(new, board.rules.check_hash) for board in boards):
            self._report_violation(
                Guarantee.CHECKED, f"{merger} has moved the target to {new}, whose tree has not passed"
            )
        if not (follows_reset or rebuilds) and (lost := had - objects.find_reachable(new, *world.base_tips)):
            self._report_violation(
                Guarantee.TARGET_KEPT, f"{merger} has dropped {self._format_subjects(lost)} from the target"
            )
        for reset in world.resets:
            back = (objects.find_reachable(new) - had) & reset.discarded - self._raced
            if reset.entries > entries_known:
                self._raced |= back
            elif back:
                self._report_violation(
                    Guarantee.TARGET_KEPT, f"{merger} has brought back the discarded {self._format_subjects(back)}"
                )
        if old:
            self._on_new_merges(merger, new, boards)
        for listener in self.on_moved:
            listener(merger, old, new)
        self.counts["restored"] += restores
        world.on_new_tip()

    def _on_new_merges(self, merger: str, tip: str, boards: Sequence[BoardSnapshot]) -> None:
        world = self._world
        objects = self._objects
        line = list(objects.list_first_parents(tip))
        merges = {commit: each for commit in line if (each := self._find_merged_submission(commit))}
        copies = objects.find_reachable(*world.rebuilds, *world.base_tips) | world.filtered
        new = [each for commit, each in merges.items() if commit not in self._batch_ends and commit not in copies]
        self._batch_ends = dict.fromkeys(merges, tip) | self._batch_ends
        # What is left of a batch that a person has cut is unchecked, and may be merged again. That holds also
        # once the rest has been restored, as a second parent.
        whole = [each for commit, each in merges.items() if self._batch_ends[commit] in line]
        for submission in new:
            name = self._world.submissions[submission]
            tasks = (board.tasks[name] for board in boards if name in board.tasks)
            if not any((task.state, task.commit) == (TaskState.ACCEPTED, submission) for task in tasks):
                self._report_violation(
                    Guarantee.CHECKED, f"{merger} has merged a submission for {name} that is not accepted"
                )
            if whole.count(submission) > 1:
                self._report_violation(Guarantee.MERGED_ONCE, f"{merger} has merged one submission for {name} twice")
        self.counts[BATCH] += len(new) >= LARGE

    def _find_merged_submission(self, commit: str) -> str | None:
        """Return the submission that a merger has merged or rebased with this commit, or None."""
        made = self._objects.commits[commit]
        is_merge = made.author == MERGER and made.message.startswith("Merge task ")
        return self._objects.get_original(made.parents[-1]) if is_merge else None

    def _find_work_in(self, tip: str) -> set[str]:
        return self._objects.with_originals(self._objects.find_reachable(tip))

    def _with_submission(self, tip: str, submission: str) -> tuple[Tree, tuple[str, ...]]:
        """Return the files and the conflicts after adding only a submission's own change to ``tip``."""
        objects = self._objects
        return (
            objects.merge_commits
            if objects.has_ancestor(tip, objects.get_first_parent(submission))
            else objects.apply_change
        )(tip, submission)

    def _has_passed(self, commit: str, rules: str | None = None) -> bool:
        tree = self._objects.commits[commit].tree
        return any(run.passed and run.tree == tree and rules in (None, run.rules) for run in self._world.check_runs)

    def _format_subjects(self, commits: set[str]) -> str:
        subjects = (self._objects.commits[each].message.partition("\n")[0] for each in sorted(commits))
        return ", ".join(f"'{subject}'" for subject in subjects)

    # --- entries of the log -------------------------------------------------------------------------------------------

    def on_entry(self, before: BoardSnapshot) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        world = self._world
        for name, new in world.board.tasks.items():
            old = before.tasks.get(name, new)
            if new.state == old.state or new.goal or (new.is_finished and not new.commit):
                continue
            if new.state == TaskState.ACCEPTED:
                world.submissions[new.commit] = name
                self._accepted[new.commit] = world.now, len(world.boards), len(world.tips)
            elif new.state == TaskState.MERGED:
                self._on_merged(name, new)
            elif old.state == TaskState.ACCEPTED and new.failures > old.failures:
                self._on_blame(name, old)
                if new.fails_with and new.fails_with != old.fails_with:
                    self._on_partner(name, old, new.fails_with[-1])

    def _on_merged(self, name: str, task: BoardTask) -> None:
        objects = self._objects
        on_target = self._objects.find_reachable(*self._world.tips)
        if task.merged not in on_target or task.commit not in self._find_work_in(task.merged):
            self._report_violation(
                Guarantee.CHECKED, f"{name} is MERGED in {task.merged}, which has not put it on the target"
            )
        elif not any(objects.has_ancestor(each, task.merged) and self._has_passed(each) for each in on_target):
            self._report_violation(
                Guarantee.CHECKED, f"{name} is MERGED, but no checked commit of the target contains it"
            )

    def _on_blame(self, name: str, task: BoardTask) -> None:
        runs = [
            run for run in self._world.check_runs if name in run.tasks and run.ended > self._accepted[task.commit][0]
        ]
        self.counts["blamed"] += 1
        self.counts[BISECTION] += len({len(run.tasks) for run in runs}) >= DEEP
        if any(self._list_new_defects(task)):
            return
        # If one incident fails a tree, the target passes, and another one fails it again, it looks like a bad task.
        if len({run.incident for run in runs if run.incident}) < 2:
            self._report_violation(Guarantee.FAIR_TRIES, f"{name} has lost a try, but its submission breaks nothing")

    def _on_partner(self, name: str, task: BoardTask, partner: str) -> None:
        self.counts["partner named"] += 1
        since = self._accepted[task.commit][0]
        is_disturbed = any(run.incident and run.ended > since for run in self._world.check_runs)
        if not is_disturbed and not any(
            format_clashing_line(name, partner) in found for found in self._list_new_defects(task)
        ):
            self._report_violation(
                Guarantee.FAIR_TRIES, f"{name} is said to fail together with {partner}, but it does not"
            )

    def _list_new_defects(self, task: BoardTask) -> Iterator[set[str]]:
        """Yield the defects that a submission adds, for each target commit and each check since it was accepted.

        If the task names no base, commits that a person has rewound look like the task's own, and count too.
        """
        world = self._world
        objects = self._objects
        submission = task.commit
        _, boards, tips = self._accepted[submission]
        for rules in {board.rules.check: board.rules for board in world.boards[boards - 1 :]}.values():
            for tip in world.tips[max(0, tips - 1) :]:
                known = find_defects(objects.read_files(tip), rules)
                yield find_defects(self._with_submission(tip, submission)[0], rules) - known
                if not task.base:
                    yield find_defects(objects.merge_commits(tip, submission)[0], rules) - known

    # --- progress -----------------------------------------------------------------------------------------------------

    def on_call(self, merger: str) -> None:
        """Check that a merger does not call git in an endless loop."""
        period = int(self._world.now / 60), len(self._world.boards)
        if period != self._calls_counted:
            self._calls = Counter()
            self._calls_counted = period
        self._calls[merger] += 1
        if self._calls[merger] > CALLS_MAX:
            self._report_violation(Guarantee.PROGRESS, f"{merger} calls git again and again, and nothing comes of it")

    def is_settled(self) -> bool:
        """Return whether mergers have nothing left to do, or nothing that they could do without a person."""
        world = self._world
        is_recorded = world.branches.get(TARGET) == world.queue.commit and not world.queue.resetting
        if not is_recorded:
            return self.cannot_be_restored()
        return not world.tasks_awaiting_merge or self.cannot_be_fixed()

    def cannot_be_restored(self) -> bool:
        """Return whether the target branch has lost merged work, and has new commits that conflict or fail with it."""
        world = self._world
        objects = self._objects
        tip = world.branches.get(TARGET)
        recorded = world.queue.commit
        if not tip or not recorded or objects.has_ancestor(tip, recorded) or objects.has_ancestor(recorded, tip):
            return False
        has_lost_work = any(
            map(self._find_merged_submission, objects.find_reachable(recorded) - objects.find_reachable(tip))
        )
        return has_lost_work and not self._is_clean_and_passing(*objects.merge_commits(tip, recorded))

    def cannot_be_fixed(self) -> bool:
        """Return whether the target branch fails the check, and no accepted submission fixes that."""
        world = self._world
        board = self._world.board
        tip = world.branches.get(TARGET)
        if not tip or not find_defects(self._objects.read_files(tip), board.rules):
            return False
        return not any(
            self._is_clean_and_passing(*self._with_submission(tip, board.tasks[name].commit))
            for name in world.tasks_awaiting_merge
        )

    def _is_clean_and_passing(self, files: Tree, conflicts: Sequence[str]) -> bool:
        return not conflicts and not find_defects(files, self._world.board.rules)

    # --- the end ------------------------------------------------------------------------------------------------------

    def check_final_state(self) -> None:
        """Check that the target branch has all merged work and people's remaining commits, and no discarded work."""
        world = self._world
        objects = self._objects
        tip = world.branches[TARGET]
        on_target = self._find_work_in(tip)
        for name in world.board.in_state(TaskState.MERGED):
            task = world.board.tasks[name]
            if task.commit not in on_target | world.deleted and not task.taken:  # see HistoryChecks for taken work
                self._report_violation(Guarantee.TARGET_KEPT, f"{name} is MERGED, but the target lacks it")
        merges = {each for each in world.foreign if world.rebuilds and objects.commits[each].parents[1:]}
        if lost := world.foreign - on_target - merges:  # a rebuild keeps what a merge has brought, but not the merge
            self._report_violation(
                Guarantee.TARGET_KEPT, f"the target has lost the foreign {self._format_subjects(lost)}"
            )
        discarded = {commit for each in world.resets for commit in each.discarded} - self._raced
        if back := objects.find_reachable(tip) & discarded:
            self._report_violation(Guarantee.TARGET_KEPT, f"the target has the discarded {self._format_subjects(back)}")
        for name in world.board.in_state(TaskState.DROPPED):
            submission = world.board.tasks[name].commit
            if submission in discarded and objects.read_files(tip).get(name, "") == objects.read_files(submission).get(
                name
            ):
                self._report_violation(
                    Guarantee.TARGET_KEPT, f"other work has brought back the discarded file of {name}"
                )

    def check_audit(self) -> None:
        """Check that an audit which trusts only the admin and the user accepts the target, and proves each task's
        check.
        """
        world = self._world
        objects = self._objects
        tip = world.branches[TARGET]
        if not world.filtered.isdisjoint(objects.find_reachable(tip)):
            return  # a copy of a receipt is verified by the id of its change, which takes real git
        commits = {
            name: self._build_raw_commit(name)
            for name in reversed(objects.sort_oldest_first(objects.find_reachable(tip)))
        }
        trust = dict.fromkeys(world.context.client_keys[role].principal for role in ("admin", "operator"))
        found = audit_history(AuditedHistory([tip], commits), trust, AuditRequirements())
        for fault in found.faults:
            self._report_violation(
                Guarantee.CHECKED, f"the audit rejects {self._format_subjects({fault.commit})}: {fault.reason}"
            )
        proven = {each.commit for each in found.merges if each.checked_at and self._has_passed(each.checked_at)}
        self.counts["receipt verified"] += len(found.merges)
        is_cut = any(not objects.has_ancestor(later, earlier) for earlier, later in pairwise(world.tips))
        for name in [] if is_cut else world.board.in_state(TaskState.MERGED):  # a rewind may cut a batch
            if world.board.tasks[name].merged not in proven:
                self._report_violation(Guarantee.CHECKED, f"the audit finds no checked commit for {name}")

    def _build_raw_commit(self, name: str) -> RawCommit:
        commit = self._objects.commits[name]
        email = MERGER_EMAIL if commit.author == MERGER else f"{commit.author}@example.org"
        return RawCommit(name, commit.tree, commit.parents, email, commit.message.encode())
