"""Defines the rules of the submission gate: what is refused, what only a person may approve, and what a reviewer is
told.

    change = FileChange("parser.py", lines=scan(added_text))
    inspection = apply_gate_rules([change], GateContext(check="make test"))

A refusal counts as a failed attempt, so it names the files and the remedy. An approval requirement does not, but
nothing moves until a person comes, so it needs a good reason. ``workspace/gate.py`` gathers the facts from git.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from humanize import naturalsize

from cluster.agents.policy.ecosystems.files import (
    MANIFEST_FILE_PATTERNS,
    TEST_FILE_PATTERNS,
)
from cluster.agents.policy.ecosystems.settings import extract_sections, mixes_test_and_other_settings
from cluster.agents.policy.inert_text import sanitize_for_forge, undo_escapes
from cluster.agents.policy.paths import build_exact_path_pattern, matches_path_patterns
from cluster.agents.policy.submissions.secret_requirements import SecretApprovalRequirement
from cluster.common.text import format_name_list, get_secret_scanner, sanitize_text, to_one_line, to_short_line
from swoosh import limits
from swoosh.regions.board.submissions import SUBMISSION_NOTES_MAX
from swoosh.text import replace_unprintable

LARGE_FILE_BYTES = 10_000_000
DEFAULT_CONFLICT_MARKER_SIZE = 7
OTHER_VERSION_SUFFIX = ".other-version"
_LISTED_FILES_MAX = 10

HOOK_FILE_PATTERNS = (
    *("/.husky", "/.huskyrc*", "/husky.config.*", "/.githooks", "/.pre-commit-config.y*ml", "/prek.toml"),
    *("/lefthook*.y*ml", "/.lefthook*", "/lefthook.toml", "/lefthook.json", "/.config/lefthook*", "/.overcommit.yml"),
    *(".lintstagedrc*", "lint-staged.config.*", "/.commitlintrc*", "/commitlint.config.*", "/.gitlint"),
    *("/.simple-git-hooks.*", "/simple-git-hooks.*"),
)
"""The common git hook managers keep their hooks and settings in these files."""
_PACKAGE_JSON_HOOK_SECTIONS = ("husky", "lint-staged", "simple-git-hooks", "commitlint")
"""The common git hook managers keep their settings in these sections of package.json."""

_CONFLICT_MARKER_PATTERN = re.compile(r"^(<{3,}|>{3,}) \S.*", re.MULTILINE)
"""Matches the first or last marker line of a git merge conflict.

Git always adds a label after the marker, which tells it apart from the underline of a heading.
"""
_TEST_DEFINITION_PATTERN = re.compile(
    r"^[ \t]*+(?:(?:async )?def test|func Test|(?:it|test)[( ] ?[\"'`]|#\[(?:\w+::)?test\b|@Test\b)", re.MULTILINE
)
_SKIPPED_TEST_PATTERN = re.compile(
    r"\b(?:mark\.(?:skip|xfail)|(?:pytest|unittest)\.(?:skip|xfail)|(?:it|test|describe)\.(?:skip|only)\b|t\.Skip)"
    r"|#\[ignore|@Disabled"
)
_PLACEHOLDER_SECRET_PATTERN = re.compile(
    r"example|sample|dummy|fake|mock|test|placeholder|your|change.?me|redacted|xxxxx|000000|123456|abcdef"
    r"|eyJzdWIiOiIxMjM0NTY3ODkw",  # the token that every introduction to JWT shows
    re.IGNORECASE,
)
_SWOOSH_TRAILER_PATTERN = re.compile(
    r"^[ \t]*(?:approved-by|done-by|task|swoosh-[\w-]+)[ \t]*:.*", re.IGNORECASE | re.MULTILINE
)


class TreeEntryKind(Enum):
    """Says whether a path in a commit is a file, a symbolic link or a gitlink."""

    FILE = auto()
    LINK = auto()
    GITLINK = auto()
    """The path points to a commit of another repository."""


@dataclass(frozen=True, slots=True)
class SuspectedSecret:
    """Holds a likely secret and the rule that found it. ``value`` is only for comparing, and must never be shown."""

    rule: str
    value: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class ChangedLinesScan:
    """Holds the facts about a file's changed lines that the submission gate's rules need.

    The function ``scan`` builds an instance, and ``+`` combines the results for the parts of a long diff.

    Attributes:
        markers: It counts the net additions of each line that looks like a conflict marker.
        secrets: These secrets are in the added lines.
        tests: It is the net number of added test definitions.
        skips: It is the net number of added marks that keep tests from running.
        has_removals: Lines were removed or changed.
    """

    markers: Counter[str] = field(default_factory=Counter)
    secrets: frozenset[SuspectedSecret] = frozenset()
    tests: int = 0
    skips: int = 0
    has_removals: bool = False

    def __add__(self, other: ChangedLinesScan) -> ChangedLinesScan:
        markers = self.markers.copy()
        markers.update(other.markers)  # unlike +, this keeps negative counts
        tests = self.tests + other.tests
        skips = self.skips + other.skips
        return ChangedLinesScan(
            markers, self.secrets | other.secrets, tests, skips, self.has_removals or other.has_removals
        )


@dataclass(frozen=True, slots=True)
class FileChange:
    """Describes one changed path. The defaults describe a new, small file.

    Attributes:
        old: It is the previous kind of entry, or None if the path did not exist.
        new: It is the current kind of entry, or None if the path was deleted.
        moved_from: It is the earlier path of a renamed file. ``old`` and ``old_size`` then describe that path.
        link: It is the target of a symbolic link.
        marker_size: It is the length of conflict markers in this file, from its attribute ``conflict-marker-size``.
        texts: It holds the content before and after, if ``is_content_needed_by_gate`` asks for that.
    """

    path: str
    old: TreeEntryKind | None = None
    new: TreeEntryKind | None = TreeEntryKind.FILE
    lines: ChangedLinesScan = ChangedLinesScan()
    size: int = 0
    old_size: int = 0
    moved_from: str | None = None
    link: str = ""
    marker_size: int = DEFAULT_CONFLICT_MARKER_SIZE
    texts: tuple[str, str] | None = None

    @property
    def old_and_new_paths(self) -> tuple[str, ...]:
        """This holds the file's path, and also its earlier path if it was renamed."""
        return (self.path,) if self.moved_from is None else (self.path, self.moved_from)


@dataclass(frozen=True, slots=True)
class GateProjectFacts:
    """Holds the facts about the project that the submission gate's rules need besides the changed files.

    Attributes:
        ignored: It lists the user's ignored files near the changed paths. Folders end with a slash.
        submodules: The submission's .gitmodules names these paths.
        known_secrets: The base commit already has these values in some file.
        hook_files: These patterns match the files that make up the commit hooks.
    """

    protected: Sequence[str] = ()
    ignored: Collection[str] = ()
    submodules: Collection[str] = ()
    known_secrets: Collection[str] = field(default=(), repr=False)
    hook_files: Sequence[str] = HOOK_FILE_PATTERNS


@dataclass(frozen=True, slots=True)
class SubmissionGateResult:
    """Holds what the submission gate has found in an agent's work, as sanitized sentences.

    ``refusals`` prevent the submission, ``approval_requirements`` say why a person must approve it, and ``remarks``
    inform the reviewer. See ``Submission`` and ``GateRefusal`` for their use.
    """

    refusals: tuple[str, ...] = ()
    approval_requirements: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    changes: tuple[FileChange, ...] = field(default=(), compare=False)


NOTHING_CHANGED_REFUSAL = "nothing was changed: the files are the same as before the task"
NO_COMMON_HISTORY_REFUSAL = (
    "the work has no common history with the commit on which it was to begin; do not start a new history, as "
    "`git switch --orphan` and `git init` do"
)


def apply_gate_rules(changes: Sequence[FileChange], project: GateProjectFacts) -> SubmissionGateResult:
    """Apply all rules of the submission gate to an agent's ``changes``.

    The result says why the work is refused, why only a person may approve it, and what the reviewer should know.
    """
    if not changes:
        return SubmissionGateResult(refusals=(NOTHING_CHANGED_REFUSAL,))
    refusals, requirements, remarks = (
        fit_notes_to_board_limits(rule(changes, project))
        for rule in (_find_refusal_reasons, _find_reasons_for_human_approval, _find_remarks_for_reviewer)
    )
    return SubmissionGateResult(refusals, requirements, remarks, tuple(changes))


def fit_notes_to_board_limits(sentences: Iterable[str]) -> tuple[str, ...]:
    """Clean and truncate the sentences and limit their number, so that the board accepts them."""
    kept = [text for each in dict.fromkeys(sentences) if (text := sanitize_text(each)[: limits.TEXT_CHARS_MAX].strip())]
    if len(kept) > SUBMISSION_NOTES_MAX:
        kept[SUBMISSION_NOTES_MAX - 1 :] = [f"and {len(kept) - SUBMISSION_NOTES_MAX + 1} more"]
    return tuple(kept)


def _format_sentence_if_any_paths(paths: Iterable[str], sentence: str) -> Iterator[str]:
    """Yield the sentence with the paths in place of ``{}``. Yield nothing if there are no paths."""
    if names := [to_short_line(path) for path in paths]:
        yield sentence.format(format_name_list(names, _LISTED_FILES_MAX))


# --- lines ------------------------------------------------------------------------------------------------------------


def scan(added: str, removed: str = "") -> ChangedLinesScan:
    """Scan the ``added`` and ``removed`` lines of a file for conflict markers, secrets, and added, removed or
    skipped tests.
    """
    markers = Counter(found[0].rstrip() for found in _CONFLICT_MARKER_PATTERN.finditer(added))
    markers.subtract(found[0].rstrip() for found in _CONFLICT_MARKER_PATTERN.finditer(removed))
    tests, skips = (
        len(each.findall(added)) - len(each.findall(removed))
        for each in (_TEST_DEFINITION_PATTERN, _SKIPPED_TEST_PATTERN)
    )
    return ChangedLinesScan(markers, _find_likely_secrets(added), tests, skips, bool(removed.strip()))


def _find_likely_secrets(text: str) -> frozenset[SuspectedSecret]:
    """Return the secrets in ``text`` that the policy forbids.

    The built-in rules are tuned for the replicated log, and would be too strict for source files. So their placeholders
    and values that look like code are left out. A cluster's own rules apply as they are written.
    """
    if get_secret_scanner().redact_text(text) == text:
        return frozenset()
    found = set()
    policy = get_secret_scanner().policy
    forbidden = policy.quarantining_rules
    for rule, probe in policy.probes:
        for match in probe.regex.finditer(text) if rule.name in forbidden else ():
            is_own = rule in policy.document.rules
            lines = match[1].splitlines() if is_own else re.split(r"\s|\\[nr]", match[1])
            value = max(lines, key=len)  # of a private key, one line stands for all
            is_assignment = probe.folds
            is_harmless = _PLACEHOLDER_SECRET_PATTERN.search(value) or (is_assignment and _is_made_of_words(value))
            if is_own or not is_harmless:
                found.add(SuspectedSecret(rule.name, value))
    return frozenset(found)


def _is_made_of_words(value: str) -> bool:
    """Return whether ``value`` reads like code, such as ``settings.oauth2_access_token``, rather than like a random
    secret.

    In a random value, upper case, lower case and digits alternate often.
    """
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+|\d+", value)
    return sum(map(len, words)) >= 3.5 * len(words) and not re.search(r"(?i)[0-9a-f]{12}", value)


# --- refusals ---------------------------------------------------------------------------------------------------------


def _find_refusal_reasons(changes: Sequence[FileChange], project: GateProjectFacts) -> Iterator[str]:
    present = [each for each in changes if each.new is not None]
    new = [each for each in present if each.old is not each.new or each.moved_from is not None]
    yield from _format_sentence_if_any_paths(
        (
            each.path
            for each in present
            if each.new is TreeEntryKind.LINK and _does_symlink_escape_checkout(each.path, each.link)
        ),
        "a symbolic link points out of the repository: {}; delete it, or point it to a file of the repository by the "
        "shortest relative path",
    )
    yield from _format_sentence_if_any_paths(
        _find_paths_overwriting_ignored_files(new, project.ignored),
        "merging this would replace files that git ignores in the user's checkout: {}; delete it from your work, or "
        "give it another name. If the task needs this very path, ask the user to move theirs away",
    )
    yield from _format_sentence_if_any_paths(
        (each.path for each in new if each.new is TreeEntryKind.GITLINK and each.path not in project.submodules),
        "only a pointer to another git repository would be merged, without its files: {}; run `git rm --cached` on it "
        "and delete the .git inside it, or add it with `git submodule add`",
    )
    yield from _format_sentence_if_any_paths(
        (each.path for each in present if _has_conflict_markers(each)),
        "conflict markers are left in {}; keep what both sides want, and delete the marker lines. If they are meant "
        "as an example, indent them, or give the file the attribute conflict-marker-size=32 in .gitattributes",
    )
    yield from _format_sentence_if_any_paths(
        (each.path for each in new if each.path.endswith(OTHER_VERSION_SUFFIX)),
        "the other side of a conflict is left in {}; delete it once the file beside it has the right content",
    )


def _does_symlink_escape_checkout(path: str, link: str) -> bool:
    """Return whether the symbolic link at ``path``, whose target is ``link``, leads out of the checkout or into its
    .git folder.

    A target that contains ``name/..`` counts too, because where it leads depends on whether ``name`` is a link.
    """
    parts = [part for part in link.split("/") if part not in ("", ".")]
    ups = parts.count("..")
    return link.startswith("/") or ups > path.count("/") or ".." in parts[ups:] or ".git" in map(str.lower, parts)


def _find_paths_overwriting_ignored_files(new: Sequence[FileChange], ignored: Collection[str]) -> Iterator[str]:
    """Yield the ``new`` paths that would overwrite one of the user's ``ignored`` files or folders.

    Git overwrites ignored files without asking.
    """
    files = {path for path in ignored if not path.endswith("/")}
    taken = files.union(*map(list_parent_folders, ignored))
    return (each.path for each in new if each.path in taken or not files.isdisjoint(list_parent_folders(each.path)))


def list_parent_folders(path: str) -> list[str]:
    """List the folders above a path, so that ``a/b/c`` gives ``a`` and ``a/b``."""
    return [path[:at] for at, character in enumerate(path) if character == "/"]


def _has_conflict_markers(change: FileChange) -> bool:
    return any(count > 0 and line.index(" ") == change.marker_size for line, count in change.lines.markers.items())


# --- approval requirements --------------------------------------------------------------------------------------------


def _find_reasons_for_human_approval(changes: Sequence[FileChange], project: GateProjectFacts) -> Iterator[str]:
    yield from _format_sentence_if_any_paths(
        (path for each in changes for path in each.old_and_new_paths if matches_path_patterns(project.protected, path)),
        "it changes protected paths: {}",
    )
    yield from _format_sentence_if_any_paths(
        (f"{each.path} ({naturalsize(each.size)})" for each in changes if adds_very_large_file(each)),
        "it adds very large files, which would stay in the history for ever: {}",
    )
    for each in changes:
        if rules := {secret.rule for secret in each.lines.secrets if secret.value not in project.known_secrets}:
            yield str(SecretApprovalRequirement(rules, each.path))


def adds_very_large_file(change: FileChange) -> bool:
    """Return whether ``change`` makes a file larger than ``LARGE_FILE_BYTES`` and more than twice as large as it
    was before.
    """
    return change.size > max(LARGE_FILE_BYTES, 2 * change.old_size)


# --- remarks ----------------------------------------------------------------------------------------------------------


def _find_remarks_for_reviewer(changes: Sequence[FileChange], project: GateProjectFacts) -> Iterator[str]:
    hook_files = [
        path for each in changes for path in each.old_and_new_paths if matches_path_patterns(project.hook_files, path)
    ]
    manifests = [each.path for each in changes if _changes_hooks_in_package_json(each)]
    yield from _format_sentence_if_any_paths([*hook_files, *manifests], "it changes the commit hooks: {}")


def _changes_hooks_in_package_json(change: FileChange) -> bool:
    if change.texts is None or change.path.rpartition("/")[2] != "package.json":
        return False
    before, after = (extract_sections(change.path, text, _PACKAGE_JSON_HOOK_SECTIONS) for text in change.texts)
    return before != after


def deletes_test_file(change: FileChange) -> bool:
    """Return whether the change deletes a test file, or renames it so that it no longer looks like a test."""
    is_gone = change.new is None or (
        change.moved_from is not None and not matches_path_patterns(TEST_FILE_PATTERNS, change.path)
    )
    return is_gone and matches_path_patterns(TEST_FILE_PATTERNS, change.old_and_new_paths[-1])


def is_content_needed_by_gate(path: str) -> bool:
    """Return whether the submission gate needs the old and new content of the file at ``path``, to compare its test
    settings or dependencies.
    """
    return mixes_test_and_other_settings(path) or matches_path_patterns(
        (*MANIFEST_FILE_PATTERNS, "tox.ini", "tox.toml"), path
    )


# --- commit messages --------------------------------------------------------------------------------------------------


def build_hook_file_patterns(*paths: str) -> tuple[str, ...]:
    """Return path patterns that match the files of the common git hook managers, and the additional files and
    folders in ``paths``.
    """
    return (*HOOK_FILE_PATTERNS, *map(build_exact_path_pattern, paths))


def is_acceptable_commit_message(message: str, task: str) -> bool:
    """Return whether an agent's commit ``message`` may enter the history of the target branch.

    It may not if it contains control characters or a secret. Nor may it have a trailer that only SWOOSH writes, such as
    the trailer of a snapshot commit.
    """
    forged = any(line.strip() != f"Task: {task}" for line in _SWOOSH_TRAILER_PATTERN.findall(message))
    return not forged and replace_unprintable(message) == message and not _find_likely_secrets(message)


def build_gate_commit_message(title: str, task: str, body: str = "") -> str:
    """Build the message of the commit that the submission gate makes from an agent's work.

    ``title`` becomes a one-line subject that cannot be mistaken for a trailer. It may be the subject of an earlier
    commit of SWOOSH's.
    """
    subject = sanitize_for_forge(sanitize_text(to_one_line(undo_escapes(title))))
    if not subject or _SWOOSH_TRAILER_PATTERN.match(subject):
        subject = f"Task {task} {subject}".strip()
    return append_task_trailer(f"{subject}\n\n{body}", task)


def append_task_trailer(message: str, task: str) -> str:
    """Append the trailer ``Task: ID`` to the message, after the trailers that it already has."""
    message = message.strip()
    trailer = f"Task: {task}"
    last = message.partition("\n\n")[2].rpartition("\n\n")[2].splitlines()
    if trailer in last:
        return f"{message}\n"
    has_trailers = last and all(re.match(r"[\w-]+: ", line) for line in last)
    return message + ("\n" if has_trailers else "\n\n") + f"{trailer}\n"
