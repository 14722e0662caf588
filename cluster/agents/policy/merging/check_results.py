"""Answers from the recorded checks whether a git tree has passed, has failed, or must be checked again."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile

from swoosh.state import Check, CheckPurpose

_FAILURES = 2
"""How often a tree must fail before the failure is believed."""


class Results:
    """The recorded checks that ran the present commands, as they bear on a target with the tree ``target``.

    Only those of one ``machine`` count, since a failure elsewhere may be that machine's fault.
    """

    def __init__(self, checks: Iterable[Check], rules: str, machine: str, target: str) -> None:
        by_number = {each.number: each for each in checks if (each.rules, each.machine) == (rules, machine)}
        self.rules, self.target, self.checks = rules, target, [by_number[number] for number in sorted(by_number)]
        if not self.failures(target):  # what failed while the target itself did says nothing any more
            outages = [each for each in self.of(target) if not each.passed and each.purpose == CheckPurpose.TARGET]
            since = outages[-1].number if outages else 0
            self.checks = [each for each in self.checks if each.passed or each.number > since]

    def of(self, tree: str) -> list[Check]:
        """The checks of a tree, oldest first."""
        return [each for each in self.checks if each.tree == tree]

    def failures(self, tree: str) -> list[Check]:
        """The failed checks of a tree since it last passed, oldest first."""
        return list(takewhile(lambda each: not each.passed, reversed(self.of(tree))))[::-1]

    def has_passed(self, tree: str) -> bool:
        """Whether the latest check of a tree has passed."""
        return any(each.passed for each in self.of(tree)[-1:])

    def has_failed(self, tree: str) -> bool:
        """Whether a tree has failed often enough to rule out a flaky test."""
        return len(self.failures(tree)) >= _FAILURES

    @property
    def is_target_broken(self) -> bool:
        """Whether the target fails by itself."""
        return self.has_failed(self.target)

    def is_no_repair(self, tree: str, after: int = 0) -> bool:
        """Whether the target is broken, and a check with a higher number than ``after`` has confirmed that the
        submission which gives this tree does not mend it. It is then passed over.
        """
        return self.is_target_broken and self.has_failed(tree) and self.failures(tree)[-1].number > after
