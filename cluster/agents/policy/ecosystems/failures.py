"""Decides whether a project's files are the cause of a failed setup command or lock file update.

If work changes dependencies, it proves little that the package manager works without it: the old packages are in its
cache, and only the new ones need the registry. So such work is blamed only if the message blames its files, and
otherwise waits for a person. For other work, runs with and without it settle an ``UNKNOWN`` cause.
"""

import re
from enum import Enum, auto

from cluster.agents.policy.ecosystems.table import ECOSYSTEMS
from cluster.agents.policy.runs import CommandEndCause, CommandExit

_KILLED_EXIT_CODES = (128 + 9, 128 + 15)
"""A shell or a sandbox reports SIGKILL and SIGTERM with these exit codes."""
_NETWORK_ERROR_PATTERN = re.compile(
    r"ENOTFOUND\b|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ETIMEDOUT|dns error|connection refused|(?: not|n't) resolve host"
    r"|failure in name resolution|network is unreachable|all attempts to connect|no such host|service unavailable"
    r"|bad gateway|gateway time-?out|internal server error|too many requests|code E(?:5\d\d|429)\b",
    re.IGNORECASE,
)
_ACCESS_DENIED_PATTERN = re.compile(r"\b(?:Unauthorized|Forbidden)\b")
"""Some tools report a package as missing if the registry has refused to show it."""
_PROJECT_ERROR_PATTERN = re.compile(
    # A package or version does not exist. pip says "from versions: none" also if the registry has failed.
    r"\bE404\b|FETCH_404|\b404 \(?Not Found|- 404$|: Not found\"|No matching (?:version|package)|No version matching"
    r"|not found in the package registry|from versions: \d|Couldn't find any versions|No candidates found"
    r"|doesn't match any versions|unknown revision|no required module provides|Could not find gem"
    # The requirements contradict each other.
    r"|code ERESOLVE|ResolutionImpossible|No solution found|version solving (?:has )?failed|failed to select a version"
    r"|requirements could not be resolved"
    # The lock file does not match the manifest.
    r"|are in sync|OUTDATED_LOCKFILE|lock ?file.{0,40}(?:needs to be updated|would have been modified|is frozen)"
    r"|changed significantly since|missing go\.sum entry|updates to go\.mod needed"
    # A manifest is malformed.
    r"|JSON_?PARSE|EINVALID(?:TAGNAME|PACKAGENAME)|TOML ?(?:parse |Decode)error|Invalid (?:TOML|requirement)"
    r"|failed to (?:parse|load) manifest|--> \S*Cargo\.toml|errors parsing \S*go\.mod|Could not open requirements file"
    r"|when parsing (?!.*node_modules)\S*package\.json"
    # The project's own code does not build.
    r"|\berror TS\d+:|^CMake Error at (?!/)|^npm \S+ path (?!.*node_modules).*\n.*command failed",
    re.IGNORECASE | re.MULTILINE,
)


class SetupFailureCause(Enum):
    """Says why a setup command or a lock file update has failed."""

    PROJECT = auto()
    """The package manager refuses the project's files, or a script of the project has failed."""
    KILLED = auto()
    TIMEOUT = auto()
    NO_NETWORK = auto()
    UNKNOWN = auto()


ADVICE_BY_SETUP_FAILURE = {
    SetupFailureCause.KILLED: "Something has killed it, perhaps for lack of memory.",
    SetupFailureCause.TIMEOUT: "It may wait for a registry, a lock or a password; try it in your checkout.",
    SetupFailureCause.NO_NETWORK: "It could not reach its registry; check the network and your proxy settings.",
    SetupFailureCause.UNKNOWN: "It is unknown whether the project's files, a registry or this machine are the cause.",
}


def was_killed(ended: CommandExit) -> bool:
    """Return whether a signal from outside SWOOSH has ended the command."""
    return ended.stop is CommandEndCause.SIGNAL or (
        ended.stop is CommandEndCause.EXITED and ended.code in _KILLED_EXIT_CODES
    )


def classify_setup_failure(script: str, ended: CommandExit, output: str) -> SetupFailureCause:
    """Return why the shell command ``script`` has failed. ``output`` is the end of what it printed."""
    if was_killed(ended):
        return SetupFailureCause.KILLED
    if ended.stop is not CommandEndCause.EXITED:
        return SetupFailureCause.TIMEOUT
    if _NETWORK_ERROR_PATTERN.search(output):
        return SetupFailureCause.NO_NETWORK
    is_explained = _PROJECT_ERROR_PATTERN.search(output) and not _ACCESS_DENIED_PATTERN.search(output)
    # A script of the project may call a package manager too, which then shows in its output.
    may_download = _runs_package_manager(f"{script}\n{output}") or "://" in output
    return SetupFailureCause.UNKNOWN if may_download and not is_explained else SetupFailureCause.PROJECT


def _runs_package_manager(script: str) -> bool:
    managers = (each for each in ECOSYSTEMS if each.program != "python3")  # Python also runs a project's own scripts
    return bool(re.search(r"\bpip3?\b", script)) or any(each.is_mentioned_in_script(script) for each in managers)
