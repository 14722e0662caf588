"""Verifies ordinary commits, such as squashes and cherry-picks, against the receipts of changes.

A commit that names a task must contain that task's change. Any other commit is verified if a receipt has its change id.
This module is pure.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.git.change_id import EMPTY_CHANGE_ID, ChangeFingerprint
from cluster.agents.policy.commits.change_trailer import CHANGE_TRAILER_KEY, SubmissionReference, parse_change_trailers
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer
from cluster.agents.receipts.change_format import PassedCheck, StoredReceipt
from cluster.agents.receipts.format import RawCommit, find_receipt_line
from cluster.agents.receipts.trust import Trust, map_keys_to_invitations
from cluster.agents.receipts.verify import (
    AuditedMerge,
    AuditFailure,
    AuditFailureCode,
    MergeParticipant,
    convert_identities_to_participants,
    find_signer_failures,
    verify_merge_receipt,
)
from cluster.git.command import AGENT_EMAIL_SUFFIX

_SERIES_COMMITS_MAX = 20

CommitSeries = tuple[str, ...]
"""Holds the ids of one or more consecutive commits, each of which is the only parent of the next."""


class UnverifiedStatus(StrEnum):
    """Says what an audit knows about a commit that no receipt verifies."""

    NO_RECEIPT = "no_receipt"
    RECEIPT_NOT_FOUND = "receipt_not_found"
    CONTEXT_DIFFERS = "context_differs"
    SEVERAL_TASKS = "several_tasks"
    CLEAN_MERGE = "clean_merge"
    """The merge has the same tree as git's automatic merge of its parents, so it counts as covered."""
    CHANGED_MERGE = "changed_merge"
    MERGE_NOT_COMPARED = "merge_not_compared"


class AuditedChange(msgspec.Struct, frozen=True):
    """Describes commits that contain a copy of an audited merge's work, for example after a squash or a cherry-pick.

    ``commit`` is the last of those ``commits``. ``signer`` has signed that the change ``id`` is the work of ``merge``.

    ``check_command`` has passed on the tree of the commit ``checked_at``. That is ``commit`` itself, or a later commit
    that the user took together with it. Both fields are None if no such check is known.
    """

    commit: str
    commits: CommitSeries
    id: str
    verified: bool
    signer: MergeParticipant
    merge: AuditedMerge
    checked_at: str | None = None
    check_command: str | None = None


class ReceiptMatch(NamedTuple):
    """Holds a change that matches stored receipts.

    ``checks`` are the passed checks that those receipts name. ``faults`` are the audit failures of the best matching
    receipt.
    """

    change: AuditedChange
    checks: Sequence[PassedCheck]
    faults: Sequence[AuditFailure]


def iter_commit_series_ending_at(commit: RawCommit, commits: Mapping[str, RawCommit]) -> Iterator[CommitSeries]:
    """Yield ever longer series of commits that end at ``commit``: first the commit alone, and then with more of the
    agent's commits before it.

    A rebase leaves a submission as such a series of commits.
    """
    series: CommitSeries = ()
    while len(commit.parents) == 1 and len(series) < _SERIES_COMMITS_MAX:
        yield (series := (commit.id, *series))
        parent = commits.get(commit.parents[0])
        if parent is None or not (_is_agent_commit(commit) and _is_agent_commit(parent)):
            return
        commit = parent


def _is_agent_commit(commit: RawCommit) -> bool:
    return commit.author_email.endswith(AGENT_EMAIL_SUFFIX) and not commit.has_receipt


class ChangeVerifier:
    """Verifies commits against the stored receipts of changes.

    ``fingerprints`` may omit a series of commits whose paths occur in no receipt.
    """

    def __init__(
        self, stored: Iterable[StoredReceipt], fingerprints: Mapping[CommitSeries, ChangeFingerprint], trust: Trust
    ) -> None:
        self._fingerprints = fingerprints
        self._trust = trust
        self._by_id = defaultdict[str, list[StoredReceipt]](list)
        self._by_name = defaultdict[SubmissionReference, list[StoredReceipt]](list)
        self._names: dict[bytes | None, SubmissionReference] = {}
        for each in stored:
            self._by_name[each.name].append(each)
            self._names[find_receipt_line(each.content.message)] = each.name
            for change_id in {change.id for change in each.content.changes} - {EMPTY_CHANGE_ID}:
                self._by_id[change_id].append(each)

    def is_cherry_picked_merge(self, commit: RawCommit) -> bool:
        """Return whether ``commit`` has the receipt of a known merge but only one parent, as after `git cherry-pick
        -m 1`.
        """
        return len(commit.parents) == 1 and find_receipt_line(commit.message) in self._names

    def verify_commit(
        self, commit: RawCommit, commits: Mapping[str, RawCommit]
    ) -> ReceiptMatch | UnverifiedStatus | AuditFailure:
        """Find the stored receipt that matches the change ending with ``commit``, and return the match.

        If no receipt matches, return the commit's unverified status, or an audit failure.
        """
        names = parse_change_trailers(commit.message.decode(errors="replace"))
        if self.is_cherry_picked_merge(commit):
            names = [self._names[find_receipt_line(commit.message)]]
        for series in iter_commit_series_ending_at(commit, commits):
            if (match := self._find_receipt_match(series, names)) and (names or not match.faults):
                return match
        if len(names) != 1:
            return UnverifiedStatus.SEVERAL_TASKS if names else self._verify_pull_request_commit(commit)
        return self._classify_receipt_mismatch(commit, names[0])

    def _verify_pull_request_commit(self, commit: RawCommit) -> ReceiptMatch | UnverifiedStatus:
        """Verify ``commit`` against the receipt that its ``Swoosh-Delivery`` trailer names, if it has such a trailer.

        The squash of a pull request keeps that trailer even if people have added commits, so a change that differs from
        the receipt is not an audit failure.
        """
        if (trailer := parse_delivery_trailer(commit.message.decode(errors="replace"))) is None:
            return UnverifiedStatus.NO_RECEIPT
        if not self._by_name[trailer.name]:
            return UnverifiedStatus.RECEIPT_NOT_FOUND
        return self._find_receipt_match((commit.id,), [trailer.name]) or UnverifiedStatus.NO_RECEIPT

    def _find_receipt_match(self, series: CommitSeries, names: Sequence[SubmissionReference]) -> ReceiptMatch | None:
        if (fingerprint := self._fingerprints.get(series)) is None:
            return None
        fitting = [each for each in self._by_id[fingerprint.id] if not names or list(names) == [each.name]]
        matches = [match for each in fitting if (match := self._verify_stored_receipt(each, series, fingerprint))]
        if good := [each for each in matches if not each.faults]:
            return good[0]._replace(checks=[check for each in good for check in each.checks])
        return matches[0] if matches else None

    def _verify_stored_receipt(
        self, stored: StoredReceipt, series: CommitSeries, fingerprint: ChangeFingerprint
    ) -> ReceiptMatch | None:
        """Verify the receipt ``stored`` for the commits in ``series``, and return the match.

        Return None if the receipt or its merge commit was altered after signing.
        """
        content = stored.content
        commit = series[-1]
        merge, merge_failures = verify_merge_receipt(content.merge, self._trust)
        if merge is None or not stored.has_valid_signature:
            return None
        signer = convert_identities_to_participants(content.identities, merge.project, self._trust)[0]
        reasons = [*((each.code, each.reason) for each in merge_failures), *find_signer_failures(signer, merge.project)]
        failures = [AuditFailure(commit, *each) for each in dict.fromkeys(reasons)]
        if signer.known:
            merge = replace(merge, invited=merge.invited | map_keys_to_invitations(content.identities))
        checks = (PassedCheck(merge.check.command, merge.check.tree), content.check)
        change = AuditedChange(commit, series, fingerprint.id, not failures, signer, merge)
        return ReceiptMatch(change, [each for each in checks if each and each.command], failures)

    def _classify_receipt_mismatch(
        self, commit: RawCommit, name: SubmissionReference
    ) -> UnverifiedStatus | AuditFailure:
        signed = [change for each in self._by_name[name] for change in each.content.changes]
        if not signed:
            return UnverifiedStatus.RECEIPT_NOT_FOUND
        fingerprint = self._fingerprints.get((commit.id,))
        if fingerprint and any(each.id == fingerprint.id for each in signed):
            return AuditFailure(
                commit.id, AuditFailureCode.ALTERED, f"the receipt of task {name.task} was changed after it was signed"
            )
        if fingerprint is None or all(each.lines != fingerprint.lines for each in signed):
            what = "other lines, files or modes"
        elif any(each.old_files == fingerprint.old_files for each in signed):  # so no rebase has altered the context
            what = "the same lines in another place"
        else:
            return UnverifiedStatus.CONTEXT_DIFFERS
        line = "its receipt" if commit.has_receipt else f"the trailer {CHANGE_TRAILER_KEY}"
        advice = f"if that is your own edit, make it a separate commit, or remove {line}"
        return AuditFailure(
            commit.id, AuditFailureCode.ALTERED, f"names task {name.task}, but changes {what}; {advice}"
        )


def attach_passed_checks(matches: Iterable[ReceiptMatch], commits: Mapping[str, RawCommit]) -> Iterator[AuditedChange]:
    """Yield the change of each match, and note on which commit it has passed a check.

    ``checked_at`` is set to the nearest commit whose tree has passed a check that the change's receipts name.
    ``matches`` must list children before their parents.
    """
    later: dict[str, dict[str, str]] = {}
    for change, checks, _ in matches:
        commands = {each.tree: each.command for each in checks}
        trees = later.get(change.commit, {}) | {commits[change.commit].tree: change.commit}
        checked = {tree: commit for tree, commit in trees.items() if tree in commands}
        later.setdefault(commits[change.commits[0]].parents[0], {}).update(checked)
        nearest = next(reversed(checked), None)
        yield replace(change, checked_at=checked[nearest], check_command=commands[nearest]) if nearest else change
