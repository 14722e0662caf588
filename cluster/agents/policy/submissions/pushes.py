"""What may be pushed to the remote that machines share, and what its refusals mean.

Whoever can read the remote sees all that is pushed, and a forge runs a pushed CI file with the repository's secrets.
Neither can be undone, so such work is withheld until an operator has decided. ``git/outgoing.py`` gathers the facts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.policy.paths import matches
from cluster.agents.policy.submissions.gate_rules import CI_FILES, notes
from cluster.agents.policy.text import clean, named_files, one_line, short_line, tail

ALL_PATHS = ("*",)
"""Stands for the protected paths where the project's rules are not at hand."""

_RUN_BY_CI = (*CI_FILES, "/.github/actions", "/.gitea/actions", "/.forgejo/actions", "/.gitlab/ci", "/.drone.yml")
_NO_ACCESS = re.compile(
    r"rejected\]|denied|not allowed|read.only|write access|insufficient permission"
    r"|error: 40[13]|authentication failed|not read (?:username|password)|repository not found",
    re.IGNORECASE,
)
"""What git, SSH and forges say if the user lacks a permission. Waiting does not help then."""
_DECLINED = re.compile(r"\[remote rejected\]")
_BUSY = re.compile(r"cannot lock ref|failed to (?:lock|update ref)|internal server error", re.IGNORECASE)
_NOT_THE_WORK = re.compile(
    r"protected branch|protected from (?:force push|deletion|unverified)|permission denied for writing"  # Gitea
    r"|creations being restricted|cannot (?:update this protected|force-push|delete this)|through a pull request"
    r"|verified signatures|workflows?`? (?:scope|permission)|create or update workflow|private email"  # GitHub
    r"|branch name|not allowed to (?:force )?push|must be signed|(?:author|committer)(?:'s)? (?:email|name|')"  # GitLab
    r"|deny (?:updating|deleting)|non-fast-forward|currently checked out|deletion prohibited"  # git itself
    r"|unpacker error|unable to (?:create temporary|migrate)|insufficient permission|quota|archived|read.only",
    re.IGNORECASE,
)
"""Rules about branches, identities and tokens, and a remote's own troubles. No agent can mend these."""


@dataclass(frozen=True, slots=True)
class Scan:
    """What the scan before a push must know.

    Attributes:
        protected: the project's protected paths. None are needed for accepted work, since an operator has approved it.
        cleared: commits that need no scan, with their ancestors: the base of the work, or what an operator has allowed.
    """

    protected: Sequence[str] = ()
    cleared: Sequence[str] = ()


SECRETS_ONLY = Scan()


class Failure(Enum):
    """Why a call to a remote has failed."""

    AWAY = auto()
    ACCESS = auto()
    """The token, the account or a rule about branches. Only a person can change that."""
    CONTENT = auto()
    """The commits themselves, as with push protection or a limit on the size of files."""


def failure_in(said: str) -> Failure:
    """What git's message means. A hook that declines in unknown words is taken to mean the content."""
    declined = _DECLINED.search(said)
    if declined and _BUSY.search(said):
        return Failure.AWAY
    if declined:
        words = re.sub(r"(?m)^(?:To \S+|error: failed to push.*)$|\S+ -> \S+", "", said)  # names may contain any word
        return Failure.ACCESS if _NOT_THE_WORK.search(words) else Failure.CONTENT
    return Failure.ACCESS if _NO_ACCESS.search(re.sub(r"'[^']*'", "", said)) else Failure.AWAY


def remotes_words(said: str) -> str:
    """What the remote has said in git's message, for the board; all of the message if it has said nothing."""
    lines = [one_line(line) for line in clean(said).splitlines()]
    own = [found[1] for line in lines if (found := re.fullmatch(r"(?:git \S+: )?remote: (.*\w.*)", line))]
    own = [line for line in own if line != "error:"]  # Gitea puts one before and after its message
    own += [found[1] for line in lines if (found := re.search(r"rejected\] .* \((.+)\)$", line))]
    own += [line for line in lines if own and line.startswith("fatal:")]
    return tail("\n".join(dict.fromkeys(own or lines)), 40, 2_000)


def is_protected_ci_file(path: str, protected: Sequence[str]) -> bool:
    """Whether a change to this file is withheld."""
    return matches(_RUN_BY_CI, path) and matches(protected, path)


def reasons_to_withhold(secrets: Iterable[tuple[str, str]], ci_files: Iterable[str]) -> tuple[str, ...]:
    """The findings in the words of the gate. ``secrets`` are pairs of a place and the rule that has found one there."""
    rules: dict[str, set[str]] = {}
    for place, rule in secrets:
        rules.setdefault(place, set()).add(rule)
    paths = sorted(set(ci_files))
    found = [f"it changes protected paths: {named_files(paths)}"] if paths else []
    for place in sorted(rules):
        found.append(f"it adds what looks like a secret ({', '.join(sorted(rules[place]))}) to {short_line(place)}")
    return notes(found)
