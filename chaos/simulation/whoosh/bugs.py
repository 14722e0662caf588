"""Plants bugs in the rules for late requests, and for the order of a forge's events."""

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute
from cluster.chaos.whoosh.checker import BOARD_DIFFERS
from cluster.chaos.whoosh.history import RequestKind
from cluster.http.whoosh import arrival, issue_order


def _ignore_the_sockets_age() -> None:
    substitute(arrival, "_read_socket_age_us", lambda _request: 0)


def _let_the_last_event_win() -> None:
    substitute(issue_order, "_is_newer", lambda _stored, _event, _sent: False)


MUTANTS = {
    "ignore-the-sockets-age": Mutant(
        "a request is as old as the moment when it is read",
        _ignore_the_sockets_age,
        kind=f"{RequestKind.ROLE_CLAIM} applied too often",
        seed=2,
    ),
    "let-the-last-event-win": Mutant(
        "events count in the order of their arrival", _let_the_last_event_win, kind=BOARD_DIFFERS, seed=17
    ),
}
