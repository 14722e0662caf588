"""Connects to the forge of a repository's remote: finds the forge and its token, and checks the token's rights."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from cluster.agents.forges.address import parse_remote_url
from cluster.agents.forges.interface import Forge, ForgeAddress, TokenLacksPermission
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL, ForgeRepository
from cluster.agents.forges.registry import FORGES, create_forge_client
from cluster.agents.forges.ssh_aliases import find_forge_behind_alias
from cluster.agents.forges.tokens import ForgeToken, ForgeTokenMissing, HostChosenBy, TokenFinder
from cluster.agents.forges.tracking import RepositoryTracker
from cluster.agents.git.branches import SharedBranches
from cluster.agents.git.remote import GitRemoteUnavailable, PushNotCompleted, RefUpdate
from cluster.agents.policy.submissions.pushes import SECRETS_ONLY_SCAN
from cluster.common.text import to_one_line
from cluster.git.command import Git, GitError
from cluster.git.credentials import FORGE_CREDENTIALS, GitLogin
from cluster.runtime.clock import Clock, run_with_timeout
from swoosh.state import ForgeKind

TASK_ISSUE_LABEL = "swoosh"
GIT_TIMEOUT_SECONDS = 60.0
_NO_PROMPT_VARIABLES = {"GIT_ASKPASS": "", "SSH_ASKPASS": "", "GCM_INTERACTIVE": "never"}


class BaseBranchMissing(GitError):
    """The remote lacks the branch that pull requests go to."""


@dataclass(frozen=True, slots=True)
class GitRemote:
    """Identifies the git remote ``name`` of the repository in ``git_folder``."""

    git_folder: Path
    name: str

    @property
    def branches(self) -> SharedBranches:
        """Return the ``SharedBranches`` object that reads and moves the branches of this remote."""
        return SharedBranches(self.git_folder, self.name)

    async def url(self) -> str:
        """Return the URL from which git fetches. It may contain a password.

        Raises:
            GitError: there is no such remote.
        """
        return await self.branches.git("remote", "get-url", self.name)


async def find_forge_remote(git_folder: Path, shared: str, base: str) -> GitRemote:
    """Return the remote that is at the forge.

    That is the ``shared`` remote if there is one. Otherwise it is the base branch's remote, origin, or the only remote.

    Raises:
        GitError: there is no such remote.
    """
    git = Git(git_folder)
    remotes = (await git("remote")).split()
    upstream = await git("config", "--default", "", "--get", f"branch.{base}.remote") if base else ""
    only_remote = remotes if len(remotes) == 1 else []
    candidates = [shared] if shared else [upstream, "origin", *only_remote]
    if chosen := next((name for name in candidates if name in remotes), None):
        return GitRemote(git_folder, chosen)
    if remotes:
        raise GitError(
            f"name the remote that is at your forge: git config swoosh.remote NAME. There are {', '.join(remotes)}"
        )
    raise GitError(
        "the repository has no remote, so it is not hosted at a forge; add one with `git remote add origin URL`"
    )


@dataclass(frozen=True, slots=True)
class ForgeConnection:
    """Holds a client for the forge at ``address``, and the git remote that is hosted there.

    ``renew_token`` looks up the forge's token again, updates git's login with that token, and returns the token.
    """

    remote: GitRemote
    address: ForgeAddress
    forge: Forge
    token_origin: str
    renew_token: Callable[[], Awaitable[str]]
    tracker: RepositoryTracker

    @property
    def forge_name(self) -> str:
        """Return the name of this kind of forge for messages, such as "GitHub"."""
        return FORGES[self.address.kind].dialect.name

    @property
    def git_uses_token(self) -> bool:
        """Return whether git logs in with the forge's token, because git has no credentials of its own for the
        remote.
        """
        return self.remote.git_folder in FORGE_CREDENTIALS.logins


async def connect_to_forge(
    remote: GitRemote,
    kind: ForgeKind | None,
    api: str | None,
    tokens: TokenFinder,
    chosen_by: HostChosenBy,
    clock: Clock,
) -> ForgeConnection:
    """Find a remote's forge and its token, and return a connection.

    A request goes to the forge only if the arguments do not determine its API. This process fetches and pushes with
    the token from now on, unless git has its own credentials.

    Raises:
        ForgeTokenMissing: there is no token for this forge.
        ValueError, GitError: the remote is not at a forge.
        ForgeUnusable: the forge had to be asked, and is down.
    """
    url = await remote.url()
    address = await find_forge_behind_alias(url, kind, api, remote.branches.git, clock)
    scheme, host = _get_api_scheme_and_host(address)
    if scheme != "https" and chosen_by is HostChosenBy.PROJECT:
        raise ForgeTokenMissing(
            f"the project names {address.url}, and this helper sends no token over plain http unless you name the "
            "forge with --forge-api, or the project with --project"
        )
    token = await tokens.find_token(address.kind, host, chosen_by)
    remote_url = parse_remote_url(url)
    fits_git = remote_url.is_http_url and remote_url.web_origin == f"{scheme}://{host}"

    async def update_git_login(current: ForgeToken) -> None:
        """Give git the token if it needs one. It may start to, since it erases a password that was refused."""
        if fits_git and (remote.git_folder in FORGE_CREDENTIALS.logins or not await _has_git_credentials(remote, url)):
            FORGE_CREDENTIALS.logins[remote.git_folder] = GitLogin(url, FORGES[address.kind].git_user, current.value)

    async def renew_token() -> str:
        nonlocal token
        try:
            token = await tokens.find_token(address.kind, host, chosen_by)
        except ForgeTokenMissing:  # the forge will show whether the last token still works
            return token.value
        await update_git_login(token)
        return token.value

    await update_git_login(token)
    if fits_git:
        FORGE_CREDENTIALS.renewals[remote.git_folder] = renew_token
    client = create_forge_client(address, renew_token, clock)
    if tokens.has_file:
        client.watch_token_file(lambda: tokens.read_token_file().value)
    tracker = RepositoryTracker(client, address, remote.branches.git, remote.name, clock)
    return ForgeConnection(remote, address, client, token.origin, renew_token, tracker)


async def verify_token_permissions(connection: ForgeConnection) -> ForgeRepository:
    """Check that the token may write to the repository and read its issues, without changing anything.

    Raises:
        ForgeError: the token lacks a right, or the forge does not respond.
    """
    repository = await verify_write_permission(connection)
    await connection.forge.list_open_pulls()
    if repository.has_issues:
        await connection.forge.list_labelled_issues(TASK_ISSUE_LABEL)
    return repository


async def verify_write_permission(connection: ForgeConnection) -> ForgeRepository:
    """Check only that the token may write to the repository. That costs the same however large it is."""
    repository = await connection.forge.read_repository()
    if not repository.may_push:
        raise TokenLacksPermission(
            f"The token from {connection.token_origin} belongs to {repository.user or 'an account'}, "
            f"who may not write to {repository.url}. "
            "Give that account write access, or use the token of another one. If the repository is archived, "
            "unarchive it."
        )
    return repository


async def check_push_access(connection: ForgeConnection, base: str, clock: Clock) -> None:
    """Check that the remote has the base branch, and that git may push there, without pushing anything.

    Raises:
        GitRemoteUnavailable: the remote does not respond.
        GitError: the remote refuses the push.
        BaseBranchMissing: it lacks the branch.
    """
    name = connection.remote.name
    branches = connection.remote.branches
    try:
        base = base or await run_with_timeout(clock, GIT_TIMEOUT_SECONDS, branches.find_default_branch())
        if tip := await run_with_timeout(clock, GIT_TIMEOUT_SECONDS * 10, branches.read_branch_tip(base)):
            pushing = branches.shared.push(
                [RefUpdate("refs/heads/swoosh/tasks/_", tip)], SECRETS_ONLY_SCAN, "--dry-run"
            )
            await run_with_timeout(clock, GIT_TIMEOUT_SECONDS, pushing)
            return
    except (GitError, TimeoutError) as error:
        message = to_one_line(str(error))
        if not isinstance(error, PushNotCompleted):
            raise GitRemoteUnavailable(
                f"the remote {name} does not answer ({message}); try again when it does"
            ) from None
        whose = f"the token from {connection.token_origin}" if connection.git_uses_token else "its own credentials"
        raise GitError(f"git may not push to {name} with {whose} ({message}); give them write access") from None
    raise BaseBranchMissing(
        f"{name} has no branch {base}, so no pull request can go there. Push it with `git push {name} {base}`, or name "
        "another with --base"
    )


async def ensure_task_label(connection: ForgeConnection, repository: ForgeRepository) -> None:
    """Create the labels that make an issue a task or a brief, unless they exist or issues are turned off.

    Raises:
        ForgeError: the forge refuses, or does not answer.
    """
    if repository.has_issues:
        await connection.forge.ensure_label(TASK_ISSUE_LABEL, "Makes this issue a task for the coding agents of SWOOSH")
        await connection.forge.ensure_label(BOARD_BRIEF_LABEL, "Has a council of SWOOSH plan, build and verify this")


def _get_api_scheme_and_host(address: ForgeAddress) -> tuple[str, str]:
    """Return the scheme of the forge's API, and the host whose token the API needs."""
    parts = urlsplit(address.api)
    return parts.scheme, FORGES[address.kind].get_token_host_for_api(parts.netloc.lower())


async def _has_git_credentials(remote: GitRemote, url: str) -> bool:
    """Return whether git has a password for ``url`` without prompting: in the URL itself, or from a credential helper.

    An empty password does not count. The credential helper of a GitHub Codespace returns an empty password once SWOOSH
    has hidden the variable GITHUB_TOKEN.
    """
    if urlsplit(url).password:
        return True
    try:
        output = await remote.branches.git("credential", "fill", send=f"url={url}\n\n", **_NO_PROMPT_VARIABLES)
    except GitError:
        return False
    return "password=" not in output.splitlines()
