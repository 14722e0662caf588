"""Quarantines projects when a request contains secrets. The check runs once, on the node that receives the request.

If the policy demands a quarantine for something in a request, the request is refused with the findings. The node then
proposes POLICY_BREACHED on the project concerned, signed with its own key. So the log records the breach in place of
the request, and all replicas agree on the breach, even if their policies differ. If every replica scanned instead, it
would need the same rules and the same scanner for ever to replay the log. The secret is not just removed from the
request, because the stored request would then differ from the signed request, and nobody would change the secret.

This module never passes on the secret itself: findings hold only locations and hashes, and a refusal that might quote
the request says only what kind of secret was found. The sender's rights are checked first, because otherwise a stranger
could quarantine anybody's project.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import msgspec
import structlog

from cluster.providers.provider import NodeSigner, ProposalRetryPolicy
from cluster.shhh import report
from cluster.shhh.scanner import LINE_FEED, Scanner, SecretFinding
from swoosh import canonical, limits, principal
from swoosh.entry import Item
from swoosh.hashing import compute_hex_digest
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable
from swoosh.proposal import BREACH_KEY, CLUSTER, DEFAULT_PROJECT

_FIELDS_CHANGED_BY_RETRY = frozenset({"signature", "hlc", "current_state_hash"})
"""These fields of a proposal may differ when the same request is sent again."""
_log = structlog.get_logger(__name__)

ItemSubmitter = Callable[[Sequence[Item], float], Awaitable[list[Answer]]]


class ConsistentStateWaiter(Protocol):
    """Waits until this node's state is recent enough for a read, as `ReadBarrier.wait_for_consistent_state` does."""

    async def __call__(self, consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None: ...


class _RequestIdentifiers(NamedTuple):
    project: str
    transition: str
    idem_key: str


class RequestSecretChecker:
    """Scans incoming requests for secrets according to this node's policy, and quarantines the projects concerned.

    ``signer`` signs the proposals that record a breach of the policy. ``read`` waits until this node has applied the
    committed entries. ``submit`` sends a proposal to the leader from any node.
    """

    def __init__(
        self, scanner: Scanner, signer: NodeSigner, read: ConsistentStateWaiter, submit: ItemSubmitter
    ) -> None:
        self.scanner = scanner
        self._signer = signer
        self._read = read
        self._submit = submit
        self.counts: Counter[str] = Counter()
        """The number of findings in requests, by verdict."""

    def scan_request(self, document: Any) -> tuple[SecretFinding, ...]:
        """Return the secrets in a request that the policy redacts or quarantines, and count them."""
        findings = self.scanner.scan(document)
        for finding in findings:
            self.counts[finding.verdict] += 1
        return findings

    def redact_refusal(self, refused: Refused) -> Refused:
        """Remove any secret that a refusal may quote, whether whole or truncated.

        The refusal must have been decided without looking at the state.

        The refusal is scanned instead of the request, because the sender is not authenticated yet, so the check must
        stay cheap.
        """
        names = self._get_safe_request_identifiers(msgspec.structs.asdict(refused))
        rules = self.scanner.begun(LINE_FEED.join(refused.reasons))
        reasons = refused.reasons
        if rules:
            reasons = (f"what was sent is not repeated here, because it looks like {', '.join(rules)}",)
        return msgspec.structs.replace(refused, reasons=reasons, **names._asdict())

    async def quarantine_projects_and_refuse(
        self, document: Any, findings: Sequence[SecretFinding], deadline: float, *, dry_run: bool
    ) -> Refused | Unavailable:
        """Quarantine every project for which the request ``document`` contains a secret, and return the request's
        refusal.

        The refusal lists the ``findings``, or says why the breach could not be recorded. In both cases the request
        itself was not submitted. A dry run quarantines nothing. ``findings`` must hold only findings that call for a
        quarantine.
        """
        if not dry_run:
            _log.warning("request refused by policy", findings=[_describe_finding(each) for each in findings])
            key = BREACH_KEY + compute_hex_digest("request", canonical.encode(_strip_retry_fields(document)))
            for project, inputs in self._list_policy_breaches(document):
                unavailable = await self._quarantine_project(project, inputs, key, deadline)
                if unavailable is not None:
                    return unavailable
        listed = findings[: limits.FINDINGS_MAX]
        return Refused(
            Code.QUARANTINED,
            tuple(f"{each.rule} ({each.severity}) at {each.location}" for each in listed),
            *self._get_safe_request_identifiers(document),
            findings=tuple(map(_describe_finding, listed)),
        )

    def build_status(self) -> dict[str, Any]:
        """Build the status for `/health`, which shows this node's policy for secrets, the leader's policy, and
        whether the two agree.
        """
        recorded = self._signer.machine.registry.get_newest_fact("policy", "policy")
        mine = {"version": self.scanner.policy.version, "hash": self.scanner.policy.hash}
        leaders = (
            None if recorded is None else {"version": recorded.body["version"], "hash": recorded.body["policy_hash"]}
        )
        return {**mine, "leader": leaders, "agrees": leaders is None or leaders == mine}

    def _list_policy_breaches(self, document: Any) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield each project that the request's secrets quarantine, with the inputs of its POLICY_BREACHED."""
        signer = document.get("signer") or document.get("provider") or ""
        by_project: dict[str, list[SecretFinding]] = {}
        for part, at in _split_request_into_proposals(document):
            project = _get_project_id(part)
            if project is not None and not self._is_exempt_from_quarantine(part):
                by_project.setdefault(project, []).extend(
                    report.select_quarantining_findings(self.scanner.scan(part, at))
                )
        who = self.scanner.redact_text(principal.normalise(document.get("on_behalf_of") or signer))
        for project, findings in by_project.items():
            if findings:
                yield project, report.breach(findings, self.scanner.policy, "a request", principal=who)

    def _is_exempt_from_quarantine(self, part: Any) -> bool:
        """Return whether a secret in the proposal ``part`` only gets that proposal refused, without quarantining its
        project.

        Steps on the task board are exempt, because a plan or an issue may hold a secret by mistake, and the work on all
        other tasks should go on. An unknown transition is exempt too, because anybody may propose it without having a
        role.
        """
        if "transition" not in part:
            return False
        row = self._signer.machine.chart.project.find_transition(str(part["transition"]))
        return row is None or row.region == "tasks"

    async def _quarantine_project(
        self, project_id: str, inputs: dict[str, Any], key: str, deadline: float
    ) -> Unavailable | None:
        """Quarantine a project, if it exists, or add to its quarantine. Return why that failed, or None."""
        clock = self._signer.clock
        retry = ProposalRetryPolicy()
        while True:
            unavailable = await self._read("linearizable", deadline)
            project = await self._signer.projects.load(project_id)
            if unavailable is not None or project is None:
                return unavailable
            if project.quarantined and not self._signer.machine.chart.keeps_all_findings:
                return None
            item = self._signer.sign_proposal(
                project, "POLICY_BREACHED", inputs, key=key, in_log_time=retry.in_log_time
            )
            [answer] = await self._submit([item], deadline)
            match answer:
                case Accepted(index=index):
                    await self._read("local", deadline, min_index=index)  # so that the answer contains the new HEAD
                    return None
                case Unavailable():
                    return answer
                case Refused() if retry.should_retry(answer) and clock.monotonic() < deadline:
                    continue
                case _:
                    _log.warning("breach not recorded", project=project_id, answer=answer)
                    return None

    def _get_safe_request_identifiers(self, document: Any) -> _RequestIdentifiers:
        """Return the project, transition and idempotency key of the request ``document``.

        A value that may contain a secret is replaced by an empty string.
        """
        names = (str(document.get(name, "")) for name in _RequestIdentifiers._fields)
        return _RequestIdentifiers(*("" if self.scanner.begun(text) else text for text in names))


def _split_request_into_proposals(document: Any) -> list[tuple[Any, str]]:
    """Return the proposals of a batch, or else the single document, each with its path in the request."""
    members = document.get("proposals")
    if not isinstance(members, list):
        return [(document, "")]
    return [(member, f"proposals[{position}]") for position, member in enumerate(members)]


def _get_project_id(part: Any) -> str | None:
    """Return the project that a proposal or a health fact is about, or None for other facts and cluster commands."""
    if part.get("kind") == "health":
        return str(part["subject"])
    name = part.get("project", DEFAULT_PROJECT)
    return None if name == CLUSTER or "transition" not in part else str(name)


def _strip_retry_fields(document: Any) -> Any:
    """Return a request without the fields that change when it is sent again."""
    lasting = {name: value for name, value in document.items() if name not in _FIELDS_CHANGED_BY_RETRY}
    if "proposals" in lasting:
        lasting["proposals"] = [_strip_retry_fields(member) for member in lasting["proposals"]]
    return lasting


def _describe_finding(finding: SecretFinding) -> dict[str, str]:
    return {
        "rule": finding.rule,
        "severity": str(finding.severity),
        "location": finding.location,
        "value_hash": finding.value_hash,
    }
