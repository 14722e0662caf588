"""Reads from an agent's message when a limit resets: "try again in 2h 5m", "resets 3pm (Europe/Berlin)".

A number is a time of day only with minutes, with am or pm, or alone after "at". Others count retries or name a day.
Where a message is ambiguous, the earliest reading wins: an agent that wakes too early only hears the message again.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

DAYS_MAX = 32
"""No limit lasts longer than a month. A later time is a misreading."""
_JUST_PASSED_SECONDS, _SOON_SECONDS = 300, 60
"""A time of day that has only just passed was rounded down, or the clocks differ. It means soon, not tomorrow."""
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_UNITS = {"ms": 0.001, "d": 86_400, "h": 3_600, "m": 60, "s": 1}
_OFFSETS = {
    **{"utc": 0, "gmt": 0, "z": 0, "cet": 1, "cest": 2, "jst": 9},
    **{"est": -5, "edt": -4, "cdt": -5, "mst": -7, "mdt": -6, "pst": -8, "pdt": -7},
}
"""Hours east of Greenwich. Abbreviations with several meanings, such as CST and IST, are left out."""

_LEAD = r"\b(?:try again|retry(?:ing)?|resets?|available again)"
_AMOUNT = r"(\d{1,9}(?:\.\d+)?) ?(ms|d(?:ays?)?|h(?:ours?|rs?)?|m(?:in(?:ute)?s?)?|s(?:ec(?:ond)?s?)?)(?![a-z])"
_DURATION = re.compile(rf"{_LEAD} (?:in|after) (?:about |~)?((?:{_AMOUNT},? ?(?:and )?)+)", re.IGNORECASE)
_EPOCH = re.compile(r'(?:limit reached\||\bresets_at\\?": ?)(\d{10})\b', re.IGNORECASE)
_TIME_OF_DAY = (
    r"(?=\d\d?(?::\d\d|\s?[ap]\.?m\b)"
    rf"|(?<=\bat )\d\d?(?:[.,;!)]?\s*$|[.,;!)] (?!(?:{'|'.join(_MONTHS)}|\d))| \(| (?:{'|'.join(_OFFSETS)})\b))"
)
_ISO = re.compile(
    rf"(?:{_LEAD}|regain access)(?: at| on| after)? (\d{{4}}-\d\d-\d\d)(?:T| at | )(\d\d:\d\d(?::\d\d)?)(?:\.\d+)? ?"
    r"(?P<zone>[+-]\d\d:?\d\d|[a-z]{1,4}\b)?",
    re.IGNORECASE,
)
_CLOCK = re.compile(
    rf"{_LEAD}(?: at| on| after)? (?:(?P<weekday>{'|'.join(_WEEKDAYS)})[a-z]*,? )?(?P<tomorrow>tomorrow )?"
    rf"(?:(?P<month>{'|'.join(_MONTHS)})[a-z]* (?P<day>\d\d?)(?:st|nd|rd|th)?,? (?:\d{{4}},? )?)?(?:at )?"
    rf"{_TIME_OF_DAY}(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::\d\d)?)?(?![\d-])\s?(?P<half>[ap]\.?m\b\.?)?"
    r" ?\(?(?P<zone>[a-z][\w/+:-]*)?",
    re.IGNORECASE,
)


def reset_time(message: str, now_ms: int) -> int | None:
    """When the limit resets, in milliseconds since 1970; None if the message does not say.

    A time of day without a zone is one of this machine, as the agents print it.
    """
    now = now_ms / 1_000
    try:
        found = _seconds(message, now)
    except (ValueError, OverflowError):  # the 45th of a month
        return None
    if found is None or not now - _JUST_PASSED_SECONDS <= found <= now + DAYS_MAX * 86_400:
        return None
    return round((found if found > now else now + _SOON_SECONDS) * 1_000)


def _seconds(message: str, now: float) -> float | None:
    if found := _EPOCH.search(message):
        return int(found[1])
    if found := _DURATION.search(message):
        amounts = re.findall(_AMOUNT, found[1].lower())
        return now + sum(float(number) * _UNITS[unit if unit == "ms" else unit[0]] for number, unit in amounts)
    if found := _ISO.search(message):
        return datetime.fromisoformat(f"{found[1]}T{found[2]}").replace(tzinfo=_zone(found["zone"])).timestamp()
    if found := _CLOCK.search(message):
        return _next_time(found, now)
    return None


def _next_time(said: re.Match[str], now: float) -> float | None:
    """The first moment from now on that fits the day and time that were said."""
    hour = int(said["hour"])
    if said["half"]:
        hours = [hour % 12 + (12 if said["half"][0] in "pP" else 0)]
    else:
        hours = [hour, hour + 12] if hour < 12 and said["hour"][0] != "0" else [hour]
    today = datetime.fromtimestamp(now, _zone(said["zone"]))
    for ahead in range(1 if said["tomorrow"] else -1, DAYS_MAX):
        day = today + timedelta(days=ahead)
        if said["month"] and (_MONTHS[day.month - 1], day.day) != (said["month"].lower(), int(said["day"])):
            continue
        if said["weekday"] and _WEEKDAYS[day.weekday()] != said["weekday"].lower():
            continue
        for each in hours:
            moment = day.replace(hour=each, minute=int(said["minute"] or 0), second=0, microsecond=0).timestamp()
            if moment >= now - _JUST_PASSED_SECONDS:
                return moment
    return None


def _zone(name: str | None) -> tzinfo | None:
    """The time zone of this name; None, for the local one, if the word is no zone."""
    if name is None:
        return None
    if offset := re.fullmatch(r"(?:UTC|GMT)?([+-])(\d\d?):?(\d\d)?", name):
        east = timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0))
        return timezone(east if offset[1] == "+" else -east)
    if name.lower() in _OFFSETS:
        return timezone(timedelta(hours=_OFFSETS[name.lower()])) if _OFFSETS[name.lower()] else UTC
    try:
        return ZoneInfo(name) if "/" in name else None
    except (ZoneInfoNotFoundError, ValueError, OSError):
        return None
