"""Generates the reference of findings and test runs, from their enums and from the wording that reports use."""

from enum import StrEnum

from cluster.agents.policy.submissions import findings
from docs.generate.docstrings import read_member_descriptions
from docs.generate.markdown import render_page, render_table
from swoosh.state import Finding, FindingKind, RunKind, RunOutcome

_INTRODUCTION = f"""\
# Findings

Before work is [reviewed](../review.md), SWOOSH reads its diff and tests it. A *finding* is something that the reviewer
and you should know about the result. "Old" means the commit on which the attempt began, its *base*.

Reports list the finding with the highest weight first. From a weight of {findings.SERIOUS_FINDING_WEIGHT}, a finding
casts doubt on the check's result. Findings that follow from the diff alone are also made with `--evidence off`.
"""

_RUNS = """\
In JSON, a task has `Findings` and `Runs` until its next submission. Later releases may add kinds and outcomes.

## Test runs

Each run has a new workspace and the time limit `--check-timeout`. It gets none of the folders named with `--cache`,
because unreviewed work must not write to them. A run with invalid files is stopped once it takes much longer than the
check usually does. A *package* is a folder with a manifest, such as `package.json`.

Tests and their data are recognized by their paths, such as `tests/`, `test_*`, `*.spec.*` and `fixtures/`. Data that
lies elsewhere counts as code. Where tests share files with the code, as in Rust, old and new files are not combined.
"""

_REPORTS = """\
## Results of single tests

SWOOSH asks the [test runners that it knows](ecosystems.md#test-runners) for the result of each test. It never changes
the check's command, so this also works behind `make test`. Without such a report, findings rest on exit codes and the
diff. There is none if the command has its own `--junitxml` or `--outputFile`, or runs Cargo or CTest with `--quiet`.
If the check starts pytest several times, only the last run is seen.
"""


def render_findings_page() -> str:
    """List every kind of finding by weight, and every kind and outcome of a test run."""
    notes = read_member_descriptions(FindingKind)
    rows = [
        (
            f"`{finding.kind}`",
            str(findings.get_finding_weight(finding)),
            findings.get_finding_headline(finding),
            notes.get(FindingKind(finding.kind).name, ""),
        )
        for finding in findings.sort_findings_by_weight(Finding(kind.value) for kind in FindingKind)
    ]
    return render_page(
        _INTRODUCTION,
        render_table(("kind", "weight", "what reports say about the work", "notes"), rows),
        _RUNS,
        _render_members("kind", RunKind),
        _render_members("outcome", RunOutcome),
        _REPORTS,
    )


def _render_members(heading: str, kind: type[StrEnum]) -> str:
    meanings = read_member_descriptions(kind)
    return render_table((heading, "meaning"), ((f"`{each.value}`", meanings.get(each.name, "")) for each in kind))
