"""Answers from the recorded checks whether a git tree has passed, has failed, or must be checked again."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile

from swoosh.state import Check, CheckPurpose

_FAILURES_TO_CONFIRM = 2
"""A tree must fail this many times before the failure counts as real."""


class RecordedCheckResults:
    """Evaluates the recorded checks that ran the current commands, for a target whose tree is ``target``.

    Only the checks of one ``machine`` count, since a failure elsewhere may be that machine's fault.
    """

    def __init__(self, checks: Iterable[Check], rules: str, machine: str, target: str) -> None:
        by_number = {each.number: each for each in checks if (each.rules, each.machine) == (rules, machine)}
        self.rules, self.target, self.checks = rules, target, [by_number[number] for number in sorted(by_number)]
        if not self.list_recent_failures(target):  # what failed while the target itself did says nothing any more
            outages = [
                each
                for each in self.list_tree_checks(target)
                if not each.passed and each.purpose == CheckPurpose.TARGET
            ]
            since = outages[-1].number if outages else 0
            self.checks = [each for each in self.checks if each.passed or each.number > since]

    def list_tree_checks(self, tree: str) -> list[Check]:
        """List the checks of a tree, oldest first."""
        return [each for each in self.checks if each.tree == tree]

    def list_recent_failures(self, tree: str) -> list[Check]:
        """List the failed checks of a tree since it last passed, oldest first."""
        return list(takewhile(lambda each: not each.passed, reversed(self.list_tree_checks(tree))))[::-1]

    def has_passed(self, tree: str) -> bool:
        """Return whether the latest check of a tree has passed."""
        return any(each.passed for each in self.list_tree_checks(tree)[-1:])

    def has_failed(self, tree: str) -> bool:
        """Return whether a tree has failed often enough to rule out a flaky test."""
        return len(self.list_recent_failures(tree)) >= _FAILURES_TO_CONFIRM

    @property
    def is_target_broken(self) -> bool:
        """Return whether the target fails the check by itself."""
        return self.has_failed(self.target)

    def fails_to_repair_target(self, tree: str, after: int = 0) -> bool:
        """Return whether the target is broken, and a check with a higher number than ``after`` has confirmed that
        the submission with this tree does not repair it. Such a submission is skipped.
        """
        return self.is_target_broken and self.has_failed(tree) and self.list_recent_failures(tree)[-1].number > after
