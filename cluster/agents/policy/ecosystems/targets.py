"""Reads the test target of a Makefile or justfile, far enough to tell which programs it runs."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.table import TASK_RUNNER_FILES

_RULE_PATTERN_BY_RUNNER = {
    "make": r"^(?:[\w./-]+ +)*{}(?: +[\w./-]+)* *:(?!:*=)",
    "just": r"^@?{}(?: +(?:\*\$?\w+|[+$]*\w+=\S+))* *:(?!=)",  # no parameter that must be given
}
_RECIPE_PATTERN = r"(.*(?:\n(?:[ \t#].*|if.*|else.*|endif.*|(?=\n)))*)"
_VARIABLE_REFERENCE_PATTERN = re.compile(r"\$[({](\w+)[)}]|\{\{ *(\w+) *\}\}")
_DEPTH = 4
_CHARS_MAX = 100_000


@dataclass(frozen=True, slots=True)
class TaskRunnerTarget:
    """Describes a make or just target in the file ``source``.

    ``script`` holds its recipe and those of its prerequisites.
    """

    command: str
    source: str
    script: str


def find_test_targets(files: ProjectFiles) -> Iterator[TaskRunnerTarget]:
    """Yield the targets whose names suggest that they run the tests, the most likely first."""
    for target in ("test", "tests", "check"):
        for program, names in TASK_RUNNER_FILES.items():
            name = next((each for each in names if each in files.contents), None)
            if name and (
                recipes := _collect_target_and_prerequisite_recipes(
                    files.get_file_content(name), _RULE_PATTERN_BY_RUNNER[program], target
                )
            ):
                yield TaskRunnerTarget(
                    f"{program} {target}", name, _expand_variables("\n".join(recipes), files.get_file_content(name))
                )


def _collect_target_and_prerequisite_recipes(text: str, rule: str, target: str) -> list[str]:
    names = [target]
    found = list[str]()
    for name in names:
        for rest in re.findall(rule.format(re.escape(name)) + _RECIPE_PATTERN, text, re.MULTILINE):
            prerequisites, *recipe = re.split(r"[;\n]", re.sub(r"(?m)(?:^|[ \t])#.*", "", rest), maxsplit=1)
            found.append("".join(recipe))
            names += [each for each in prerequisites.split() if each not in names]
    return found


def _expand_variables(script: str, text: str) -> str:
    """Replace the make or just variables in ``script`` with the values that the file's ``text`` assigns to them.

    A variable that the file does not set, such as ``MAKE``, is replaced with its name in lower case.
    """
    values = dict(re.findall(r"(?m)^(?:export +)?(\w+)[ \t]*[:?]*=[ \t]*(.*)", text))
    for _ in range(_DEPTH):
        script = _VARIABLE_REFERENCE_PATTERN.sub(
            lambda use: values.get(name := use[1] or use[2], name.lower()), script
        )[:_CHARS_MAX]
    return script
