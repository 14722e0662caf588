"""The result of an audit as lines for a person. Pure. Text from commits never leaves its line."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from cluster.agents.policy.submissions.findings import READ_FIRST, by_weight, rank, run_sentences, sentence, weight
from cluster.agents.policy.text import SHORT, listed, short_line
from cluster.agents.receipts.audit import Audit, Origin, Other
from cluster.agents.receipts.changes import Change, Status
from cluster.agents.receipts.trust import ADMIN, AGENT, MERGING_ROLES, OPERATOR
from cluster.agents.receipts.verify import Approval, ApprovalKind, Fault, Merge, Party
from swoosh.principal import key_of

_OTHERS_SHOWN, _EXCEPTIONS_SHOWN, _FAULTS_SHOWN, _REASON_CHARS = 5, 20, 8, 400
_UNSIGNED = "not signed: only the merger vouches for it"
_EXCEPTIONS = {
    Status.CHANGED_MERGE: "Merges that differ from git's own merge of their parents (see `git show --remerge-diff`)",
    Status.RECEIPT_NOT_FOUND: "Not verified, because this clone lacks their receipts (try `swoosh receipts fetch`)",
    Status.CONTEXT_DIFFERS: "Not verified, because the lines around the change differ, as after a rebase",
    Status.SEVERAL_TASKS: "Not verified, because several tasks are in one commit",
}
_ORDINARY = {
    Status.MERGE_NOT_COMPARED: "Merges that were not compared with git's own merge",
    Status.NO_RECEIPT: "Other commits",
    Status.CLEAN_MERGE: "Clean merges, which add nothing to their parents",
}
_REMARKS = {
    ApprovalKind.OPERATOR: "operator",
    ApprovalKind.OPERATOR_OWN_WORK: "operator, approved their own work",
    ApprovalKind.OWN_WORK: "approved their own work",
    ApprovalKind.NO_ROLE: "does not count: neither agent nor operator",
}
HOW_TO_TRUST = (
    "Ask the project's owner for the public key of an admin; do not take it from this history. Where `swoosh up` runs, "
    "`swoosh keys show .git/swoosh/key.pem` prints it.",
    "Then run `swoosh audit --trust KEY`, or keep the key: `git config --add swoosh.trust KEY`.",
)


def command_line(command: str) -> str:
    """A command on one line. Its line ends are shown, since they separate commands."""
    return short_line(command.strip().replace("\n", "\\n").replace("\r", "\\r"))


def audit_lines(found: Audit, *, all_others: bool) -> Iterator[str]:
    """The verdict, then faults and other exceptions, then the other commits, and last each merge and change."""
    copied = {each.merge.work for each in found.changes if each.verified}
    merges = [each for each in found.merges if not (each.verified and each.work in copied)]
    receipts = {each.commit: each for each in merges} | {each.commit: each.merge for each in found.changes}
    paragraphs: list[Iterable[str]] = [
        [_verdict(found)],
        _fault_lines(found.faults),
        _advice([*found.merges, *(each.merge for each in found.changes)], [each.signer for each in found.changes]),
        _gaps(found),
        *_others(found, _EXCEPTIONS, len(found.others) if all_others else _EXCEPTIONS_SHOWN),
        _doubted(receipts),
        *_others(found, _ORDINARY, len(found.others) if all_others else _OTHERS_SHOWN),
        *(_entry(each, each.task, merge_facts(each)) for each in merges),
        *(_entry(each, each.merge.task, _change_facts(each)) for each in found.changes),
    ]
    for index, lines in enumerate(filter(None, map(list, paragraphs))):
        yield from ["", *lines] if index else lines


def _gaps(found: Audit) -> Iterator[str]:
    if found.cut:
        yield (
            f"This clone is shallow: it lacks the history before {_commits(found.cut)}. "
            "`git fetch --unshallow` gets it."
        )
    if absent := set(found.not_in_head):
        tasks = [short_line(each.task) for each in found.merges if each.commit in absent]
        yield f"Verified, but not in HEAD: {listed(tasks, _EXCEPTIONS_SHOWN)}."
    if unchecked := [each.commit for each in found.changes if each.merge.check.command and not each.checked_at]:
        yield f"The check ran on another tree than that of {_commits(unchecked)}."
    if older := [each.commit for each in found.others if each.origin is Origin.TASK_MERGE]:
        yield f"These look like merges of tasks by a version that wrote no receipts: {_commits(older)}."


def _doubted(receipts: Mapping[str, Merge]) -> Iterator[str]:
    doubted = [commit for commit, each in receipts.items() if any(weight(one) >= READ_FIRST for one in each.findings)]
    if doubted:
        yield f"Work with findings that cast doubt on its check: {len(doubted)}"
    for commit in sorted(doubted, key=lambda each: rank(receipts[each].findings), reverse=True)[:_EXCEPTIONS_SHOWN]:
        merge = receipts[commit]
        yield f"  {commit[:SHORT]}  {short_line(merge.task)}: {sentence(by_weight(merge.findings)[0], 1)}"


def _entry(work: Merge | Change, task: str, facts: Mapping[str, str]) -> Iterator[str]:
    yield f"{work.commit[:SHORT]}  {short_line(task)}{'' if work.verified else '  FAILED'}"
    for label, text in facts.items():
        yield from (f"  {'' if index else label:13}{line}" for index, line in enumerate(text.split("\n")))


def _change_facts(change: Change) -> dict[str, str]:
    facts, check = merge_facts(change.merge), change.merge.check
    if change.checked_at and change.check_command:
        later = f"the tree of the later commit {change.checked_at[:SHORT]}"
        where = "this very tree" if change.checked_at == change.commit else later
        facts["check"] = f"`{command_line(change.check_command)}` passed on {where}"
    elif check.command:
        facts["check"] = f"`{command_line(check.command)}` passed on tree {check.tree[:SHORT]}, NOT ON THIS TREE"
    series = f", in {len(change.commits)} commits" if len(change.commits) > 1 else ""
    return facts | {"change": f"{change.id[:SHORT]}{series}, signed by {_named(change.signer)}"}


def merge_facts(merge: Merge) -> dict[str, str]:
    """Who wrote, approved and merged the work, and how it was checked, each under its label."""
    submitter = _named(merge.submitter, "" if merge.submission_signed else _UNSIGNED)
    earlier = [_named(each) for each in merge.authors if each != merge.submitter]
    before = f"; earlier attempts by {', '.join(earlier)}" if earlier else ""
    facts = {
        "written by": f"{submitter}, as {merge.submission[:SHORT]}{before}",
        "approved by": _approvals(merge),
        "check": _check(merge),
        "findings": ";\n".join(map(sentence, by_weight(merge.findings))) or ("none" if merge.runs else ""),
        "test runs": ";\n".join(run_sentences(merge.runs)) if merge.runs else "",
        "merged by": _named(merge.merger),
    }
    return {label: text for label, text in facts.items() if text}


def _named(party: Party, *remarks: str) -> str:
    said = "; ".join(filter(None, ("" if party.known else "unknown key", *remarks)))
    return short_line(party.name) + (f" ({said})" if said else "")


def _approver(approval: Approval) -> str:
    return _named(approval.by, _REMARKS.get(approval.kind, ""), "" if approval.signed else _UNSIGNED)


def _approvals(merge: Merge) -> str:
    lowered = [each for each in merge.approvals if each.kind is ApprovalKind.LOWERED]
    parts = [", ".join(_approver(each) for each in merge.approvals if each not in lowered) or "nobody"]
    if lowered:
        parts.append(f"accepted when {_approver(lowered[0])} lowered the approvals to {merge.approvals_required}")
    elif not merge.approvals_required_at_merge:
        parts.append("no approval was required")
    if merge.approvals_required_at_merge > merge.approvals_required:
        parts.append(f"accepted earlier, but the rules required {merge.approvals_required_at_merge} when it was merged")
    return "; ".join(parts)


def _check(merge: Merge) -> str:
    check = merge.check
    if not check.command:
        return "none: the project had no check"
    said = f"`{command_line(check.command)}` passed on tree {check.tree[:SHORT]}"
    if check.batch_size == 1:
        return said
    said += f", in a batch ({merge.batch_position} of {check.batch_size})"
    if merge.checked_at is None:
        return f"{said}; this history stops inside the batch, so it LACKS THE CHECKED TREE"
    return said if merge.checked_at == merge.commit else f"{said} that ends with {merge.checked_at[:SHORT]}"


def _others(found: Audit, titles: Mapping[Status, str], most: int) -> Iterator[Iterator[str]]:
    for status, title in titles.items():
        if others := [each for each in found.others if each.status is status]:
            yield _other_lines(title, others, most)


def _other_lines(title: str, others: Sequence[Other], most: int) -> Iterator[str]:
    yield f"{title}: {len(others)}" + (f", of which the newest {most}" if len(others) > most else "")
    for each in others[-most:]:
        who = f"<{short_line(each.committer, 40)}>"
        if each.author not in ("", each.committer):
            who = f"<{short_line(each.author, 40)}>, committed by {who}"
        yield f"  {each.commit[:SHORT]}  {short_line(each.subject, 80)}  {who}"


def _fault_lines(faults: Sequence[Fault]) -> Iterator[str]:
    by_reason = defaultdict[str, list[str]](list)
    for fault in faults:
        by_reason[fault.reason].append(fault.commit)
    for reason, commits in by_reason.items():
        yield f"FAILED {_commits(commits)}: {short_line(reason, _REASON_CHARS)}"


def _advice(merges: Sequence[Merge], signers: Sequence[Party]) -> Iterator[str]:
    """How to come by the trust that is missing. No key is suggested as an admin's."""
    named = [*((each.merger, each.parties) for each in merges), *((each, [each]) for each in signers)]
    if any(not signer.known for signer, _ in named):
        yield from HOW_TO_TRUST
    roles = (AGENT, OPERATOR, *MERGING_ROLES)
    options = {
        f"--trust '{party.key}={','.join(dict.fromkeys(role for role in roles if role in party.roles))}'": None
        for signer, parties in named
        if signer.known or ADMIN not in signer.roles
        for party in parties
        if not party.known and key_of(party.key)
    }
    if options:
        yield (
            "No trusted admin had certified the keys below. If `swoosh identity list` shows them with these roles, "
            "add these options. For later merges, an admin runs `swoosh identity certify` once."
        )
        yield from (f"  {option}" for option in options)


def _verdict(found: Audit) -> str:
    merges = [each for each in found.merges if each.verified]
    changes = [each.merge for each in found.changes if each.verified]
    verified, parts = [*merges, *changes], []
    if verified:
        projects = [short_line(each) for each in dict.fromkeys(each.project for each in verified)]
        counts = [_count(len(some), thing) for some, thing in ((merges, "merge"), (changes, "change")) if some]
        parts.append(f"{' and '.join(counts)} verified (project {listed(projects, 5)})")
    if unfinished := sum(each.checked_at is None for each in merges):
        parts.append(f"{unfinished} of them in a batch whose checked tree is not in this history")
    if unsigned := sum(not (m.submission_signed and all(each.signed for each in m.approvals)) for m in verified):
        parts.append(f"{unsigned} of them with a step for which only the merger vouches")
    uncovered = [each.status for each in found.others if each.status is not Status.CLEAN_MERGE]
    parts.append(f"{_count(len(uncovered), 'commit')} without a receipt")
    if changed := uncovered.count(Status.CHANGED_MERGE):
        parts.append(f"among them {_count(changed, 'merge')} with extra changes")
    if found.faults:
        failed = f"{_count(len({each.commit for each in found.faults}), 'commit')} FAILED"
        return f"{failed}{'' if verified else ', and nothing was verified'}; {', '.join(parts)}."
    return f"{'Passed' if verified else 'NOTHING WAS VERIFIED'}: {', '.join(parts)}."


def _commits(commits: Sequence[str]) -> str:
    return listed([each[:SHORT] for each in commits], _FAULTS_SHOWN)


def _count(number: int, thing: str) -> str:
    return f"{number} {thing}{'' if number == 1 else 's'}"
