"""Named clusters: ``--cluster NAME`` reads endpoints, key and token from ``~/.config/swoosh/NAME.toml``.

What stands on the command line comes first, then the named cluster, then the environment. So a variable that was set
for one cluster never reaches another. Without any of these, commands in a git repository use the cluster that
`swoosh up` has taken it into, and its project. A running `swoosh dev` comes last, after a node on the default port. Its
key is also used if the given endpoints are its own.

An agent's command has SWOOSH_FOLDER set to its workspace. It then uses the workspace's cluster and key wherever it has
changed directory to, unless that is a repository of another cluster or project. So it does not sign as the user.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection, Iterable
from pathlib import Path

import click
from click.core import ParameterSource
from click.shell_completion import CompletionItem

from cluster.agents.git.command import GitError
from cluster.agents.home import Home, Membership, config_folder, find_home
from cluster.agents.local import dev_record
from cluster.network.ports import is_unserved
from swoosh import text

DEFAULT_ENDPOINT = "http://127.0.0.1:8101"
_META, _DEV = "swoosh.cluster", "swoosh.dev"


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


def key_file(ctx: click.Context) -> Path | None:
    """Return the key of the cluster that ``of`` finds, or that of `swoosh dev` if all given endpoints are its own."""
    found = of(ctx)
    dev: Membership | None = ctx.meta.get(_DEV)
    if dev and not found.endpoints:
        given = ctx.params.get("endpoints") or _variable().replace(",", " ").split()  # which may not be parsed yet
        found = dev if given and {*map(_place, given)} <= {*map(_place, dev.endpoints)} else found
    return Path(found.key) if found.key else None


def _overlap(some: Iterable[str], others: Iterable[str]) -> bool:
    """Whether two lists of endpoints have a node in common, and so name the same cluster."""
    return bool({*map(_place, some)} & {*map(_place, others)})


def _place(url: str) -> str:
    """Return the same text for all spellings of an endpoint, and for both names of this machine."""
    return (url if "://" in url else f"http://{url}").rstrip("/").replace("://localhost:", "://127.0.0.1:")


def is_typed(ctx: click.Context, parameter: click.Parameter) -> bool:
    """Whether an option stands on the command line."""
    return ctx.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def _load(ctx: click.Context, _: click.Parameter, name: str | None) -> None:
    if name is None:
        dev = ctx.meta[_DEV] = None if own_workspace() else dev_record.running()
        found = _unnamed()
        if dev and not (found.endpoints or _variable() or is_default_taken(dev.endpoints)):
            found = dev
        ctx.meta[_META] = found
        return
    if name == dev_record.NAME:
        if (dev := dev_record.running()) is None:
            raise click.BadParameter(dev_record.NOT_RUNNING)
        ctx.meta[_META] = dev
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
    own, has_variable = _of_workspace(), bool(_variable())
    if own is None:
        return Membership() if has_variable else _of_repository()
    here = _of_repository()
    if not here.endpoints or _is_same(here, own):
        return own
    return Membership() if has_variable else here


def is_default_taken(own: Collection[str]) -> bool:
    """Whether a program listens at the default endpoint, and is none of the nodes at these endpoints."""
    return DEFAULT_ENDPOINT not in own and not is_unserved(DEFAULT_ENDPOINT)


def _variable() -> str:
    return os.environ.get("SWOOSH_ENDPOINTS", "")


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
        return asyncio.run(find_home(Path.cwd())).membership()
    except (GitError, OSError, ValueError):
        return Membership()


def _names() -> list[str]:
    names = (path.stem for path in config_folder().glob("*.toml"))
    return sorted(name for name in names if name != dev_record.NAME or dev_record.running())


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
