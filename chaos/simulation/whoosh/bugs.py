"""Plants bugs in the rules for late requests, and for the order of a forge's events."""

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import substitute
from cluster.chaos.whoosh.checker import BOARD_DIFFERS
from cluster.chaos.whoosh.history import RequestKind
from cluster.http.whoosh import arrival, issue_order, stated_times, tasks


def _ignore_the_attempt() -> None:
    substitute(tasks, "parse_named_attempt", lambda _said: "")


def _ignore_the_sockets_age() -> None:
    substitute(arrival, "_read_socket_age_us", lambda _request: 0)


def _let_the_last_event_win() -> None:
    substitute(issue_order, "_is_newer", lambda _stored, _event, _sent: False)


def _take_a_repeated_body_for_a_copy() -> None:
    substitute(issue_order, "REPETITION_MS", -1)


def _take_a_burst_for_a_slow_clock() -> None:
    substitute(stated_times, "BURST_MS", 0)
    substitute(stated_times, "TRUST_MS", 0)


MUTANTS = {
    "ignore-the-attempt": Mutant(
        "a request counts for the latest attempt, whichever it names",
        _ignore_the_attempt,
        kind=f"{RequestKind.RESULT} applied too often",
        seed=3,
    ),
    "take-a-burst-for-a-slow-clock": Mutant(
        "old requests that arrive together show a slow clock",
        _take_a_burst_for_a_slow_clock,
        kind=f"{RequestKind.TASK_CLAIM} applied too often",
        seed=29,
    ),
    "ignore-the-sockets-age": Mutant(
        "a request is as old as the moment when it is read",
        _ignore_the_sockets_age,
        kind=f"{RequestKind.ROLE_CLAIM} applied too often",
        seed=10,
    ),
    "take-a-repeated-body-for-a-copy": Mutant(
        "an event is known by its body alone", _take_a_repeated_body_for_a_copy, kind=BOARD_DIFFERS, seed=0
    ),
    "let-the-last-event-win": Mutant(
        "events count in the order of their arrival", _let_the_last_event_win, kind=BOARD_DIFFERS, seed=0
    ),
}
