"""Describes the rules that a pull request must satisfy before a forge merges it into a branch."""

import re
from dataclasses import dataclass
from enum import Enum, auto
from fnmatch import fnmatchcase

_BRACE_ALTERNATIVES_PATTERN = re.compile(r"\{([^{}]*)\}")
_EXPANDED_PATTERNS_MAX = 256


class UnreadableRules(Enum):
    """Says which of a branch's rules the token may not read."""

    SIGNATURES = auto()
    ALL = auto()


@dataclass(frozen=True, slots=True)
class BranchRulesAccessDenied:
    """Reports that the token may not read some protection rules of a branch.

    ``message`` explains this to the user, says what SWOOSH assumes instead, and names the permission to give the token.
    """

    unread: UnreadableRules
    message: str

    @classmethod
    def from_missing_permission(
        cls, unread: UnreadableRules, forge: str, branch: str, right: str
    ) -> BranchRulesAccessDenied:
        """Build the report and its message. ``right`` is the permission that the token lacks."""
        if unread is UnreadableRules.ALL:
            what = f"the rules of {branch}, so every check counts and no signature is taken to be required"
            return cls(unread, f"{forge} does not let the token read {what}. Give the token {right}.")
        what = f"whether {branch} requires signed commits, so it is assumed not to"
        return cls(unread, f"{forge} does not let the token read {what}. If it does, give the token {right}.")


@dataclass(frozen=True, slots=True)
class BranchRules:
    """The protection rules of a base branch, as far as the token may read them.

    Attributes:
        required_checks: the names of the checks that must pass. GitLab names none, since it requires a whole pipeline.
        are_patterns: whether those names are glob patterns, as at Gitea.
        forbidden: set if the token may not read all rules, so that there may be more.
        may_require_other_checks: whether another rule, such as a required workflow, may depend on checks that are not
            named in ``required_checks``.
    """

    required_checks: tuple[str, ...] = ()
    requires_signatures: bool = False
    are_patterns: bool = False
    forbidden: BranchRulesAccessDenied | None = None
    may_require_other_checks: bool = False

    def is_check_required(self, check: str) -> bool:
        """Return whether the check with this name must pass."""
        if not self.are_patterns:
            return check in self.required_checks
        return any(fnmatchcase(check, each) for pattern in self.required_checks for each in _expand_gitea_glob(pattern))


def _expand_gitea_glob(pattern: str) -> list[str]:
    """Convert a glob pattern of Gitea into patterns for ``fnmatch``, which supports neither ``{a,b}`` nor escapes."""
    escaped = re.sub(r"\\(.)", lambda match: f"[{match[1]}]" if match[1] in "*?[" else match[1], pattern)
    done = list[str]()
    pending = [escaped]
    while pending and len(done) < _EXPANDED_PATTERNS_MAX:
        each = pending.pop()
        if match := _BRACE_ALTERNATIVES_PATTERN.search(each):
            pending += (each[: match.start()] + one + each[match.end() :] for one in match[1].split(","))
        else:
            done.append(each)
    return done
