"""Records a forge's event in the log before its steps are proposed, and holds back the steps of an overtaken event.

issue_order.py has the rules. An event is marked as processed only afterwards, so that a node can finish what another
has begun. An event without a time is not recorded.
"""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec
from aiohttp import web

from cluster.agents.forges.webhooks import IssueEvent
from cluster.common import lenient
from cluster.http import responses
from cluster.http.request import NODE_APP_KEY, get_request_deadline
from cluster.http.whoosh import adapter, arrival, issue_order
from cluster.http.whoosh.adapter import RequestDecision, TransitionIntent
from cluster.http.whoosh.issue_order import EventStanding, IssueSnapshot
from cluster.network.repositories import qualify_repository_id
from swoosh import canonical
from swoosh.addresses import AddressGrammar
from swoosh.facts import ISSUE_KIND, IssueEventsFact, StoredFact
from swoosh.hashing import compute_hex_digest
from swoosh.issue_facts import cite_issue_fact
from swoosh.outcome import Code, FactAccepted, Refused, Unavailable, build_not_admitted_response
from swoosh.settings import DAY_MS

WITHOUT_TASK_MS = 7 * DAY_MS
WITH_TASK_MS = 36_500 * DAY_MS
RECORDING_ATTEMPTS_MAX = 16


class RecordedIssueEvent:
    """Orders one event among the other events of its issue."""

    def __init__(self, request: web.Request, event: IssueEvent, snapshot: IssueSnapshot, delivery: str) -> None:
        self._request = request
        self._node = request.app[NODE_APP_KEY]
        self._snapshot = snapshot
        self._body = snapshot.id
        # Nodes of 0.14.0 know an event by its body alone.
        has_delivery = delivery and self._node.chart.version != "12"
        self._delivery = compute_hex_digest("delivery", canonical.encode(ascii(delivery)))[:8] if has_delivery else ""
        self._age_ms = arrival.estimate_arrival_ms(request) - snapshot.updated_ms
        address = lenient.get_first_text_field(event.issue, "html_url", "url")
        issue = [qualify_repository_id(event.identity), event.number] if event.identity else [address]
        webhook = [request.path, request.query.get("project", "")]
        self._subject = compute_hex_digest("issue", canonical.encode([*webhook, *issue]))[:32]
        is_identified = bool(event.number if event.identity else address)
        self.is_ordered = is_identified and snapshot.updated_ms > 0
        self._has_task = False
        self._is_processed = False

    @property
    def standing(self) -> EventStanding:
        """Return what the event may do, by the state that this node has now."""
        if not self.is_ordered:
            return EventStanding(has_state=True, has_labels=True, has_text=True, reopens=self._snapshot.reopens)
        return issue_order.find_event_standing(self._add_event(self._read_known_events()), self._snapshot)

    @property
    def is_overtaken(self) -> bool:
        """Return whether a newer event is known."""
        return self.is_ordered and self._read_known_events().state.updated_ms > self._snapshot.updated_ms

    def restrict(self, decision: RequestDecision, is_allowed: Callable[[str], bool]) -> RequestDecision:
        """Hold back a step unless its transition ``is_allowed``. Any other becomes stale with the next event."""
        if not isinstance(decision, TransitionIntent):
            return decision
        if issue_order.is_repetition(self._snapshot):  # the body alone would find the earlier event's outcome
            decision = decision._replace(generation=(*decision.generation, self._snapshot.id))
        if not is_allowed(decision.transition):
            return decision._replace(refusal=build_late_event_response())
        if not self.is_ordered or (fact := self._get_fact()) is None:
            return decision
        grammar = AddressGrammar(self._node.machine.registry.setting("evidence_grammar"))
        return decision._replace(evidence=(cite_issue_fact(fact, grammar),))

    async def record(self) -> web.Response | None:
        """Record the event. Return None, or a response that says why the cluster cannot do that now."""
        if not self.is_ordered:
            return None
        if missing := await self._read_current_state():
            return responses.build_outcome_response(missing)
        self._has_task = self._is_kept_for_task()
        return await self._update_fact(
            self._identify_and_add, has_task=self._has_task or self._snapshot.text is not None
        )

    def note_outcome(self, *, has_task: bool, is_processed: bool) -> None:
        """Note whether the issue has a task now, and whether another delivery of the event must do nothing."""
        self._has_task = has_task
        self._is_processed = is_processed

    async def record_outcome(self) -> None:
        """Record the noted outcome if it is news. A failure is ignored, because the event has had its effect."""
        if not self.is_ordered or await self._read_current_state():
            return

        def mark(known: IssueEventsFact) -> IssueEventsFact:
            return issue_order.mark_event_processed(known, self._snapshot) if self._is_processed else known

        await self._update_fact(mark, has_task=self._has_task)

    async def _update_fact(
        self, change: Callable[[IssueEventsFact], IssueEventsFact], *, has_task: bool
    ) -> web.Response | None:
        for _ in range(RECORDING_ATTEMPTS_MAX):
            known = self._read_known_events()
            changed = change(known)
            if changed == known and has_task == self._is_kept_for_task():
                return None
            body = msgspec.json.decode(msgspec.json.encode(changed))
            lives_ms = WITH_TASK_MS if has_task else WITHOUT_TASK_MS
            answer = await adapter.submit_fact(self._request, ISSUE_KIND, self._subject, body, lives_ms)
            if isinstance(answer, FactAccepted):
                return None
            if not (isinstance(answer, Refused) and answer.code is Code.FACT_REFUSED):
                return responses.build_outcome_response(answer)
            if missing := await self._read_current_state():
                return responses.build_outcome_response(missing)
        crowded = build_not_admitted_response(Code.OVERLOADED, "other events of this issue keep coming first")
        return responses.build_outcome_response(crowded)

    async def _read_current_state(self) -> Unavailable | None:
        return await self._node.reader.read("linearizable", get_request_deadline(self._request))

    def _identify_and_add(self, known: IssueEventsFact) -> IssueEventsFact:
        event_id = issue_order.identify_event(known, self._body, self._delivery, self._age_ms)
        self._snapshot = self._snapshot._replace(id=event_id)
        return self._add_event(known)

    def _add_event(self, known: IssueEventsFact) -> IssueEventsFact:
        return issue_order.add_event(known, self._snapshot, arrival.estimate_send_time(self._request))

    def _get_fact(self) -> StoredFact | None:
        registry = self._node.machine.registry
        fact = registry.get_newest_fact(ISSUE_KIND, self._subject)
        return fact if fact and self._node.machine.position.stamp_us // 1000 < fact.expires_at else None

    def _read_known_events(self) -> IssueEventsFact:
        fact = self._get_fact()
        return IssueEventsFact() if fact is None else msgspec.convert(fact.body, IssueEventsFact)

    def _is_kept_for_task(self) -> bool:
        fact = self._get_fact()
        return fact is not None and fact.expires_at - fact.observed_at > WITHOUT_TASK_MS


def build_late_event_response(says: Mapping[str, Any] | None = None) -> web.Response:
    """Build the response to an event that has nothing left to do. ``says`` holds further fields."""
    reason = "this event was processed before, or a newer one has overtaken it"
    response = responses.build_ok_response({**(says or {}), "success": True, "ignored": True, "reason": reason})
    response[adapter.IS_LATE_KEY] = True
    return response
