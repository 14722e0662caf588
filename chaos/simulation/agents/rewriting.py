"""Simulates a user who takes the agents' work in every way that git has, rewrites their branch, and answers mergers.

The method `_do_squash` performs a step `do: use_git, how: squash`, and so on. A command that conflicts is aborted.
"""

from collections import Counter
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from itertools import count
from typing import NoReturn

from chaos.simulation.agents.git import CHANGELOG, Tree, append_lines, list_changed_paths, merge_trees
from chaos.simulation.agents.history_checks import HistoryChecks
from chaos.simulation.agents.merge_repository import PERSON, FakeMergeRepository
from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.world import BASE, PROJECT, TARGET, World, derive_key
from cluster.agents.following.rebuild_request import request_target_rebuild
from cluster.git.errors import RepositoryError
from swoosh.client import Board, Unavailable
from swoosh.state import RebuildChoice
from swoosh.status.problem_codes import ProblemCode

OWNER = "owner"
"""The user runs `swoosh target rebuild` with the key of this name."""
WAYS_TO_TAKE = ("merge", "squash", "squash_and_edit", "rebase", "cherry_pick")
WAYS_TO_REWRITE = ("amend", "reset", "drop", "purge", "purge_everywhere")
WAYS = ("commit", "correct", *WAYS_TO_TAKE, *WAYS_TO_REWRITE)
_MINE = "mine-"


class Rewriter:
    """Runs the user's git commands. ``counts`` counts those that have changed the user's branch."""

    def __init__(self, world: World, nodes: Nodes, checks: HistoryChecks) -> None:
        self._world = world
        self._objects = world.objects
        self._nodes = nodes
        self._checks = checks
        self._files = count(1)
        self._draws = count()
        self.counts: Counter[str] = Counter()

    def use_git(self, how: str) -> None:
        """Change the base branch in one of the ``WAYS``. As the manual says, an outdated target is not taken whole."""
        world = self._world
        old = self._world.branches[BASE]
        if how in WAYS_TO_TAKE and (TARGET not in world.branches or self._checks.is_target_outdated()):
            return
        new: str | None = getattr(self, f"_do_{how}")(old)
        if new and new != old:
            self.counts[f"user: {how}"] += 1
            world.log_event(
                "user", f"{how}: {BASE} goes from {old[:8]} to {new[:8]}, with {list(self._objects.read_files(new))}"
            )
            world.move_base(new)
            self._checks.on_base_moved(old, new)
            if how.startswith("purge"):
                del world.reflog[:-1]

    async def answer_rebuild_question(self) -> None:
        """Answer a merger's question with the real `swoosh target rebuild`. It refuses some of the choices."""
        world = self._world
        if (need := self._checks.find_blocking_problem()) is None:
            return
        choices: list[RebuildChoice | None] = [self._pick_one([*RebuildChoice, RebuildChoice.KEEP]), RebuildChoice.REDO]
        board = Board(self._nodes.create_client(f"{OWNER}/{next(self._draws)}", derive_key(OWNER)), PROJECT)
        repository = FakeMergeRepository(world.clones[0], lambda _: nullcontext(), _no_check)
        for choice in [None, *choices] if need is ProblemCode.BASE_REWRITTEN else [*choices, None]:
            with suppress(ValueError, RepositoryError, Unavailable):
                await request_target_rebuild(board, repository, choice)
                return

    # --- ordinary commits ---------------------------------------------------------------------------------------------

    def _do_commit(self, tip: str) -> str:
        return self._write_commit(self._with_new_file(self._objects.read_files(tip)), [tip])

    def _do_correct(self, tip: str) -> str | None:
        files = self._objects.read_files(tip)
        taken = [path for path in files if path in self._world.board.tasks]
        return self._write_commit(self._correct_task_file(files, self._pick_one(taken)), [tip]) if taken else None

    # --- taking work --------------------------------------------------------------------------------------------------

    def _do_merge(self, tip: str) -> str | None:
        objects = self._objects
        target = self._world.branches[TARGET]
        if objects.has_ancestor(tip, target) or objects.has_ancestor(target, tip):
            return None if objects.has_ancestor(tip, target) else target
        files = self._merge_target_into(tip)
        return self._write_commit(files, [tip, target]) if files else None

    def _do_squash(self, tip: str) -> str | None:
        files = self._merge_target_into(tip)
        return self._write_commit(files, [tip]) if files and files != self._objects.read_files(tip) else None

    def _do_squash_and_edit(self, tip: str) -> str | None:
        old = self._objects.read_files(tip)
        files = self._merge_target_into(tip)
        taken = [path for path in list_changed_paths(old, files or old) if path in self._world.board.tasks]
        return (
            self._write_commit(self._correct_task_file(files, self._pick_one(taken)), [tip])
            if files and taken
            else None
        )

    def _do_rebase(self, tip: str) -> str | None:
        return self._replay_commits(tip, self._list_untaken_commits(tip))

    def _do_cherry_pick(self, tip: str) -> str | None:
        return (
            self._replay_commits(tip, [self._pick_one(offered)])
            if (offered := self._list_untaken_commits(tip))
            else None
        )

    def _merge_target_into(self, tip: str) -> Tree | None:
        files, conflicts = self._objects.merge_commits(tip, self._world.branches[TARGET])
        return None if conflicts else files

    def _list_untaken_commits(self, tip: str) -> list[str]:
        """Return the commits with work that the user's branch has never had."""
        commits = self._list_commits_between(tip, self._world.branches[TARGET])
        return [each for each in commits if self._objects.commits[each].author != PERSON and self._checks.is_new(each)]

    # --- rewriting ----------------------------------------------------------------------------------------------------

    def _do_amend(self, tip: str) -> str:
        objects = self._objects
        parents = self._objects.commits[tip].parents
        before = objects.read_files(parents[0]) if parents else {}
        files = {path: text for path, text in objects.read_files(tip).items() if path in before or _MINE not in path}
        return self._write_commit(self._with_new_file(files), parents, objects.commits[tip].message)

    def _do_reset(self, tip: str) -> str:
        return self._pick_one(self._objects.list_first_parents(tip)[-4:])

    def _do_drop(self, tip: str) -> str | None:
        if not (commits := self._objects.list_first_parents(tip)[1:]):
            return None
        dropped = self._pick_one(commits)
        return self._replay_commits(self._objects.get_first_parent(dropped), self._list_commits_between(dropped, tip))

    def _do_purge(self, tip: str) -> str | None:
        return self._rewrite_without_one_file(tip).get(tip)

    def _do_purge_everywhere(self, tip: str) -> str | None:
        world = self._world
        if not (target := world.branches.get(TARGET)):
            return None
        copies = self._rewrite_without_one_file(tip, target)
        if copies.get(target, target) != target:
            world.branches[TARGET] = copies[target]
            world.on_new_tip()
        return copies.get(tip)

    def _rewrite_without_one_file(self, tip: str, *others: str) -> dict[str, str]:
        """Remove one of the user's files from history, as `git filter-branch` does. Return the copy of each commit."""
        objects = self._objects
        copies = dict[str, str]()
        if not (mine := [path for path in objects.read_files(tip) if _MINE in path]):
            return copies
        secret = self._pick_one(mine)
        for name in objects.sort_oldest_first(objects.find_reachable(tip, *others)):
            old = objects.commits[name]
            files = {path: text for path, text in objects.read_files(name).items() if path != secret}
            parents = tuple(copies[each] for each in old.parents)
            if (files, parents) == (objects.read_files(name), old.parents):
                copies[name] = name
            else:
                copies[name] = objects.write_commit(files, parents, old.author, old.message, dated=True)
                objects.originals[copies[name]] = objects.get_original(name)
                self._world.filtered.add(copies[name])
        return copies

    # --- shared -------------------------------------------------------------------------------------------------------

    def _list_commits_between(self, old: str, new: str) -> list[str]:
        """Return the commits that `git rebase` would apply, in the order in which they were made."""
        objects = self._objects
        commits = objects.find_reachable(new) - objects.find_reachable(old)
        return [name for name, each in objects.commits.items() if name in commits and len(each.parents) == 1]

    def _replay_commits(self, tip: str, commits: Sequence[str]) -> str | None:
        objects = self._objects
        for each in commits:
            ours = objects.read_files(tip)
            files, conflicts = merge_trees(
                objects.read_files(objects.get_first_parent(each)), ours, objects.read_files(each), by_entry=True
            )
            if conflicts:
                return None
            if files != ours:
                tip = self._write_commit(files, [tip], objects.commits[each].message)
        return tip

    def _with_new_file(self, files: Tree) -> Tree:
        name = f"{_MINE}{next(self._files)}"
        more = (
            {CHANGELOG: append_lines(files[CHANGELOG], f"{name} is new")}
            if self._pick_one([False, False, True])
            else {}
        )
        return {**files, name: f"{name}\n", **more}

    def _correct_task_file(self, files: Tree, path: str) -> Tree:
        """Return the files after the user has deleted a task's file, or has rewritten it."""
        others = {name: text for name, text in files.items() if name != path}
        return self._pick_one([others, {**others, path: f"correction {next(self._files)}\n"}])

    def _write_commit(self, files: Tree, parents: Sequence[str], message: str = "Go on") -> str:
        return self._objects.write_commit(files, parents, PERSON, message, dated=True)

    def _pick_one[T](self, among: Sequence[T]) -> T:
        return self._world.context.rng.pick_one(among, "user's choice", next(self._draws))


def _no_check(*_: object) -> NoReturn:
    raise AssertionError("`swoosh target rebuild` runs no check")
