"""What a leader checks before a step of a change of members enters the log, and what it shows to operators.

A seal cannot be taken back, and the cluster stands still if the next members cannot elect a leader. So all of them must
be running, up to date, and able to reach each other. These checks protect availability; safety does not depend on them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from cluster.node.greetings import Answered, Silent
from cluster.proposals.chart_support import ACTIVATION, Objection, commands_in, supports
from cluster.raft.wire import Hello
from swoosh.entry import Item
from swoosh.hlc import duration_text
from swoosh.machine import Machine
from swoosh.regions.members import BEGUN, SEALED
from swoosh.state import MemberChange

GUARD = "members_ready"


def obstacle(node: str, answer: Answered | Silent, change: MemberChange, skew_max_us: int) -> str | None:
    """Why one of the next members is not ready for the seal, or None."""
    return answer.reason if isinstance(answer, Silent) else next(_obstacles(node, answer, change, skew_max_us), None)


def _obstacles(node: str, answer: Answered, change: MemberChange, skew_max_us: int) -> Iterator[str]:
    said, new = answer.greeting, change.adding.get(node)
    if said.trouble is not None:
        yield f"cannot work as a member: {said.trouble}"
    if new is not None and said.principal != new.principal:
        yield "signs with another key than the change names; start it from the directory that was made for it"
    if new is None and said.rejoining:
        yield f"has a new store that is not accepted yet: swoosh member replace {node}"
    if said.installing is not None:
        yield "is downloading a snapshot"
    if answer.lag or said.applied < change.begun_at:
        yield f"is catching up, and has reached log index {said.applied}"
    if answer.skew_us > skew_max_us:
        yield f"has a clock that differs by {duration_text(answer.skew_us // 1000)}"
    for other, reason in sorted(said.unreached.items()):
        yield f"reports that {other} {reason}"


class ChangeReadiness:
    """The view of one node.

    Args:
        answer_of: `Greetings.answer_of`.
        builds: returns what each member reported about its build, or None for a member that is out of reach.
    """

    def __init__(
        self,
        machine: Machine,
        answer_of: Callable[[str], Answered | Silent],
        builds: Callable[[], Mapping[str, Hello | None]],
        skew_max_us: int,
    ) -> None:
        self._machine, self._answer_of, self._builds, self._skew_max_us = machine, answer_of, builds, skew_max_us

    def document(self) -> dict[str, Any] | None:
        """`member_change` of `GET /members` and `GET /health`; None if there is no change in progress."""
        change = self._machine.registry.cluster.members.change
        if not change:
            return None
        return {
            "stage": "sealed" if change.sealed_at else "catching_up",
            "begun_at": change.begun_at,
            "members": change.members,
            "adding": sorted(change.adding),
            "removing": change.removing,
            "waiting_for": self._waiting_for(change),
            "ready": self._ready(change),
        }

    def objection(self, item: Item) -> Objection | None:
        """Why this item must not enter the log now, or None."""
        reasons = [reason for command in commands_in(item, self._machine.chart) for reason in self._reasons(*command)]
        return Objection(GUARD, "; ".join(reasons)) if reasons else None

    def _reasons(self, transition: str, inputs: Mapping[str, Any]) -> Iterator[str]:
        members = self._machine.registry.cluster.members
        if transition == BEGUN:
            yield from (f"{node} {reason}" for node, reason in self._outdated().items())
        elif transition == SEALED and members.change:
            waiting = self._waiting_for(members.change)
            yield from (f"{node} {reason}" for node, reason in waiting.items())
            if not waiting and inputs.get("ready") != self._ready(members.change):
                yield "the next members have other stores or keys than the seal names"
        elif transition == ACTIVATION and members.change:
            yield "a change of members is in progress; finish or cancel it first"
        elif transition == ACTIVATION and (members.seals or members.retired):
            chart = self._machine.build.find(str(inputs.get("chart_hash")))
            if chart is not None and SEALED not in chart.cluster.transitions:
                yield f"this cluster has had a change of members, which statechart {chart.version} does not know"

    def _outdated(self) -> dict[str, str]:
        """Members that have gone back to a release without the statechart in force."""
        in_force = self._machine.registry.cluster.chart.chart_hash
        older = [node for node, hello in self._builds().items() if hello is not None and not supports(hello, in_force)]
        return dict.fromkeys(sorted(older), "runs an older release; upgrade it")

    def _waiting_for(self, change: MemberChange) -> dict[str, str]:
        """Nodes that give no answer hide those that only report the same."""
        answers = {node: self._answer_of(node) for node in change.members}
        silent = {node: answer.reason for node, answer in answers.items() if isinstance(answer, Silent)}
        found = {node: obstacle(node, answer, change, self._skew_max_us) for node, answer in answers.items()}
        return (silent or {node: reason for node, reason in found.items() if reason}) | self._outdated()

    def _ready(self, change: MemberChange) -> dict[str, dict[str, str]]:
        return {
            node: {"incarnation": answer.greeting.incarnation, "principal": answer.greeting.principal}
            for node in change.members
            if isinstance(answer := self._answer_of(node), Answered)
            and obstacle(node, answer, change, self._skew_max_us) is None
        }
