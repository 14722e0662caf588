"""Named clusters: ``--cluster NAME`` reads endpoints, key and token from ``~/.config/swoosh/NAME.toml``.

What stands on the command line comes first, then the named cluster, then the environment. So a variable that was set
for one cluster never reaches another. Without any of these, commands in a git repository use the cluster that
`swoosh up` has taken it into, and its project.

An agent's command has SWOOSH_FOLDER set to its workspace. It then uses the workspace's cluster and key wherever it has
changed directory to, unless that is a repository of another cluster or project. So it does not sign as the user.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable
from pathlib import Path

import click
from click.core import ParameterSource
from click.shell_completion import CompletionItem

from cluster.agents.git.command import GitError
from cluster.agents.home import Home, Membership, config_folder, home_of
from swoosh import text

_META = "swoosh.cluster"


def token_variable() -> str | None:
    """The token in SWOOSH_TOKEN."""
    return os.environ.get("SWOOSH_TOKEN", "").strip() or None


def of(ctx: click.Context) -> Membership:
    """The cluster that ``--cluster`` names, or that of the repository; empty if there is neither, or if only endpoints
    of another cluster than the repository's are typed."""
    found: Membership = ctx.meta.get(_META, Membership())
    if ctx.get_parameter_source("cluster") is ParameterSource.COMMANDLINE:
        return found
    are_typed = ctx.get_parameter_source("endpoints") is ParameterSource.COMMANDLINE
    return Membership() if are_typed and not _overlap(ctx.params.get("endpoints", ()), found.endpoints) else found


def _overlap(some: Iterable[str], others: Iterable[str]) -> bool:
    """Whether two lists of endpoints have a node in common, and so name the same cluster."""
    return bool({*map(_numeric, some)} & {*map(_numeric, others)})


def _numeric(url: str) -> str:
    """The same address for both names of this machine."""
    return url.replace("://localhost:", "://127.0.0.1:")


def is_typed(ctx: click.Context, parameter: click.Parameter) -> bool:
    """Whether an option stands on the command line."""
    return ctx.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def _load(ctx: click.Context, _: click.Parameter, name: str | None) -> None:
    if name is None:
        ctx.meta[_META] = _unnamed()
        return
    path = config_folder() / f"{name}.toml"
    try:
        named = Membership.read(path)
    except FileNotFoundError:
        others = ", ".join(_names()) or "none"
        raise click.BadParameter(f"there is no {path}; known clusters: {others}") from None
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text.why(error)}") from None
    own = _of_workspace()
    ctx.meta[_META] = own if own and _is_same(named, own) else named


def _unnamed() -> Membership:
    """The cluster to use if ``--cluster`` is not given. If it is empty, SWOOSH_ENDPOINTS or the default counts."""
    own, has_variable = _of_workspace(), bool(os.environ.get("SWOOSH_ENDPOINTS"))
    if own is None:
        return Membership() if has_variable else _of_repository()
    here = _of_repository()
    if not here.endpoints or _is_same(here, own):
        return own
    return Membership() if has_variable else here


def _is_same(found: Membership, own: Membership) -> bool:
    """Whether ``found`` means the cluster and project of the workspace. A named cluster may leave out the project."""
    return _overlap(found.endpoints, own.endpoints) and found.project in ("", own.project)


def own_workspace() -> Home | None:
    """The workspace that SWOOSH_FOLDER names, if there is one."""
    named = os.environ.get("SWOOSH_FOLDER", "")
    home = Home(Path(named), Path(named) / ".git" / "swoosh")
    return home if named and home.is_workspace else None


def _of_workspace() -> Membership | None:
    try:
        return home.membership() if (home := own_workspace()) else None
    except (OSError, ValueError):
        return None


def _of_repository() -> Membership:
    """The cluster of the git repository around the present folder, if `swoosh up` has taken it in."""
    try:
        return asyncio.run(home_of(Path.cwd())).membership()
    except (GitError, OSError, ValueError):
        return Membership()


def _names() -> list[str]:
    return sorted(path.stem for path in config_folder().glob("*.toml"))


def _complete(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    return [CompletionItem(name) for name in _names() if name.startswith(incomplete)]


cluster_option = click.option(
    "--cluster",
    metavar="NAME",
    is_eager=True,
    expose_value=False,
    callback=_load,
    shell_complete=_complete,
    help="Take endpoints, key and token from ~/.config/swoosh/NAME.toml.",
)
