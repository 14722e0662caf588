"""Implements ``swoosh identity``, which manages the keys that may sign.

Changes go through the log, so they take effect at the same position on every node.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.formatting import shorten_principal
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.queries import fetch_state_or_exit
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.common.submitting import submit_proposal
from cluster.cli.operations.certifying import certify_key, find_uncertified_keys
from cluster.cli.operations.revocation import RevocationPlan, fetch_revocation_plan
from cluster.cli.projects.propose import print_outcome_and_exit_on_failure
from cluster.identities import propose_with_certificate, read_identities
from cluster.runtime.clock import SystemClock
from swoosh import delegation
from swoosh.client import Accepted, Client, ClientError, Key, Outcome, Refused, Rejected
from swoosh.hlc import duration_text
from swoosh.principal import READER_ROLE, normalise, parse_public_key
from swoosh.proposal import CLUSTER
from swoosh.read_tokens import create_read_token
from swoosh.state import Identity

PRINTED_TOKEN_HOURS = 12


@click.group()
def identity() -> None:
    """Manage the keys that may sign (identities), and invitations."""


@identity.command(
    epilog="Example: swoosh identity add ada $(swoosh keys show ada.pem) --role 'proposer:*' --key admin.pem"
)
@click.argument("name")
@click.argument("principal")
@click.option(
    "--role",
    "roles",
    multiple=True,
    required=True,
    help="A role that the key gets, such as agent, operator, proposer:council, reader or backup; repeatable.",
)
@click.option(
    "--project",
    "projects",
    multiple=True,
    help="Let the key read and sign only in this project; repeatable. Default: a registered key keeps its projects, "
    "and a new key gets all projects.",
)
@click.option("--all-projects", is_flag=True, help="Let a key that was limited read and sign in all projects.")
@create_key_option("An admin's key")
@add_connection_options
def add(
    connection: CommandConnection,
    name: str,
    principal: str,
    roles: tuple[str, ...],
    projects: tuple[str, ...],
    all_projects: bool,
    key: Key,
) -> None:
    """Register a public key, so that it may sign.

    NAME is what the key is called in the log. PRINCIPAL is the public key, as `swoosh keys new` prints it. If the key
    is already registered, the new name and roles replace the earlier ones. An agent's key keeps its owner, so revoking
    the owner still revokes the agent.
    """
    named = _split_comma_lists(projects)
    if named and all_projects:
        raise click.UsageError("give either --project or --all-projects")

    async def send(client: Client) -> Outcome:
        scope = named if named or all_projects else await _fetch_key_projects(client, principal)
        new = Identity(name, _split_comma_lists(roles), scope)
        inputs = {"principal": principal, "name": name, "roles": new.roles}
        if scope or all_projects:
            inputs["projects"] = scope
        step = partial(submit_proposal, client, "IDENTITY_ADDED", inputs=inputs, on_stale="resubmit")
        return await propose_with_certificate(client, principal, new, step)

    print_outcome_and_exit_on_failure(connection, connection.run_with_client(send, key))


async def _fetch_key_projects(client: Client, principal: str) -> tuple[str, ...]:
    """Fetch the projects to which a key is limited, since its new certificate must name them."""
    try:
        known = (await read_identities(client)).get(normalise(principal))
    except Rejected as error:
        print_message(f"The registered keys cannot be read ({error}). Check this one with `swoosh identity list`.")
        return ()
    if known is None or not known.projects:
        return ()
    print_message(f"The key stays limited to {_format_projects(known)}. --project or --all-projects changes that.")
    return known.projects


@identity.command(epilog="Example: swoosh identity certify --key admin.pem")
@yes_option
@create_key_option("An admin's key")
@add_connection_options
def certify(connection: CommandConnection, yes: bool, key: Key) -> None:
    """Certify registered keys, so that `swoosh audit` trusts them.

    `swoosh identity add` certifies each key that it registers. Run this command once for keys that `swoosh init` or an
    older version has registered. Their names and roles stay as they are.
    """
    due, state_hash = find_uncertified_keys(connection, key)
    if due and not yes:
        for principal, each in due.items():
            print_message(f"{each.name} ({', '.join(each.roles)}): {principal}")
        confirm_or_abort("Certify these keys?")
    for principal, each in due.items():
        outcome = certify_key(connection, key, principal, each, state_hash)
        if not isinstance(outcome, Accepted):
            print_message(f"{each.name} and the keys after it are not certified yet.")
            print_outcome_and_exit_on_failure(connection, outcome)
            return
        state_hash = outcome.state_post_hash
    rows = [(each.name, ", ".join(each.roles), principal) for principal, each in due.items()]
    connection.show(due, ("NAME", "ROLES", "PRINCIPAL"), rows, f"Certified now: {len(due)}. No other key needs it.")


def _split_comma_lists(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Split each of ``texts`` at spaces and commas, and return all the words.

    This lets users paste the comma-separated roles and projects that `swoosh identity list` prints.
    """
    return tuple(word for text in texts for word in text.replace(",", " ").split())


@identity.command(epilog="Example: swoosh identity revoke $(swoosh keys show ada.pem) --key admin.pem")
@click.argument("principal")
@yes_option
@create_key_option("An admin's key")
@add_connection_options
def revoke(connection: CommandConnection, principal: str, yes: bool, key: Key) -> None:
    """Revoke a key or an invitation.

    PRINCIPAL is a public key, or the name of an identity or an invitation. A revoked key can no longer sign or read,
    and its claims, votes and facts no longer count.

    Revoking a person also revokes that person's own agents and unused invitations. Other keys that the person has
    registered keep working, and the command lists them.
    """

    def send(revoked: str, *, dry_run: bool = False) -> Outcome:
        step = partial(submit_proposal, transition="IDENTITY_REVOKED", project=CLUSTER, inputs={"principal": revoked})
        return connection.run_with_client(partial(step, on_stale="resubmit", dry_run=dry_run), key)

    who = principal
    principal = normalise(principal)
    if parse_public_key(principal) is None:
        principal = _resolve_name_to_public_key(principal, connection.run_with_client(read_identities, key))
        who = f"{who} ({principal})"
    if isinstance(trial := send(principal, dry_run=True), Refused):
        print_outcome_and_exit_on_failure(connection, trial)
    plan = connection.run_with_client(partial(_fetch_plan_or_warn, principal=principal), key)
    for line in plan.describe():
        print_message(line)
    if not yes:
        confirm_or_abort(f"Revoke {who} for good?")
    for each in plan.untied:  # first, so that the command can be repeated, and an admin can revoke their own key
        if not isinstance(outcome := send(each), Accepted):
            print_message(f"{who} is not revoked yet; run this command again.")
            print_outcome_and_exit_on_failure(connection, outcome)
    print_outcome_and_exit_on_failure(connection, send(principal))


async def _fetch_plan_or_warn(client: Client, principal: str) -> RevocationPlan:
    try:
        return await fetch_revocation_plan(client, principal)
    except Rejected as error:  # an unusable token must not keep a stolen key alive
        print_message(f"The keys that it has registered cannot be read ({error}). Check `swoosh identity list`.")
        return RevocationPlan({})


def _resolve_name_to_public_key(name: str, entries: Mapping[str, Identity]) -> str:
    """Return the public key of the identity that ``name`` refers to.

    ``name`` is the identity's name, or the end of its key as `swoosh log` shows it.

    Ignore revoked identities and used invitations. End the command unless exactly one identity matches.
    """
    named = {principal: each.name for principal, each in entries.items() if not each.revoked and not each.used_by}
    found = [principal for principal, each in named.items() if each == name]
    found = found or [principal for principal in named if shorten_principal(principal) == name]
    if len(found) != 1:
        exit_with_error(
            f"{len(found) or 'no'} identities that may sign are named {name}. Give the key from the column PRINCIPAL "
            "of `swoosh identity list`"
        )
    return found[0]


@identity.command(name="list", epilog="Example: swoosh identity list --output json")
@add_connection_options
def list_(connection: CommandConnection) -> None:
    """List identities with their roles, and unused invitations."""
    entries = connection.run_with_client(fetch_identity_entries)
    now_ms = SystemClock().wall_us() // 1000
    known = msgspec.convert(entries, dict[str, Identity])
    rows = [
        (each.name, _format_roles(each, now_ms), _format_projects(each), "yes" if each.revoked else None, principal)
        for principal, each in sorted(known.items(), key=lambda entry: entry[1].name)
        if not each.used_by
    ]
    connection.show(entries, ("NAME", "ROLES", "PROJECTS", "REVOKED", "PRINCIPAL"), rows)


@identity.command(epilog="Example: swoosh identity token --key dashboard.pem > dashboard.token")
@create_key_option("A registered key")
@add_connection_options
def token(connection: CommandConnection, key: Key) -> None:
    """Print a key's token for reading from the cluster.

    Use the token with curl, Prometheus or a node's page. Commands and the SDKs make their own token from the key. The
    token lets you read the key's projects for 12 hours. If the key has only the role `reader`, its token is valid until
    the key is revoked. You cannot revoke the token alone, so give each program its own key.
    """
    health = connection.run_with_client(Client.health)
    expires_at = None
    if not connection.run_with_client(_is_only_reader, key):
        expires_at = health["consensus"]["clock_ms"] // 1000 + PRINTED_TOKEN_HOURS * 3600
        print_message(
            f"This token expires in {PRINTED_TOKEN_HOURS} hours. For one that lasts, use a key that is registered "
            f"with only the role {READER_ROLE}."
        )
    made = create_read_token(key, health["cluster_id"], expires_at)
    if connection.is_json_output:
        print_json({"token": made, "expires_at": expires_at})
    else:
        click.echo(made)


async def _is_only_reader(client: Client) -> bool:
    """Return whether the client's key is known to have no role but `reader`.

    Without a leader, a token is still needed to look at the nodes. So the answer is then no, and not an error.
    """
    try:
        own = (await read_identities(client)).get(client.principal)
    except ClientError:
        return False
    return own is not None and set(own.roles) == {READER_ROLE}


async def fetch_identity_entries(client: Client) -> dict[str, Any]:
    """Fetch the name, roles and projects of every identity, including revoked identities.

    The result's keys are the principals (public keys).
    """
    found: dict[str, Any] = (await fetch_state_or_exit(client, CLUSTER, "Identities")).projection["Identities"][
        "Entries"
    ]
    return found


def _format_roles(identity: Identity, now_ms: int) -> str:
    if not identity.expires_ms:
        return ", ".join(identity.roles)
    left_ms = identity.expires_ms - now_ms
    if identity.revoked:
        state = ""
    elif left_ms > 0:
        state = f" ({duration_text(left_ms)} left)"
    else:
        state = " (expired)"
    return f"invitation for {', '.join(delegation.build_invited_identity(identity).roles)}{state}"


def _format_projects(identity: Identity) -> str:
    """Format the projects in which ``identity`` may sign.

    Omit ``@cluster`` for invitations and invited keys, since they have access to ``@cluster`` only in order to register
    keys.
    """
    is_invited = identity.expires_ms or identity.registered_by
    return ", ".join(each for each in identity.projects if each != CLUSTER or not is_invited) or "every project"
