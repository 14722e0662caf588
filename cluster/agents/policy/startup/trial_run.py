"""Formats the messages about the search for a check, and about its trial run.

The trial run takes place before any agent has worked.
"""

import shlex
from collections.abc import Iterator, Sequence
from textwrap import indent

from cluster.agents.policy.ecosystems.detection import DetectedCheckCommand
from cluster.agents.policy.startup.suggested_checks import SuggestedCheck
from cluster.common.text import format_name_list, to_short_line
from swoosh.state import TaskRules

NOT_STARTED_WITHOUT_CHECK = (
    "No agent was started. Name your test command with --check 'COMMAND'. To merge work untested and not be asked, "
    "add --check ''"
)


def describe_detected_check(found: DetectedCheckCommand) -> Iterator[str]:
    """Yield the lines that tell the user about a detected check and its setup."""
    how = "Change it with --check 'COMMAND', or --check '' for none."
    yield f"Check: `{found.command}`, found in {found.source}. {how}"
    if found.omitted_suites:
        yield format_partial_check_warning(found)
    if found.setup:
        yield f"Setup: `{found.setup}`, which it needs. Change it with --setup 'COMMAND', or --setup '' for none."
    if found.ignored_locks:
        yield (
            f"The project has lock files of several package managers. SWOOSH neither installs nor updates "
            f"{format_name_list(found.ignored_locks)}. Delete the one that you do not use, "
            "or choose with --check and --setup."
        )


def format_partial_check_warning(found: DetectedCheckCommand) -> str:
    """Format the warning that a detected command leaves out some of the project's tests."""
    return (
        f"`{found.command}` does NOT run the tests found in {format_name_list(found.omitted_suites)}. "
        "Name a command that runs all tests with --check."
    )


def describe_unused_partial_check(found: DetectedCheckCommand) -> str:
    """Tell the user how to choose a command that leaves out some of the project's tests."""
    return (
        f"`{found.command}` would leave out the tests found in {format_name_list(found.omitted_suites)}. "
        f"To use it anyway: {format_check_options(found)}"
    )


def format_check_options(found: DetectedCheckCommand | SuggestedCheck) -> str:
    """Format the options of `swoosh up` that choose a command."""
    return shlex.join((*(("--setup", found.setup) if found.setup else ()), "--check", found.command))


def list_left_out_test_warnings(found: DetectedCheckCommand | SuggestedCheck) -> Iterator[str]:
    """Yield the warnings that name every package with tests which the command does not run, or may not run."""
    if isinstance(found, DetectedCheckCommand) and found.omitted_suites:
        yield format_partial_check_warning(found)
    if found.unconfirmed:
        names = format_name_list([to_short_line(each) or "the top folder" for each in found.unconfirmed])
        yield (
            f"`{to_short_line(found.command)}` may leave out the tests in {names}. "
            "If it does, name a command that runs all tests with --check."
        )


def describe_missing_programs(found: DetectedCheckCommand) -> str:
    """Say which programs a detected check needs that are not installed."""
    verb = "is" if len(found.missing) == 1 else "are"
    return f"`{found.command}` cannot run, because {format_name_list(found.missing)} {verb} not installed."


def explain_missing_check(detected: Sequence[DetectedCheckCommand], failure: str | None) -> str:
    """Say why none of the ``detected`` commands is the check. ``failure`` describes the first that was tried."""
    if failure:
        return failure
    if detected and detected[0].missing:
        return describe_missing_programs(detected[0])
    if detected:
        return format_partial_check_warning(detected[0])
    return "SWOOSH found no test command. Name one with --check 'COMMAND'. Until then, it looks after each merge."


def describe_suggested_check(suggested: SuggestedCheck) -> str:
    """Tell the user how to choose a command that the project's files name."""
    advice = describe_preparation(suggested) or "To use it"
    options = format_check_options(suggested)
    return f"{to_short_line(suggested.source)} names a command that may run the tests. {advice}: {options}"


def describe_preparation(suggested: SuggestedCheck) -> str | None:
    """Say what a person must do before the command can be the check, if anything."""
    if suggested.does_more_than_test:
        return "Remove what must not run on this machine"
    if suggested.has_placeholders:
        return "Fill in its variables, whose values are unknown"
    if suggested.missing:
        return f"Install {format_name_list(suggested.missing)} to use it"
    return None


def format_suggestion_question(suggested: SuggestedCheck) -> str:
    """Format the question whether to try a command that the project's files name. It shows all that would run."""
    setup = f"\nThe project's packages would be installed first:\n  {suggested.setup}" if suggested.setup else ""
    return (
        f"{to_short_line(suggested.source)} names this command:\n{indent(suggested.command, '  ')}{setup}\n"
        "Run it now, and use it as the check if it passes?"
    )


def format_missing_programs_error(found: DetectedCheckCommand) -> str:
    """Format the error that a detected check cannot be tried because programs are not installed."""
    verb, pronoun = ("is", "it") if len(found.missing) == 1 else ("are", "them")
    return (
        f"this project is tested with `{found.command}`, as {found.source} shows, "
        f"but {format_name_list(found.missing)} {verb} not on your PATH. No agent was started. "
        f"Install {pronoun}, name other commands with --check and --setup, or go without a check: --check ''"
    )


def format_no_check_warning(rules: TaskRules) -> str:
    """Format the warning that work is merged or delivered without a check."""
    return f"{'pull requests are opened' if rules.delivery else 'work is merged'} WITHOUT A CHECK"


def format_broken_target_warning(rules: TaskRules, command: str) -> str:
    """Format the warning that a command passes on the user's branch but fails on the target."""
    return (
        f"{rules.target} is broken: `{command}` passes on your branch {rules.base}, and fails with the agents' work. "
        "Find the task with `swoosh report`, and undo it with `swoosh task revert TASK`, or add a task that fixes it."
    )


def format_check_already_failing_error(rules: TaskRules) -> str:
    """Format the error that a detected check cannot be used because it already fails on the user's branch."""
    return (
        f"`{rules.check}` already fails on your branch {rules.base}, before any agent has worked. Fix it, give it what "
        f"it needs with --setup or with files in .worktreeinclude, or name another command with --check. "
        "The next start tries it again."
    )
