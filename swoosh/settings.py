"""Defines the settings, which are the replicated values that an operator can change for the reducer.

The transition SETTING_SET changes a setting, so it changes at the same log position on every node. The table below
lists all settings, and docs/reference/settings.md is generated from it. Limits (limits.py) are fixed parts of the
statechart instead.
"""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from swoosh import canonical
from swoosh.facts import KINDS

DAY_MS = 24 * 3600 * 1000
WINDOW_CLASSES = ("plan", "work", "review", "reverb")
REVIEW_REQUIRED, REVIEW_OPTIONAL = "required", "optional"
TASKS_IN_PLAN, TASKS_ON_BOARD = "plan", "board"
PLAN_FROM_FILE, PLAN_FROM_BRIEF = "file", "brief"
TIDE_AMPLITUDE_PERCENT_MAX = 1_000
_AMPLITUDE_SINCE_VERSION = 7


class Setting(NamedTuple):
    """Describes one cluster setting: its default, its unit and its meaning.

    The function ``check`` says what is wrong with a value, or returns None. ``since`` is the first statechart version
    that has the setting. Nodes that know only earlier versions refuse the setting, so all nodes must refuse it until
    that version is active.
    """

    default: Any
    unit: str
    meaning: str
    check: Callable[[Any], str | None]
    since: int = 1


def _build_integer_range_validator(low: int, high: int) -> Callable[[Any], str | None]:
    def check(value: Any) -> str | None:
        fits = isinstance(value, int) and not isinstance(value, bool) and low <= value <= high
        return None if fits else f"an integer from {low} to {high}"

    return check


def _build_choice_validator(*choices: Any) -> Callable[[Any], str | None]:
    named = ", ".join(canonical.encode(choice).decode() for choice in choices)  # as SETTING_SET takes them
    return lambda value: None if value in choices and type(value) in {type(c) for c in choices} else f"one of {named}"


def _find_text_list_problem(value: Any) -> str | None:
    fits = isinstance(value, list | tuple) and len(value) <= 64 and all(isinstance(item, str) for item in value)
    return None if fits else "a list of at most 64 texts"


def tidal_schedule(period_ms: int) -> dict[str, Any]:
    """Build the standard value of the setting ``tidal_schedule``, which opens time windows by the clock and repeats
    every ``period_ms``.

    The windows plan and work are open in the first two thirds of a period, and review in the last third. The window
    reverb is open in the first two thirds, so that work reviewed in one period is delivered in the next.
    """
    turn = period_ms * 2 // 3
    spans = {"plan": (0, turn), "work": (0, turn), "review": (turn, period_ms), "reverb": (0, turn)}
    phases = [{"class": name, "from_ms": spans[name][0], "to_ms": spans[name][1]} for name in WINDOW_CLASSES]
    return {"origin_ms": 0, "period_ms": period_ms, "phases": phases}


def _find_tidal_schedule_problem(value: Any) -> str | None:
    form = "{origin_ms, period_ms, phases: [{class, from_ms, to_ms}]} with 0 <= from_ms < to_ms <= period_ms"
    if not isinstance(value, Mapping) or set(value) - {"amplitude"} != {"origin_ms", "period_ms", "phases"}:
        return form
    if wrong := _build_integer_range_validator(0, TIDE_AMPLITUDE_PERCENT_MAX)(value.get("amplitude", 0)):
        return f"a schedule whose amplitude is {wrong}: the percentage by which waits are longer at high tide"
    period, phases = value["period_ms"], value["phases"]
    if _build_integer_range_validator(0, 2**52)(value["origin_ms"]) or _build_integer_range_validator(
        100, 366 * DAY_MS
    )(period):
        return form
    if not isinstance(phases, list | tuple) or not 1 <= len(phases) <= 64:
        return form
    for phase in phases:
        if not isinstance(phase, Mapping) or set(phase) != {"class", "from_ms", "to_ms"}:
            return form
        if phase["class"] not in WINDOW_CLASSES or _build_integer_range_validator(0, period)(phase["from_ms"]):
            return form
        if _build_integer_range_validator(0, period)(phase["to_ms"]) or phase["from_ms"] >= phase["to_ms"]:
            return form
    return None


SETTINGS: dict[str, Setting] = {
    "max_skew_ms": Setting(
        500,
        "ms",
        "how far a proposal's HLC or a fact may be ahead of the cluster's clock",
        _build_integer_range_validator(1, 60_000),
    ),
    "window_source": Setting(
        "tidal",
        "",
        "what decides which window is open: backbeat, tidal or always_open",
        _build_choice_validator("backbeat", "tidal", "always_open"),
    ),
    "tidal_schedule": Setting(
        tidal_schedule(60_000),
        "",
        "the repeating schedule of windows, used when window_source is tidal; its optional amplitude is the percentage "
        "by which Retry-After is longer in the middle of the period",
        _find_tidal_schedule_problem,
    ),
    "beat_stale_after_beats": Setting(
        2,
        "beats",
        "without a BACKBEAT frame for this long, the current window is unknown",
        _build_integer_range_validator(1, 100),
    ),
    "license_grace_ms": Setting(
        DAY_MS,
        "ms",
        "how long a project continues after its license expires",
        _build_integer_range_validator(0, 90 * DAY_MS),
    ),
    **{  # the usual limit of facts; other limits follow
        f"{kind}_age_ms": Setting(
            10 * 60_000,
            "ms",
            f"maximum age at which {kind} facts are accepted",
            _build_integer_range_validator(1, DAY_MS),
        )
        for kind in KINDS
    },
    "license_age_ms": Setting(
        DAY_MS, "ms", "maximum age at which a license fact is accepted", _build_integer_range_validator(1, 90 * DAY_MS)
    ),
    "bar_report_age_ms": Setting(
        DAY_MS, "ms", "maximum age at which a bar report is accepted", _build_integer_range_validator(1, 90 * DAY_MS)
    ),
    "policy_age_ms": Setting(
        30 * DAY_MS,
        "ms",
        "maximum age at which a policy fact is accepted",
        _build_integer_range_validator(1, 365 * DAY_MS),
    ),
    "finding_age_ms": Setting(
        DAY_MS,
        "ms",
        "maximum age at which a policy finding is accepted",
        _build_integer_range_validator(1, 365 * DAY_MS),
    ),
    "tool_age_ms": Setting(
        10 * 60_000,
        "ms",
        "maximum age at which a tool probe is accepted, and from which guards ignore it",
        _build_integer_range_validator(1, DAY_MS),
    ),
    "tool_age_beats": Setting(
        10,
        "beats",
        "age from which guards ignore a tool probe while BACKBEAT frames arrive",
        _build_integer_range_validator(1, 10_000),
    ),
    "tool_dwell_ms": Setting(
        15_000,
        "ms",
        "how long a tool must give the same answers before it counts as reachable",
        _build_integer_range_validator(0, 60 * 60_000),
    ),
    "project_quota_units": Setting(
        1_000, "units", "capacity that one project may use at most", _build_integer_range_validator(1, 2**31)
    ),
    "approval_threshold": Setting(
        0,
        "members",
        "approvals or rejections that decide a task; 0 means a majority",
        _build_integer_range_validator(0, 64),
    ),
    "council_review": Setting(
        REVIEW_REQUIRED,
        "",
        "required: a council's tasks need approvals; optional: as in WHOOSH, they pass unless somebody rejects them",
        _build_choice_validator(REVIEW_REQUIRED, REVIEW_OPTIONAL),
        since=7,
    ),
    "council_tasks": Setting(
        TASKS_IN_PLAN,
        "",
        "where new councils have their tasks; plan: in their plans, as WHOOSH's agents need; board: on the board, "
        "where coding agents work",
        _build_choice_validator(TASKS_IN_PLAN, TASKS_ON_BOARD),
        since=7,
    ),
    "council_plan": Setting(
        PLAN_FROM_FILE,
        "",
        "what the helper plans for WHOOSH's agents; file: only the repository's BRIEF.md; brief: without that file, "
        "the project's brief",
        _build_choice_validator(PLAN_FROM_FILE, PLAN_FROM_BRIEF),
        since=8,
    ),
    "auto_rejoin": Setting(
        False,
        "",
        "whether the leader may accept a node with a new store by itself (MEMBER_REJOINED)",
        _build_choice_validator(True, False),
    ),
    "redactions": Setting(
        (),
        "",
        "paths in Decision Records that are replaced by [REDACTED], such as guards.*.reasons",
        _find_text_list_problem,
    ),
    "evidence_grammar": Setting(
        "lenient",
        "",
        "the UCXL grammar that evidence must follow: lenient, go or rust",
        _build_choice_validator("lenient", "go", "rust"),
    ),
}


def get_setting_value(values: Mapping[str, Any], name: str) -> Any:
    """Return the value that was set for a setting, or else its default. ``name`` must be in ``SETTINGS``."""
    return values.get(name, SETTINGS[name].default)


def explain_invalid_setting(name: str, value: Any, chart_version: int | None = None) -> str | None:
    """Return why ``value`` is not allowed for the setting ``name``, or None if it is allowed.

    ``chart_version`` is the active statechart's version, or None for the newest version.
    """
    setting = SETTINGS.get(name)
    if setting is None:
        known = [each for each, row in SETTINGS.items() if chart_version is None or row.since <= chart_version]
        return f"there is no setting {name[:64]!r}; the settings are {', '.join(sorted(known))}"
    if wrong := setting.check(value):
        return f"{name} must be {wrong}"
    what, since = name, setting.since
    if name == "tidal_schedule" and "amplitude" in value:
        what, since = "an amplitude", _AMPLITUDE_SINCE_VERSION
    if chart_version is not None and chart_version < since:
        return f"{what} needs statechart {since}; upgrade all nodes, and then run `swoosh upgrade activate`"
    return None
