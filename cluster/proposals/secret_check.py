"""Quarantines projects when a request contains secrets. It runs once, on the node that receives the request.

If policy quarantines something in a request, the request is refused with the findings. The node then proposes
POLICY_BREACHED on the project concerned, signed with its own key. So the log records the breach in place of the
request, and all replicas agree on it, even if their policies differ. Replicas that scan would need the same rules and
the same engine for ever, to replay the log. The secret is not just removed from the request: what is stored would not
be what was signed, and nobody would change the secret.

This module never passes on the secret itself: findings hold places and hashes, and a refusal that might quote the
request says only what kind of thing was found. Rights are checked before, or a stranger could quarantine anybody's
project.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import msgspec
import structlog

from cluster.providers.provider import NodeSigner, ProposalRetry
from cluster.shhh import report
from cluster.shhh.scanner import LINE_FEED, Finding, Scanner
from swoosh import canonical, limits, principal
from swoosh.entry import Item
from swoosh.hashing import digest_hex
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable
from swoosh.proposal import BREACH_KEY, CLUSTER, DEFAULT_PROJECT

_RENEWED = frozenset({"signature", "hlc", "current_state_hash"})
"""Fields that differ when the same request is sent again."""
_log = structlog.get_logger(__name__)

Submit = Callable[[Sequence[Item], float], Awaitable[list[Answer]]]


class Read(Protocol):
    """`Reader.read`."""

    async def __call__(self, consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None: ...


class _Names(NamedTuple):
    project: str
    transition: str
    idem_key: str


class SecretCheck:
    """Applies this node's policy to incoming requests.

    Args:
        signer: signs the proposals that record a breach.
        read: waits until this node has applied what is committed.
        submit: sends a proposal to the leader, on any node.
    """

    def __init__(self, scanner: Scanner, signer: NodeSigner, read: Read, submit: Submit) -> None:
        self.scanner = scanner
        self._signer, self._read, self._submit = signer, read, submit
        self.counts: Counter[str] = Counter()
        """The number of findings in requests, by verdict."""

    def look(self, document: Any) -> tuple[Finding, ...]:
        """What policy redacts or quarantines in a request."""
        findings = self.scanner.scan(document)
        self.counts.update(finding.verdict for finding in findings)
        return findings

    def unquoted(self, refused: Refused) -> Refused:
        """Remove possible quotes of a secret, whole or cut, from a refusal that was decided without looking at state.

        It scans the refusal, not the request: the sender has proved nothing yet, so checking it must stay cheap.
        """
        names = self._names(msgspec.structs.asdict(refused))
        rules = self.scanner.begun(LINE_FEED.join(refused.reasons))
        reasons = refused.reasons
        if rules:
            reasons = (f"what was sent is not repeated here, because it looks like {', '.join(rules)}",)
        return msgspec.structs.replace(refused, reasons=reasons, **names._asdict())

    async def refuse(
        self, document: Any, findings: Sequence[Finding], deadline: float, *, dry_run: bool
    ) -> Refused | Unavailable:
        """Quarantine every project for which the request contains a finding, and return the refusal.

        The refusal lists the findings, or says why the breach could not be recorded. In both cases the request itself
        was not submitted. A dry run quarantines nothing. ``findings`` are those that quarantine.
        """
        if not dry_run:
            _log.warning("request refused by policy", findings=[_said(each) for each in findings])
            key = BREACH_KEY + digest_hex("request", canonical.encode(_lasting(document)))
            for project, inputs in self._breaches(document):
                missing = await self._hold(project, inputs, key, deadline)
                if missing is not None:
                    return missing
        told = findings[: limits.FINDINGS_MAX]
        return Refused(
            Code.QUARANTINED,
            tuple(f"{each.rule} ({each.severity}) at {each.location}" for each in told),
            *self._names(document),
            findings=tuple(map(_said, told)),
        )

    def document(self) -> dict[str, Any]:
        """For `/health`: this node's policy, and the policy that the leader reports as in force."""
        held = self._signer.machine.registry.fact("policy", "policy")
        mine = {"version": self.scanner.policy.version, "hash": self.scanner.policy.hash}
        leaders = None if held is None else {"version": held.body["version"], "hash": held.body["policy_hash"]}
        return {**mine, "leader": leaders, "agrees": leaders is None or leaders == mine}

    def _breaches(self, document: Any) -> Iterator[tuple[str, dict[str, Any]]]:
        """Each project concerned, and the inputs of its POLICY_BREACHED."""
        signer = document.get("signer") or document.get("provider") or ""
        found: dict[str, list[Finding]] = {}
        for part, at in _parts(document):
            project = _project(part)
            if project is not None and not self._is_held_alone(part):
                found.setdefault(project, []).extend(report.quarantining(self.scanner.scan(part, at)))
        who = self.scanner.redact_text(principal.normalise(document.get("on_behalf_of") or signer))
        for project, findings in found.items():
            if findings:
                yield project, report.breach(findings, self.scanner.policy, "a request", principal=who)

    def _is_held_alone(self, part: Any) -> bool:
        """Whether a secret in this proposal refuses only the proposal, without quarantining its project. Anybody's list
        or issue may hold a secret by mistake: its task is refused, and the work on all others goes on. An unknown
        transition needs no role, so it must not quarantine either."""
        if "transition" not in part:
            return False
        row = self._signer.machine.chart.project.resolve(str(part["transition"]))
        return row is None or row.region == "tasks"

    async def _hold(self, project_id: str, inputs: dict[str, Any], key: str, deadline: float) -> Unavailable | None:
        """Quarantine a project, if it exists and is not quarantined yet. Returns why that failed, or None."""
        machine, clock = self._signer.machine, self._signer.clock
        attempts = ProposalRetry()
        while True:
            missing = await self._read("linearizable", deadline)
            project = machine.project(project_id)
            if missing is not None or project is None or project.quarantined:
                return missing
            item = self._signer.sign_proposal(
                project, "POLICY_BREACHED", inputs, key=key, in_log_time=attempts.in_log_time
            )
            [answer] = await self._submit([item], deadline)
            match answer:
                case Accepted(index=index):
                    await self._read("local", deadline, min_index=index)  # so that the answer contains the new HEAD
                    return None
                case Unavailable():
                    return answer
                case Refused() if attempts.should_retry(answer) and clock.monotonic() < deadline:
                    continue
                case _:
                    _log.warning("breach not recorded", project=project_id, answer=answer)
                    return None

    def _names(self, document: Any) -> _Names:
        """The project, transition and key of a request, as far as they are safe to quote."""
        names = (str(document.get(name, "")) for name in _Names._fields)
        return _Names(*("" if self.scanner.begun(text) else text for text in names))


def _parts(document: Any) -> list[tuple[Any, str]]:
    """The proposals of a batch, or the single document, each with its place."""
    members = document.get("proposals")
    if not isinstance(members, list):
        return [(document, "")]
    return [(member, f"proposals[{position}]") for position, member in enumerate(members)]


def _project(part: Any) -> str | None:
    """The project that a proposal or a health fact is about. Other facts, orders and commands have none."""
    if part.get("kind") == "health":
        return str(part["subject"])
    name = part.get("project", DEFAULT_PROJECT)
    return None if name == CLUSTER or "transition" not in part else str(name)


def _lasting(document: Any) -> Any:
    """A request without the fields that change when it is repeated."""
    lasting = {name: value for name, value in document.items() if name not in _RENEWED}
    if "proposals" in lasting:
        lasting["proposals"] = [_lasting(member) for member in lasting["proposals"]]
    return lasting


def _said(finding: Finding) -> dict[str, str]:
    return {
        "rule": finding.rule,
        "severity": str(finding.severity),
        "location": finding.location,
        "value_hash": finding.value_hash,
    }
