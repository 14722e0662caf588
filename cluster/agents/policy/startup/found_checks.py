"""Builds the warnings that merged work has tests which are not the project's check, and says how to change that."""

import json
import shlex
from collections.abc import Mapping, Sequence

from cluster.agents.policy.ecosystems.detection import DetectedCheckCommand
from cluster.agents.policy.startup.suggested_checks import SuggestedCheck
from cluster.agents.policy.startup.trial_run import describe_preparation, describe_suggested_check, format_check_options
from cluster.common.text import to_short_line
from swoosh.state import TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_UNTESTED_WORK_ADVICE = "To merge work untested, start again with --check ''"


def build_outsider_warning(found: DetectedCheckCommand) -> Problem:
    """Build the warning for a command that was not tried, because an outsider's work is merged."""
    why = "SWOOSH adopts nothing from an outsider's work"
    advice = f"{why}. Read what it runs, and start again with {format_check_options(found)}. {_UNTESTED_WORK_ADVICE}"
    return _build_warning(found, advice)


def build_failure_warning(found: DetectedCheckCommand, reasons: Sequence[str]) -> Problem:
    """Build the warning for a command that has not passed its trial run."""
    advice = (
        "SWOOSH tries it again after the next commit. To merge only work that makes it pass, start again with "
        f"{format_check_options(found)}. {_UNTESTED_WORK_ADVICE}"
    )
    return _build_warning(found, advice, "\n".join(reasons))


def build_suggestion_warning(found: SuggestedCheck) -> Problem:
    """Build the warning for a command that was not tried, because only a CI file or a text for agents names it."""
    return _build_warning(found, f"{describe_suggested_check(found)}\n{_UNTESTED_WORK_ADVICE}")


def build_operator_warning(
    found: DetectedCheckCommand | SuggestedCheck, project: str, rules: TaskRules, *, has_sandbox: bool
) -> Problem:
    """Build a helper's warning, with the commands that set the check and keep the other ``rules``."""

    def format_step(transition: str, inputs: Mapping[str, object]) -> str:
        options = "--project", project, "--inputs", json.dumps(inputs), "--key", "operator.pem"
        return f"  swoosh propose {transition} {shlex.join(options)}"

    kept = {"base": rules.base, "target": rules.target, "approvals": rules.approvals, "tries": rules.tries}
    how = "An operator sets the check with:"
    if isinstance(found, SuggestedCheck) and (preparation := describe_preparation(found)):
        how = f"The command is not ready. {preparation}. Then an operator sets the check with:"
    lines = [f"The helper runs nothing that it finds. {how}"]
    if found.setup:
        lines.append(format_step("TASK_RULES_CHANGED", {"setup": found.setup}))
    lines.append(format_step("TASKS_CONFIGURED", {"check": found.command, **kept}))
    lines.append('To merge work untested, give "true" as the check.')
    if not has_sandbox:
        lines.append(
            "This helper has no sandbox, so the tests could read its keys. First start it with --sandbox strict. "
            "Most containers do not allow that; there, set the check only if you trust the project's code."
        )
    return _build_warning(found, "\n".join(lines))


def build_merge_delay(warning: Problem) -> Problem:
    """Build the reason why accepted work waits, from one of the warnings of this module."""
    return Problem(warning.code, f"nothing is merged untested. {warning.text}", warning.advice)


def _build_warning(found: DetectedCheckCommand | SuggestedCheck, advice: str, detail: str = "") -> Problem:
    text = f"The project has no check, although {to_short_line(found.source)} suggests `{to_short_line(found.command)}`"
    return Problem(ProblemCode.TESTS_UNUSED, text, advice, detail)
