"""Reads which single tests have passed and failed, from a runner's report or from what it has printed.

The code under test can write anything into both. So a reader never raises, and no pattern takes quadratic time.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from xml.etree import ElementTree

import msgspec

from swoosh.errors import UNREADABLE

_SCRIPT = re.compile(r"\S+\.[cm]?[jt]sx?")
_TAP_RESULT = re.compile(r"( *+)(not )?ok \d+ - (.*)")
_TAP_SUBTEST = re.compile(r"( *+)# Subtest: (.*)")
_SPEC_LINE = re.compile(r"( *+)([▶✔✖﹣⚠]) (.*)")
_SPEC_TIME = re.compile(r" \([\d.]++ms\)(?: # .*+)?$")
_DIRECTIVE = re.compile(r" # (?:SKIP|TO[D]O)")
_CARGO_RESULT = re.compile(r"test (.+) \.\.\. (ok|FAILED)")
_GO_RESULT = re.compile(r" *+--- (PASS|FAIL): (\S+) \(.*")
_GO_PACKAGE = re.compile(r"(?:ok  |FAIL)\t(\S+).*")
_CTEST_RESULT = re.compile(r" *+\d+/\d+ Test ++#\d+: (.+?) \.*+(?: ++|\*\*\*)(Passed|Failed|Timeout|Exception)\b.*")
_VARYING = re.compile(r"0x[0-9a-f]++|\b[0-9a-f-]{8,}+\b|\d++")
_LINE_CHARS_MAX = 2_000


class NoReport(Enum):
    """Why the single tests of a run are unknown."""

    MISSING = auto()
    UNREADABLE = auto()
    """It is malformed or too large."""


@dataclass(frozen=True, slots=True)
class Report:
    """The names of the tests that ran, as ``FILE::TEST`` if the runner tells the file. Several may have the same name.

    ``broken`` are the files that could not be built or imported. Skipped tests and expected failures are left out.
    """

    passed: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    broken: tuple[str, ...] = ()


class _Status(Enum):
    PASSED = auto()
    FAILED = auto()
    BROKEN = auto()


_Results = Iterator[tuple[str, _Status]]


def _report(results: Iterable[tuple[str, _Status]]) -> Report:
    found = list(results)
    return Report(*(tuple(name for name, its in found if its is status) for status in _Status))


def _status(*, passed: bool) -> _Status:
    return _Status.PASSED if passed else _Status.FAILED


def joined(parts: Sequence[Report | NoReport]) -> Report | NoReport:
    """The reports of all runners of one check. With an unreadable one, the rest would make tests seem lost."""
    if NoReport.UNREADABLE in parts:
        return NoReport.UNREADABLE
    if not (reports := [each for each in parts if isinstance(each, Report)]):
        return NoReport.MISSING
    return Report(
        tuple(name for each in reports for name in each.passed),
        tuple(name for each in reports for name in each.failed),
        tuple(name for each in reports for name in each.broken),
    )


def missing_from(names: Iterable[str], others: Iterable[str]) -> list[str]:
    """The ``names`` that have no counterpart among the ``others``.

    A test is the same if it has only moved to another file or class, or if its parameters or the numbers in its name
    differ. Those may be random, or count the cases.
    """
    ours, theirs = Counter(names), Counter(others)
    spare, missing = Counter(map(_stable_part, (theirs - ours).elements())), []
    for name in (ours - theirs).elements():
        spare[_stable_part(name)] -= 1
        if spare[_stable_part(name)] < 0:
            missing.append(name)
    return missing


def _stable_part(name: str) -> str:
    bare = name.partition("[")[0] if name.endswith("]") else name
    return _VARYING.sub("#", bare[-_LINE_CHARS_MAX:].rpartition("::")[2])


# --- files ------------------------------------------------------------------------------------------------------------


def read_junit(text: str) -> Report | NoReport:
    """JUnit XML, as pytest writes it."""
    if "<!DOCTYPE" in text or "\0" in text:  # entities could expand to gigabytes
        return NoReport.UNREADABLE
    try:
        root = ElementTree.fromstring(text)
    except (ElementTree.ParseError, ValueError):
        return NoReport.UNREADABLE
    return _report(_junit_results(root)) if root.tag in ("testsuites", "testsuite") else NoReport.UNREADABLE


def _junit_results(root: ElementTree.Element) -> _Results:
    """A test has several entries if it was repeated, or has failed in its teardown too. One that failed counts."""
    tests = dict[str, _Status]()
    for case in root.iter("testcase"):
        name = "::".join(filter(None, (case.get("classname"), case.get("name"))))
        parts = {each.tag: each.get("message") for each in case}
        if parts.get("error") == "collection failure":
            tests[name] = _Status.BROKEN
        elif name and "skipped" not in parts and tests.get(name) is not _Status.FAILED:
            tests[name] = _status(passed=not parts.keys() & {"error", "failure"})
    yield from tests.items()


class _JestTest(msgspec.Struct, rename="camel"):
    full_name: str
    status: str


class _JestFile(msgspec.Struct, rename="camel"):
    name: str
    assertion_results: list[_JestTest]
    status: str = "passed"


class _JestReport(msgspec.Struct, rename="camel"):
    test_results: list[_JestFile]


def read_jest(text: str) -> Report | NoReport:
    """The JSON of Jest and Vitest."""
    try:
        return _report(_jest_results(msgspec.json.decode(text, type=_JestReport)))
    except UNREADABLE:
        return NoReport.UNREADABLE


def _jest_results(report: _JestReport) -> _Results:
    for file in report.test_results:
        if file.status == "failed" and not file.assertion_results:
            yield file.name, _Status.BROKEN
        for test in file.assertion_results:
            if test.status in ("passed", "failed"):
                yield f"{file.name}::{test.full_name.strip()}", _status(passed=test.status == "passed")


# --- output -----------------------------------------------------------------------------------------------------------


def _lines(output: str) -> list[str]:
    return [line for line in output.split("\n") if len(line) <= _LINE_CHARS_MAX]


def read_node(output: str) -> Report | NoReport:
    """What `node --test` prints: TAP up to Node 22, and a tree with check marks since."""
    if "\n# duration_ms " in output:
        return _report(_tap_results(_lines(output)))
    return _report(_spec_results(_lines(output))) if "\nℹ duration_ms " in output else NoReport.MISSING


def _node_result(groups: Sequence[str], name: str, *, passed: bool) -> _Results:
    """Node reports a file as one test if it has reported none, for example because it could not be imported."""
    if groups or not _SCRIPT.fullmatch(name):
        yield "::".join([*groups, name]), _status(passed=passed)
    elif not passed:
        yield name, _Status.BROKEN


def _tap_results(lines: Iterable[str]) -> _Results:
    names = list[str]()
    for line in lines:
        if begun := _TAP_SUBTEST.fullmatch(line):
            names[len(begun[1]) // 4 :] = [begun[2]]
        elif result := _TAP_RESULT.fullmatch(line):
            depth = len(result[1]) // 4
            is_group = len(names) > depth + 1
            if not is_group and not _DIRECTIVE.search(result[3]):
                yield from _node_result(names[:depth], result[3], passed=not result[2])


def _spec_results(lines: Iterable[str]) -> _Results:
    groups = list[str]()
    for line in lines:
        if line == "✖ failing tests:":  # they are listed a second time
            return
        if not (found := _SPEC_LINE.fullmatch(line)):
            continue
        depth, mark, took = len(found[1]) // 2, found[2], _SPEC_TIME.search(found[3])
        if mark == "▶" and not took:
            groups[depth:] = [found[3]]
        elif len(groups) > depth:
            del groups[depth:]
        elif took and mark in "✔✖" and "#" not in took[0]:
            yield from _node_result(groups, found[3][: took.start()], passed=mark == "✔")


def read_cargo(output: str) -> Report | NoReport:
    """What `cargo test` prints."""
    results = filter(None, map(_CARGO_RESULT.fullmatch, _lines(output)))
    report = _report((each[1], _status(passed=each[2] == "ok")) for each in results)
    totals = re.findall(r"(?m)^test result: \w+\. (\d{1,9}) passed", output)
    if not totals:
        return NoReport.MISSING
    is_whole = sum(map(int, totals)) <= len(report.passed)  # not with --quiet, or if a test prints into its line
    return report if is_whole else NoReport.UNREADABLE


def read_go(output: str) -> Report | NoReport:
    """What `go test -v` prints."""
    return _report(_go_results(_lines(output))) if "=== RUN " in output else NoReport.MISSING


def _go_results(lines: Iterable[str]) -> _Results:
    tests = list[re.Match[str]]()
    for line in lines:
        if result := _GO_RESULT.fullmatch(line):
            tests.append(result)
        elif package := _GO_PACKAGE.fullmatch(line):
            yield from ((f"{package[1]}::{each[2]}", _status(passed=each[1] == "PASS")) for each in tests)
            tests.clear()
            if line.endswith(" failed]"):
                yield package[1], _Status.BROKEN


def read_ctest(output: str) -> Report | NoReport:
    """What `ctest` prints."""
    if "% tests passed" not in output:
        return NoReport.MISSING
    results = filter(None, map(_CTEST_RESULT.fullmatch, _lines(output)))
    return _report((each[1], _status(passed=each[2] == "Passed")) for each in results)
