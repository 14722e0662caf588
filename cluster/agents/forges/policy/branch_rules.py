"""What a forge demands before it merges a pull request into a branch."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum, auto
from fnmatch import fnmatchcase

_ALTERNATIVES = re.compile(r"\{([^{}]*)\}")
_SPELLINGS_MAX = 256


class Unread(Enum):
    """Which of a branch's rules the token may not read."""

    SIGNATURES = auto()
    ALL = auto()


@dataclass(frozen=True, slots=True)
class RulesForbidden:
    """The token may not read some rules. ``message`` says so, with what SWOOSH assumes and what the user can do."""

    unread: Unread
    message: str

    @classmethod
    def of(cls, unread: Unread, forge: str, branch: str, right: str) -> RulesForbidden:
        """``right`` is what the token lacks."""
        if unread is Unread.ALL:
            what = f"the rules of {branch}, so every check counts and no signature is taken to be required"
            return cls(unread, f"{forge} does not let the token read {what}. Give the token {right}.")
        what = f"whether {branch} requires signed commits, so it is assumed not to"
        return cls(unread, f"{forge} does not let the token read {what}. If it does, give the token {right}.")


@dataclass(frozen=True, slots=True)
class BranchRules:
    """The rules of a base branch, as far as the token may read them.

    Attributes:
        required_checks: the names of the checks that must pass. GitLab names none: it requires a whole pipeline.
        are_patterns: whether those are glob patterns, as at Gitea.
        forbidden: set if there may be more rules than these.
    """

    required_checks: tuple[str, ...] = ()
    requires_signatures: bool = False
    are_patterns: bool = False
    forbidden: RulesForbidden | None = None

    def requires(self, check: str) -> bool:
        """Whether the check of this name must pass."""
        if not self.are_patterns:
            return check in self.required_checks
        return any(fnmatchcase(check, each) for pattern in self.required_checks for each in _spellings(pattern))


def _spellings(pattern: str) -> list[str]:
    """A glob pattern of Gitea as patterns of ``fnmatch``, which knows neither ``{a,b}`` nor the backslash."""
    escaped = re.sub(r"\\(.)", lambda found: f"[{found[1]}]" if found[1] in "*?[" else found[1], pattern)
    done, pending = list[str](), [escaped]
    while pending and len(done) < _SPELLINGS_MAX:
        each = pending.pop()
        if found := _ALTERNATIVES.search(each):
            pending += (each[: found.start()] + one + each[found.end() :] for one in found[1].split(","))
        else:
            done.append(each)
    return done
