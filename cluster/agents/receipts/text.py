"""The result of an audit as lines for a person. Pure. Text from commits never leaves its line."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from cluster.agents.policy.text import SHORT, listed, short_line
from cluster.agents.receipts.audit import Audit, Origin, Other
from cluster.agents.receipts.trust import ADMIN, AGENT, MERGING_ROLES, OPERATOR
from cluster.agents.receipts.verify import Approval, ApprovalKind, Fault, Merge, Party
from swoosh.principal import key_of

_OTHERS_SHOWN, _FAULTS_SHOWN, _REASON_CHARS = 5, 8, 400
_UNSIGNED = "not signed: only the merger vouches for it"
_ORIGINS = {
    Origin.TASK_MERGE: "Unverified merges that look like an older version's merges of tasks",
    Origin.BASE_MERGE: "Unverified merges that look like a merger's, of the base branch or of restored work",
    Origin.MERGE: "Other merges",
    Origin.COMMIT: "Other commits",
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
    """Each merge, then the other commits, the faults, and a summary."""
    for merge in found.merges:
        yield from _merge_lines(merge)
    for origin, title in _ORIGINS.items():
        if others := [each for each in found.others if each.origin is origin]:
            yield from _other_lines(title, others, len(others) if all_others else _OTHERS_SHOWN)
    yield from _fault_lines(found.faults)
    yield from _advice(found.merges)
    if found.cut:
        yield (
            f"This clone is shallow: it lacks the history before {_commits(found.cut)}. "
            "`git fetch --unshallow` gets it."
        )
    yield _summary(found)


def _merge_lines(merge: Merge) -> Iterator[str]:
    yield f"{merge.commit[:SHORT]}  {short_line(merge.task)}{'' if merge.verified else '  FAILED'}"
    yield from (f"  {label:13}{text}" for label, text in merge_facts(merge).items())
    yield ""


def merge_facts(merge: Merge) -> dict[str, str]:
    """Who wrote, approved and merged the work, and how it was checked, each under its label."""
    submitter = _named(merge.submitter, "" if merge.submission_signed else _UNSIGNED)
    earlier = [_named(each) for each in merge.authors if each != merge.submitter]
    before = f"; earlier attempts by {', '.join(earlier)}" if earlier else ""
    return {
        "written by": f"{submitter}, as {merge.submission[:SHORT]}{before}",
        "approved by": _approvals(merge),
        "check": _check(merge),
        "merged by": _named(merge.merger),
    }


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


def _other_lines(title: str, others: Sequence[Other], most: int) -> Iterator[str]:
    yield f"{title}: {len(others)}" + (f", of which the newest {most}" if len(others) > most else "")
    for each in others[-most:]:
        yield f"  {each.commit[:SHORT]}  {short_line(each.subject, 80)}  <{short_line(each.committer, 40)}>"
    yield ""


def _fault_lines(faults: Sequence[Fault]) -> Iterator[str]:
    by_reason = defaultdict[str, list[str]](list)
    for fault in faults:
        by_reason[fault.reason].append(fault.commit)
    for reason, commits in by_reason.items():
        yield f"FAILED {_commits(commits)}: {short_line(reason, _REASON_CHARS)}"
    if faults:
        yield ""


def _advice(merges: Sequence[Merge]) -> Iterator[str]:
    """How to come by the trust that is missing. No key is suggested as an admin's."""
    if any(not merge.merger.known for merge in merges):
        yield from HOW_TO_TRUST
    roles = (AGENT, OPERATOR, *MERGING_ROLES)
    options = {
        f"--trust '{party.key}={','.join(dict.fromkeys(role for role in roles if role in party.roles))}'": None
        for merge in merges
        if merge.merger.known or ADMIN not in merge.merger.roles
        for party in merge.parties
        if not party.known and key_of(party.key)
    }
    if options:
        yield (
            "No trusted admin had certified the keys below. If `swoosh identity list` shows them with these roles, "
            "add these options. For later merges, an admin runs `swoosh identity certify` once."
        )
        yield from (f"  {option}" for option in options)


def _summary(found: Audit) -> str:
    verified = [each for each in found.merges if each.verified]
    projects = [short_line(each) for each in dict.fromkeys(each.project for each in verified)]
    parts = [f"{_count(len(verified), 'merge')} verified" + (f" (project {listed(projects, 5)})" if projects else "")]
    if unfinished := sum(each.checked_at is None for each in verified):
        parts.append(f"{unfinished} of them in a batch whose checked tree is not in this history")
    if unsigned := sum(not (m.submission_signed and all(each.signed for each in m.approvals)) for m in verified):
        parts.append(f"{unsigned} of them with a step for which only the merger vouches")
    parts.append(f"{_count(len(found.others), 'commit')} without a receipt")
    if found.faults:
        parts.append(f"{_count(len({each.commit for each in found.faults}), 'commit')} FAILED")
    return ", ".join(parts) + "."


def _commits(commits: Sequence[str]) -> str:
    return listed([each[:SHORT] for each in commits], _FAULTS_SHOWN)


def _count(number: int, thing: str) -> str:
    return f"{number} {thing}{'' if number == 1 else 's'}"
