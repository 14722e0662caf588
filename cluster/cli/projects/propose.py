"""Implements ``swoosh propose``, which submits a transition, and ``swoosh explain``, which only shows its effect."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple

import click

from cluster.cli.common.completion import complete_transition_name
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.cli.common.formatting import format_table_cell, shorten_hash
from cluster.cli.common.messages import print_message
from cluster.cli.common.options import read_json_object
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.cli.common.project_status import fetch_project_status, format_status_lines
from cluster.cli.common.queries import expand_state_hash, fetch_active_chart, fetch_state_or_exit
from cluster.cli.common.submitting import submit_proposal
from swoosh.client import Accepted, Client, Key, Outcome, Refused, Rejected, Unknown
from swoosh.client.client import OnStale
from swoosh.outcome import CLUSTER_CONDITION_CODES, Code, GuardOutcome
from swoosh.proposal import CLUSTER
from swoosh.rewording import reword_reason
from swoosh.text import replace_unprintable


def _add_proposal_content_options(command: Any) -> Any:
    """Add the options that give a proposal's content to a command."""
    for option in (
        click.option(
            "--evidence",
            multiple=True,
            help="The address of evidence to record with the step, as ucxl://… or bubble://…; repeatable.",
        ),
        click.option(
            "--window",
            "window_id",
            default="",
            help="The id of the time window, for a transition that needs one. Default: the one that the cluster names.",
        ),
        click.option(
            "--inputs",
            default="{}",
            help="The transition's inputs, as a JSON object or @FILE. `swoosh transitions NAME` lists them.",
        ),
        project_option,
    ):
        command = option(command)
    return command


@click.command(
    epilog="""Example: swoosh propose PROJECT_CREATED --project atlas --inputs '{"brief": "Map it"}' --key me.pem"""
)
@click.argument("transition", shell_complete=complete_transition_name)
@_add_proposal_content_options
@click.option(
    "--idem-key",
    help="The idempotency key: a proposal that is repeated with the same key is applied only once. Default: a new one.",
)
@click.option("--head", help="The hash of the state that your decision is based on. Default: the newest.")
@click.option(
    "--on-stale",
    type=click.Choice(["refuse", "resubmit"]),
    default="refuse",
    show_default=True,
    help="If the state has changed since --head: report the refusal, or propose again on the new state.",
)
@create_key_option("The signer's key")
@add_connection_options
def propose(
    connection: CommandConnection,
    transition: str,
    project: str,
    inputs: str,
    window_id: str,
    evidence: tuple[str, ...],
    idem_key: str | None,
    head: str | None,
    on_stale: OnStale,
    key: Key,
) -> None:
    """Sign TRANSITION, and ask the cluster to apply it.

    `swoosh transitions` lists the transitions. Exit 0 if it is accepted, 1 if it is refused, and 75 if the outcome is
    unknown. In that case, repeat the command with the same --idem-key.
    """
    values = read_json_object(inputs, "--inputs")

    async def ask(client: Client) -> Outcome:
        await _exit_if_named_project_missing(client, project, values)
        decided_on = None if head is None else await expand_state_hash(client, project, head)
        about = {"inputs": values, "window_id": window_id, "evidence": evidence, "decided_on": decided_on}
        return await submit_proposal(client, transition, project=project, idem_key=idem_key, on_stale=on_stale, **about)

    print_outcome_and_exit_on_failure(
        connection, connection.run_with_client(ask, key), again="Repeat it with --idem-key"
    )


@click.command(epilog="Example: swoosh explain INGESTION_SOURCES_RESOLVED --project atlas --key me.pem")
@click.argument("transition", required=False, shell_complete=complete_transition_name)
@_add_proposal_content_options
@create_key_option("The signer's key, to check a transition", required=False)
@add_connection_options
def explain(
    connection: CommandConnection,
    transition: str | None,
    project: str,
    inputs: str,
    window_id: str,
    evidence: tuple[str, ...],
    key: Key | None,
) -> None:
    """Show whether TRANSITION would be accepted now, without changing anything.

    It shows the result of each guard (a condition of the transition), the fields that would change, and the state hash
    for `swoosh propose --head`. Without TRANSITION, it says which steps move the project on, and who takes them.
    The JSON output then has the outcome of every transition that the current phases allow.
    """
    values = read_json_object(inputs, "--inputs")
    wants_outlook = not transition and not values and not connection.is_json_output
    if wants_outlook and (status := connection.run_with_client(lambda client: fetch_project_status(client, project))):
        click.echo(replace_unprintable("\n".join(format_status_lines(project, status, with_steps=True))))
        print_message(
            "`swoosh transitions NAME` lists the inputs of a transition, and `swoosh explain NAME` checks it."
        )
        return
    if key is None:
        raise click.UsageError("a transition is checked for one signer; name that signer's key with --key")

    async def ask(client: Client) -> dict[str, Outcome]:
        await _exit_if_named_project_missing(client, project, values)
        about: dict[str, Any] = {"inputs": values, "project": project, "window_id": window_id, "evidence": evidence}
        names = [transition] if transition else await _list_possible_transitions(client, project)
        return {name: await client.propose(name, **about, dry_run=True) for name in names}

    verdicts = connection.run_with_client(ask, key)
    if not verdicts:
        print_message("No transition is possible in the present phases.")
    if connection.is_json_output:
        print_json(
            {
                name: {**_outcome_to_json(each), "against": _get_state_hash_from_dry_run(each)}
                for name, each in verdicts.items()
            }
        )
    elif transition:
        _print_dry_run_outcome(transition, verdicts[transition])
    else:
        print_table(("TRANSITION", "WOULD BE", "BECAUSE"), (_build_outcome_row(*each) for each in verdicts.items()))


class ProposalToSign(NamedTuple):
    """Describes a proposal that a command signs and sends.

    By default its project is ``@cluster``, which holds the state that all projects share.
    """

    transition: str
    inputs: dict[str, Any]
    project: str = CLUSTER
    decided_on: str | None = None
    """Holds the hash of the state that the user saw when deciding.

    The cluster refuses the proposal if the state has changed since. If the field is None, changes in the meantime do
    not matter.
    """
    idem_key: str | None = None


def register_proposal_command(
    group: click.Group, key: str, **settings: Any
) -> Callable[[Callable[..., ProposalToSign]], click.Command]:
    """Return a decorator that adds a function to ``group`` as a command. The function must return a ``ProposalToSign``.

    The function receives the connection and the command's arguments, and may read the cluster and prompt the user.
    ``key`` is the help text of --key, which says whose key must sign. The command signs and sends the proposal, prints
    the outcome, and exits as `swoosh propose` does.
    """

    def define(step: Callable[..., ProposalToSign]) -> click.Command:
        @create_key_option(key)
        @add_connection_options
        def command(connection: CommandConnection, key: Key, **arguments: Any) -> None:
            wanted = step(connection, **arguments)
            on_stale = "refuse" if wanted.decided_on else "resubmit"
            print_outcome_and_exit_on_failure(
                connection,
                connection.run_with_client(
                    lambda each: submit_proposal(each, **wanted._asdict(), on_stale=on_stale), key
                ),
            )

        made = group.command(step.__name__, help=step.__doc__, **settings)(command)
        made.params[:0] = click.command()(step).params
        return made

    return define


async def propose_cluster_wide_transition(
    connection: CommandConnection, key: Key, transition: str, inputs: dict[str, Any]
) -> Outcome:
    """Propose a step that changes the state that all projects share."""
    async with connection.create_client(key) as client:
        return await submit_proposal(client, transition, inputs=inputs, project=CLUSTER, on_stale="resubmit")


def print_outcome_and_exit_on_failure(
    connection: CommandConnection,
    outcome: Outcome,
    *,
    again: str = "Before you repeat it, check whether it was applied; its key is",
) -> None:
    """Print the ``outcome`` of a proposal.

    Exit with code 1 if the proposal was refused, or with 75 if it may still be applied. ``again`` is the advice that is
    printed for an unknown outcome.
    """
    if connection.is_json_output:
        print_json(_outcome_to_json(outcome))
    elif isinstance(outcome, Accepted):
        rows = [
            (
                outcome.transition,
                "yes (before)" if outcome.duplicate else "yes",
                outcome.index,
                shorten_hash(outcome.state_post_hash),
                outcome.idem_key,
            )
        ]
        print_table(("TRANSITION", "ACCEPTED", "INDEX", "STATE-HASH", "IDEM-KEY"), rows)
    elif isinstance(outcome, Refused):
        _print_refusal(outcome)
    else:
        print_message(f"unknown: {outcome.reason}")
        print_message(f"It may still be applied, once at most. {again} {outcome.idem_key}")
    if isinstance(outcome, Accepted):
        code = 0
    elif _may_proposal_still_be_applied(outcome):
        code = UNKNOWN_OUTCOME_EXIT_CODE
    else:
        code = 1
    if code:
        raise click.exceptions.Exit(code)


def _may_proposal_still_be_applied(outcome: Outcome) -> bool:
    """Return whether a proposal with this ``outcome`` may still be applied.

    That is also possible after a refusal that is due to the cluster's condition, such as a missing leader, because an
    earlier attempt with the same idempotency key may still succeed.
    """
    return isinstance(outcome, Unknown) or (isinstance(outcome, Refused) and outcome.code in CLUSTER_CONDITION_CODES)


async def _exit_if_named_project_missing(client: Client, project: str, inputs: dict[str, Any]) -> None:
    """If a proposal for ``@cluster`` names a project in its ``inputs``, end the command unless that project exists.

    The statechart's guards cannot check this, because a guard sees only the state of its own project.
    """
    if project == CLUSTER and "project" in inputs:
        with suppress(Rejected):  # a proposal needs no read token
            await fetch_state_or_exit(client, str(inputs["project"]), "HLCLast")


async def _list_possible_transitions(client: Client, project: str) -> list[str]:
    """List the transitions that are possible in the project's current phases."""
    chart = (await fetch_active_chart(client)).get_statechart(project)
    found = await client.state(project)
    if found is None:
        return [transition.name for transition in chart.transitions.values() if transition.creates]
    phases = {name: region.initial for name, region in chart.regions.items()}  # of a region that was never used
    phases |= {name.lower(): body["Phase"] for name, body in found.projection.items() if "Phase" in body}
    return [
        transition.name
        for transition in chart.transitions.values()
        if phases.get(transition.region) in transition.sources
        and all(phases.get(region) in wanted for region, wanted in transition.asks.items())
    ]


def _outcome_to_json(outcome: Outcome) -> dict[str, Any]:
    from msgspec import to_builtins

    found: dict[str, Any] = {"outcome": type(outcome).__name__.lower(), **to_builtins(outcome)}
    return found


def _build_outcome_row(name: str, outcome: Outcome) -> tuple[str, str, str]:
    match outcome:
        case Accepted():
            return name, "accepted", ""
        case Refused():
            if outcome.code == Code.INPUTS_INVALID:
                return name, "needs inputs", outcome.reasons[0]
            lacking = [guard.name for guard in outcome.guard_outcomes if not guard.ok]
            near = " (one guard away)" if len(lacking) == 1 else ""
            by = f"{outcome.code} {', '.join(lacking)}".strip()
            return name, f"refused{near}", f"{by}: {reword_reason(outcome.reasons[0]) if outcome.reasons else ''}"
        case Unknown():
            return name, "unknown", outcome.reason


def _print_dry_run_outcome(name: str, outcome: Outcome) -> None:
    match outcome:
        case Accepted():
            print_message(f"{name} would be accepted; HEAD would become {outcome.state_post_hash}")
            _print_guard_outcomes(outcome.guard_outcomes)
            rows = [
                (change.path, format_table_cell(change.before), format_table_cell(change.after))
                for change in outcome.changes
            ]
            print_table(("FIELD", "BEFORE", "AFTER"), rows)
            click.echo(f"propose against: {_get_state_hash_from_dry_run(outcome)}")
        case Refused():
            _print_guard_outcomes(outcome.guard_outcomes)
            _print_refusal(outcome)
        case Unknown():
            print_message(f"unknown: {outcome.reason}")


def _get_state_hash_from_dry_run(outcome: Outcome) -> str | None:
    """Return the project's current state hash according to the ``outcome`` of a dry run, for use with `swoosh
    propose --head`. Return None if the outcome does not show the hash.
    """
    match outcome:
        case Accepted():
            return outcome.state_pre_hash
        case Refused():
            return outcome.state_hash or None
        case Unknown():
            return None


def _print_guard_outcomes(outcomes: Iterable[GuardOutcome]) -> None:
    rows = [
        (each.name, "ok" if each.ok else "REFUSED", "; ".join(map(reword_reason, each.reasons))) for each in outcomes
    ]
    if rows:
        print_table(("GUARD", "VERDICT", "REASON"), rows)


def _print_refusal(refused: Refused) -> None:
    """Print the refusal, its reasons, and what to do next."""
    print_message(f"refused {refused.code}" + (f" by guard {refused.failing_guard}" if refused.failing_guard else ""))
    for reason in refused.reasons:
        print_message(f"  {reword_reason(reason)}")
    if refused.help:
        print_message(f"Next: {refused.help}")
    if refused.state_hash:
        print_message(f"HEAD is {refused.state_hash}")
