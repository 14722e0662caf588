"""Looks up in a verifier's transcript the command or file that a verdict names.

An honest agent shortens what it quotes, so a command also counts with some of its words left out. This finds invented
evidence. It cannot tell whether a command that did run shows what the verdict says.
"""

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from posixpath import basename
from typing import NamedTuple

from cluster.agents.policy.runs import ToolKind, ToolUse
from swoosh.state import VerdictBasis

_READING_PROGRAMS = {
    *("awk", "cat", "cmp", "cut", "diff", "egrep", "file", "find", "git", "grep", "head", "jq", "less", "ls", "nl"),
    *("rg", "sed", "sort", "stat", "tail", "test", "[", "[[", "tr", "tree", "uniq", "wc", "xargs"),
}
_PROGRAMS_THAT_SHOW_NOTHING = {
    *("cd", "chmod", "cp", "date", "done", "echo", "exit", "export", "false", "fi", "for", "kill", "mkdir", "mv"),
    *("printf", "pwd", "rm", "set", "sleep", "source", "tee", "touch", "true", "wait", "which", ".", ":", "}"),
}
_WORDS_BEFORE_PROGRAM = ("-m", "run", "exec", "npx", "python", "python3", ".venv/bin/python")
_VARIABLE_VALUE_PATTERN = re.compile(r"\bfor \w+ in [^;\n]*|(?<!\S)\w+=\S+")
_PREFIX_PATTERN = re.compile(r"(?s)\w+=.*|do|then|else|if|while|until|time|env|nohup|exec|timeout|\d+[sm]?|[!{$]")
_HERE_DOCUMENT_PATTERN = re.compile(r"""(?ms)<<-? *["']?(\w+)["']?([^\n]*)(?:\n.*?(?:^\s*\1$|\Z))?""")
_SEPARATORS = ";&|()\n"
_COMMAND_CHARS_MAX = 20_000


class FoundBasis(NamedTuple):
    """Holds what a verdict rests on, with the command or the file from the transcript."""

    basis: VerdictBasis
    source: str


@dataclass(frozen=True)
class _SimpleCommand:
    words: tuple[str, ...]
    variable_values: str = ""
    """Holds what the script assigns to the variables that the command may use."""

    @property
    def program(self) -> str:
        return basename(self.words[0])

    @property
    def found(self) -> FoundBasis:
        basis = VerdictBasis.READ if self.program in _READING_PROGRAMS else VerdictBasis.TRIED
        return FoundBasis(basis, " ".join(shlex.quote(x) if re.search(r"[\s;&|()]", x) else x for x in self.words))

    @cached_property
    def terms(self) -> list[str]:
        text = " ".join((self.program.rstrip("0123456789."), *self.words[1:]))
        return re.findall(r"\w+", text.replace("localhost", "127.0.0.1"))

    def list_possibly_read_files(self) -> Sequence[str]:
        """List the arguments of a reading program. Those of a search begin after its pattern."""
        if self.program not in _READING_PROGRAMS:
            return ()
        words = self.words[1:] if self.words[:2] == ("git", "grep") else self.words
        if basename(words[0]) in ("grep", "egrep", "rg"):
            for number, (before, word) in enumerate(pairwise(words), 2):
                if before in ("-e", "--") or not (word.startswith("-") or before in ("-A", "-B", "-C", "-m")):
                    return words[number:]
        return words[1:]

    def is_shortened_from(self, other: _SimpleCommand) -> bool:
        """Return whether ``other`` runs this program with at least these arguments, as `python -m pytest -q` does."""
        own = self.terms
        available = {*other.terms, *re.findall(r"\w+", other.variable_values)}
        arguments = (word for before, word in pairwise(other.words) if before in _WORDS_BEFORE_PROGRAM)
        is_same_program = own[:1] == other.terms[:1] or self.program in arguments
        return own == other.terms or (is_same_program and len(self.words) > 1 and available.issuperset(own))


class VerifierTranscript:
    """Holds what a verifier has run and read, apart from its own ``result_file``."""

    def __init__(self, uses: Sequence[ToolUse], result_file: str) -> None:
        commands = (x for each in uses if each.kind is ToolKind.SHELL for x in _split_commands(each.subject))
        self._commands = [each for each in commands if result_file not in " ".join(each.words)]
        self._files = [each.subject for each in uses if each.kind is ToolKind.READ and result_file not in each.subject]
        self._files += [x for each in self._commands for x in each.list_possibly_read_files()]
        self._urls = [x.subject for x in uses if x.kind is ToolKind.OTHER and re.match("https?://", x.subject)]

    def find_basis(self, sources: Sequence[str], evidence: str) -> FoundBasis | None:
        """Return the best of the things that a verdict names as its ``sources`` or in its ``evidence``, if any."""
        text = " ".join((*sources, evidence))
        named = [*(each.strip("` ") for each in sources), *re.findall(r"`([^`]+)`", text)]
        words = re.findall(r"[\w./@-]+", re.sub(r"https?://\S+", "", text))
        paths = [each for word in words if re.search(r"\w[./]\w", each := word.rstrip("."))]
        read = [name for name in (*named, *paths) if _has_file(self._files, name)]
        scripts = [name for name in sources if name not in read and "." in name]
        found = [
            *(x.found for name in named for x in self._find_commands(name) if name not in read),
            *(x.found for x in self._commands if x.words[1:] and _has_phrase(evidence, " ".join(x.words))),
            *(x.found for x in self._commands for name in scripts if _has_file(x.words, name)),
            *(FoundBasis(VerdictBasis.TRIED, url) for url in self._urls if _has_phrase(text, url)),
            *(FoundBasis(VerdictBasis.READ, name) for name in read),
        ]
        return min(found, key=lambda each: each.basis is not VerdictBasis.TRIED, default=None)

    def _find_commands(self, line: str) -> Iterator[_SimpleCommand]:
        """Yield the closest match for each command in ``line``."""
        for named in _split_commands(line):
            matches = [x for x in self._commands if named.is_shortened_from(x)]
            yield from sorted(matches, key=lambda each: len(each.terms))[:1]


def _has_phrase(text: str, phrase: str) -> bool:
    return phrase in text and re.search(rf"(?<!\w){re.escape(phrase)}(?![\w/])", text) is not None


def _has_file(paths: Iterable[str], name: str) -> bool:
    name = name.removeprefix("./")
    is_path = not re.search(r"\s|//", name)  # a command or a URL may end in a file's name too
    return bool(re.search(r"\w", name)) and any(
        each == name or each.endswith((f"/{name}", f":{name}")) or (is_path and name.endswith(f"/{each}"))
        for each in paths
    )


def _split_commands(line: str, values: str = "") -> Iterator[_SimpleCommand]:
    """Yield the commands of a shell script that can show something. A filter behind a pipe does not."""
    line = _HERE_DOCUMENT_PATTERN.sub(r"\2", line[:_COMMAND_CHARS_MAX]).replace("\\\n", " ")
    line = re.sub(r"(?m)\d?>&\d|^\s*#.*", "", line)
    values += " ".join(_VARIABLE_VALUE_PATTERN.findall(line))
    lexer = shlex.shlex(line, posix=True, punctuation_chars=_SEPARATORS)
    lexer.whitespace = " \t\r"
    lexer.whitespace_split = True
    lexer.commenters = ""
    try:
        tokens = list(lexer)
    except ValueError:  # a quotation mark is not closed
        tokens = re.findall(r"[;&|()\n]+|[^\s;&|()]+", line)
    words = list[str]()
    is_piped = False
    for token in (*tokens, ";"):
        if token.strip(_SEPARATORS) or not token:
            yield from (
                x for inner in re.findall(r"\$\(([^()]+)\)", token) for x in _split_commands(inner, f"{values} ")
            )
            words += [token] if words or not _PREFIX_PATTERN.fullmatch(token) else []
            continue
        command = _SimpleCommand(tuple(words), values if "$" in "".join(words) else "")
        if words and command.program not in _PROGRAMS_THAT_SHOW_NOTHING:
            only_writes = any(each.startswith(">") for each in words[1:2])
            if not (command.program in _READING_PROGRAMS and (is_piped or only_writes)):
                yield command
        words = []
        is_piped = token == "|"
