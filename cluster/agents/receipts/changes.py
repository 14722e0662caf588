"""Verifies ordinary commits against the receipts of changes. Pure.

A commit that names a task must have that task's change. Any other commit is verified if a receipt has its change id.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.git.change_id import EMPTY_CHANGE_ID, ChangeFingerprint
from cluster.agents.git.command import AGENT_EMAIL_SUFFIX
from cluster.agents.policy.commits.change_trailer import CHANGE_TRAILER, ChangeName, changes_named
from cluster.agents.policy.commits.delivery_trailer import trailer_in
from cluster.agents.receipts.change_format import PassedCheck, StoredReceipt
from cluster.agents.receipts.format import Commit, receipt_line
from cluster.agents.receipts.trust import Trust, invitations_in
from cluster.agents.receipts.verify import Fault, FaultCode, Merge, Party, parties_of, signer_faults, verify

_SERIES_MAX = 20

Series = tuple[str, ...]
"""One commit, or several of which each is the only parent of the next."""


class Status(StrEnum):
    """What is known of a commit that no receipt verifies."""

    NO_RECEIPT = "no_receipt"
    RECEIPT_NOT_FOUND = "receipt_not_found"
    CONTEXT_DIFFERS = "context_differs"
    SEVERAL_TASKS = "several_tasks"
    CLEAN_MERGE = "clean_merge"
    """It has the tree of git's own merge of its parents, so it counts as covered."""
    CHANGED_MERGE = "changed_merge"
    MERGE_NOT_COMPARED = "merge_not_compared"


class Change(msgspec.Struct, frozen=True):
    """The work of a ``merge`` in other ``commits``, of which ``commit`` is the last. ``signer`` vouches for its ``id``.

    ``checked_at`` is this commit, or a later one of the same tasks, on whose tree ``check_command`` has passed. Both
    are None if no check is known for such a tree.
    """

    commit: str
    commits: Series
    id: str
    verified: bool
    signer: Party
    merge: Merge
    checked_at: str | None = None
    check_command: str | None = None


class Match(NamedTuple):
    """A change that receipts have, the checks that they name, and what is wrong with the best of them."""

    change: Change
    checks: Sequence[PassedCheck]
    faults: Sequence[Fault]


def series_ending_at(commit: Commit, commits: Mapping[str, Commit]) -> Iterator[Series]:
    """The commit alone, and then with more and more of an agent's commits before it, as a rebase leaves them."""
    series: Series = ()
    while len(commit.parents) == 1 and len(series) < _SERIES_MAX:
        yield (series := (commit.id, *series))
        parent = commits.get(commit.parents[0])
        if parent is None or not (_is_agents(commit) and _is_agents(parent)):
            return
        commit = parent


def _is_agents(commit: Commit) -> bool:
    return commit.author_email.endswith(AGENT_EMAIL_SUFFIX) and not commit.has_receipt


class ChangeVerifier:
    """Looks up the receipts for commits. ``fingerprints`` may lack a series whose paths no receipt has."""

    def __init__(
        self, stored: Iterable[StoredReceipt], fingerprints: Mapping[Series, ChangeFingerprint], trust: Trust
    ) -> None:
        self._fingerprints, self._trust = fingerprints, trust
        self._by_id = defaultdict[str, list[StoredReceipt]](list)
        self._by_name = defaultdict[ChangeName, list[StoredReceipt]](list)
        self._names: dict[bytes | None, ChangeName] = {}
        for each in stored:
            self._by_name[each.name].append(each)
            self._names[receipt_line(each.content.message)] = each.name
            for change_id in {change.id for change in each.content.changes} - {EMPTY_CHANGE_ID}:
                self._by_id[change_id].append(each)

    def is_copy(self, commit: Commit) -> bool:
        """Whether a commit has the receipt line of a known merge but one parent, as after `git cherry-pick -m 1`."""
        return len(commit.parents) == 1 and receipt_line(commit.message) in self._names

    def verify(self, commit: Commit, commits: Mapping[str, Commit]) -> Match | Status | Fault:
        """The change that ends with this commit, or why there is none."""
        names = changes_named(commit.message.decode(errors="replace"))
        if self.is_copy(commit):
            names = [self._names[receipt_line(commit.message)]]
        for series in series_ending_at(commit, commits):
            if (match := self._match(series, names)) and (names or not match.faults):
                return match
        if len(names) != 1:
            return Status.SEVERAL_TASKS if names else self._delivered(commit)
        return self._mismatch(commit, names[0])

    def _delivered(self, commit: Commit) -> Match | Status:
        """Why the commit of a pull request is not verified. A squash keeps its trailer also if people have added to it,
        so another change is no fault here.
        """
        if (trailer := trailer_in(commit.message.decode(errors="replace"))) is None:
            return Status.NO_RECEIPT
        if not self._by_name[trailer.name]:
            return Status.RECEIPT_NOT_FOUND
        return self._match((commit.id,), [trailer.name]) or Status.NO_RECEIPT

    def _match(self, series: Series, names: Sequence[ChangeName]) -> Match | None:
        if (own := self._fingerprints.get(series)) is None:
            return None
        fitting = [each for each in self._by_id[own.id] if not names or list(names) == [each.name]]
        matches = [match for each in fitting if (match := self._read(each, series, own))]
        if good := [each for each in matches if not each.faults]:
            return good[0]._replace(checks=[check for each in good for check in each.checks])
        return matches[0] if matches else None

    def _read(self, stored: StoredReceipt, series: Series, own: ChangeFingerprint) -> Match | None:
        """None if the receipt, or the merge in it, is not as it was signed."""
        content, commit = stored.content, series[-1]
        merge, of_merge = verify(content.merge, self._trust)
        if merge is None or not stored.is_signed:
            return None
        signer = parties_of(content.identities, merge.project, self._trust)[0]
        reasons = [*((each.code, each.reason) for each in of_merge), *signer_faults(signer, merge.project)]
        faults = [Fault(commit, *each) for each in dict.fromkeys(reasons)]
        if signer.known:
            merge = replace(merge, invited=merge.invited | invitations_in(content.identities))
        checks = (PassedCheck(merge.check.command, merge.check.tree), content.check)
        change = Change(commit, series, own.id, not faults, signer, merge)
        return Match(change, [each for each in checks if each and each.command], faults)

    def _mismatch(self, commit: Commit, name: ChangeName) -> Status | Fault:
        signed = [change for each in self._by_name[name] for change in each.content.changes]
        if not signed:
            return Status.RECEIPT_NOT_FOUND
        own = self._fingerprints.get((commit.id,))
        if own and any(each.id == own.id for each in signed):
            return Fault(
                commit.id, FaultCode.ALTERED, f"the receipt of task {name.task} was changed after it was signed"
            )
        if own is None or all(each.lines != own.lines for each in signed):
            what = "other lines, files or modes"
        elif any(each.old_files == own.old_files for each in signed):  # so no rebase has altered the context
            what = "the same lines in another place"
        else:
            return Status.CONTEXT_DIFFERS
        line = "its receipt" if commit.has_receipt else f"the trailer {CHANGE_TRAILER}"
        advice = f"if that is your own edit, make it a separate commit, or remove {line}"
        return Fault(commit.id, FaultCode.ALTERED, f"names task {name.task}, but changes {what}; {advice}")


def with_checks(matches: Iterable[Match], commits: Mapping[str, Commit]) -> Iterator[Change]:
    """Each change with the nearest commit that has a tree which one of its checks passed. Children come first."""
    later: dict[str, dict[str, str]] = {}
    for change, checks, _ in matches:
        commands = {each.tree: each.command for each in checks}
        trees = later.get(change.commit, {}) | {commits[change.commit].tree: change.commit}
        checked = {tree: commit for tree, commit in trees.items() if tree in commands}
        later.setdefault(commits[change.commits[0]].parents[0], {}).update(checked)
        nearest = next(reversed(checked), None)
        yield replace(change, checked_at=checked[nearest], check_command=commands[nearest]) if nearest else change
