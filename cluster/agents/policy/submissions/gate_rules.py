"""The rules of the submission gate: what is refused, what only a person may approve, and what a reviewer is told.

    inspection = inspect([FileChange("parser.py", lines=scan(added_text))], Project(check="make test"))

A refusal costs the task a try, so it names the files and the remedy. A hold costs no try, but nothing moves until a
person comes, so it needs a good reason. ``workspace/gate.py`` gathers the facts from git.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from cluster.agents.policy.ecosystems.files import CHECK_SECTIONS, CHECK_SETTINGS, MANIFESTS, TEST_FILES
from cluster.agents.policy.ecosystems.settings import has_several_purposes, settings_in
from cluster.agents.policy.inert_text import inert
from cluster.agents.policy.paths import literal, matches
from cluster.agents.policy.submissions.findings import CHANGES_CHECK, DELETES_TEST_FILES, REMOVES_TESTS
from cluster.agents.policy.text import clean, listed, one_line, scanner, short_line
from swoosh import limits
from swoosh.regions.board.submissions import NOTES_MAX
from swoosh.text import legible

LARGE_BYTES = 10_000_000
MARKER_SIZE = 7
OTHER_VERSION = ".other-version"
_FILES_NAMED = 10

HOOK_FILES = (
    *("/.husky", "/.huskyrc*", "/husky.config.*", "/.githooks", "/.pre-commit-config.y*ml", "/prek.toml"),
    *("/lefthook*.y*ml", "/.lefthook*", "/lefthook.toml", "/lefthook.json", "/.config/lefthook*", "/.overcommit.yml"),
    *(".lintstagedrc*", "lint-staged.config.*", "/.commitlintrc*", "/commitlint.config.*", "/.gitlint"),
    *("/.simple-git-hooks.*", "/simple-git-hooks.*"),
)
"""Where the common hook managers keep their hooks and settings."""
_HOOK_SECTIONS = ("husky", "lint-staged", "simple-git-hooks", "commitlint")
"""The same within package.json."""
CI_FILES = (
    *("/.github/workflows", "/.gitea/workflows", "/.forgejo/workflows", "/.gitlab-ci.yml", "/.circleci", "/.ci"),
    *("/.travis.yml", "/Jenkinsfile", "/azure-pipelines.yml", "/.buildkite", "/.woodpecker*"),
)

_MARKER = re.compile(r"^(<{3,}|>{3,}) \S.*", re.MULTILINE)
"""The first or last line of a conflict. Git always adds a label, which the underline of a heading does not have."""
_TEST = re.compile(
    r"^[ \t]*+(?:(?:async )?def test|func Test|(?:it|test)[( ] ?[\"'`]|#\[(?:\w+::)?test\b|@Test\b)", re.MULTILINE
)
_SKIP = re.compile(
    r"\b(?:mark\.(?:skip|xfail)|(?:pytest|unittest)\.(?:skip|xfail)|(?:it|test|describe)\.(?:skip|only)\b|t\.Skip)"
    r"|#\[ignore|@Disabled"
)
_PLACEHOLDER = re.compile(
    r"example|sample|dummy|fake|mock|test|placeholder|your|change.?me|redacted|xxxxx|000000|123456|abcdef"
    r"|eyJzdWIiOiIxMjM0NTY3ODkw",  # the token that every introduction to JWT shows
    re.IGNORECASE,
)
_OUR_TRAILER = re.compile(r"^[ \t]*(?:approved-by|done-by|task|swoosh-[\w-]+)[ \t]*:.*", re.IGNORECASE | re.MULTILINE)


class Kind(Enum):
    """What a path is in a commit."""

    FILE = auto()
    LINK = auto()
    GITLINK = auto()
    """A pointer to a commit of another repository."""


@dataclass(frozen=True, slots=True)
class Secret:
    """A likely secret, and the rule that found it. ``value`` is only for comparing, and must never be shown."""

    rule: str
    value: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Lines:
    """What the rules need from the changed lines of a file. ``scan`` makes it; ``+`` joins the parts of a long diff.

    Attributes:
        markers: for each line that looks like a conflict marker, how many more of it there are now.
        secrets: those in the added lines.
        tests: how many more tests the file defines now.
        skips: how many more marks it has that keep tests from running.
        has_removals: lines were removed or changed.
    """

    markers: Counter[str] = field(default_factory=Counter)
    secrets: frozenset[Secret] = frozenset()
    tests: int = 0
    skips: int = 0
    has_removals: bool = False

    def __add__(self, other: Lines) -> Lines:
        markers = self.markers.copy()
        markers.update(other.markers)  # unlike +, this keeps negative counts
        tests, skips = self.tests + other.tests, self.skips + other.skips
        return Lines(markers, self.secrets | other.secrets, tests, skips, self.has_removals or other.has_removals)


@dataclass(frozen=True, slots=True)
class FileChange:
    """One changed path. The defaults describe a new, small file.

    Attributes:
        old: what was there before; None if nothing was.
        new: what is there now; None if it was deleted.
        moved_from: its earlier path, if it was renamed. ``old`` and ``old_size`` are then those of that path.
        link: where a link points.
        marker_size: the length of conflict markers in this file, by its attribute ``conflict-marker-size``.
        texts: its content before and after, if ``needs_texts`` asks for that.
    """

    path: str
    old: Kind | None = None
    new: Kind | None = Kind.FILE
    lines: Lines = Lines()
    size: int = 0
    old_size: int = 0
    moved_from: str | None = None
    link: str = ""
    marker_size: int = MARKER_SIZE
    texts: tuple[str, str] | None = None

    @property
    def paths(self) -> tuple[str, ...]:
        """Its path, and the earlier one if it was renamed."""
        return (self.path,) if self.moved_from is None else (self.path, self.moved_from)


@dataclass(frozen=True, slots=True)
class Project:
    """What the rules need to know besides the changes.

    Attributes:
        ignored: the user's ignored files and, with a slash at the end, folders. Those near a changed path are enough.
        submodules: the paths that the submission's .gitmodules names.
        known_secrets: values that the base commit already has, in whatever file.
        hook_files: patterns for the files that make up the commit hooks.
    """

    check: str = ""
    setup: str = ""
    protected: Sequence[str] = ()
    ignored: Collection[str] = ()
    submodules: Collection[str] = ()
    known_secrets: Collection[str] = field(default=(), repr=False)
    hook_files: Sequence[str] = HOOK_FILES


@dataclass(frozen=True, slots=True)
class Inspection:
    """The gate's answer, as cleaned sentences. See ``Submission`` and ``GateRefusal`` for their use."""

    refusals: tuple[str, ...] = ()
    holds: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    changes: tuple[FileChange, ...] = field(default=(), compare=False)


NOTHING_CHANGED = "nothing was changed: the files are the same as before the task"
NO_COMMON_HISTORY = (
    "the work has no common history with the commit on which it was to begin; do not start a new history, as "
    "`git switch --orphan` and `git init` do"
)


def inspect(changes: Sequence[FileChange], project: Project) -> Inspection:
    """Apply all rules to the difference between two commits."""
    if not changes:
        return Inspection(refusals=(NOTHING_CHANGED,))
    refusals, holds, remarks = (notes(rule(changes, project)) for rule in (_refusals, _holds, _remarks))
    return Inspection(refusals, holds, remarks, tuple(changes))


def notes(sentences: Iterable[str]) -> tuple[str, ...]:
    """Sentences as the board accepts them: cleaned, not too long and not too many."""
    kept = [text for each in dict.fromkeys(sentences) if (text := clean(each)[: limits.TEXT_CHARS_MAX].strip())]
    if len(kept) > NOTES_MAX:
        kept[NOTES_MAX - 1 :] = [f"and {len(kept) - NOTES_MAX + 1} more"]
    return tuple(kept)


def _naming(paths: Iterable[str], sentence: str) -> Iterator[str]:
    """The sentence with the paths in place of ``{}``; nothing if there are no paths."""
    if names := [short_line(path) for path in paths]:
        yield sentence.format(listed(names, _FILES_NAMED))


# --- lines ------------------------------------------------------------------------------------------------------------


def scan(added: str, removed: str = "") -> Lines:
    """What the rules need from the lines that were added to a file, and from those that were removed."""
    markers = Counter(found[0].rstrip() for found in _MARKER.finditer(added))
    markers.subtract(found[0].rstrip() for found in _MARKER.finditer(removed))
    tests, skips = (len(each.findall(added)) - len(each.findall(removed)) for each in (_TEST, _SKIP))
    return Lines(markers, _secrets(added), tests, skips, bool(removed.strip()))


def _secrets(text: str) -> frozenset[Secret]:
    """The scanner's findings, without placeholders and code. The scanner alone is made for the log, and is stricter."""
    if scanner().redact_text(text) == text:
        return frozenset()
    found = set()
    for rule, probe in scanner().policy.probes:
        for match in probe.regex.finditer(text):
            lines = re.split(r"\s|\\[nr]", match[1])
            value = max(lines, key=len)  # of a private key, one line stands for all
            is_assignment = probe.folds
            if not _PLACEHOLDER.search(value) and not (is_assignment and _is_made_of_words(value)):
                found.add(Secret(rule.name, value))
    return frozenset(found)


def _is_made_of_words(value: str) -> bool:
    """Whether a value reads like ``settings.oauth2_access_token``. In a random one, case and digits alternate often."""
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+|\d+", value)
    return sum(map(len, words)) >= 3.5 * len(words) and not re.search(r"(?i)[0-9a-f]{12}", value)


# --- refusals ---------------------------------------------------------------------------------------------------------


def _refusals(changes: Sequence[FileChange], project: Project) -> Iterator[str]:
    present = [each for each in changes if each.new is not None]
    new = [each for each in present if each.old is not each.new or each.moved_from is not None]
    yield from _naming(
        (each.path for each in present if each.new is Kind.LINK and _leaves(each.path, each.link)),
        "a symbolic link points out of the repository: {}; delete it, or point it to a file of the repository by the "
        "shortest relative path",
    )
    yield from _naming(
        _replacing(new, project.ignored),
        "merging this would replace files that git ignores in the user's checkout: {}; delete it from your work, or "
        "give it another name. If the task needs this very path, ask the user to move theirs away",
    )
    yield from _naming(
        (each.path for each in new if each.new is Kind.GITLINK and each.path not in project.submodules),
        "only a pointer to another git repository would be merged, without its files: {}; run `git rm --cached` on it "
        "and delete the .git inside it, or add it with `git submodule add`",
    )
    yield from _naming(
        (each.path for each in present if _has_markers(each)),
        "conflict markers are left in {}; keep what both sides want, and delete the marker lines. If they are meant "
        "as an example, indent them, or give the file the attribute conflict-marker-size=32 in .gitattributes",
    )
    yield from _naming(
        (each.path for each in new if each.path.endswith(OTHER_VERSION)),
        "the other side of a conflict is left in {}; delete it once the file beside it has the right content",
    )


def _leaves(path: str, link: str) -> bool:
    """Whether a link leads out of the checkout, or into its git folder. Where ``name/..`` leads depends on whether
    ``name`` is a link, so that counts too."""
    parts = [part for part in link.split("/") if part not in ("", ".")]
    ups = parts.count("..")
    return link.startswith("/") or ups > path.count("/") or ".." in parts[ups:] or ".git" in map(str.lower, parts)


def _replacing(new: Sequence[FileChange], ignored: Collection[str]) -> Iterator[str]:
    """The new paths for which git would delete something ignored, as it does without asking."""
    files = {path for path in ignored if not path.endswith("/")}
    taken = files.union(*map(folders_above, ignored))
    return (each.path for each in new if each.path in taken or not files.isdisjoint(folders_above(each.path)))


def folders_above(path: str) -> list[str]:
    """``a`` and ``a/b`` for ``a/b/c``."""
    return [path[:at] for at, character in enumerate(path) if character == "/"]


def _has_markers(change: FileChange) -> bool:
    return any(count > 0 and line.index(" ") == change.marker_size for line, count in change.lines.markers.items())


# --- holds ------------------------------------------------------------------------------------------------------------


def _holds(changes: Sequence[FileChange], project: Project) -> Iterator[str]:
    yield from _naming(
        (path for each in changes for path in each.paths if matches(project.protected, path)),
        "it changes protected paths: {}",
    )
    yield from _naming(
        (f"{each.path} ({each.size / 1e6:.0f} MB)" for each in changes if is_very_large(each)),
        "it adds very large files, which would stay in the history for ever: {}",
    )
    for each in changes:
        if rules := {secret.rule for secret in each.lines.secrets if secret.value not in project.known_secrets}:
            yield f"it adds what looks like a secret ({', '.join(sorted(rules))}) to {short_line(each.path)}"


def is_very_large(change: FileChange) -> bool:
    """Whether a file is over the limit. One that was about as large before does not count."""
    return change.size > max(LARGE_BYTES, 2 * change.old_size)


# --- remarks ----------------------------------------------------------------------------------------------------------


def _remarks(changes: Sequence[FileChange], project: Project) -> Iterator[str]:
    yield from _naming((each.paths[-1] for each in changes if deletes_test_file(each)), DELETES_TEST_FILES + ": {}")
    if sum(each.lines.tests for each in changes) < 0:  # else they were moved to other files
        yield from _naming((each.path for each in changes if each.lines.tests < 0), REMOVES_TESTS + " {}")
    scripts = set(re.findall(r"(?:\./)?([^\s;&|()<>'\"=]+)", f"{project.check} {project.setup}"))
    yield from _naming((each.path for each in changes if _changes_check(each, scripts)), CHANGES_CHECK + ": {}")
    yield from _naming(
        (path for each in changes for path in each.paths if matches(project.hook_files, path)),
        "it changes the commit hooks: {}",
    )


def deletes_test_file(change: FileChange) -> bool:
    """Whether a test file is deleted, or gets a name that no test has."""
    is_gone = change.new is None or (change.moved_from is not None and not matches(TEST_FILES, change.path))
    return is_gone and matches(TEST_FILES, change.paths[-1])


def _changes_check(change: FileChange, scripts: Collection[str]) -> bool:
    if change.texts is not None and change.path.rpartition("/")[2] in CHECK_SECTIONS:
        before, after = (settings_in(change.path, text, _HOOK_SECTIONS) for text in change.texts)
        return before != after
    return any(path in scripts or matches((*CHECK_SETTINGS, *CI_FILES), path) for path in change.paths)


def needs_texts(path: str) -> bool:
    """Whether the rules, or the findings, compare the content of this file."""
    return has_several_purposes(path) or matches((*MANIFESTS, "tox.ini", "tox.toml"), path)


# --- commit messages --------------------------------------------------------------------------------------------------


def hook_files(*paths: str) -> tuple[str, ...]:
    """Patterns for the files of the common hook managers, and for these files and folders."""
    return (*HOOK_FILES, *map(literal, paths))


def is_fit_message(message: str, task: str) -> bool:
    """Whether an agent's commit message may enter the target's history.

    It may not with control characters, a secret, or a trailer that only SWOOSH writes, such as that of a snapshot.
    """
    forged = any(line.strip() != f"Task: {task}" for line in _OUR_TRAILER.findall(message))
    return not forged and legible(message) == message and not _secrets(message)


def title_message(title: str, task: str, body: str = "") -> str:
    """The message of a commit that the gate makes. The title stays one line, and cannot pass for a trailer."""
    subject = inert(clean(one_line(title)))
    if not subject or _OUR_TRAILER.match(subject):
        subject = f"Task {task} {subject}".strip()
    return with_trailer(f"{subject}\n\n{body}", task)


def with_trailer(message: str, task: str) -> str:
    """The message with the trailer ``Task: ID``, after the trailers that it already has."""
    message, trailer = message.strip(), f"Task: {task}"
    last = message.partition("\n\n")[2].rpartition("\n\n")[2].splitlines()
    if trailer in last:
        return f"{message}\n"
    has_trailers = last and all(re.match(r"[\w-]+: ", line) for line in last)
    return message + ("\n" if has_trailers else "\n\n") + f"{trailer}\n"
