"""Named clusters: ``--cluster NAME`` reads endpoints, key and token from ``~/.config/swoosh/NAME.toml``.

What stands on the command line comes first, then the named cluster, then the environment. So a variable that was set
for one cluster never reaches another. Without any of these, commands in a git repository use the cluster that
`swoosh up` has taken it into, and its project.
"""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import click
from click.core import ParameterSource
from click.shell_completion import CompletionItem

from cluster.agents.git.command import GitError
from cluster.agents.home import Membership, home_of
from swoosh import text

_META = "swoosh.cluster"


def folder() -> Path:
    """Where the files are (XDG Base Directory Specification)."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "swoosh"


def token_variable() -> str | None:
    """The token in SWOOSH_TOKEN."""
    return os.environ.get("SWOOSH_TOKEN", "").strip() or None


def of(ctx: click.Context) -> Membership:
    """The cluster that ``--cluster`` names, or that of the repository; empty if there is neither, or if only endpoints
    of another cluster than the repository's are typed."""
    found: Membership = ctx.meta.get(_META, Membership())
    if ctx.get_parameter_source("cluster") is ParameterSource.COMMANDLINE:
        return found
    is_other = ctx.get_parameter_source("endpoints") is ParameterSource.COMMANDLINE and not (
        {*map(_numeric, ctx.params.get("endpoints", ()))} & {*map(_numeric, found.endpoints)}
    )
    return Membership() if is_other else found


def _numeric(url: str) -> str:
    """The same address for both names of this machine."""
    return url.replace("://localhost:", "://127.0.0.1:")


def is_typed(ctx: click.Context, parameter: click.Parameter) -> bool:
    """Whether an option stands on the command line."""
    return ctx.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def _load(ctx: click.Context, _: click.Parameter, name: str | None) -> None:
    if name is None:
        ctx.meta[_META] = Membership() if os.environ.get("SWOOSH_ENDPOINTS") else _of_repository()
        return
    path = folder() / f"{name}.toml"
    try:
        ctx.meta[_META] = Membership.read(path)
    except FileNotFoundError:
        others = ", ".join(_names()) or "none"
        raise click.BadParameter(f"there is no {path}; known clusters: {others}") from None
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text.why(error)}") from None


def _of_repository() -> Membership:
    """The cluster of the git repository around the present folder, if `swoosh up` has taken it in."""
    try:
        return asyncio.run(home_of(Path.cwd())).membership()
    except (GitError, OSError, ValueError):
        return Membership()


def _names() -> list[str]:
    return sorted(path.stem for path in folder().glob("*.toml"))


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
