"""Finds the part of a CI job's log that shows the error.

The error is rarely at the end of the log. After the failed step, a CI runner uploads files, prints the logs of services
and cleans up. And within the failed step, many test runners continue for a long time after a failure.
"""

import re

from cluster.common.text import strip_terminal_effects

LOG_EXCERPT_CHARS_MAX = 64 << 10
"""Limits the length of the log excerpt that a forge's client returns."""
OMISSION_MARK = "[…]"
_SEARCHED_CHARS = 1 << 20
_LINE_CHARS = 400
_LINES_BEFORE = 3
_LINES_AFTER = 6
_ACTIONS_TIMESTAMP_PATTERN = re.compile(r"^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ?", re.MULTILINE)
_ACTIONS_STEP = "##[group]Run "
_ACTIONS_ERROR = "##[error]"
_ACTIONS_CLEANUP = "Post job cleanup."
_GITEA_FAILURE = "Failure - Main "
_GITLAB_TIMESTAMP_PATTERN = re.compile(r"^\d{4}-\d\d-\d\dT[\d:.]+Z \w\w[OE][ +]", re.MULTILINE)
_GITLAB_SECTION = re.compile(r"section_(?:start|end):\d+:\S+\r?")
_GITLAB_CLEANUP = re.compile(r"section_start:\d+:(?:after_script|\w+_on_failure|cleanup_file_variables)\b")
_GITLAB_RESULT = re.compile(r"ERROR: Job failed.*")
_ERROR_LINE_PATTERN = re.compile(
    r"^\s{0,8}(?:--- FAIL|FAIL(?:ED|URE)?\b|ERROR\b|E {3}|not ok\b|panic:|Traceback |\[ERROR\]|##\[error\]|[✕✗✘●] )"
    r"|\berror(?:\[\w+\]| [A-Z]+\d+)?: |\w(?:Error|Exception): |\bpanicked at | FAILED$"
)


def extract_failed_steps(log: str) -> str:
    """Return the failed steps from a log of GitHub Actions or Gitea Actions, or an excerpt of the whole log if no
    step is marked as failed.
    """
    main = log.partition(_ACTIONS_CLEANUP)[0]
    marker = _ACTIONS_ERROR if _ACTIONS_ERROR in log else _GITEA_FAILURE
    first, *steps = (main if marker in main else log).split(_ACTIONS_STEP)
    failed = [
        _truncate_after_last_marker(marker, each)
        for each in (first, *(f"Run {step}" for step in steps))
        if marker in each
    ]
    return _clean_and_shorten_log(_ACTIONS_TIMESTAMP_PATTERN.sub("", ("\n".join(failed) or log)[-_SEARCHED_CHARS:]))


def extract_failed_gitlab_job_log(log: str) -> str:
    """Return the part of a GitLab job's log before the runner's cleanup, and the line with the job's result."""
    if cleanup := _GITLAB_CLEANUP.search(log):
        log = "\n".join((log[: cleanup.start()], *_GITLAB_RESULT.findall(log, cleanup.start())[-1:]))
    return _clean_and_shorten_log(_GITLAB_SECTION.sub("", _GITLAB_TIMESTAMP_PATTERN.sub("", log[-_SEARCHED_CHARS:])))


def excerpt_log(text: str, chars: int) -> str:
    """Shorten a log to at most ``chars`` characters.

    Keep its end, and the first lines that look like errors, with their context. ``OMISSION_MARK`` marks what is left
    out.
    """
    if len(text) <= chars:
        return text
    lines = [_shorten_line(each) for each in text.split("\n")]
    kept = set[int]()
    size = len(OMISSION_MARK)

    def keep(number: int, most: int) -> bool:
        nonlocal size
        if number not in kept:
            is_apart = number - 1 not in kept and number + 1 not in kept
            cost = len(lines[number]) + 1 + is_apart * (len(OMISSION_MARK) + 1)
            if size + cost > most:
                return False
            size += cost
            kept.add(number)
        return True

    from_end = range(len(lines) - 1, -1, -1)
    near_errors = (
        near
        for number, line in enumerate(lines)
        if _ERROR_LINE_PATTERN.search(line)
        for near in (*range(number, number + _LINES_AFTER + 1), *range(number - 1, number - _LINES_BEFORE - 1, -1))
        if 0 <= near < len(lines)
    )
    for numbers, most in ((from_end, chars * 2 // 5), (near_errors, chars), (from_end, chars)):
        for number in numbers:
            if not keep(number, most):
                break
    return "\n".join(lines[n] if n == 0 or n - 1 in kept else f"{OMISSION_MARK}\n{lines[n]}" for n in sorted(kept))


def _truncate_after_last_marker(marker: str, step: str) -> str:
    """Return a step's log up to and including the last line that contains the marker."""
    end = step.find("\n", step.rindex(marker))
    return step if end < 0 else step[:end]


def _clean_and_shorten_log(log: str) -> str:
    return excerpt_log("\n".join(filter(None, strip_terminal_effects(log).split("\n"))), LOG_EXCERPT_CHARS_MAX)


def _shorten_line(line: str) -> str:
    half = _LINE_CHARS // 2
    return line if len(line) <= _LINE_CHARS else f"{line[:half]}{OMISSION_MARK}{line[-half:]}"
