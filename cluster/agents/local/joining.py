"""Takes a clone into a project with an invitation.

All that can be checked on this machine is checked before the invitation is used. The new key is on the disk before the
cluster hears of it, and the step's idempotency key is made from it. So after an interruption at any point, the same
command finishes the job.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster.agents.git.command import GitError, git
from cluster.agents.home import Home, Membership, find_home
from cluster.agents.local.background import exclusively, refuse_agents
from cluster.agents.local.files import no_check_file
from cluster.agents.local.invitation import Invitation
from cluster.agents.local.membership import admins_of, part_from_original, refuse_own_cluster, repository_name
from cluster.agents.local.pinned_key import Shown, shown_at
from cluster.agents.local.project import address_of
from cluster.agents.policy.refusals import why_not
from cluster.agents.receipts.registry import propose_with_certificate
from cluster.network.repositories import place
from cluster.runtime.clock import Clock
from cluster.security.key_tokens import token_for
from swoosh import delegation
from swoosh.client import Accepted, Client, ClientError, Key, Policy, Refused, Rejected, Unavailable
from swoosh.client.pins import pin_in, without_pin
from swoosh.outcome import CONDITIONS, Code

LAG_SECONDS, LAG_TRIES = 0.5, 10
"""How a read is repeated at a node that has not applied the join yet."""


async def find_or_clone(folder: Path, invitation: Invitation, say: Callable[[str], None]) -> Home:
    """The repository that contains ``folder``. If there is none, a clone below it, which is made unless it is there.

    Raises:
        GitError: it cannot be cloned.
    """
    with suppress(GitError):
        return await find_home(folder)
    clone = folder / repository_name(invitation.repository)
    if not (clone / ".git").exists():
        say(f"Cloning {invitation.repository} into {clone}.")
        try:
            await git(folder, "clone", "--quiet", "--", invitation.repository, clone.name)
        except GitError as error:
            raise GitError(
                f"{error}\nThe invitation is still unused. Clone the repository yourself, and run this command in it."
            ) from None
    return await find_home(clone)


async def join_by_invitation(
    home: Home, invitation: Invitation, remote: str | None, policy: Policy, clock: Clock
) -> None:
    """Register a new key with the invitation, and record the cluster in the repository.

    ``remote`` names the git remote that is the project's repository; without it, the addresses are compared.

    Raises:
        ValueError, OSError, GitError: the repository does not fit, or the cluster has refused; the text says why.
        ClientError: the cluster did not answer. The same call can be repeated.
    """
    refuse_agents(home, "join")
    remote = await _shared_remote(home, invitation, remote)
    await _refuse_another_key(invitation, clock)
    with exclusively(home):
        refuse_own_cluster(home)
        key = home.key_for_invitation(invitation.key.principal)
        await _accept(invitation, key, policy)
        token = token_for(key, invitation.cluster_id)
        async with Client(invitation.endpoints, token=token, policy=policy) as client:
            await _until_known(client, invitation.project, clock)
            home.record_admin_keys(await admins_of(client))
        await git(home.top, "config", "swoosh.remote", remote)
        no_check_file(home).touch()  # whether the project has a check is not for this machine to guess
        home.retire_keys(new_key=key)
        part_from_original(home)
        home.join(Membership(invitation.endpoints, invitation.project), key, token)


async def _shared_remote(home: Home, invitation: Invitation, named: str | None) -> str:
    """The name of the remote that is the project's repository."""
    remotes = (await git(home.top, "remote")).split()
    if named is not None and named not in remotes:
        raise ValueError(f"{home.top} has no remote {named}; `git remote` lists those that it has")
    for name in sorted(remotes, key=lambda each: (each != home.remote, each != "origin")):
        if name == named or (
            named is None and place(await address_of(home._replace(remote=name))) == place(invitation.repository)
        ):
            return name
    raise ValueError(
        f"the invitation is for {invitation.repository}, and {home.top} is not a clone of it. It is still "
        "unused: run the command in a clone, or outside any repository. If a remote here is that repository under "
        "another address, name it with --remote"
    )


async def _refuse_another_key(invitation: Invitation, clock: Clock) -> None:
    """No request would reach a server without the pinned key. This only says so sooner, and more clearly."""
    pinned = {each: pin for each in invitation.endpoints if (pin := pin_in(each))}
    shown = await asyncio.gather(*(shown_at(each, pin, clock) for each, pin in pinned.items()))
    if Shown.ANOTHER_KEY in shown and Shown.THE_KEY not in shown:
        where = without_pin([*pinned][shown.index(Shown.ANOTHER_KEY)])
        raise ValueError(
            f"the server at {where} has another key than the invitation pins, so it is not the cluster that invited "
            "you. Nothing was sent to it. Name the right address with --address, or ask for a new invitation"
        )


async def _accept(invitation: Invitation, key: Key, policy: Policy) -> None:
    """Use the invitation for this key. The signature counts only in the cluster that has issued it."""
    async with Client(
        invitation.endpoints, key=invitation.key, cluster_id=invitation.cluster_id, policy=policy
    ) as client:
        inputs, idem_key = {"principal": key.principal}, f"join:{key.principal[-64:]}"
        step = partial(client.propose, "INVITATION_ACCEPTED", inputs=inputs, idem_key=idem_key, on_stale="resubmit")
        outcome = await propose_with_certificate(
            client, key.principal, delegation.invited_by(invitation.identity), step
        )
        if isinstance(outcome, Accepted):
            return
        where = ", ".join(map(without_pin, invitation.endpoints))
        if not isinstance(outcome, Refused) or outcome.code in CONDITIONS:
            why = outcome.reason if not isinstance(outcome, Refused) else outcome
            raise Unavailable(
                f"the cluster does not answer at {where} ({why}). Nothing is lost: run the same command again when it "
                "is up, or with --address if this machine reaches it elsewhere"
            )
        if outcome.code not in (Code.UNKNOWN_SIGNER, Code.BAD_SIGNATURE):
            raise ValueError(why_not(outcome))
        with suppress(ClientError):
            if (found := (await client.health())["cluster_id"]) != invitation.cluster_id:
                raise ValueError(
                    f"the invitation is for the cluster {invitation.cluster_id}, and {found} answers at {where}; name "
                    "the right one with --address, or ask for a new invitation"
                )
        raise ValueError(f"the invitation for {invitation.name} was revoked or replaced; ask for a new one")


async def _until_known(client: Client, project: str, clock: Clock) -> None:
    """Wait until the node that answers takes the new key's token."""
    for left in reversed(range(LAG_TRIES)):
        try:
            await client.ready(project)
        except Rejected as error:
            if error.code != Code.UNSIGNED or not left:
                raise
            await clock.sleep(LAG_SECONDS)
        else:
            return
