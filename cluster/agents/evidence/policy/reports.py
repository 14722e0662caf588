"""Reads which individual tests have passed and failed, from a test runner's report file or from its output.

The code under test can write anything into the report and the output. So no parser here raises an exception, and no
pattern takes quadratic time.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from xml.etree import ElementTree

import msgspec

from swoosh.errors import DECODE_OR_DEPTH_ERRORS

_SCRIPT_FILE_NAME_PATTERN = re.compile(r"\S+\.[cm]?[jt]sx?")
_TAP_RESULT = re.compile(r"( *+)(not )?ok \d+ - (.*)")
_TAP_SUBTEST = re.compile(r"( *+)# Subtest: (.*)")
_SPEC_LINE = re.compile(r"( *+)([▶✔✖﹣⚠]) (.*)")
_SPEC_TIME = re.compile(r" \([\d.]++ms\)(?: # .*+)?$")
_TAP_DIRECTIVE_PATTERN = re.compile(r" # (?:SKIP|TO[D]O)")
_CARGO_RESULT = re.compile(r"test (.+) \.\.\. (ok|FAILED)")
_UNITTEST_RESULT = re.compile(r"(\w+) \(([\w.]+?)(?:\.\1)?\) \.\.\. (ok|FAIL|ERROR|skipped .*|expected failure)")
_GO_RESULT = re.compile(r" *+--- (PASS|FAIL): (\S+) \(.*")
_GO_PACKAGE = re.compile(r"(?:ok  |FAIL)\t(\S+).*")
_CTEST_RESULT = re.compile(r" *+\d+/\d+ Test ++#\d+: (.+?) \.*+(?: ++|\*\*\*)(Passed|Failed|Timeout|Exception)\b.*")
_VARYING_NAME_PART_PATTERN = re.compile(r"0x[0-9a-f]++|\b[0-9a-f-]{8,}+\b|\d++")
_LINE_CHARS_MAX = 2_000


class NoReportReason(Enum):
    """Says why the results of a run's individual tests are unknown."""

    MISSING = auto()
    UNREADABLE = auto()
    """The report is malformed or too large."""


@dataclass(frozen=True, slots=True)
class ReportedTests:
    """Holds the names of the tests that passed and failed in a run.

    A name has the form ``FILE::TEST`` if the test runner names the file. Several tests may have the same name.
    ``broken`` lists the files that could not be built or imported. Skipped tests and expected failures are left out.
    """

    passed: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    broken: tuple[str, ...] = ()


class _TestStatus(Enum):
    PASSED = auto()
    FAILED = auto()
    BROKEN = auto()


_TestResults = Iterator[tuple[str, _TestStatus]]


def _build_report(results: Iterable[tuple[str, _TestStatus]]) -> ReportedTests:
    tests = list(results)
    return ReportedTests(
        *(tuple(name for name, test_status in tests if test_status is status) for status in _TestStatus)
    )


def _to_test_status(*, passed: bool) -> _TestStatus:
    return _TestStatus.PASSED if passed else _TestStatus.FAILED


def merge_reports(parts: Sequence[ReportedTests | NoReportReason]) -> ReportedTests | NoReportReason:
    """Merge the reports of all test runners that one check has started.

    If any report is unreadable, return ``UNREADABLE``, because the tests of that report would otherwise seem to have
    been removed.
    """
    if NoReportReason.UNREADABLE in parts:
        return NoReportReason.UNREADABLE
    if not (reports := [each for each in parts if isinstance(each, ReportedTests)]):
        return NoReportReason.MISSING
    return ReportedTests(
        tuple(name for each in reports for name in each.passed),
        tuple(name for each in reports for name in each.failed),
        tuple(name for each in reports for name in each.broken),
    )


def find_missing_tests(names: Iterable[str], others: Iterable[str]) -> list[str]:
    """Return the test ``names`` that have no counterpart among the test names in ``others``.

    Two names count as the same test if they differ only in the file or class, in the parameters, or in numbers.
    Parameters and numbers may be random, or may only number the cases.
    """
    ours, theirs = Counter(names), Counter(others)
    spare = Counter(map(_normalize_test_name, (theirs - ours).elements()))
    missing = []
    for name in (ours - theirs).elements():
        spare[_normalize_test_name(name)] -= 1
        if spare[_normalize_test_name(name)] < 0:
            missing.append(name)
    return missing


def _normalize_test_name(name: str) -> str:
    bare = name.partition("[")[0] if name.endswith("]") else name
    return _VARYING_NAME_PART_PATTERN.sub("#", bare[-_LINE_CHARS_MAX:].rpartition("::")[2])


# --- files ------------------------------------------------------------------------------------------------------------


def parse_junit_report(text: str) -> ReportedTests | NoReportReason:
    """Read a report in JUnit XML, as pytest, Maven and Gradle write it."""
    if "<!DOCTYPE" in text or "\0" in text:  # entities could expand to gigabytes
        return NoReportReason.UNREADABLE
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError, ValueError:
        return NoReportReason.UNREADABLE
    return (
        _build_report(_list_junit_test_results(root))
        if root.tag in ("testsuites", "testsuite")
        else NoReportReason.UNREADABLE
    )


def _list_junit_test_results(root: ElementTree.Element) -> _TestResults:
    """Yield the name and status of each test in a JUnit report.

    A test has several entries if it was repeated, or also failed in its teardown. The test counts as failed if any of
    its entries failed.
    """
    tests = dict[str, _TestStatus]()
    for case in root.iter("testcase"):
        name = "::".join(filter(None, (case.get("classname"), case.get("name"))))
        parts = {each.tag: each.get("message") for each in case}
        if parts.get("error") == "collection failure":
            tests[name] = _TestStatus.BROKEN
        elif name and "skipped" not in parts and tests.get(name) is not _TestStatus.FAILED:
            tests[name] = _to_test_status(passed=not parts.keys() & {"error", "failure"})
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


def parse_jest_report(text: str) -> ReportedTests | NoReportReason:
    """Read a JSON report of Jest or Vitest."""
    try:
        return _build_report(_list_jest_test_results(msgspec.json.decode(text, type=_JestReport)))
    except DECODE_OR_DEPTH_ERRORS:
        return NoReportReason.UNREADABLE


def _list_jest_test_results(report: _JestReport) -> _TestResults:
    for file in report.test_results:
        if file.status == "failed" and not file.assertion_results:
            yield file.name, _TestStatus.BROKEN
        for test in file.assertion_results:
            if test.status in ("passed", "failed"):
                yield f"{file.name}::{test.full_name.strip()}", _to_test_status(passed=test.status == "passed")


# --- output -----------------------------------------------------------------------------------------------------------


def _split_lines_dropping_long(output: str) -> list[str]:
    return [line for line in output.split("\n") if len(line) <= _LINE_CHARS_MAX]


def parse_node_test_output(output: str) -> ReportedTests | NoReportReason:
    """Read the output of `node --test`, which is TAP up to Node 22, and a tree with check marks in later versions."""
    if "\n# duration_ms " in output:
        return _build_report(_parse_tap(_split_lines_dropping_long(output)))
    return (
        _build_report(_parse_node_spec_output(_split_lines_dropping_long(output)))
        if "\nℹ duration_ms " in output
        else NoReportReason.MISSING
    )


def _classify_node_result(groups: Sequence[str], name: str, *, passed: bool) -> _TestResults:
    """Yield the name and status for one result of `node --test`.

    Node reports a whole file as one test if the file has reported no tests, for example because it could not be
    imported. Such a file counts as broken if it failed, and is skipped otherwise.
    """
    if groups or not _SCRIPT_FILE_NAME_PATTERN.fullmatch(name):
        yield "::".join([*groups, name]), _to_test_status(passed=passed)
    elif not passed:
        yield name, _TestStatus.BROKEN


def _parse_tap(lines: Iterable[str]) -> _TestResults:
    names = list[str]()
    for line in lines:
        if begun := _TAP_SUBTEST.fullmatch(line):
            names[len(begun[1]) // 4 :] = [begun[2]]
        elif result := _TAP_RESULT.fullmatch(line):
            depth = len(result[1]) // 4
            is_group = len(names) > depth + 1
            if not is_group and not _TAP_DIRECTIVE_PATTERN.search(result[3]):
                yield from _classify_node_result(names[:depth], result[3], passed=not result[2])


def _parse_node_spec_output(lines: Iterable[str]) -> _TestResults:
    groups = list[str]()
    for line in lines:
        if line == "✖ failing tests:":  # they are listed a second time
            return
        if not (match := _SPEC_LINE.fullmatch(line)):
            continue
        depth = len(match[1]) // 2
        mark = match[2]
        took = _SPEC_TIME.search(match[3])
        if mark == "▶" and not took:
            groups[depth:] = [match[3]]
        elif len(groups) > depth:
            del groups[depth:]
        elif took and mark in "✔✖" and "#" not in took[0]:
            yield from _classify_node_result(groups, match[3][: took.start()], passed=mark == "✔")


def parse_unittest_output(output: str) -> ReportedTests | NoReportReason:
    """Read the test results from the output of `python -m unittest -v`, if each test has a plain line of its own."""
    lines = list(filter(None, map(_UNITTEST_RESULT.fullmatch, _split_lines_dropping_long(output))))
    if not lines or sum(map(int, re.findall(r"(?m)^Ran (\d{1,9}) tests? in ", output))) != len(lines):
        return NoReportReason.MISSING
    return _build_report(
        (name, _TestStatus.BROKEN)
        if case.endswith("._FailedTest")
        else (f"{case}::{name}", _to_test_status(passed=result == "ok"))
        for name, case, result in (each.groups() for each in lines)
        if result in ("ok", "FAIL", "ERROR")
    )


def parse_cargo_test_output(output: str) -> ReportedTests | NoReportReason:
    """Read the test results from the output of `cargo test`."""
    results = filter(None, map(_CARGO_RESULT.fullmatch, _split_lines_dropping_long(output)))
    report = _build_report((each[1], _to_test_status(passed=each[2] == "ok")) for each in results)
    totals = re.findall(r"(?m)^test result: \w+\. (\d{1,9}) passed", output)
    if not totals:
        return NoReportReason.MISSING
    is_whole = sum(map(int, totals)) <= len(report.passed)  # not with --quiet, or if a test prints into its line
    return report if is_whole else NoReportReason.UNREADABLE


def parse_go_test_output(output: str) -> ReportedTests | NoReportReason:
    """Read the test results from the output of `go test -v`."""
    return (
        _build_report(_list_go_test_results(_split_lines_dropping_long(output)))
        if "=== RUN " in output
        else NoReportReason.MISSING
    )


def _list_go_test_results(lines: Iterable[str]) -> _TestResults:
    tests = list[re.Match[str]]()
    for line in lines:
        if result := _GO_RESULT.fullmatch(line):
            tests.append(result)
        elif package := _GO_PACKAGE.fullmatch(line):
            yield from ((f"{package[1]}::{each[2]}", _to_test_status(passed=each[1] == "PASS")) for each in tests)
            tests.clear()
            if line.endswith(" failed]"):
                yield package[1], _TestStatus.BROKEN


def parse_ctest_output(output: str) -> ReportedTests | NoReportReason:
    """Read the test results from the output of `ctest`."""
    if "% tests passed" not in output:
        return NoReportReason.MISSING
    results = filter(None, map(_CTEST_RESULT.fullmatch, _split_lines_dropping_long(output)))
    return _build_report((each[1], _to_test_status(passed=each[2] == "Passed")) for each in results)
