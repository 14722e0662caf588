"""Finds in a WAL record what its step was about, and why its guards allowed it, for `swoosh log`.

A record has only some of its inputs. Where it lacks the subject, a guard's reason usually names it. The wording of
those reasons is hashed, and so never changes.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from cluster.common.text import to_one_line
from swoosh.principal import CANONICAL_PREFIX

_PRINCIPAL_PATTERN = re.compile(rf"{re.escape(CANONICAL_PREFIX)}[\w+/=-]+")
_SUBJECT_PATTERN_BY_GUARD = {
    "identity_sound": r"(.+)",
    "identity_known": r"(.+) is registered",
    "setting_sound": r"(.+) takes this value",
    "flag_sound": r"(.+)",
    "member_may_rejoin": r"(\S+) returns",
    "chart_supported": r"support (chart \S+)",
    "role_open": r"(.+) is open",
    "claim_owner_or_operator": r"(?:gives|frees) (\S+)",
    "member_named": r"(.+) is seated",
    "saga_step_next": r"(\S+) is ",
    "task_open": r"(task \S+)",
    "task_owner": r"(task \S+)",
    "task_owned_last": r"(task \S+)",
}


def describe_subject(record: Mapping[str, Any], names: Mapping[str, str]) -> str:
    """Name the subject of a step. If the record names nothing more exact, that is the project's changed region."""
    for outcome in record["guard_outcomes"]:
        pattern = _SUBJECT_PATTERN_BY_GUARD.get(re.sub(r"_v\d+$", "", outcome["name"]))
        if pattern and (found := re.search(pattern, " ".join(outcome.get("reasons", ())))):
            return _replace_keys_with_names(found[1], names)
    if logged := record.get("logged_inputs"):
        inputs = ", ".join(f"{name} {_format_input(value)}" for name, value in logged.items())
        return _replace_keys_with_names(inputs, names)
    return f"{record['region']} of {record['project']}"


def iter_guard_reasons(record: Mapping[str, Any], names: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each guard that has allowed the step."""
    for outcome in record["guard_outcomes"]:
        reasons = "; ".join(outcome.get("reasons", ())) or "holds"
        yield _replace_keys_with_names(f"{outcome['name']}: {reasons}", names)


def _format_input(value: object) -> str:
    return " ".join(value) if isinstance(value, list) else str(value)


def _replace_keys_with_names(text: str, names: Mapping[str, str]) -> str:
    return to_one_line(_PRINCIPAL_PATTERN.sub(lambda found: names.get(found[0]) or found[0], text))
