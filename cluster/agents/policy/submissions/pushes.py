"""Decides what may be pushed to the git remote that machines share, and interprets the remote's refusals.

Everybody who can read the remote sees all that is pushed, and a forge runs a pushed CI file with the repository's
secrets. Neither can be undone, so work with a secret or a changed CI file is withheld until an operator has decided.
``git/outgoing.py`` gathers the facts.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.policy.ci_systems import CI_FILE_PATTERNS
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.submissions.gate_rules import fit_notes_to_board_limits
from cluster.agents.policy.submissions.secret_requirements import SecretApprovalRequirement
from cluster.common.text import format_path_list, sanitize_last_lines, sanitize_text, to_one_line

_ACCESS_DENIED_PATTERN = re.compile(
    r"rejected\]|denied|not allowed|read.only|write access|insufficient permission"
    r"|error: 40[13]|authentication failed|not read (?:username|password)|repository not found",
    re.IGNORECASE,
)
"""Matches the error messages of git, SSH and forges about a missing permission.

Retrying does not help with such an error.
"""
_REMOTE_REJECTED_PATTERN = re.compile(r"\[remote rejected\]")
_REMOTE_BUSY_PATTERN = re.compile(r"cannot lock ref|failed to (?:lock|update ref)|internal server error", re.IGNORECASE)
_NON_CONTENT_REJECTION_PATTERN = re.compile(
    r"protected branch|protected from (?:force push|deletion|unverified)|permission denied for writing"  # Gitea
    r"|creations being restricted|cannot (?:update this protected|force-push|delete this)|through a pull request"
    r"|verified signatures|workflows?`? (?:scope|permission)|create or update workflow|private email"  # GitHub
    r"|branch name|not allowed to (?:force )?push|must be signed|(?:author|committer)(?:'s)? (?:email|name|')"  # GitLab
    r"|deny (?:updating|deleting)|non-fast-forward|currently checked out|deletion prohibited"  # git itself
    r"|unpacker error|unable to (?:create temporary|migrate)|insufficient permission|quota|archived|read.only",
    re.IGNORECASE,
)
"""Matches a rejection of a push that an agent cannot fix by changing its commits.

Such a rejection is due to the remote's rules about branches, identities and tokens, or to the remote's own errors.
"""


@dataclass(frozen=True, slots=True)
class PushScanOptions:
    """Configures the scan for secrets and changed CI files that runs before a push.

    Attributes:
        withholds_ci_files: This is false only for work that is on the remote already, or that a person has allowed.
        cleared: These commits and their ancestors need no scan, as they are the work's base or an operator allowed
            them.
    """

    cleared: Sequence[str] = ()
    withholds_ci_files: bool = True


SECRETS_ONLY_SCAN = PushScanOptions(withholds_ci_files=False)


class RemoteFailureCause(Enum):
    """Says why a call to a remote has failed."""

    AWAY = auto()
    ACCESS = auto()
    """The remote refuses the token or the account, or one of its branch rules forbids the push.

    Only a person can fix the cause.
    """
    CONTENT = auto()
    """The remote refuses the commits themselves, for example because of push protection or a limit on file size."""


def classify_remote_failure(said: str) -> RemoteFailureCause:
    """Classify ``said``, git's error message from a failed call to a remote.

    If the remote's hook declines a push with an unknown message, assume that it refuses the content of the commits.
    """
    declined = _REMOTE_REJECTED_PATTERN.search(said)
    if declined and _REMOTE_BUSY_PATTERN.search(said):
        return RemoteFailureCause.AWAY
    if declined:
        words = re.sub(r"(?m)^(?:To \S+|error: failed to push.*)$|\S+ -> \S+", "", said)  # names may contain any word
        return RemoteFailureCause.ACCESS if _NON_CONTENT_REJECTION_PATTERN.search(words) else RemoteFailureCause.CONTENT
    return (
        RemoteFailureCause.ACCESS
        if _ACCESS_DENIED_PATTERN.search(re.sub(r"'[^']*'", "", said))
        else RemoteFailureCause.AWAY
    )


def extract_remote_message(said: str) -> str:
    """Extract the lines that the remote itself wrote from git's error message ``said``, to show them on the board.

    If the remote wrote no lines, return the end of git's own message.
    """
    lines = [to_one_line(line) for line in sanitize_text(said).splitlines()]
    own = [found[1] for line in lines if (found := re.fullmatch(r"(?:git \S+: )?remote: (.*\w.*)", line))]
    own = [line for line in own if line != "error:"]  # Gitea puts one before and after its message
    own += [found[1] for line in lines if (found := re.search(r"rejected\] .* \((.+)\)$", line))]
    own += [line for line in lines if own and line.startswith("fatal:")]
    return sanitize_last_lines("\n".join(dict.fromkeys(own or lines)), 40, 2_000)


def is_ci_file(path: str) -> bool:
    """Return whether ``path`` is a CI file. A change to one is not pushed without an operator's permission."""
    return matches_path_patterns(CI_FILE_PATTERNS, path)


def format_approval_requirements(
    secrets: Iterable[tuple[str, str]], *, ci_files: Iterable[str] = (), protected_files: Iterable[str] = ()
) -> tuple[str, ...]:
    """Format the reasons why work waits for a person, in the same wording that the submission gate uses.

    Each pair in ``secrets`` holds the location of a secret and the scanner rule that found it.
    """
    rules: dict[str, set[str]] = {}
    for place, rule in secrets:
        rules.setdefault(place, set()).add(rule)
    changed = {"CI files": sorted(set(ci_files)), "protected paths": sorted(set(protected_files))}
    found = [f"it changes {what}: {format_path_list(paths)}" for what, paths in changed.items() if paths]
    for place in sorted(rules):
        found.append(str(SecretApprovalRequirement(rules[place], place)))
    return fit_notes_to_board_limits(found)
