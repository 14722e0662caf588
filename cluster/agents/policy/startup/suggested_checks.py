"""Finds the test commands that a project's CI files and its instructions for agents name.

Such a command can do anything, so it is only a suggestion: it runs after the user has seen it and agreed. The words
below merely choose what is worth showing, and nothing relies on them for safety.

A step of CI is suggested whole, since the line that can fail may be any of them, such as `git diff --exit-code`.
"""

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import yaml

from cluster.agents.policy.ci_systems import CI_PIPELINE_PATTERNS
from cluster.agents.policy.ecosystems.detection import choose_setup_for_command
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.packages import find_unconfirmed_packages, list_packages_with_tests
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, LANGUAGES
from cluster.agents.policy.paths import matches_path_patterns
from cluster.common.text import sanitize_text
from swoosh import limits

SUGGESTIONS_MAX = 3
_COMMAND_CHARS_MAX = 300
_FILE_CHARS_MAX = 100_000
_INSTRUCTION_FILES = ("/AGENTS.md", "/CLAUDE.md", "/GEMINI.md", "/.github/copilot-instructions.md", "/CONTRIBUTING.md")
_SCRIPT_KEYS = ("run", "script", "command", "commands", "bash")
_TEST_WORDS = {"test", "tests", "runtests", "spec", *(name for each in LANGUAGES for name in each.test_programs)}
_CHECK_WORDS = {"check", "verify", "validate"}
_UNWANTED_PATTERN = re.compile(
    r"(?i)(?<![a-z])(?:publish|deploy|upload|push|(?<!skip-pkg-)install|sudo|watch|secrets?|token|password)(?![a-z])"
    r"|\|\||;|\s\|\s"
    r"|^(?:(?:echo|export|if|for|while|test|mkdir|rm|cp|mv|cat|chmod|curl|wget|git|def|from|import)\s|[^\w.$])"
)
"""Matches a line that does more than test, hides its exit code, or only prepares something."""
_NO_TESTS_OPTION_PATTERN = re.compile(
    r" (?:--(?:notest|no-run|collect-only|co|dry-run|list|listTests|help|version)|-DskipTests|-x test)(?![\w-])"
)
"""Matches an option with which a test program passes without running a test."""
_SIDE_EFFECT_PATTERN = re.compile(r"(?i)(?<![a-z])(?:publish|deploy|upload|push|sudo|secrets?|token|password)(?![a-z])")
_SHELL_SYNTAX_PATTERN = re.compile(r"""[;|#(){}\[`'"]|<<|&$|&>|^(?:if|for|while|until|case|set|source|pushd|shopt)\b""")
"""Matches a line that needs bash, or that may mean something else when it is joined to the next with `&&`."""
_PLACEHOLDER_PATTERN = re.compile(r"\$|<<|<[\w/ .-]+>|\bpath/to/")
_CODE_PATTERN = re.compile(r"(?ms)^ *```(\w*)\n(.*?)^ *```|`([^`\n]+)`")
_SHELL_LANGUAGES = ("", "sh", "bash", "shell", "zsh", "console")


@dataclass(frozen=True, slots=True)
class SuggestedCheck:
    """Holds a command from the file ``source`` that may run the tests, and the ``setup`` that installs packages.

    The packages in ``unconfirmed`` have tests, which the command is not known to run. ``missing`` lists the
    package managers and build tools that it starts, but that are not installed. ``indicates_tests`` is false if
    neither the command nor the project's files show any test, so that the command may be only a linter.
    """

    command: str
    source: str
    setup: str | None = None
    unconfirmed: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    indicates_tests: bool = True

    @property
    def needs_preparation(self) -> bool:
        """Return whether the command is only shown, and not offered."""
        return self.has_placeholders or self.does_more_than_test or bool(self.missing)

    @property
    def does_more_than_test(self) -> bool:
        """Return whether the command seems to publish something, or to need secrets or the rights of root."""
        return _SIDE_EFFECT_PATTERN.search(self.command) is not None

    @property
    def has_placeholders(self) -> bool:
        """Return whether the command needs values that SWOOSH does not know, such as the variables of a CI job."""
        return _PLACEHOLDER_PATTERN.search(self.command) is not None


def may_name_test_commands(path: str) -> bool:
    """Return whether ``path`` is a CI file, or has instructions for agents."""
    return matches_path_patterns((*_INSTRUCTION_FILES, *CI_PIPELINE_PATTERNS), path)


def find_suggested_checks(files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[SuggestedCheck]:
    """Return the commands that may run the project's tests, the most likely first."""
    sources = dict[str, str]()
    for path in sorted(filter(may_name_test_commands, files.contents)):
        text = files.contents[path][:_FILE_CHARS_MAX].removeprefix("\ufeff").replace("\r\n", "\n")
        if path.endswith(".md"):
            commands = [
                x for script, folder in _read_markdown_scripts(text) for x in _select_test_commands(script, folder)
            ]
        else:
            commands = [_join_ci_step(*step) for step in _read_ci_scripts(text) if any(_select_test_commands(*step))]
        for command in commands:
            # What the user sees is what runs.
            if len(command) <= limits.TEXT_CHARS_MAX and sanitize_text(command) == command:
                sources.setdefault(command, path)
    packages = list_packages_with_tests(files) if sources else []
    found = [
        SuggestedCheck(
            each,
            path,
            choose_setup_for_command(each, files),
            tuple(find_unconfirmed_packages(each, packages, files)),
            tuple(name for name in _list_started_tools(each) if not is_installed(name)),
            indicates_tests=bool(packages) or _mentions(each, _TEST_WORDS),
        )
        for each, path in sources.items()
    ]
    return sorted(found, key=lambda each: (not _mentions(each.command, _TEST_WORDS), each.needs_preparation))


def _list_started_tools(command: str) -> list[str]:
    """List the known tools that start a part of ``command``, unless an earlier part names and so may install them."""
    tools = {each.program for each in ECOSYSTEMS}
    starts = re.finditer(r"(?:^|&& )(\w+)(?!\S)", re.sub(r"^cd \S+ && ", "", command))
    return [each[1] for each in starts if each[1] in tools and each[1] not in each.string[: each.start()]]


def _join_ci_step(script: str, folder: str) -> str:
    """Return one command that runs all lines of a step, and stops at the first failure, as CI does."""
    lines = [line.rstrip() for line in re.sub(r"(?<! ) *+\\\n *+", " ", script).split("\n")]
    lines = [line for line in lines if line and not line.lstrip().startswith("#")]
    start = "" if folder == "." else f"cd {shlex.quote(folder)} && "
    if len(lines) > 1 and any(_SHELL_SYNTAX_PATTERN.search(line.strip()) for line in lines):
        return start + shlex.join(("bash", "-ec", "\n".join(lines)))
    return start + " && ".join(map(str.strip, lines))


def _select_test_commands(script: str, folder: str) -> Iterator[str]:
    prefix = "" if folder == "." else f"cd {shlex.quote(folder)} && "
    for raw in script.replace("\\\n", " ").split("\n"):
        line = " ".join(raw.partition(" #")[0].split()).removeprefix("$ ")
        if len(prefix + line) > _COMMAND_CHARS_MAX or _NO_TESTS_OPTION_PATTERN.search(line):
            continue
        if re.fullmatch(r"cd \S+", line):
            prefix += f"{line} && "
        elif _mentions(line, _TEST_WORDS | _CHECK_WORDS) and not _UNWANTED_PATTERN.search(line):
            yield prefix + line


def _mentions(command: str, words: set[str]) -> bool:
    return not words.isdisjoint(re.findall(r"[a-z]+", command))


def _read_markdown_scripts(text: str) -> Iterator[tuple[str, str]]:
    """Yield the shell code of a Markdown text, each piece with the folder in which it runs."""
    for language, block, inline in _CODE_PATTERN.findall(text):
        if block and language in _SHELL_LANGUAGES:
            yield block, "."
        elif " " in inline or inline.startswith("./"):  # a single word is usually the name of a file or tool
            yield inline, "."


def _read_ci_scripts(text: str) -> Iterator[tuple[str, str]]:
    """Yield the scripts of a CI file, each with the folder in which it runs. A malformed file has none.

    A variable of a matrix gets its first value. Steps and jobs that are given secrets are left out.
    """
    try:
        top = yaml.compose(text, yaml.BaseLoader)
    except yaml.YAMLError, RecursionError:
        return
    pending: list[tuple[yaml.Node | None, str, yaml.Node | None, bool]] = [(top, ".", None, False)]
    visited = set[tuple[int, bool]]()  # aliases can repeat a node endlessly
    while pending:
        node, folder, matrix, is_script = pending.pop()
        if (id(node), is_script) in visited:
            continue
        visited.add((id(node), is_script))
        if isinstance(node, yaml.MappingNode):
            variables = None if node is top else _find_node(node, "env")
            if variables and "secrets." in text[variables.start_mark.index : variables.end_mark.index]:
                continue
            matrix = _find_node(node, "strategy", "matrix") or matrix
            own = _read_text(node, "working-directory") or _read_text(node, "defaults", "run", "working-directory")
            pending += [
                (value, own or folder, matrix, key.value in _SCRIPT_KEYS) for key, value in reversed(node.value)
            ]
        elif isinstance(node, yaml.SequenceNode):
            if is_script:  # the items of such a list run in one shell
                yield "\n".join(filter(None, map(_read_text, node.value))), folder
            pending += [(each, folder, matrix, is_script) for each in reversed(node.value) if _read_text(each) is None]
        elif is_script and node is not None:
            yield _fill_in_matrix(node.value, matrix), folder


def _fill_in_matrix(script: str, matrix: yaml.Node | None) -> str:
    def first_value(variable: re.Match[str]) -> str:
        values = _find_node(matrix, variable[1])
        first = next(iter(values.value), None) if isinstance(values, yaml.SequenceNode) else None
        return _read_text(first) or variable[0]

    return re.sub(r"\$\{\{ *matrix\.([\w-]+) *\}\}", first_value, script)


def _read_text(node: yaml.Node | None, *keys: str) -> str | None:
    found = _find_node(node, *keys)
    return found.value if isinstance(found, yaml.ScalarNode) else None


def _find_node(node: yaml.Node | None, *keys: str) -> yaml.Node | None:
    for key in keys:
        pairs = node.value if isinstance(node, yaml.MappingNode) else ()
        node = next((value for name, value in pairs if name.value == key), None)
    return node
