"""Joins a clone to a project with an invitation.

Everything that can be checked on this machine is checked before the invitation is used. The new key is on disk before
the cluster learns of it, and the idempotency key of the join step is derived from the new key. So after an interruption
at any point, running the same command again finishes the join.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.forges.discovery import GitRemote, connect_to_forge, verify_token_permissions
from cluster.agents.forges.tokens import HostChosenBy, TokenFinder
from cluster.agents.local.forge_use import FORGE_SETUP_ERRORS, ForgeOptions
from cluster.agents.local.invitation import InvitationToken
from cluster.agents.local.membership import (
    detach_copy_from_original,
    list_admin_keys,
    parse_repository_name,
    require_no_own_cluster,
)
from cluster.agents.local.project import read_repository_address
from cluster.common.refusals import explain_unaccepted_step
from cluster.git.command import GitError, run_git_in_folder
from cluster.identities import propose_with_certificate
from cluster.local_cluster.background import hold_swoosh_up_lock, raise_if_called_by_agent
from cluster.local_cluster.files import get_check_disabled_marker_path, get_runner_marker_path
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome, find_repository_home
from cluster.local_cluster.pinned_key import PresentedTlsKey, probe_server_key, strip_pin_if_certificate_is_trusted
from cluster.network.repositories import normalize_repository_address
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from swoosh import delegation
from swoosh.client import Accepted, Board, Client, ClientError, Key, Policy, Refused, Unavailable
from swoosh.client.pins import extract_pin, strip_pin
from swoosh.outcome import CLUSTER_CONDITION_CODES, Code


async def find_or_clone_repository(
    folder: Path, invitation: InvitationToken, forge: ForgeOptions, clock: Clock, say: Callable[[str], None]
) -> RepositoryHome:
    """Return the repository that contains ``folder``.

    If there is none, return a clone below it, and create that if necessary.

    Raises:
        GitError: the repository cannot be cloned.
    """
    with suppress(GitError):
        return await find_repository_home(folder)
    clone = folder / parse_repository_name(invitation.repository)
    if not exists(clone / ".git"):
        say(f"Cloning {invitation.repository} into {clone}.")
        try:
            await _clone(invitation.repository, clone, forge, clock)
        except FORGE_SETUP_ERRORS as error:
            raise GitError(
                f"{error}\nThe invitation is still unused. Name a token that may read the repository with "
                "--forge-token-file, or clone it yourself and run this command in it."
            ) from None
    return await find_repository_home(clone)


async def _clone(address: str, clone: Path, forge: ForgeOptions, clock: Clock) -> None:
    """Clone a repository. If that fails and the options name a forge, use its token, which git does not store."""
    cloning = ("clone", "--quiet", "--", address, str(clone))
    try:
        await run_git_in_folder(clone.parent, *cloning)
    except GitError:
        if not (forge.wanted or forge.token_file):
            raise
        with TemporaryDirectory() as name:  # a login belongs to a repository with that remote
            remote = GitRemote(Path(name), "origin")
            tokens = TokenFinder(forge.token_file, clock)
            await run_git_in_folder(remote.git_folder, "init", "--quiet", "--bare")
            await run_git_in_folder(remote.git_folder, "config", "remote.origin.url", address)
            connection = await connect_to_forge(remote, None, forge.api, tokens, HostChosenBy.USER, clock)
            await verify_token_permissions(connection)
            await run_git_in_folder(remote.git_folder, *cloning)


async def join_by_invitation(
    home: RepositoryHome, invitation: InvitationToken, remote: str | None, policy: Policy, clock: Clock
) -> None:
    """Register a new key with the invitation, and record the cluster in the repository.

    ``remote`` names the git remote that is the project's repository; without it, the addresses are compared.

    Raises:
        ValueError, OSError, GitError: the repository does not fit, or the cluster has refused; the text says why.
        ClientError: the cluster did not answer. The same call can be repeated.
    """
    raise_if_called_by_agent(home, "join")
    remote = await _find_shared_remote(home, invitation, remote)
    await _verify_pinned_tls_key(invitation, clock)
    with hold_swoosh_up_lock(home):
        require_no_own_cluster(home)
        key = home.load_or_create_invitation_key(invitation.private_key.principal)
        await _accept_invitation(invitation, key, policy)
        async with Client(invitation.endpoints, key=key, cluster_id=invitation.cluster_id, policy=policy) as client:
            home.record_admin_keys(await list_admin_keys(client))
            runners = (await Board(client, invitation.project).excerpt()).queue.runners
        await run_git_in_folder(home.top, "config", "swoosh.remote", remote)
        endpoints = invitation.endpoints
        if invitation.is_for_runner:
            endpoints = tuple([await strip_pin_if_certificate_is_trusted(each, clock) for each in endpoints])
            get_runner_marker_path(home).touch()
        else:
            get_runner_marker_path(home).unlink(missing_ok=True)
        is_further_runner = runners and runners.has_served and key.principal not in runners.machines
        if is_further_runner or not invitation.is_for_runner:
            get_check_disabled_marker_path(home).touch()  # whether the project has a check is not for it to guess
        home.prepare_key_replacement(new_key=key)
        detach_copy_from_original(home)
        home.store_cluster_membership(ClusterMembershipFile(endpoints, invitation.project), key)


async def _find_shared_remote(home: RepositoryHome, invitation: InvitationToken, named: str | None) -> str:
    """Return the name of the git remote that points to the project's repository."""
    remotes = (await run_git_in_folder(home.top, "remote")).split()
    if named is not None and named not in remotes:
        raise ValueError(f"{home.top} has no remote {named}; `git remote` lists those that it has")
    for name in sorted(remotes, key=lambda each: (each != home.remote, each != "origin")):
        if name == named or (
            named is None
            and normalize_repository_address(await read_repository_address(home._replace(remote=name)))
            == normalize_repository_address(invitation.repository)
        ):
            return name
    raise ValueError(
        f"the invitation is for {invitation.repository}, and {home.top} is not a clone of it. It is still "
        "unused: run the command in a clone, or outside any repository. If a remote here is that repository under "
        "another address, name it with --remote"
    )


async def _verify_pinned_tls_key(invitation: InvitationToken, clock: Clock) -> None:
    """Raise ``ValueError`` if the server presents a different TLS key than the invitation pins.

    No request would reach such a server anyway. This check only reports the mismatch sooner and more clearly.
    """
    pinned = {each: pin for each in invitation.endpoints if (pin := extract_pin(each))}
    shown = await asyncio.gather(*(probe_server_key(each, pin, clock) for each, pin in pinned.items()))
    if PresentedTlsKey.ANOTHER_KEY in shown and PresentedTlsKey.THE_KEY not in shown:
        where = strip_pin([*pinned][shown.index(PresentedTlsKey.ANOTHER_KEY)])
        raise ValueError(
            f"the server at {where} has another key than the invitation pins, so it is not the cluster that invited "
            "you. Nothing was sent to it. Name the right address with --address, or ask for a new invitation"
        )


async def _accept_invitation(invitation: InvitationToken, key: Key, policy: Policy) -> None:
    """Redeem the invitation for this key. The signature is valid only in the cluster that issued the invitation."""
    async with Client(
        invitation.endpoints, key=invitation.private_key, cluster_id=invitation.cluster_id, policy=policy
    ) as client:
        inputs = {"principal": key.principal}
        idem_key = f"join:{key.principal[-64:]}"
        step = partial(client.propose, "INVITATION_ACCEPTED", inputs=inputs, idem_key=idem_key, on_stale="resubmit")
        outcome = await propose_with_certificate(
            client, key.principal, delegation.build_invited_identity(invitation.identity), step
        )
        if isinstance(outcome, Accepted):
            return
        where = ", ".join(map(strip_pin, invitation.endpoints))
        if not isinstance(outcome, Refused) or outcome.code in CLUSTER_CONDITION_CODES:
            why = outcome.reason if not isinstance(outcome, Refused) else outcome
            raise Unavailable(
                f"the cluster does not answer at {where} ({why}). Nothing is lost: run the same command again when it "
                "is up, or with --address if this machine reaches it elsewhere"
            )
        if outcome.code not in (Code.UNKNOWN_SIGNER, Code.BAD_SIGNATURE):
            raise ValueError(explain_unaccepted_step(outcome))
        with suppress(ClientError):
            async with Client(invitation.endpoints, policy=policy) as of_any_cluster:
                found = (await of_any_cluster.health())["cluster_id"]
            if found != invitation.cluster_id:
                raise ValueError(
                    f"the invitation is for the cluster {invitation.cluster_id}, and {found} answers at {where}; name "
                    "the right one with --address, or ask for a new invitation"
                )
        raise ValueError(f"the invitation for {invitation.name} was revoked or replaced; ask for a new one")
