"""Reads the test target of a Makefile or justfile, far enough to tell which programs it runs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.table import TASK_RUNNERS

_RULES = {
    "make": r"^(?:[\w./-]+ +)*{}(?: +[\w./-]+)* *:(?!:*=)",
    "just": r"^@?{}(?: +(?:\*\$?\w+|[+$]*\w+=\S+))* *:(?!=)",  # no parameter that must be given
}
_RECIPE = r"(.*(?:\n(?:[ \t#].*|if.*|else.*|endif.*|(?=\n)))*)"
_VARIABLE = re.compile(r"\$[({](\w+)[)}]|\{\{ *(\w+) *\}\}")
_DEPTH, _CHARS_MAX = 4, 100_000


@dataclass(frozen=True, slots=True)
class Target:
    """A target in the file ``source``. ``script`` has its recipe and those of its prerequisites."""

    command: str
    source: str
    script: str


def suite_targets(files: ProjectFiles) -> Iterator[Target]:
    """The targets whose names suggest that they run the tests, the likeliest first."""
    for target in ("test", "tests", "check"):
        for program, names in TASK_RUNNERS.items():
            name = next((each for each in names if each in files.contents), None)
            if name and (recipes := _recipes(files.text(name), _RULES[program], target)):
                yield Target(f"{program} {target}", name, _expanded("\n".join(recipes), files.text(name)))


def _recipes(text: str, rule: str, target: str) -> list[str]:
    names, found = [target], list[str]()
    for name in names:
        for rest in re.findall(rule.format(re.escape(name)) + _RECIPE, text, re.MULTILINE):
            prerequisites, *recipe = re.split(r"[;\n]", re.sub(r"(?m)(?:^|[ \t])#.*", "", rest), maxsplit=1)
            found.append("".join(recipe))
            names += [each for each in prerequisites.split() if each not in names]
    return found


def _expanded(script: str, text: str) -> str:
    """The script with the values of variables. One that the file does not set stands for its name, as ``MAKE`` does."""
    values = dict(re.findall(r"(?m)^(?:export +)?(\w+)[ \t]*[:?]*=[ \t]*(.*)", text))
    for _ in range(_DEPTH):
        script = _VARIABLE.sub(lambda use: values.get(name := use[1] or use[2], name.lower()), script)[:_CHARS_MAX]
    return script
