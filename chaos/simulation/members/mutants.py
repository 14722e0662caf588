"""Plants a bug for each rule of a change of members (docs/decisions.md#membership-changes)."""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import disable_guard, substitute, wrap_attribute, wrap_rule
from cluster.http import peer_app
from cluster.node.address_book import PeerAddressBook
from cluster.node.catch_up import CommittedLogFetcher, FetchedEntries
from cluster.node.change_readiness import MemberChangeReadinessChecker
from cluster.node.leader_work import LeaderBackgroundWork
from cluster.raft import journal
from cluster.raft.driver import Raft
from cluster.raft.elections import PreVoteCoordinator
from cluster.raft.journal import Journal
from cluster.raft.reads import ReadIndexCoordinator
from cluster.raft.replica import Replica
from swoosh.catalog import Context
from swoosh.regions import members
from swoosh.state import MembersRegion

_TESTS = "tests/simulation/test_members.py::test_"
MISSED = f"{_TESTS}a_member_that_missed_the_seal_gets_it_from_the_new_nodes"
OLD_LEADER = f"{_TESTS}a_leader_of_the_old_members_applies_and_answers_nothing_after_the_seal"
UNCOMMITTED = f"{_TESTS}a_seal_that_was_not_committed_starts_nobody"
RETURNS = f"{_TESTS}a_removed_node_that_returns_learns_only_of_its_removal"
HANDS_OUT = f"{_TESTS}a_removed_node_hands_out_the_seal_until_a_majority_of_the_new_ones_has_it"
NEVER_READY = f"{_TESTS}a_node_that_never_catches_up_prevents_only_the_seal"
STORY = "tests/core/test_scenarios.py::test_story[member_change]"


def _substitute_later(owner: Any, name: str, replacement: Any) -> Callable[[], None]:
    return partial(substitute, owner, name, replacement)


def _do_nothing(*_: object) -> None: ...


def _hand_out_uncommitted(raft: Raft, first: int, last: int) -> list[journal.RaftEntry]:
    return raft._journal[first - raft.first_index :] if first >= raft.first_index else []


def _answer_reads(reads: ReadIndexCoordinator, reason: str) -> None:
    for read in reads._waiting:
        read.deliver_outcome(reads._core.raftLastApplied)


def _vote_alone() -> None:
    def make_patch(before_tick: Any) -> Any:
        def campaign(elections: PreVoteCoordinator) -> None:
            if elections._journal.epoch == 1:
                before_tick(elections)
            else:
                elections._core.may_campaign = True

        return campaign

    wrap_attribute(PreVoteCoordinator, "start_election_if_due", make_patch)
    substitute(Replica, "_SyncObj__connectedToAnyone", lambda core: core.may_campaign)


def _begin_terms_anew() -> None:
    def make_patch(enter: Any) -> Any:
        def forgetful(log: Journal, epoch: int, seal: int) -> None:
            enter(log, epoch, seal)
            log.setCurrentTerm(log.last_term - 1, None)

        return forgetful

    wrap_attribute(Journal, "enter_membership_configuration", make_patch)


def _keep_the_seal() -> None:
    def make_patch(serve_entries: Any) -> Any:
        return lambda self, *asked: FetchedEntries([], 0) if self._greetings.is_removed else serve_entries(self, *asked)

    wrap_attribute(CommittedLogFetcher, "serve_entries", make_patch)


def _reuse_names() -> None:
    def forgetful(sound: Any, c: Context) -> Any:
        cluster = replace(c.registry.cluster, members=replace(c.registry.cluster.members, retired=UNSET))
        return sound(c._replace(registry=c.registry._replace(cluster=cluster)))

    wrap_rule("next_members_sound", lambda sound: partial(forgetful, sound))


def _skip_keys(revoked: bool) -> None:
    def make_patch(original: Any) -> Any:
        return lambda *given: (each for each in original(*given) if each[1].revoked != revoked)

    wrap_attribute(members, "_iter_identity_changes", make_patch)


MUTANTS = {
    "seal-before-catching-up": Mutant(
        "a change is sealed although a next member is not ready",
        _substitute_later(MemberChangeReadinessChecker, "find_objection", _do_nothing),
        NEVER_READY,
    ),
    "vote-while-catching-up": Mutant(
        "a node that is no member takes part in Raft", _substitute_later(Raft, "is_voter", True), MISSED
    ),
    "hand-out-uncommitted": Mutant(
        "new nodes act on a seal that is not committed",
        _substitute_later(Raft, "read_committed_entries", _hand_out_uncommitted),
        UNCOMMITTED,
    ),
    "apply-after-the-seal": Mutant(
        "old members apply what follows the seal",
        _substitute_later(Replica, "suspend_applying", _do_nothing),
        OLD_LEADER,
    ),
    "keep-entries-after-the-seal": Mutant(
        "what old members appended after the seal stays in the log",
        _substitute_later(Journal, "_drop_entries_after", _do_nothing),
        OLD_LEADER,
    ),
    "read-after-the-seal": Mutant(
        "old members answer the reads that wait at the seal",
        _substitute_later(ReadIndexCoordinator, "refuse_all_reads", _answer_reads),
        OLD_LEADER,
    ),
    "call-after-the-seal": Mutant(
        "a removed leader goes on calling outside systems",
        _substitute_later(LeaderBackgroundWork, "stop", _do_nothing),
        HANDS_OUT,
    ),
    "forget-the-epoch": Mutant(
        "a node votes without having stored its new configuration",
        _substitute_later(journal, "_put_membership_epoch", _do_nothing),
        HANDS_OUT,
    ),
    "vote-alone": Mutant("a new member votes before a majority holds the seal", _vote_alone, HANDS_OUT),
    "begin-terms-anew": Mutant("the new members use a term of the old ones", _begin_terms_anew, OLD_LEADER),
    "keep-the-seal": Mutant("a removed node does not hand out the seal", _keep_the_seal, HANDS_OUT),
    "cancel-after-the-seal": Mutant(
        "a sealed change can be cancelled",
        partial(disable_guard, "change_unsealed"),
        STORY,
    ),
    "members-from-the-file": Mutant(
        "a node knows only the nodes in its configuration",
        partial(
            wrap_attribute,
            PeerAddressBook,
            "update_from_members",
            lambda follow: lambda book, _: follow(book, MembersRegion()),
        ),
        MISSED,
    ),
    "reuse-names": Mutant("the name of a removed node can be used again", _reuse_names, RETURNS),
    "keep-removed-keys": Mutant("a removed node's key stays valid", partial(_skip_keys, revoked=True), RETURNS),
    "forget-new-keys": Mutant("a new node's key is not registered", partial(_skip_keys, revoked=False), RETURNS),
    "serve-removed-nodes": Mutant(
        "a removed node may forward proposals and fetch snapshots",
        _substitute_later(peer_app, "_is_peer_call_allowed", lambda *_: True),
        RETURNS,
    ),
}
