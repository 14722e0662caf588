"""From a repository's remote to a client of its forge: finds forge and token, and checks what the token may do."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from cluster.agents.credentials import CREDENTIALS, GitLogin
from cluster.agents.forges.address import parse_remote
from cluster.agents.forges.interface import Forbidden, Forge, ForgeAddress
from cluster.agents.forges.policy.items import Repository
from cluster.agents.forges.registry import FORGES, forge_of
from cluster.agents.forges.ssh_aliases import find_forge_behind
from cluster.agents.forges.tokens import NamedBy, NoToken, Token, Tokens
from cluster.agents.git.branches import Branches
from cluster.agents.git.command import Git, GitError
from cluster.agents.git.remote import GitRemoteUnavailable, NotPushed, RefUpdate
from cluster.agents.policy.submissions.pushes import SECRETS_ONLY
from cluster.agents.policy.text import one_line
from cluster.runtime.clock import Clock, within
from swoosh.state import ForgeKind

LABEL = "swoosh"
GIT_SECONDS = 60.0
_NO_QUESTIONS = {"GIT_ASKPASS": "", "SSH_ASKPASS": "", "GCM_INTERACTIVE": "never"}


@dataclass(frozen=True, slots=True)
class GitRemote:
    """The remote ``name`` of the repository with this git folder."""

    git_folder: Path
    name: str

    @property
    def branches(self) -> Branches:
        """Its branches."""
        return Branches(self.git_folder, self.name)

    async def url(self) -> str:
        """Where git fetches from. It may contain a password.

        Raises:
            GitError: there is no such remote.
        """
        return await self.branches.git("remote", "get-url", self.name)


async def find_remote(git_folder: Path, shared: str, base: str) -> GitRemote:
    """The remote at the forge: the one that machines share, else that of the base branch, else origin or the only one.

    Raises:
        GitError: there is none.
    """
    git = Git(git_folder)
    remotes = (await git("remote")).split()
    upstream = await git("config", "--default", "", "--get", f"branch.{base}.remote") if base else ""
    candidates = [shared] if shared else [upstream, "origin", *(remotes if len(remotes) == 1 else ())]
    if found := next((name for name in candidates if name in remotes), None):
        return GitRemote(git_folder, found)
    if remotes:
        raise GitError(
            f"name the remote that is at your forge: git config swoosh.remote NAME. There are {', '.join(remotes)}"
        )
    raise GitError(
        "the repository has no remote, so it is not hosted at a forge; add one with `git remote add origin URL`"
    )


@dataclass(frozen=True, slots=True)
class Connection:
    """A client of the forge at ``address``. ``renew_token`` looks for the token again, also for git, and returns it."""

    remote: GitRemote
    address: ForgeAddress
    forge: Forge
    token_origin: str
    renew_token: Callable[[], Awaitable[str]]

    @property
    def forge_name(self) -> str:
        """What messages call this kind of forge."""
        return FORGES[self.address.kind].dialect.name

    @property
    def git_uses_token(self) -> bool:
        """Whether git has no credentials of its own for the remote."""
        return self.remote.git_folder in CREDENTIALS.logins


async def connect(
    remote: GitRemote,
    kind: ForgeKind | None,
    api: str | None,
    tokens: Tokens,
    named_by: NamedBy,
    clock: Clock,
    *,
    for_git: bool = True,
) -> Connection:
    """Find the forge of a remote, and its token. The forge is asked only if the arguments leave its API open.

    With ``for_git``, this process fetches and pushes with the token from now on, if git has no credentials of its own.

    Raises:
        NoToken: there is none for this forge.
        ValueError, GitError: the remote is at no forge.
        ForgeUnusable: the forge had to be asked, and is down.
    """
    url = await remote.url()
    address = await find_forge_behind(url, kind, api, remote.branches.git, clock)
    scheme, host = _api_origin(address)
    if scheme != "https" and named_by is NamedBy.PROJECT:
        raise NoToken(
            f"the project names {address.url}, and this helper sends no token over plain http unless you name the "
            "forge with --forge-api, or the project with --project"
        )
    token = await tokens.find(address.kind, host, named_by)
    found = parse_remote(url)
    fits_git = for_git and found.is_web and found.origin == f"{scheme}://{host}"

    async def use(current: Token) -> None:
        """Git erases a stored password that the remote has refused, and may need the token from then on."""
        if fits_git and (remote.git_folder in CREDENTIALS.logins or not await _has_credentials(remote, url)):
            CREDENTIALS.logins[remote.git_folder] = GitLogin(url, FORGES[address.kind].git_user, current.value)

    async def renewed() -> str:
        nonlocal token
        try:
            token = await tokens.find(address.kind, host, named_by)
        except NoToken:  # the forge says whether the last one still works
            return token.value
        await use(token)
        return token.value

    await use(token)
    if fits_git:
        CREDENTIALS.renewals[remote.git_folder] = renewed
    return Connection(remote, address, forge_of(address, renewed, clock), token.origin, renewed)


async def check_rights(connection: Connection) -> Repository:
    """Make sure that the token may write to the repository and read its issues. Nothing is changed.

    Raises:
        ForgeError: it may not, or the forge does not answer.
    """
    found = await connection.forge.repository()
    if not found.may_push:
        raise Forbidden(
            f"The token from {connection.token_origin} belongs to {found.user or 'an account'}, who may not write to "
            f"{found.url}. Give that account write access, or use the token of another one."
        )
    await connection.forge.open_pulls()
    if found.has_issues:
        await connection.forge.labelled_issues(LABEL)
    return found


async def check_push(connection: Connection, base: str, clock: Clock) -> None:
    """Make sure that the remote has the base branch, and that git may push there. Nothing is pushed.

    Raises:
        Away: the remote does not answer.
        GitError: it refuses, or lacks the branch.
    """
    name, branches = connection.remote.name, connection.remote.branches
    try:
        base = base or await within(clock, GIT_SECONDS, branches.default_branch())
        if tip := await within(clock, GIT_SECONDS * 10, branches.tip(base)):
            pushing = branches.shared.push([RefUpdate("refs/heads/swoosh/tasks/_", tip)], SECRETS_ONLY, "--dry-run")
            await within(clock, GIT_SECONDS, pushing)
            return
    except (GitError, TimeoutError) as error:
        said = one_line(str(error))
        if not isinstance(error, NotPushed):
            raise GitRemoteUnavailable(f"the remote {name} does not answer ({said}); try again when it does") from None
        whose = f"the token from {connection.token_origin}" if connection.git_uses_token else "its own credentials"
        raise GitError(f"git may not push to {name} with {whose} ({said}); give them write access") from None
    raise GitError(
        f"{name} has no branch {base}, so no pull request can go there. Push it with `git push {name} {base}`, or name "
        "another with --base"
    )


async def create_label(connection: Connection, repository: Repository) -> None:
    """Create the label that makes an issue a task, unless it exists or issues are turned off.

    Raises:
        ForgeError: the forge refuses, or does not answer.
    """
    if repository.has_issues:
        await connection.forge.ensure_label(LABEL, "Makes this issue a task for the coding agents of SWOOSH")


def _api_origin(address: ForgeAddress) -> tuple[str, str]:
    """The scheme of the API, and the host whose token it gets."""
    parts = urlsplit(address.api)
    return parts.scheme, FORGES[address.kind].host_of_api(parts.netloc.lower())


async def _has_credentials(remote: GitRemote, url: str) -> bool:
    """Whether git has a password for this address without asking anybody: in the address, or from a helper.

    The helper of a Codespace answers with the variable GITHUB_TOKEN, and so with nothing once that is hidden.
    """
    if urlsplit(url).password:
        return True
    try:
        answer = await remote.branches.git("credential", "fill", send=f"url={url}\n\n", **_NO_QUESTIONS)
    except GitError:
        return False
    return "password=" not in answer.splitlines()
