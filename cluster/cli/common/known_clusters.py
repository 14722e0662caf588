"""Finds the cluster that a command uses.

``--cluster NAME`` reads endpoints, key and token from ``~/.config/swoosh/NAME.toml``. If there is no such file,
NAME may be a cluster's directory, which gives its address and its admin's key, and the id that the cluster must have.

The command line takes precedence, then the named cluster, then the environment. So a variable that was set for one
cluster never applies to another. Without any of these, a command in a git repository uses the cluster and project that
`swoosh up` has set up for that repository. A running `swoosh dev` comes last, after a node on the default port. The key
of `swoosh dev` is also used if all the given endpoints belong to `swoosh dev`.

A command that an agent runs has SWOOSH_FOLDER set to the agent's workspace. The command then uses the workspace's
cluster and key in any working directory, unless that directory is in a repository of another cluster or project. So an
agent's command does not sign as the user.
"""

import asyncio
import os
from collections.abc import Collection, Iterable
from pathlib import Path
from urllib.parse import urlsplit

import click
from click.core import ParameterSource
from click.shell_completion import CompletionItem

from cluster.cli.common.expected_cluster import ExpectedCluster
from cluster.git.command import GitError
from cluster.local_cluster import dev_record
from cluster.local_cluster.home import (
    ClusterMembershipFile,
    RepositoryHome,
    find_repository_home,
    get_user_config_folder,
)
from cluster.network.ports import is_closed_local_port
from cluster.runtime.paths import exists, is_dir
from swoosh import text
from swoosh.client import pins

DEFAULT_ENDPOINT = "http://127.0.0.1:8101"
CLUSTER_ID_VARIABLE = "SWOOSH_CLUSTER_ID"
_META = "swoosh.cluster"
_DEV = "swoosh.dev"
_DIRECTORY = "swoosh.directory"
_EXPECTED = "swoosh.expected"


def read_token_variable() -> str | None:
    """Return the token in SWOOSH_TOKEN, or None if that is unset or empty."""
    return os.environ.get("SWOOSH_TOKEN", "").strip() or None


def get_selected_cluster(ctx: click.Context) -> ClusterMembershipFile:
    """Return the settings of the cluster that ``--cluster`` names.

    Without that option, use the current repository's cluster.

    Return an empty ``ClusterMembershipFile`` if there is no such cluster. Also return an empty one if ``--cluster`` is
    missing and --endpoint names a cluster other than the repository's.
    """
    found: ClusterMembershipFile = ctx.meta.get(_META, ClusterMembershipFile())
    if ctx.get_parameter_source("cluster") is ParameterSource.COMMANDLINE:
        return found
    are_typed = ctx.get_parameter_source("endpoints") is ParameterSource.COMMANDLINE
    return (
        ClusterMembershipFile()
        if are_typed and not _have_common_endpoint(ctx.params.get("endpoints", ()), found.endpoints)
        else found
    )


def find_default_key_file(ctx: click.Context) -> Path | None:
    """Return the key file to use if --key is not given, or None if there is no such file.

    This is the key of the selected cluster, or the key of `swoosh dev` if all given endpoints belong to `swoosh dev`.
    """
    found = get_selected_cluster(ctx)
    dev: ClusterMembershipFile | None = ctx.meta.get(_DEV)
    if dev and not found.endpoints:
        # The option may not be parsed yet.
        given = ctx.params.get("endpoints") or _read_endpoints_variable().replace(",", " ").split()
        found = (
            dev
            if given
            and {*map(normalize_endpoint_for_comparison, given)}
            <= {*map(normalize_endpoint_for_comparison, dev.endpoints)}
            else found
        )
    return Path(found.key) if found.key else None


def _have_common_endpoint(some: Iterable[str], others: Iterable[str]) -> bool:
    """Return whether two lists of endpoints have a node in common, and so name the same cluster."""
    return bool({*map(normalize_endpoint_for_comparison, some)} & {*map(normalize_endpoint_for_comparison, others)})


def normalize_endpoint_for_comparison(url: str) -> str:
    """Return a canonical form of the endpoint ``url``, for comparisons.

    It has a scheme, no trailing slash, and 127.0.0.1 in place of localhost.
    """
    return (url if "://" in url else f"http://{url}").rstrip("/").replace("://localhost:", "://127.0.0.1:")


def is_on_command_line(ctx: click.Context, parameter: click.Parameter) -> bool:
    """Return whether the option was given on the command line."""
    return ctx.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE


def _load_cluster_option(ctx: click.Context, _: click.Parameter, name: str | None) -> None:
    if name is None:
        dev = ctx.meta[_DEV] = None if find_calling_agent_workspace() else dev_record.find_running_dev_cluster()
        found = _find_implicit_cluster()
        if dev and not (
            found.endpoints or _read_endpoints_variable() or is_default_endpoint_used_by_another_program(dev.endpoints)
        ):
            found = dev
        ctx.meta[_META] = found
        return
    if name == dev_record.DEV_CLUSTER_NAME:
        if (dev := dev_record.find_running_dev_cluster()) is None:
            raise click.BadParameter(dev_record.DEV_NOT_RUNNING_MESSAGE)
        ctx.meta[_META] = dev
        return
    path = get_user_config_folder() / f"{name}.toml"
    try:
        if exists(path) or not is_dir(Path(name)):
            named = ClusterMembershipFile.read(path)
        else:
            named, ctx.meta[_EXPECTED] = _read_directory(name)
            ctx.meta[_DIRECTORY] = named
    except FileNotFoundError:
        others = ", ".join(_list_cluster_names()) or "none"
        raise click.BadParameter(f"there is no {path}; known clusters: {others}") from None
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text.describe_read_error(error)}") from None
    own = _read_workspace_membership()
    ctx.meta[_META] = own if own and _matches_workspace_cluster(named, own) else named


def _read_directory(name: str) -> tuple[ClusterMembershipFile, ExpectedCluster]:
    """Return the address, the admin's key and the id of the cluster whose directory is ``name``."""
    from cluster.directory.summary import ADMIN_KEY_FILE, ClusterSummary

    path = Path(name).absolute()
    try:
        summary = ClusterSummary.read(path)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    key = str(path / ADMIN_KEY_FILE) if exists(path / ADMIN_KEY_FILE) else ""
    expected = ExpectedCluster(summary.cluster_id, name)
    if summary.addresses:
        return ClusterMembershipFile((expected.choose_address(summary.addresses),), key=key), expected
    from cluster.directory.opening import open_directory  # takes long to load

    return ClusterMembershipFile(tuple(open_directory(path).urls.values()), key=key), expected


def get_expected_cluster(ctx: click.Context) -> ExpectedCluster | None:
    """Return the only cluster that the command may use, unless it takes whichever answers.

    SWOOSH_CLUSTER_ID counts only for the addresses in SWOOSH_ENDPOINTS.
    """
    uses_variable = ctx.get_parameter_source("endpoints") is ParameterSource.ENVIRONMENT
    if uses_variable and not get_selected_cluster(ctx).endpoints and (named := os.environ.get(CLUSTER_ID_VARIABLE)):
        return ExpectedCluster(named, CLUSTER_ID_VARIABLE)
    found: ExpectedCluster | None = ctx.meta.get(_EXPECTED)
    return found


def get_directory_endpoints(ctx: click.Context) -> tuple[str, ...]:
    """Return the endpoints of the directory that ``--cluster`` names, if it names one."""
    found: ClusterMembershipFile = ctx.meta.get(_DIRECTORY, ClusterMembershipFile())
    return found.endpoints


def pin_loopback_endpoints(endpoints: Iterable[str], known: Iterable[str]) -> tuple[str, ...]:
    """Give the https:// ``endpoints`` on this machine the key that the cluster's ``known`` endpoints pin, if any.

    Such an endpoint is usually a forwarded port, whose address is not in the certificate.
    """
    pin = next(filter(None, map(pins.extract_pin, known)), None)

    def is_forwarded(url: str) -> bool:
        is_unpinned = url.startswith("https://") and not pins.extract_pin(url)
        place = urlsplit(normalize_endpoint_for_comparison(url))
        return is_unpinned and place.hostname in ("127.0.0.1", "::1") and "@" not in place.netloc

    return tuple(pins.add_pin(url, pin) if pin and is_forwarded(url) else url for url in endpoints)


def _find_implicit_cluster() -> ClusterMembershipFile:
    """Return the cluster to use if ``--cluster`` is not given: the cluster of the agent's workspace, or of the
    current repository. An empty ``ClusterMembershipFile`` means that SWOOSH_ENDPOINTS or the default endpoint applies.
    """
    own = _read_workspace_membership()
    has_variable = bool(_read_endpoints_variable())
    if own is None:
        return ClusterMembershipFile() if has_variable else _read_repository_membership()
    here = _read_repository_membership()
    if not here.endpoints or _matches_workspace_cluster(here, own):
        return own
    return ClusterMembershipFile() if has_variable else here


def is_default_endpoint_used_by_another_program(own: Collection[str]) -> bool:
    """Return whether a program other than the nodes at ``own`` listens at the default endpoint."""
    return DEFAULT_ENDPOINT not in own and not is_closed_local_port(DEFAULT_ENDPOINT)


def _read_endpoints_variable() -> str:
    return os.environ.get("SWOOSH_ENDPOINTS", "")


def _matches_workspace_cluster(found: ClusterMembershipFile, own: ClusterMembershipFile) -> bool:
    """Return whether ``found`` names the same cluster and project as the workspace's settings ``own``.

    If ``found`` names no project, only the cluster must match.
    """
    return _have_common_endpoint(found.endpoints, own.endpoints) and found.project in ("", own.project)


def find_calling_agent_workspace() -> RepositoryHome | None:
    """Return the agent's workspace for which this command was started, as named by the variable SWOOSH_FOLDER.

    Return None if that variable names no workspace.
    """
    named = os.environ.get("SWOOSH_FOLDER", "")
    home = RepositoryHome(Path(named), Path(named) / ".git" / "swoosh")
    return home if named and home.is_workspace else None


def _read_workspace_membership() -> ClusterMembershipFile | None:
    try:
        return home.read_membership() if (home := find_calling_agent_workspace()) else None
    except OSError, ValueError:
        return None


def _read_repository_membership() -> ClusterMembershipFile:
    """Return the cluster settings that `swoosh up` has stored for the git repository that contains the current folder.

    Return an empty ``ClusterMembershipFile`` if there are no such settings.
    """
    try:
        return asyncio.run(find_repository_home(Path.cwd())).read_membership()
    except GitError, OSError, ValueError:
        return ClusterMembershipFile()


def _list_cluster_names() -> list[str]:
    names = (path.stem for path in get_user_config_folder().glob("*.toml"))
    return sorted(
        name for name in names if name != dev_record.DEV_CLUSTER_NAME or dev_record.find_running_dev_cluster()
    )


def _complete_cluster_name(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    return [CompletionItem(name) for name in _list_cluster_names() if name.startswith(incomplete)]


cluster_option = click.option(
    "--cluster",
    metavar="NAME",
    is_eager=True,
    expose_value=False,
    callback=_load_cluster_option,
    shell_complete=_complete_cluster_name,
    help="Take the endpoints, the key and the token from ~/.config/swoosh/NAME.toml. NAME may also be the path of a "
    "cluster's directory.",
)
