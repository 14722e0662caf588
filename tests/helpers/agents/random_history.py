"""Random stories with real git: a user takes work and rewrites their branch, between attempts, merges and restarts.

A step `squash` is the method `_squash`. A git command that meets a conflict is aborted.
"""

import random
from collections import Counter
from contextlib import suppress
from inspect import iscoroutinefunction
from itertools import count

from chaos.simulation.agents.expectations import Expectations, Line, Tip
from chaos.simulation.agents.world import Guarantee
from chaos.workload.merges import take_merged_work
from cluster.agents.following.driver import NOT_FOLLOWED_WARNINGS
from cluster.agents.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.take.taker import TakeOptions
from cluster.local_cluster.home import find_repository_home
from swoosh.state import RebuildChoice
from swoosh.status.problem_codes import ProblemCode
from tests.helpers.agents.merging import sure
from tests.helpers.agents.rewriting import Rewriting
from tests.helpers.agents.worker_world import Killed

TAKING = ("merge", "squash", "squash_and_edit", "rebase", "cherry_pick", "swoosh_take")
REWRITING = ("amend", "reset", "drop", "purge")
_OF_USER = ("commit", "correct", *TAKING, *REWRITING)
_OF_SWOOSH = {"begin": 3, "finish": 3, "work": 5, "follow": 8, "restart": 1, "kill": 2}
CHANGELOG = "NEWS"
SHARED = "shared"


class Violated(AssertionError):
    """A ``guarantee`` does not hold."""

    def __init__(self, guarantee: Guarantee, text: str) -> None:
        super().__init__(f"{guarantee}: {text}")
        self.guarantee = guarantee


class _Mortal:
    """A repository whose process dies after so many more calls."""

    def __init__(self, repository):
        self._repository = repository
        self.calls_left = None

    def __getattr__(self, name):
        member = getattr(self._repository, name)

        async def call(*arguments, **named):
            result = await member(*arguments, **named)
            if self.calls_left is not None:
                self.calls_left -= 1
                if self.calls_left < 0:
                    raise Killed
            return result

        return call if iscoroutinefunction(member) else member


class RandomHistory:
    """The story of one seed. It prints its steps."""

    def __init__(self, story: Rewriting, seed: int) -> None:
        self.story = story
        self._git = story.atlas.git
        self._chance = random.Random(seed)
        self._numbers = count(1)
        story.atlas.commit({CHANGELOG: "# News\n", SHARED: "first\n"})
        self._git("config", "user.name", "Pat")
        self._git("config", "user.email", "pat@example.org")
        self._expected = Expectations(self._tip("main"))
        self._attempts: dict[str, str] = {}
        """The base of each attempt that is under way."""
        self._written: dict[str, set[Line]] = {}
        """What each task's latest submission adds."""
        self._had: set[Line] = set()
        self._left: set[str] = set()

    async def play(self, steps: int) -> None:
        """So many random steps."""
        weights = _OF_SWOOSH | dict.fromkeys(_OF_USER, 1.5)
        await self.do("commit", "commit", "work", "follow")
        await self.do(*self._chance.choices(list(weights), list(weights.values()), k=steps))

    async def do(self, *steps: str) -> None:
        """These steps, with random details."""
        if not hasattr(self, "_merger"):
            await self._restart()
            await self._follow()
        for step in steps:
            print(step)
            await (self._as_user(step) if step in _OF_USER else getattr(self, f"_{step}")())

    async def end(self) -> None:
        """Attempts end, the user answers until nothing is asked, and `swoosh take` then gives the target's files."""
        while self._attempts:
            await self._finish()
        for _ in range(8):
            if not await self._follow(answers=1.0):
                break
        else:
            raise Violated(Guarantee.FOLLOWS, f"answers are of no use: {await self.story.needs()}")
        await self._swoosh_take(everything=True)
        if (taken := self._tip("main").lines) != (offered := self._tip(DEFAULT_TARGET_BRANCH).lines):
            raise Violated(Guarantee.APPLIED_ONCE, f"`swoosh take` adds {taken - offered}, and lacks {offered - taken}")

    # --- agents and mergers -------------------------------------------------------------------------------------------

    async def _begin(self) -> str:
        again = [name for name, state in (await self.story.states()).items() if state == "OPEN"]
        name = again[0] if again else f"t{next(self._numbers)}"
        if not again:
            sure(await self.story.board("alice").add([{"id": name, "title": f"Write {name}"}]))
        sure(await self.story.board("alice").claim(name, agent="ada", seconds=3_000))
        self._attempts[name] = self._git("rev-parse", DEFAULT_TARGET_BRANCH)
        self._git("update-ref", f"refs/swoosh/bases/{name}", DEFAULT_TARGET_BRANCH)
        return name

    async def _work(self) -> None:
        await self._finish(await self._begin())

    async def _finish(self, name: str | None = None) -> None:
        if not self._attempts:
            return
        name = name or self._chance.choice(list(self._attempts))
        base = self._attempts.pop(name)
        branch = f"swoosh/tasks/{name}"
        folder = self.story.atlas.path.parent / name
        paths = [name, *(path for path, share in ((CHANGELOG, 0.5), (SHARED, 0.25)) if self._chance.random() < share)]
        self._written[name] = {Line(path, f"- {name} writes line {next(self._numbers)}") for path in paths}
        self._expected.on_work(self._written[name])
        print(f"    {name} changes {paths} on {base[:8]}")
        self._git("worktree", "add", "-q", "-B", branch, str(folder), base)
        for path, text in self._written[name]:
            with (folder / path).open("a") as file:
                file.write(f"{text}\n")
        message = self._chance.choice(["Work", f"Write {name}\n\nTask: {name}"])
        self._git("-C", str(folder), "add", ".")
        self._git("-C", str(folder), "-c", "user.email=ada@swoosh.invalid", "commit", "-qm", message)
        self._git("worktree", "remove", str(folder))
        commit = self._git("rev-parse", branch)
        self._git("update-ref", f"refs/swoosh/saved/{name}/{commit}", commit)
        sure(await self.story.board("alice").done(name, commit=commit, branch=branch, base=base))
        sure(await self.story.board("bob").judge(name, commit, "approve"))

    async def _restart(self) -> None:
        story = self.story
        self._repository = _Mortal(GitMergeRepository(await find_repository_home(story.atlas.path), story.clock))
        self._merger = Merger(story.board("pam"), self._repository, story.clock, lambda text: print("    ", text))

    async def _kill(self) -> None:
        self._repository.calls_left = self._chance.randrange(60)
        with suppress(Killed):
            await self._catch_up()
        await self._restart()

    async def _catch_up(self) -> None:
        before = (
            self._tip(DEFAULT_TARGET_BRANCH)
            if self._git("branch", "--list", DEFAULT_TARGET_BRANCH)
            else self._expected.base
        )
        await self._merger.process_pending_work()
        after = self._tip(DEFAULT_TARGET_BRANCH)
        if back := self._expected.find_returned_commits(before, after) & self._left:
            raise Violated(Guarantee.STAYS_REMOVED, f"the target has got back the removed commits {back}")
        self._left |= before.commits - after.commits

    async def _follow(self, answers: float = 0.7) -> bool:
        """Let the merger do all that it can, and check the target. Returns whether there is a need instead."""
        await self._catch_up()
        needs = await self.story.needs()
        assert needs.keys() <= {*NOT_FOLLOWED_WARNINGS}, needs
        if needs:
            if self._chance.random() < answers:
                await self._answer(is_question=ProblemCode.BASE_REWRITTEN not in needs)
            return True
        states = await self.story.states()
        assert "ACCEPTED" not in states.values(), states
        merged = {name: self._written[name] for name, state in states.items() if state == "MERGED"}
        for fault in self._expected.find_violations(self._tip(DEFAULT_TARGET_BRANCH), merged):
            raise Violated(*fault)
        self._expected.on_followed(self._expected.base)
        return False

    async def _answer(self, *, is_question: bool) -> None:
        first = self._chance.choice([*RebuildChoice, RebuildChoice.KEEP])
        for choice in (first, RebuildChoice.REDO, None) if is_question else (None,):
            with suppress(ValueError):
                names = await self.story.answer(choice)
                print(f"    the user answers {choice} for {names}")
                for name in filter(None, names):
                    self._expected.on_answer(choice, self._written[name])
                return

    # --- the user -----------------------------------------------------------------------------------------------------

    async def _as_user(self, step: str) -> None:
        """As the manual says, only `swoosh take` takes from a target that has not followed a rewrite yet."""
        if step in TAKING and step != "swoosh_take" and self._expected.is_outdated(self._tip(DEFAULT_TARGET_BRANCH)):
            return
        await getattr(self, f"_{step}")()
        new = self._tip("main")
        print(
            f"    main has {sorted({each.path for each in new.lines})} at {self._git('rev-parse', '--short', 'main')}"
        )
        self._expected.on_base_moved(new, is_rewrite=step in REWRITING)
        self._had.update(new.lines)

    async def _commit(self) -> None:
        self._write_own_file()
        self.story.atlas.commit({})

    async def _correct(self) -> None:
        if self._edit(self.story.files("main")):
            self.story.atlas.commit({})

    async def _merge(self) -> None:
        self._or_abort("merge", "--no-edit", DEFAULT_TARGET_BRANCH)

    async def _squash(self, *, edits: bool = False) -> None:
        if self._or_abort("merge", "--squash", DEFAULT_TARGET_BRANCH) and (
            paths := self._git("diff", "--cached", "--name-only")
        ):
            if edits and (name := self._edit(paths.split())):
                self._expected.on_left_out({each for each in self._written[name] if each.path == name})
            self._git("commit", "-qa", "--allow-empty", self._chance.choice(["--no-edit", "-mTake the work"]))

    async def _squash_and_edit(self) -> None:
        await self._squash(edits=True)

    async def _rebase(self) -> None:
        if offered := self._on_offer():
            self._or_abort("cherry-pick", *offered)

    async def _cherry_pick(self) -> None:
        if offered := self._on_offer():
            self._or_abort("cherry-pick", self._chance.choice(offered))

    async def _swoosh_take(self, *, everything: bool = False) -> None:
        board, queue = await self.story.board().read_with_queue()
        names = [] if everything else (await self.story.untaken())[-1:] * self._chance.randrange(2)
        before = self._tip("main").lines
        try:
            await take_merged_work(self.story.atlas.path, board, TakeOptions(names), print, queue)
        except ValueError as error:
            assert not everything, error
        if not names and (back := self._expected.unwanted & (self._tip("main").lines.keys() - before.keys())):
            raise Violated(Guarantee.STAYS_REMOVED, f"`swoosh take` has brought back {back}")

    async def _amend(self) -> None:
        for path in self._git("show", "--format=", "--name-only", "--diff-filter=A", "HEAD", "--", "mine-*").split():
            self._git("rm", "-q", path)
        self._write_own_file()
        self._git("add", ".")
        self._git("commit", "-q", "--amend", "--no-edit")

    async def _reset(self) -> None:
        self._git("reset", "-q", "--hard", self._chance.choice(self._first_parents()[:4]))

    async def _drop(self) -> None:
        if commits := self._first_parents()[:-1]:
            commit = self._chance.choice(commits)
            self._or_abort("rebase", "--onto", f"{commit}^", commit)

    async def _purge(self) -> None:
        if own := sorted(each for each in self.story.files("main") if each.startswith("mine-")):
            self.story.purge(self._chance.choice(own), self._chance.choice(["main", "--branches"]))

    def _write_own_file(self) -> None:
        name = f"mine-{next(self._numbers)}"
        (self.story.atlas.path / name).write_text(f"{name}\n")

    def _edit(self, paths) -> str | None:
        """Delete the file of a task, or write it anew. Returns the task."""
        if not (taken := sorted(self._written.keys() & paths)):
            return None
        file = self.story.atlas.path / self._chance.choice(taken)
        file.write_text(f"correction {next(self._numbers)}\n") if self._chance.random() < 0.5 else file.unlink()
        return file.name

    def _on_offer(self) -> list[str]:
        """The agents' commits with work that the user has never had."""
        commits = self._git(
            "rev-list",
            "--reverse",
            "--topo-order",
            "--no-merges",
            "--author=ada@swoosh",
            f"main..{DEFAULT_TARGET_BRANCH}",
        )
        return [each for each in commits.split() if self._had.isdisjoint(self._lines(each) - self._lines(f"{each}^"))]

    def _first_parents(self) -> list[str]:
        return self._git("rev-list", "--first-parent", f"{self.story.base}..main").split()

    def _or_abort(self, command: str, *words: str) -> bool:
        try:
            self._git(command, *words)
        except AssertionError:
            self._git(*(("reset", "-q", "--hard") if command == "merge" else (command, "--abort")))
            return False
        return True

    def _tip(self, branch: str) -> Tip:
        log = (each.split() for each in self._git("log", "--format=%H %ce", branch).splitlines())
        return Tip({commit for commit, email in log if not email.endswith("@swoosh.invalid")}, self._lines(branch))

    def _lines(self, commit: str) -> Counter[Line]:
        return Counter(Line(*each.split(":", 2)[1:]) for each in self._git("grep", "", commit).splitlines())
