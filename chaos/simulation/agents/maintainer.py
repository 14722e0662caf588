"""Simulates the person at the forge, who pushes to pull requests, and reviews, closes and merges them."""

from collections import Counter
from itertools import count

from chaos.simulation.agents.forge import MAINTAINER, FakePullRequest, ForgeState, MergeStyle
from chaos.simulation.agents.git import append_lines
from chaos.simulation.agents.merge_repository import PERSON
from chaos.simulation.agents.world import BASE, World
from cluster.agents.forges.policy.items import ForgeCheck, ForgeCheckState, ForgeReview, ReviewKind
from swoosh.state import PullState

MAINTAINER_ACTIONS = (*("push", "review", "merge") * 3, "update", "fail_ci", "close", "reopen", "delete", "commit")


class Maintainer:
    """Performs each action with a method ``_do_ACTION``, which returns whether the action was possible."""

    def __init__(self, world: World, forge_state: ForgeState) -> None:
        self._world = world
        self._forge_state = forge_state
        self._objects = world.objects
        self._rng = world.context.rng
        self._numbers = count(1)
        self.lines: dict[str, str] = {}
        """Maps each line that this person has pushed to the task of its pull request."""
        self.touched: set[str] = set()
        """Holds the tasks to whose branches this person has pushed."""
        self.counts: Counter[str] = Counter()

    def perform_action(self, how: str) -> None:
        """Perform the action ``how`` on a random pull request, if there is one in the right state."""
        state = PullState.CLOSED if how == "reopen" else PullState.OPEN
        newest = {each.task: each for each in self._forge_state.requests}
        fitting = [each for each in newest.values() if each.pull.state == state]
        fitting = [each for each in fitting if not (how == "merge" and each.pull.is_draft)]
        if fitting:
            self._perform_on_request(self._rng.pick_one(fitting, "request", how, next(self._numbers)), how)

    def merge_all(self) -> bool:
        """Merge each pull request that is not a draft. Return whether any could be merged."""
        ready = [each for each in self._forge_state.requests if each.is_open and not each.pull.is_draft]
        return sum(self._perform_on_request(each, "merge") for each in ready) > 0

    def _perform_on_request(self, request: FakePullRequest, how: str) -> bool:
        is_done: bool = getattr(self, f"_do_{how}")(request)
        if is_done:
            self.counts[f"forge: {how}"] += 1
            self._world.log_event("maintainer", f"{how} at request {request.pull.number} of {request.task}")
        return is_done

    def _do_push(self, request: FakePullRequest) -> bool:
        number = next(self._numbers)
        tip = self._world.branches[request.pull.branch]
        path = self._rng.pick_one([request.task, f"by-hand-{number}"], "file", number)
        line = f"line {number} by the maintainer"
        files = self._objects.read_files(tip)
        self.lines[line] = request.task
        files = {**files, path: append_lines(files.get(path), line)}
        self._push_to_request(request, self._objects.write_commit(files, [tip], PERSON, "Mend it", dated=True))
        return True

    def _do_update(self, request: FakePullRequest) -> bool:
        """Press the button that merges the base branch into the pull request."""
        tip = self._world.branches[request.pull.branch]
        base = self._world.branches[BASE]
        files, conflicts = self._objects.merge_commits(tip, base)
        if conflicts or self._objects.has_ancestor(tip, base):
            return False
        self._push_to_request(
            request, self._objects.write_commit(files, [tip, base], PERSON, "Update branch", dated=True)
        )
        return True

    def _push_to_request(self, request: FakePullRequest, commit: str) -> None:
        self._world.branches[request.pull.branch] = commit
        self.touched.add(request.task)

    def _do_review(self, request: FakePullRequest) -> bool:
        at_ms = self._forge_state.next_ms()
        kind = ReviewKind.CHANGES_REQUESTED
        request.reviews.append(ForgeReview(f"review-{at_ms}", kind, MAINTAINER, at_ms, "Not yet", request.pull.head))
        self._forge_state.update_request(request)
        return True

    def _do_fail_ci(self, request: FakePullRequest) -> bool:
        at_ms = self._forge_state.next_ms()
        head = self._world.branches[request.pull.branch]
        self._forge_state.checks[head] = [
            ForgeCheck(f"check-{at_ms}", "ci", ForgeCheckState.FAILED, at_ms, "a test fails")
        ]
        return True

    def _do_close(self, request: FakePullRequest) -> bool:
        self._forge_state.close_request(request, MAINTAINER)
        return True

    def _do_reopen(self, request: FakePullRequest) -> bool:
        """Reopen the pull request. As at GitHub, that is impossible after its branch was deleted or replaced."""
        if self._world.branches.get(request.pull.branch) != request.pull.head:
            return False
        self._forge_state.reopen_request(request)
        return True

    def _do_delete(self, request: FakePullRequest) -> bool:
        """Delete the pull request's branch, which gives up the commits that this person has pushed there."""
        del self._world.branches[request.pull.branch]
        self.lines = {line: task for line, task in self.lines.items() if task != request.task}
        return True

    def _do_commit(self, request: FakePullRequest) -> bool:
        """Commit to the base branch, perhaps in the file that several tasks change."""
        number = next(self._numbers)
        tip = self._world.branches[BASE]
        path = self._rng.pick_one(["shared", f"news-{number}"], "file", number)
        files = self._objects.read_files(tip)
        files = {**files, path: append_lines(files.get(path), f"news {number}")}
        self._world.move_base(self._objects.write_commit(files, [tip], PERSON, "Tell the news", dated=True))
        return True

    def _do_merge(self, request: FakePullRequest) -> bool:
        """Merge the pull request in a random style. If that fails, squash it."""
        style = self._rng.pick_one(list(MergeStyle), "style", request.pull.number)
        for each in dict.fromkeys([style, MergeStyle.SQUASH]):
            if self._forge_state.merge_request(request, each):
                self.counts[f"merged by {each}"] += 1
                return True
        return False
