"""The part of a CI job's log that an agent gets."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.agents.forges.policy.job_logs import (
    LOG_EXCERPT_CHARS_MAX,
    OMISSION_MARK,
    excerpt_log,
    extract_failed_gitlab_job_log,
    extract_failed_steps,
)


def with_times(*lines):
    return "".join(f"2026-01-01T00:00:00.0000000Z {line}\n" for line in lines)


def test_of_a_job_of_actions_only_the_failed_steps_are_kept():
    log = with_times(
        *("##[group]Run make lint", "error: only a warning here"),
        *("##[group]Run make test", "FAILED test_total", "##[error]Process completed with exit code 1."),
        *("##[group]Run docker compose logs", *["ERROR: duplicate key"] * 9_000),
        *("##[group]Run actions/upload-artifact@v4", "##[error]No files were found"),
        *("Post job cleanup.", "##[error]The cache is gone", *["ERROR: duplicate key"] * 9_000),
    )
    assert extract_failed_steps(log).split("\n") == [
        "Run make test",
        "FAILED test_total",
        "##[error]Process completed with exit code 1.",
        "Run actions/upload-artifact@v4",
        "##[error]No files were found",
    ]
    assert extract_failed_steps(with_times("one", "\x1b[31mtwo\x1b[0m")) == "one\ntwo"


def test_of_a_job_at_gitlab_the_script_and_the_result_are_kept():
    """Source of the times, which GitLab Runner 18.7 writes: https://github.com/DataDog/integrations-core/pull/23292"""
    lines = (
        "section_start:1:step_script\r\x1b[0K$ make test",
        "expected 1, got 2",
        "section_end:2:step_script\r\x1b[0Ksection_start:2:after_script\r\x1b[0KRunning after_script",
        *["ERROR: duplicate key"] * 9_000,
        "section_start:3:upload_artifacts_on_failure\r\x1b[0KERROR: No files to upload",
        "\x1b[31;1mERROR: Job failed: exit code 1",
    )
    for start in ("", "2026-01-01T00:00:00.000000Z 01O "):
        log = "".join(f"{start}{line}\n" for line in lines)
        assert extract_failed_gitlab_job_log(log) == "$ make test\nexpected 1, got 2\nERROR: Job failed: exit code 1"


@pytest.mark.slow
@pytest.mark.parametrize(
    "error",
    [
        "--- FAIL: TestTotal (0.00s)",
        "src/orders.ts(3,7): error TS2322: Type 'string' is not assignable",
        "error[E0308]: mismatched types",
        "orders.c:3:7: error: expected ';'",
        "[ERROR] OrdersTest.total:12 expected:<4> but was:<3>",
        "not ok 7 - total",
        "E       assert 3 == 4",
        "TypeError: total is not a function",
    ],
)
def test_an_error_in_the_middle_of_a_long_step_is_found(error):
    passing = [f"ok  example.org/atlas/errors{number}  0.01s" for number in range(3_000)]
    step = extract_failed_steps("\n".join([*passing, error, "    its details", *passing, "exit status 1"]))
    assert len(step) <= LOG_EXCERPT_CHARS_MAX
    part = excerpt_log(step, 2_000)
    assert (
        f"\n{error}\n    its details\n" in part and part.endswith("\nexit status 1") and part.count(OMISSION_MARK) == 2
    )


@pytest.mark.slow
@given(st.lists(st.sampled_from(["", "ok", "FAILED one", "x" * 900, "error: " + "y" * 90])), st.integers(1_100, 3_000))
def test_an_excerpt_fits_and_has_the_last_line(lines, chars):
    part = excerpt_log("\n".join([*lines * 9, "the end"]), chars)
    assert len(part) <= chars and part.endswith("the end")
