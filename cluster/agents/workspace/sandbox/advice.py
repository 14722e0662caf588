"""Names the setting that may let a failed command work in the sandbox. It goes by the command's output alone."""

import os
import re
import shlex
from collections.abc import Collection
from pathlib import Path

from cluster.agents.policy.applications.databases import DATABASE_GUIDE, is_database_variable
from cluster.agents.workspace.sandbox import exceptions as settings
from cluster.agents.workspace.sandbox.credentials import list_dependency_logins
from cluster.agents.workspace.sandbox.exceptions import SandboxExceptions
from cluster.agents.workspace.sandbox.mounts import MountAccess, MountTable, is_below_any, resolve_existing_paths
from cluster.runtime.user import get_user_home_folder

PRIVATE_DEPENDENCIES_GUIDE = "docs/reference/agent-details.md#private-dependencies"
_DOCKER_PATTERN = re.compile(
    r"(?i)(?:docker|podman)\.sock|connect to (?:the )?(?:Docker|Podman)|valid Docker environment"
    r"|fetching server API version|working container runtime"
)
_LOGIN_PATTERN = re.compile(
    r"Permission denied \(publickey|Host key verification failed|could not read (?:Username|Password)"
    r"|Authentication failed for 'http|terminal prompts disabled|code E40[137]\b|ENEEDAUTH|FETCH_40[13]"
    r"|no token found for|valid authentication credentials|User for \S+:"
    r"|HTTP status client error \(40[13]\b|HTTP error 40[13] while getting|Authorization error accessing"
    r"|(?:registry|/simple|reading https|transfer artifact).{0,300}\b40[13]\b"
)
_DATABASE_PATTERN = re.compile(r"(?i)connection refused|ECONNREFUSED|could not connect|OperationalError")
_MISSING_PATTERN = re.compile(r"(?i)no such file|not found|ENOENT|not exist|can(?:not|'t|’t) (?:open|find|cd|connect)")
_READ_ONLY_PATTERN = re.compile(r"(?i)read-only file system|EROFS")
_PATH_PATTERN = re.compile(r"(?<![\w.:/-])~?(?:/[\w.@+-]+){2,}|~/[\w.@+-]+")


def suggest_exception(
    output: str, allowed: SandboxExceptions, table: MountTable, withheld: Collection[str], fixed: Collection[Path]
) -> str | None:
    """Return a sentence with the one setting that ``output`` points to, if it points to one.

    ``withheld`` are the variables that the command did not get. No setting opens the paths in ``fixed``.
    """
    if _DOCKER_PATTERN.search(output) and not allowed.allows_docker:
        return _format_advice("hides Docker, which can reach all your files", f"{settings.DOCKER_SETTING} true")
    logins = _format_login_advice()
    if _LOGIN_PATTERN.search(output) and not allowed.allows_private_dependencies:
        return logins
    for name in sorted(withheld):
        if re.search(rf"\b{re.escape(name)}\b", output):
            return _format_variable_advice(name)
    for line in output.splitlines():
        paths = resolve_existing_paths(*(Path(os.path.expanduser(each)) for each in _PATH_PATTERN.findall(line)))
        for path in paths if _MISSING_PATTERN.search(line) else ():
            if not (table.is_visible(path) or is_below_any(path, fixed) or _is_too_broad(path)):
                if is_below_any(path, list_dependency_logins()):
                    return logins
                return _format_advice(f"hides {path}", f"--add {settings.READABLE_SETTING} {shlex.quote(str(path))}")
        for name in _PATH_PATTERN.findall(line) if _READ_ONLY_PATTERN.search(line) else ():
            path = Path(os.path.realpath(os.path.expanduser(name)))
            folder = next(filter(os.path.isdir, (path, *path.parents)))
            if table.get_access(folder) is MountAccess.READ and folder.name and not is_below_any(folder, fixed):
                setting = f"--add {settings.WRITABLE_SETTING} {shlex.quote(str(folder))}"
                return _format_advice(f"lets nothing write to {folder}", setting)
    databases = (name for name in sorted(withheld) if is_database_variable(name, os.environ.get(name, "")))
    if _DATABASE_PATTERN.search(output) and (database := next(databases, None)):
        return _format_variable_advice(database)
    return None


def _is_too_broad(path: Path) -> bool:
    """Return whether the path is the home folder, or one in it that all programs share."""
    home = get_user_home_folder().resolve()
    return any((home / name).is_relative_to(path) for name in (".config", ".cache", ".local/share"))


def _format_login_advice() -> str:
    hidden = "hides your SSH keys and your logins for git and registries"
    advice = _format_advice(hidden, f"{settings.PRIVATE_DEPENDENCIES_SETTING} true")
    return f"{advice}\nAgents can then also push and publish. To allow only reading, see {PRIVATE_DEPENDENCIES_GUIDE}."


def _format_variable_advice(name: str) -> str:
    advice = _format_advice(f"withholds the variable {name}", f"--add {settings.VARIABLE_SETTING} {name}")
    if is_database_variable(name, os.environ.get(name, "")):
        return f"{advice}\nTests may then empty that database. To give each workspace its own, see {DATABASE_GUIDE}."
    return advice


def _format_advice(what: str, setting: str) -> str:
    return f"The sandbox {what}. If that is the cause, allow it for agents and tests with: git config {setting}"
