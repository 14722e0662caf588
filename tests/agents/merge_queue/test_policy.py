"""The merge queue's decisions, played through with the statechart's own record of checks and no git."""

import random
from hashlib import sha1

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.agents.merge_queue.policy import decision
from cluster.agents.merge_queue.policy.decision import MergeCandidate
from cluster.agents.policy.merging.check_results import RecordedCheckResults
from swoosh.merkle import MerkleMap
from swoosh.regions.board.checks import CheckedSubmission, CheckReport, add_finished_check
from swoosh.state import BoardTask, MergeQueue, TaskRules, Tasks

COMMIT = "c" * 40


def tree(tasks):
    return sha1(" ".join(sorted(tasks)).encode()).hexdigest()


class Play:
    """Tasks that all wait at the start. ``passes`` gets the tasks in a tree, and the number of the check."""

    def __init__(self, count, passes):
        self.waiting = [f"t{number}" for number in range(count)]
        self.passes = passes
        entries = {name: BoardTask(name, state="ACCEPTED", commit=COMMIT) for name in self.waiting}
        self.board = Tasks("OPEN", TaskRules(check="test"), MerkleMap(entries), MergeQueue())
        self.merged = []
        self.blamed = []
        self.sizes = []
        self.passed = set()
        self.machine = "here"

    def results(self):
        own = [check for name in self.waiting[:64] for check in self.board.entries[name].checks or ()]
        return RecordedCheckResults(
            [*self.board.queue.checks, *own], self.board.rules.check_hash, self.machine, tree(self.merged)
        )

    def run(self, retest=False):
        """Until nothing waits, or the target is broken."""
        while self.waiting:
            results = self.results()
            row = []
            for name in self.waiting:
                if len(row) >= decision.count_candidates_needed(results, self.board.entries[name].checks or ()):
                    break
                files = tree([*self.merged, *(each.task for each in row), name])
                if not results.fails_to_repair_target(files):
                    row.append(MergeCandidate(name, files, self.board.entries[name].checks or ()))
            match decision.decide_queue_step(row, results, retest=retest):
                case decision.CheckBatch(size):
                    self.check("batch", [each.task for each in row[:size]])
                case decision.CheckTargetAlone():
                    self.check("target", [])
                    retest = False
                case decision.MergeBatch(size, _):
                    self.merged += [each.task for each in row[:size]]
                    assert tree(self.merged) in self.passed
                case decision.BlameFirstCandidate():
                    self.blamed.append(row[0].task)
                case decision.WaitForTargetFix():
                    break
            self.waiting = [name for name in self.waiting if name not in {*self.merged, *self.blamed}]
            assert len(self.sizes) < 2_000, "the queue makes no progress"
        return self

    def check(self, purpose, names):
        files = {*self.merged, *names}
        self.sizes.append(len(names))
        if has_passed := self.passes(files, len(self.sizes)):
            self.passed.add(tree(files))
        submissions = tuple(CheckedSubmission(name, COMMIT) for name in names)
        outcome = "passed" if has_passed else "failed"
        report = CheckReport(purpose, tree(files), outcome, "test", "", submissions, machine=self.machine)
        self.board = add_finished_check(self.board, report, 0)


def without(*bad):
    return lambda files, _number: not files & set(bad)


def test_good_tasks_that_wait_together_need_one_check():
    play = Play(24, without()).run()
    assert (play.sizes, len(play.merged)) == ([24], 24)


def test_bisection_finds_the_bad_tasks_and_lands_the_others_in_order():
    play = Play(24, without("t7", "t16")).run()
    assert play.blamed == ["t7", "t16"]
    assert play.merged == [f"t{number}" for number in range(24) if number not in (7, 16)]
    assert len(play.sizes) <= 16


@pytest.mark.slow
def test_with_one_bad_task_in_twenty_a_task_needs_less_than_half_a_check():
    bad = {f"t{number}" for number in random.Random(1).sample(range(200), 10)}
    play = Play(200, without(*bad)).run()
    assert set(play.blamed) == bad
    assert len(play.sizes) / 200 < 0.42


def test_batches_shrink_after_a_bad_task_and_grow_again():
    play = Play(200, without("t0")).run()
    after = play.sizes[len(play.sizes) - play.sizes[::-1].index(1) :]
    assert after[:-1] == sorted(after[:-1]) and after[0] < 10 and max(after) > 40


def test_of_two_tasks_that_fail_together_the_later_one_goes_back():
    play = Play(6, lambda files, _: not {"t1", "t4"} <= files).run()
    assert play.blamed == ["t4"]


def test_a_flaky_failure_is_recorded_as_such_and_blames_nobody():
    play = Play(8, lambda _, number: number != 1).run()
    assert (play.blamed, len(play.merged), play.board.queue.flaky) == ([], 8, 1)


def test_a_broken_target_takes_only_the_task_that_mends_it_and_then_the_others():
    play = Play(5, lambda files, _: "t3" in files and "t0" not in files).run()
    assert (play.blamed, play.merged) == (["t0"], ["t3", "t1", "t2", "t4"])


def test_failures_on_another_machine_count_for_nothing():
    play = Play(3, lambda *_: play.machine == "here")
    play.machine = "broken"
    play.check("batch", ["t0"])
    play.check("batch", ["t0"])
    play.machine = "here"
    assert (play.run().blamed, play.sizes) == ([], [1, 1, 3])


def test_more_tasks_than_the_log_keeps_checks_wait_for_a_broken_target_without_endless_checks():
    play = Play(40, lambda *_: False).run()
    checks = len(play.sizes)
    assert (play.blamed, len(play.waiting), len(play.run().sizes)) == ([], 40, checks)
    play.passes = without()
    assert len(play.run(retest=True).merged) == 40


@pytest.mark.slow
@given(count=st.integers(1, 12), first=st.integers(1, 12), length=st.integers(1, 30))
@settings(max_examples=60, deadline=None)
def test_an_outage_of_any_length_blames_nobody(count, first, length):
    bad = f"t{count // 2}"
    play = Play(count, lambda files, number: bad not in files and not first <= number < first + length)
    while play.run(retest=True).waiting:
        pass
    assert play.blamed == [bad]


@pytest.mark.slow
@given(st.integers(1, 30), st.sets(st.integers(0, 29), max_size=6), st.sets(st.integers(1, 40), max_size=8))
@settings(max_examples=60, deadline=None)
def test_exactly_the_bad_tasks_are_blamed_whatever_flakes(count, numbers, flakes):
    bad = {f"t{number}" for number in numbers if number < count}
    flaked = set()

    def passes(files, number):
        if number in flakes and tree(files) not in flaked:
            flaked.add(tree(files))
            return False
        return not files & bad

    play = Play(count, passes).run()
    assert set(play.blamed) == bad and len(play.merged) == count - len(bad)
