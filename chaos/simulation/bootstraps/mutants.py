"""Plants bugs in the bootstrap. chaos/simulation/mutants.py says how they are used."""

from typing import Any

from chaos.simulation.bootstraps.checks import EMPTY_NODE_COUNTED, HISTORIES_MIXED
from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute, wrap_attribute
from cluster.http import peer_app
from cluster.node import identity, waiting
from cluster.node.waiting import WaitingNode


def _rejoin_with_a_vote() -> None:
    def make_patch(original: Any) -> Any:
        return lambda incarnation, _is_rejoining, bootstrap: original(incarnation, False, bootstrap)

    wrap_attribute(waiting, "StoreIdentity", make_patch)


MUTANTS = {
    "obey-replayed-bootstraps": Mutant(
        "an order counts only for the stores that it names",
        lambda: substitute(WaitingNode, "_is_named_by", lambda _node, _bootstrap: True),
        kind=EMPTY_NODE_COUNTED,
        seed=1,
    ),
    "rejoin-with-a-vote": Mutant(
        "a store that joins has no vote", _rejoin_with_a_vote, kind=EMPTY_NODE_COUNTED, seed=1
    ),
    "link-across-bootstraps": Mutant(
        "stores of two bootstraps never link",
        lambda: substitute(identity, "read_bootstrap", lambda _kv: None),
        kind=HISTORIES_MIXED,
        seed=3,
    ),
    "call-across-bootstraps": Mutant(
        "stores of two bootstraps take no calls from each other",
        lambda: substitute(peer_app, "_has_same_bootstrap", lambda _request: True),
        kind=HISTORIES_MIXED,
        seed=3,
    ),
}
