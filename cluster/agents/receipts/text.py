"""Formats the result of an audit as lines of text for a person. This module is pure.

Text from a commit can never span lines, so it cannot imitate the audit's own output.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cluster.agents.policy.submissions.findings import (
    SERIOUS_FINDING_WEIGHT,
    compute_findings_sort_key,
    format_finding,
    format_test_runs,
    get_finding_weight,
    sort_findings_by_weight,
)
from cluster.agents.receipts.audit import AuditResult, UnverifiedCommit, UnverifiedCommitOrigin
from cluster.agents.receipts.changes import AuditedChange, UnverifiedStatus
from cluster.agents.receipts.verify import ApprovalKind, AuditedApproval, AuditedMerge, AuditFailure, MergeParticipant
from cluster.common.roles import ADMIN, AGENT, MERGING_ROLES, OPERATOR
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, to_short_line
from swoosh.principal import parse_public_key

_OTHERS_SHOWN = 5
_EXCEPTIONS_SHOWN = 20
_FAULTS_SHOWN = 8
_REASON_CHARS = 400
_UNSIGNED_REMARK = "not signed: only the merger vouches for it"
_TITLE_BY_EXCEPTIONAL_STATUS = {
    UnverifiedStatus.CHANGED_MERGE: (
        "Merges that differ from git's own merge of their parents (see `git show --remerge-diff`)"
    ),
    UnverifiedStatus.RECEIPT_NOT_FOUND: (
        "Not verified, because this clone lacks their receipts (try `swoosh receipts fetch`)"
    ),
    UnverifiedStatus.CONTEXT_DIFFERS: "Not verified, because the lines around the change differ, as after a rebase",
    UnverifiedStatus.SEVERAL_TASKS: "Not verified, because several tasks are in one commit",
}
_TITLE_BY_ORDINARY_STATUS = {
    UnverifiedStatus.MERGE_NOT_COMPARED: "Merges that were not compared with git's own merge",
    UnverifiedStatus.NO_RECEIPT: "Other commits",
    UnverifiedStatus.CLEAN_MERGE: "Clean merges, which add nothing to their parents",
}
_REMARK_BY_APPROVAL_KIND = {
    ApprovalKind.OPERATOR: "operator",
    ApprovalKind.OPERATOR_OWN_WORK: "operator, approved their own work",
    ApprovalKind.OWN_WORK: "approved their own work",
    ApprovalKind.NO_ROLE: "does not count: neither agent nor operator",
}
TRUST_INSTRUCTIONS = (
    "Ask the project's owner for the public key of an admin; do not take it from this history. Where `swoosh up` runs, "
    "`swoosh keys show .git/swoosh/key.pem` prints it.",
    "Then run `swoosh audit --trust KEY`, or keep the key: `git config --add swoosh.trust KEY`.",
)


def format_command_on_one_line(command: str) -> str:
    """Format the shell ``command`` as one short line. Show its line breaks as escapes, since they separate commands."""
    return to_short_line(command.strip().replace("\n", "\\n").replace("\r", "\\r"))


def format_audit_report(result: AuditResult, *, all_others: bool) -> Iterator[str]:
    """Yield the audit's report: a summary, failures and exceptions, each merge and change, and the other commits."""
    copied = {each.merge.submission_key for each in result.changes if each.verified}
    merges = [each for each in result.merges if not (each.verified and each.submission_key in copied)]
    receipts = {each.commit: each for each in merges} | {each.commit: each.merge for each in result.changes}
    paragraphs: list[Iterable[str]] = [
        [_format_summary(result)],
        _format_failures(result.faults),
        _format_trust_advice(
            [*result.merges, *(each.merge for each in result.changes)], [each.signer for each in result.changes]
        ),
        _format_audit_gaps(result),
        *_format_unverified_groups(
            result, _TITLE_BY_EXCEPTIONAL_STATUS, len(result.others) if all_others else _EXCEPTIONS_SHOWN
        ),
        _format_work_with_serious_findings(receipts),
        *(_format_audit_entry(each, each.task, describe_audited_merge(each)) for each in merges),
        *(_format_audit_entry(each, each.merge.task, _describe_change(each)) for each in result.changes),
        *_format_unverified_groups(
            result, _TITLE_BY_ORDINARY_STATUS, len(result.others) if all_others else _OTHERS_SHOWN
        ),
    ]
    for index, lines in enumerate(filter(None, map(list, paragraphs))):
        yield from ["", *lines] if index else lines


def _format_audit_gaps(result: AuditResult) -> Iterator[str]:
    if result.cut:
        yield (
            f"This clone is shallow: it lacks the history before {_format_commit_list(result.cut)}. "
            "`git fetch --unshallow` gets it."
        )
    if absent := set(result.not_in_head):
        tasks = [to_short_line(each.task) for each in result.merges if each.commit in absent]
        yield f"Verified, but not in HEAD: {format_name_list(tasks, _EXCEPTIONS_SHOWN)}."
    if unchecked := [each.commit for each in result.changes if each.merge.check.command and not each.checked_at]:
        yield f"The check ran on another tree than that of {_format_commit_list(unchecked)}."
    if older := [each.commit for each in result.others if each.origin is UnverifiedCommitOrigin.TASK_MERGE]:
        yield f"These look like merges of tasks by a version that wrote no receipts: {_format_commit_list(older)}."


def _format_work_with_serious_findings(receipts: Mapping[str, AuditedMerge]) -> Iterator[str]:
    doubted = [
        commit
        for commit, each in receipts.items()
        if any(get_finding_weight(one) >= SERIOUS_FINDING_WEIGHT for one in each.findings)
    ]
    if doubted:
        yield f"Work with findings that cast doubt on its check: {len(doubted)}"
    for commit in sorted(doubted, key=lambda each: compute_findings_sort_key(receipts[each].findings), reverse=True)[
        :_EXCEPTIONS_SHOWN
    ]:
        merge = receipts[commit]
        yield (
            f"  {commit[:SHORT_COMMIT_DIGITS]}  {to_short_line(merge.task)}: "
            f"{format_finding(sort_findings_by_weight(merge.findings)[0], 1)}"
        )


def _format_audit_entry(work: AuditedMerge | AuditedChange, task: str, facts: Mapping[str, str]) -> Iterator[str]:
    yield f"{work.commit[:SHORT_COMMIT_DIGITS]}  {to_short_line(task)}{'' if work.verified else '  FAILED'}"
    for label, text in facts.items():
        yield from (f"  {'' if index else label:13}{line}" for index, line in enumerate(text.split("\n")))


def _describe_change(change: AuditedChange) -> dict[str, str]:
    facts = describe_audited_merge(change.merge)
    check = change.merge.check
    if change.checked_at and change.check_command:
        later = f"the tree of the later commit {change.checked_at[:SHORT_COMMIT_DIGITS]}"
        where = "this very tree" if change.checked_at == change.commit else later
        facts["check"] = f"`{format_command_on_one_line(change.check_command)}` passed on {where}"
    elif check.command:
        facts["check"] = (
            f"`{format_command_on_one_line(check.command)}` passed on tree {check.tree[:SHORT_COMMIT_DIGITS]}, "
            "NOT ON THIS TREE"
        )
    series = f", in {len(change.commits)} commits" if len(change.commits) > 1 else ""
    return facts | {
        "change": f"{change.id[:SHORT_COMMIT_DIGITS]}{series}, signed by {_format_participant(change.signer)}"
    }


def describe_audited_merge(merge: AuditedMerge) -> dict[str, str]:
    """Describe who wrote and approved the work of ``merge``, how it was checked, and which key signed its receipt.

    The result maps each label to its text.
    """
    submitter = _format_participant(
        merge.submitter, _format_role(merge.council_role), "" if merge.submission_signed else _UNSIGNED_REMARK
    )
    earlier = [_format_participant(each) for each in merge.authors if each != merge.submitter]
    before = f"; earlier attempts by {', '.join(earlier)}" if earlier else ""
    facts = {
        "written by": f"{submitter}, as {merge.submission[:SHORT_COMMIT_DIGITS]}{before}",
        "approved by": _format_approvals(merge),
        "check": _format_check(merge),
        "findings": ";\n".join(map(format_finding, sort_findings_by_weight(merge.findings)))
        or ("none" if merge.runs else ""),
        "test runs": ";\n".join(format_test_runs(merge.runs)) if merge.runs else "",
        "signed with": f"the key named {_format_participant(merge.merger)}",
    }
    return {label: text for label, text in facts.items() if text}


def _format_participant(party: MergeParticipant, *remarks: str) -> str:
    notes = "; ".join(filter(None, ("" if party.known else "unknown key", *remarks)))
    return to_short_line(party.name) + (f" ({notes})" if notes else "")


def _format_approver(approval: AuditedApproval) -> str:
    role = _format_role(approval.council_role)
    return _format_participant(
        approval.by, role, _REMARK_BY_APPROVAL_KIND.get(approval.kind, ""), "" if approval.signed else _UNSIGNED_REMARK
    )


def _format_role(role: str | None) -> str:
    return f"role {to_short_line(role)}" if role else ""


def _format_approvals(merge: AuditedMerge) -> str:
    lowered = [each for each in merge.approvals if each.kind is ApprovalKind.LOWERED]
    parts = [", ".join(_format_approver(each) for each in merge.approvals if each not in lowered) or "nobody"]
    if lowered:
        parts.append(
            f"accepted when {_format_approver(lowered[0])} lowered the approvals to {merge.approvals_required}"
        )
    elif not merge.approvals_required_at_merge:
        parts.append("no approval was required")
    if merge.approvals_required_at_merge > merge.approvals_required:
        parts.append(f"accepted earlier, but the rules required {merge.approvals_required_at_merge} when it was merged")
    return "; ".join(parts)


def _format_check(merge: AuditedMerge) -> str:
    check = merge.check
    if not check.command:
        return "none: the project had no check"
    description = f"`{format_command_on_one_line(check.command)}` passed on tree {check.tree[:SHORT_COMMIT_DIGITS]}"
    if check.batch_size == 1:
        return description
    description += f", in a batch ({merge.batch_position} of {check.batch_size})"
    if merge.checked_at is None:
        return f"{description}; this history stops inside the batch, so it LACKS THE CHECKED TREE"
    return (
        description
        if merge.checked_at == merge.commit
        else f"{description} that ends with {merge.checked_at[:SHORT_COMMIT_DIGITS]}"
    )


def _format_unverified_groups(
    result: AuditResult, titles: Mapping[UnverifiedStatus, str], most: int
) -> Iterator[Iterator[str]]:
    for status, title in titles.items():
        if others := [each for each in result.others if each.status is status]:
            yield _format_unverified_commits(title, others, most)


def _format_unverified_commits(title: str, others: Sequence[UnverifiedCommit], most: int) -> Iterator[str]:
    yield f"{title}: {len(others)}" + (f", of which the newest {most}" if len(others) > most else "")
    for each in others[-most:]:
        people = f"<{to_short_line(each.committer, 40)}>"
        if each.author not in ("", each.committer):
            people = f"<{to_short_line(each.author, 40)}>, committed by {people}"
        yield f"  {each.commit[:SHORT_COMMIT_DIGITS]}  {to_short_line(each.subject, 80)}  {people}"


def _format_failures(faults: Sequence[AuditFailure]) -> Iterator[str]:
    by_reason = defaultdict[str, list[str]](list)
    for fault in faults:
        by_reason[fault.reason].append(fault.commit)
    for reason, commits in by_reason.items():
        yield f"FAILED {_format_commit_list(commits)}: {to_short_line(reason, _REASON_CHARS)}"


def _format_trust_advice(merges: Sequence[AuditedMerge], signers: Sequence[MergeParticipant]) -> Iterator[str]:
    """Yield advice on how the user can trust the keys that the audit does not know.

    Never suggest trusting a key from the audited history as an admin.
    """
    named = [*((each.merger, each.participants) for each in merges), *((each, [each]) for each in signers)]
    if any(not signer.known for signer, _ in named):
        yield from TRUST_INSTRUCTIONS
    roles = (AGENT, OPERATOR, *MERGING_ROLES)
    options = {
        f"--trust '{party.key}={','.join(dict.fromkeys(role for role in roles if role in party.roles))}'": None
        for signer, parties in named
        if signer.known or ADMIN not in signer.roles
        for party in parties
        if not party.known and parse_public_key(party.key)
    }
    if options:
        yield (
            "No trusted admin had certified the keys below. If `swoosh identity list` shows them with these roles, "
            "add these options. For later merges, an admin runs `swoosh identity certify` once."
        )
        yield from (f"  {option}" for option in options)


def _format_summary(result: AuditResult) -> str:
    merges = [each for each in result.merges if each.verified]
    changes = [each.merge for each in result.changes if each.verified]
    verified = [*merges, *changes]
    parts = []
    if verified:
        projects = [to_short_line(each) for each in dict.fromkeys(each.project for each in verified)]
        counts = [
            _format_count(len(some), thing) for some, thing in ((merges, "merge"), (changes, "taken change")) if some
        ]
        parts.append(f"{' and '.join(counts)} verified (project {format_name_list(projects, 5)})")
    if unfinished := sum(each.checked_at is None for each in merges):
        parts.append(f"{unfinished} of them in a batch whose checked tree is not in this history")
    if unsigned := sum(not (m.submission_signed and all(each.signed for each in m.approvals)) for m in verified):
        parts.append(f"{unsigned} of them with a step for which only the merger vouches")
    uncovered = [each.status for each in result.others if each.status is not UnverifiedStatus.CLEAN_MERGE]
    parts.append(f"{_format_count(len(uncovered), 'commit')} without a receipt")
    if changed := uncovered.count(UnverifiedStatus.CHANGED_MERGE):
        parts.append(f"among them {_format_count(changed, 'merge')} with extra changes")
    if result.faults:
        failed = f"{_format_count(len({each.commit for each in result.faults}), 'commit')} FAILED"
        return f"{failed}{'' if verified else ', and nothing was verified'}; {', '.join(parts)}."
    return f"{'Passed' if verified else 'NOTHING WAS VERIFIED'}: {', '.join(parts)}."


def _format_commit_list(commits: Sequence[str]) -> str:
    return format_name_list([each[:SHORT_COMMIT_DIGITS] for each in commits], _FAULTS_SHOWN)


def _format_count(number: int, thing: str) -> str:
    return f"{number} {thing}{'' if number == 1 else 's'}"
