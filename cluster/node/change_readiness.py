"""Checks on the leader whether a change of members may proceed, and shows operators what the change waits for.

The seal, which is the log entry that ends the old configuration, cannot be undone, and the cluster stands still if the
members of the new configuration cannot elect a leader. So all of those members must be running, up to date, and able to
reach each other. These checks protect availability, and safety does not depend on them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from cluster.node.greetings import GreetingFailure, GreetingResponse, NodeStatusGreeting
from cluster.proposals.chart_support import (
    CHART_ACTIVATION_TRANSITION,
    LeaderObjection,
    extract_cluster_commands,
    member_supports_chart,
)
from cluster.raft.wire import PeerHello
from swoosh.entry import Item
from swoosh.hlc import duration_text
from swoosh.machine import Machine
from swoosh.regions.members import BEGUN, SEALED
from swoosh.state import MemberChange

MEMBERS_READY_GUARD = "members_ready"


def explain_unready_member(
    node: str, answer: GreetingResponse | GreetingFailure, change: MemberChange, skew_max_us: int
) -> str | None:
    """Return why ``node`` is not ready for a change of members, or None if it is ready.

    ``node`` is a member of the configuration that ``change`` leads to. ``answer`` is the result of the last greeting
    sent to that node.
    """
    return (
        answer.reason
        if isinstance(answer, GreetingFailure)
        else next(_list_reasons_member_is_unready(node, answer, change, skew_max_us), None)
    )


def _list_reasons_member_is_unready(
    node: str, answer: GreetingResponse, change: MemberChange, skew_max_us: int
) -> Iterator[str]:
    greeting = answer.greeting
    new = change.adding.get(node)
    if greeting.trouble is not None:
        yield f"cannot work as a member: {greeting.trouble}"
    if new is not None and greeting.principal != new.principal:
        yield "signs with another key than the change names; start it from the directory that was made for it"
    if new is None and greeting.rejoining:
        yield (
            "has a new store that is not accepted yet: check that its disk is mounted, and only if the old store is "
            f"lost, run `swoosh member replace {node}`"
        )
    if greeting.installing is not None:
        yield "is downloading a snapshot"
    if answer.lag or greeting.applied < change.begun_at:
        yield f"is catching up, and has reached log index {greeting.applied}"
    if answer.skew_us > skew_max_us:
        yield f"has a clock that differs by {duration_text(answer.skew_us // 1000)}"
    for other, reason in sorted(greeting.unreached.items()):
        yield f"reports that {other} {reason}"


class MemberChangeReadinessChecker:
    """Decides whether the members of the new configuration are ready for a change of members.

    It judges by their responses to this node's greetings, which are status reports outside of Raft.

    ``answer_of`` returns the result of the last greeting to a node. ``builds`` returns what each member has reported
    about its build, or None for a member that is out of reach.
    """

    def __init__(
        self,
        machine: Machine,
        answer_of: Callable[[str], GreetingResponse | GreetingFailure],
        builds: Callable[[], Mapping[str, PeerHello | None]],
        skew_max_us: int,
    ) -> None:
        self._machine = machine
        self._answer_of = answer_of
        self._builds = builds
        self._skew_max_us = skew_max_us

    def build_status(self) -> dict[str, Any] | None:
        """Build the field `member_change` of `GET /members` and `GET /health`.

        Return None if no change is under way.
        """
        change = self._machine.registry.cluster.members.change
        if not change:
            return None
        return {
            "stage": "sealed" if change.sealed_at else "catching_up",
            "begun_at": change.begun_at,
            "members": change.members,
            "adding": sorted(change.adding),
            "removing": change.removing,
            "waiting_for": self._find_unready_members(change),
            "ready": self._describe_ready_members(change),
            "differences": {node: greeting.differing for node, greeting in self._collect_greetings(change.adding)},
            "secrets": self._list_secret_config_keys(),
        }

    def find_objection(self, item: Item) -> LeaderObjection | None:
        """Return why a change of members forbids appending this item to the log now, or None if it does not."""
        reasons = [
            reason
            for command in extract_cluster_commands(item, self._machine.chart)
            for reason in self._list_objection_reasons(*command)
        ]
        return LeaderObjection(MEMBERS_READY_GUARD, "; ".join(reasons)) if reasons else None

    def _list_objection_reasons(self, transition: str, inputs: Mapping[str, Any]) -> Iterator[str]:
        members = self._machine.registry.cluster.members
        if transition == BEGUN:
            yield from (f"{node} {reason}" for node, reason in self._find_outdated_members().items())
        elif transition == SEALED and members.change:
            waiting = self._find_unready_members(members.change)
            yield from (f"{node} {reason}" for node, reason in waiting.items())
            if not waiting and inputs.get("ready") != self._describe_ready_members(members.change):
                yield "the next members have other stores or keys than the seal names"
        elif transition == CHART_ACTIVATION_TRANSITION and members.change:
            yield "a change of members is in progress; finish or cancel it first"
        elif transition == CHART_ACTIVATION_TRANSITION and (members.seals or members.retired):
            chart = self._machine.build.find_by_hash(str(inputs.get("chart_hash")))
            if chart is not None and SEALED not in chart.cluster.transitions:
                yield f"this cluster has had a change of members, which statechart {chart.version} does not know"

    def _find_outdated_members(self) -> dict[str, str]:
        """Return the members that were downgraded to a release without the active statechart.

        Each comes with a reason for the operator.
        """
        in_force = self._machine.registry.cluster.chart.chart_hash
        older = [
            node
            for node, hello in self._builds().items()
            if hello is not None and not member_supports_chart(hello, in_force)
        ]
        return dict.fromkeys(sorted(older), "runs an older release; upgrade it")

    def _find_unready_members(self, change: MemberChange) -> dict[str, str]:
        """Return the members of the new configuration that are not ready for ``change``, each with the reason.

        If some nodes do not respond, list only those nodes and the outdated members. The remaining nodes would mostly
        just report that they cannot reach the silent ones.
        """
        answers = {node: self._answer_of(node) for node in change.members}
        silent = {node: answer.reason for node, answer in answers.items() if isinstance(answer, GreetingFailure)}
        obstacles = {
            node: explain_unready_member(node, answer, change, self._skew_max_us) for node, answer in answers.items()
        }
        return (
            silent or {node: reason for node, reason in obstacles.items() if reason}
        ) | self._find_outdated_members()

    def _collect_greetings(self, nodes: Iterable[str]) -> list[tuple[str, NodeStatusGreeting]]:
        answers = {node: self._answer_of(node) for node in sorted(nodes)}
        return [(node, answer.greeting) for node, answer in answers.items() if isinstance(answer, GreetingResponse)]

    def _list_secret_config_keys(self) -> list[str]:
        """Return the configuration keys that hold secrets on the current members.

        Members that do not respond are left out.
        """
        greetings = self._collect_greetings(self._machine.registry.cluster.members.nodes)
        return sorted({key for _, greeting in greetings if greeting.settings for key in greeting.settings.secrets})

    def _describe_ready_members(self, change: MemberChange) -> dict[str, dict[str, str]]:
        return {
            node: {"incarnation": answer.greeting.incarnation, "principal": answer.greeting.principal}
            for node in change.members
            if isinstance(answer := self._answer_of(node), GreetingResponse)
            and explain_unready_member(node, answer, change, self._skew_max_us) is None
        }
