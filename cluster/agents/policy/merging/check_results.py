"""Decides from the recorded checks whether a git tree has passed, has failed, or must be checked again."""

from collections.abc import Iterable
from itertools import takewhile

from swoosh.state import Check, CheckPurpose

_FAILURES_TO_CONFIRM = 2
"""A git tree must fail the check this many times before the failure counts as real rather than flaky."""


class RecordedCheckResults:
    """Evaluates the merge queue's recorded checks.

    A check counts only if it ran the current commands on ``machine``, since a failure on another machine may be that
    machine's fault. ``target`` is the git tree of the target branch.
    """

    def __init__(self, checks: Iterable[Check], rules: str, machine: str, target: str) -> None:
        by_number = {each.number: each for each in checks if (each.rules, each.machine) == (rules, machine)}
        self.rules = rules
        self.target = target
        self.checks = [by_number[number] for number in sorted(by_number)]
        # What failed while the target itself did says nothing any more.
        if not self.list_failures_since_last_pass(target):
            outages = [
                each
                for each in self.list_checks_of_tree(target)
                if not each.passed and each.purpose == CheckPurpose.TARGET
            ]
            since = outages[-1].number if outages else 0
            self.checks = [each for each in self.checks if each.passed or each.number > since]

    def list_checks_of_tree(self, tree: str) -> list[Check]:
        """List the checks of a tree, oldest first."""
        return [each for each in self.checks if each.tree == tree]

    def list_failures_since_last_pass(self, tree: str) -> list[Check]:
        """List the failed checks of the git ``tree`` since the tree last passed a check, oldest first."""
        return list(takewhile(lambda each: not each.passed, reversed(self.list_checks_of_tree(tree))))[::-1]

    def has_tree_passed(self, tree: str) -> bool:
        """Return whether the git ``tree`` has passed its latest check."""
        return any(each.passed for each in self.list_checks_of_tree(tree)[-1:])

    def has_tree_failed_repeatedly(self, tree: str) -> bool:
        """Return whether the git ``tree`` has failed the check often enough in a row to rule out a flaky test."""
        return len(self.list_failures_since_last_pass(tree)) >= _FAILURES_TO_CONFIRM

    @property
    def is_target_broken(self) -> bool:
        """Return whether the target branch fails the check on its own, without any submission merged into it."""
        return self.has_tree_failed_repeatedly(self.target)

    def fails_to_repair_target(self, tree: str, after: int = 0) -> bool:
        """Return whether a check confirms that a submission does not repair the broken target branch.

        The merge queue skips such a submission.

        ``tree`` is the git tree with the submission. Only a check whose number is higher than ``after`` counts. Return
        False if the target is not broken.
        """
        return (
            self.is_target_broken
            and self.has_tree_failed_repeatedly(tree)
            and self.list_failures_since_last_pass(tree)[-1].number > after
        )
