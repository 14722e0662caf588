"""Reads from an agent's error message when a usage limit resets, as in "try again in 2h 5m" or "resets 3pm
(Europe/Berlin)".

A number counts as a time of day only if it has minutes, has am or pm, or stands alone after "at". Other numbers count
retries or name a day. If a message is ambiguous, the earliest possible time is used, because an agent that retries too
early only gets the same message again.
"""

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

RESET_DAYS_MAX = 32
"""Limits how many days ahead a parsed reset time may be.

No usage limit lasts longer than a month, so a later time must be a parsing error.
"""
_JUST_PASSED_SECONDS, _SOON_SECONDS = 300, 60
"""A time of day that has only just passed was rounded down, or the clocks differ. It means soon, not tomorrow."""
_MONTH_ABBREVIATIONS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAY_ABBREVIATIONS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_SECONDS_PER_UNIT = {"ms": 0.001, "d": 86_400, "h": 3_600, "m": 60, "s": 1}
_UTC_OFFSET_HOURS = {
    **{"utc": 0, "gmt": 0, "z": 0, "cet": 1, "cest": 2, "jst": 9},
    **{"est": -5, "edt": -4, "cdt": -5, "mst": -7, "mdt": -6, "pst": -8, "pdt": -7},
}
"""Maps time zones to hours east of Greenwich. Ambiguous abbreviations, such as CST and IST, are left out."""

_RESET_PHRASE_PATTERN = r"\b(?:try again|retry(?:ing)?|resets?|available again)"
_NUMBER_WITH_UNIT_PATTERN = (
    r"(\d{1,9}(?:\.\d+)?) ?(ms|d(?:ays?)?|h(?:ours?|rs?)?|m(?:in(?:ute)?s?)?|s(?:ec(?:ond)?s?)?)(?![a-z])"
)
_DURATION_PATTERN = re.compile(
    rf"{_RESET_PHRASE_PATTERN} (?:in|after) (?:about |~)?((?:{_NUMBER_WITH_UNIT_PATTERN},? ?(?:and )?)+)", re.IGNORECASE
)
_UNIX_TIME_PATTERN = re.compile(r'(?:limit reached\||\bresets_at\\?": ?)(\d{10})\b', re.IGNORECASE)
_TIME_OF_DAY_LOOKAHEAD = (
    r"(?=\d\d?(?::\d\d|\s?[ap]\.?m\b)"
    rf"|(?<=\bat )\d\d?(?:[.,;!)]?\s*$|[.,;!)] (?!(?:{'|'.join(_MONTH_ABBREVIATIONS)}|\d))| "
    rf"\(| (?:{'|'.join(_UTC_OFFSET_HOURS)})\b))"
)
_ISO_TIME_PATTERN = re.compile(
    rf"(?:{_RESET_PHRASE_PATTERN}|regain access)(?: "
    rf"at| on| after)? (\d{{4}}-\d\d-\d\d)(?:T| at | )(\d\d:\d\d(?::\d\d)?)(?:\.\d+)? ?"
    r"(?P<zone>[+-]\d\d:?\d\d|[a-z]{1,4}\b)?",
    re.IGNORECASE,
)
_DAY_AND_TIME_PATTERN = re.compile(
    rf"{_RESET_PHRASE_PATTERN}(?: "
    rf"at| on| after)? (?:(?P<weekday>{'|'.join(_WEEKDAY_ABBREVIATIONS)})[a-z]*,? )?(?P<tomorrow>tomorrow )?"
    rf"(?:(?P<month>{'|'.join(_MONTH_ABBREVIATIONS)})[a-z]* (?P<day>\d\d?)(?:st|nd|rd|th)?,? (?:\d{{4}},? )?)?(?:at )?"
    rf"{_TIME_OF_DAY_LOOKAHEAD}(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::\d\d)?)?(?![\d-])\s?(?P<half>[ap]\.?m\b\.?)?"
    r" ?\(?(?P<zone>[a-z][\w/+:-]*)?",
    re.IGNORECASE,
)


def parse_reset_time(message: str, now_ms: int) -> int | None:
    """Return when an agent's usage limit resets, in milliseconds since 1970, or None if the error ``message`` does not
    say.

    A time of day without a zone is read as this machine's local time, which is how the agents print it.
    """
    now = now_ms / 1_000
    try:
        found = _parse_reset_epoch_seconds(message, now)
    except ValueError, OverflowError:  # the 45th of a month
        return None
    if found is None or not now - _JUST_PASSED_SECONDS <= found <= now + RESET_DAYS_MAX * 86_400:
        return None
    return round((found if found > now else now + _SOON_SECONDS) * 1_000)


def _parse_reset_epoch_seconds(message: str, now: float) -> float | None:
    if match := _UNIX_TIME_PATTERN.search(message):
        return int(match[1])
    if match := _DURATION_PATTERN.search(message):
        amounts = re.findall(_NUMBER_WITH_UNIT_PATTERN, match[1].lower())
        return now + sum(
            float(number) * _SECONDS_PER_UNIT[unit if unit == "ms" else unit[0]] for number, unit in amounts
        )
    if match := _ISO_TIME_PATTERN.search(message):
        return (
            datetime.fromisoformat(f"{match[1]}T{match[2]}").replace(tzinfo=_parse_time_zone(match["zone"])).timestamp()
        )
    if match := _DAY_AND_TIME_PATTERN.search(message):
        return _find_next_matching_time(match, now)
    return None


def _find_next_matching_time(said: re.Match[str], now: float) -> float | None:
    """Return the next moment, in seconds since 1970, that fits the day and time in the match ``said``.

    Return None if no such moment comes within ``RESET_DAYS_MAX`` days.
    """
    hour = int(said["hour"])
    if said["half"]:
        hours = [hour % 12 + (12 if said["half"][0] in "pP" else 0)]
    else:
        hours = [hour, hour + 12] if hour < 12 and said["hour"][0] != "0" else [hour]
    today = datetime.fromtimestamp(now, _parse_time_zone(said["zone"]))
    for ahead in range(1 if said["tomorrow"] else -1, RESET_DAYS_MAX):
        day = today + timedelta(days=ahead)
        if said["month"] and (_MONTH_ABBREVIATIONS[day.month - 1], day.day) != (
            said["month"].lower(),
            int(said["day"]),
        ):
            continue
        if said["weekday"] and _WEEKDAY_ABBREVIATIONS[day.weekday()] != said["weekday"].lower():
            continue
        for each in hours:
            moment = day.replace(hour=each, minute=int(said["minute"] or 0), second=0, microsecond=0).timestamp()
            if moment >= now - _JUST_PASSED_SECONDS:
                return moment
    return None


def _parse_time_zone(name: str | None) -> tzinfo | None:
    """Return the time zone with this name. Return None, which means local time, if the word is not a time zone."""
    if name is None:
        return None
    if offset := re.fullmatch(r"(?:UTC|GMT)?([+-])(\d\d?):?(\d\d)?", name):
        east = timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0))
        return timezone(east if offset[1] == "+" else -east)
    if name.lower() in _UTC_OFFSET_HOURS:
        return timezone(timedelta(hours=_UTC_OFFSET_HOURS[name.lower()])) if _UTC_OFFSET_HOURS[name.lower()] else UTC
    try:
        return ZoneInfo(name) if "/" in name else None
    except ZoneInfoNotFoundError, ValueError, OSError:
        return None
