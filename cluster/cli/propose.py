"""``swoosh propose`` submits a transition; ``swoosh explain`` only shows what it would do."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple

import click

from cluster.cli.completion import complete_transition
from cluster.cli.connection import Connection, connected
from cluster.cli.errors import UNKNOWN_EXIT
from cluster.cli.formatting import cell, short
from cluster.cli.messages import say
from cluster.cli.options import read_object
from cluster.cli.output import print_json, print_table
from cluster.cli.project_options import key_option, project_option
from cluster.cli.project_status import read_status, status_lines
from cluster.cli.queries import chart_in_force, state_of, whole_hash
from cluster.cli.submitting import submit
from swoosh.client import Accepted, Client, Key, Outcome, Refused, Rejected, Unknown
from swoosh.client.client import OnStale
from swoosh.outcome import CONDITIONS, Code, GuardOutcome
from swoosh.proposal import CLUSTER
from swoosh.text import legible


def _intent(command: Any) -> Any:
    """The options for the content of a proposal."""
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
            help="The id of the current time window, for a transition that is allowed only in certain windows.",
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
@click.argument("transition", shell_complete=complete_transition)
@_intent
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
@key_option("The signer's key")
@connected
def propose(
    connection: Connection,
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
    values = read_object(inputs, "--inputs")

    async def ask(client: Client) -> Outcome:
        await _check_named(client, project, values)
        decided_on = None if head is None else await whole_hash(client, project, head)
        about = {"inputs": values, "window_id": window_id, "evidence": evidence, "decided_on": decided_on}
        return await submit(client, transition, project=project, idem_key=idem_key, on_stale=on_stale, **about)

    report(connection, connection.ask(ask, key), again="Repeat it with --idem-key")


@click.command(epilog="Example: swoosh explain INGESTION_SOURCES_RESOLVED --project atlas --key me.pem")
@click.argument("transition", required=False, shell_complete=complete_transition)
@_intent
@key_option("The signer's key, to check a transition", required=False)
@connected
def explain(
    connection: Connection,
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
    values = read_object(inputs, "--inputs")
    wants_outlook = not transition and not values and not connection.as_json
    if wants_outlook and (status := connection.ask(lambda client: read_status(client, project))):
        click.echo(legible("\n".join(status_lines(project, status, with_steps=True))))
        say("`swoosh transitions NAME` lists the inputs of a transition, and `swoosh explain NAME` checks it.")
        return
    if key is None:
        raise click.UsageError("a transition is checked for one signer; name that signer's key with --key")

    async def ask(client: Client) -> dict[str, Outcome]:
        await _check_named(client, project, values)
        about: dict[str, Any] = {"inputs": values, "project": project, "window_id": window_id, "evidence": evidence}
        names = [transition] if transition else await _within_reach(client, project)
        return {name: await client.propose(name, **about, dry_run=True) for name in names}

    verdicts = connection.ask(ask, key)
    if not verdicts:
        say("No transition is possible in the present phases.")
    if connection.as_json:
        print_json({name: {**_document(each), "against": _against(each)} for name, each in verdicts.items()})
    elif transition:
        _print_verdict(transition, verdicts[transition])
    else:
        print_table(("TRANSITION", "WOULD BE", "BECAUSE"), (_summary(*each) for each in verdicts.items()))


class Step(NamedTuple):
    """What a command signs. Without a project, it changes what all projects share."""

    transition: str
    inputs: dict[str, Any]
    project: str = CLUSTER
    decided_on: str | None = None
    """The state hash that the user has seen. Without it, a change in the meantime does not matter."""
    idem_key: str | None = None


def signs(group: click.Group, key: str, **settings: Any) -> Callable[[Callable[..., Step]], click.Command]:
    """Make a command of ``group`` from a function that returns the step to sign.

    The function gets the connection and the arguments; it looks at the cluster and asks the user if it must. ``key``
    says whose key signs. The command shows the outcome, and ends as `swoosh propose`.
    """

    def define(step: Callable[..., Step]) -> click.Command:
        @key_option(key)
        @connected
        def command(connection: Connection, key: Key, **arguments: Any) -> None:
            wanted = step(connection, **arguments)
            on_stale = "refuse" if wanted.decided_on else "resubmit"
            report(connection, connection.ask(lambda each: submit(each, **wanted._asdict(), on_stale=on_stale), key))

        made = group.command(step.__name__, help=step.__doc__, **settings)(command)
        made.params[:0] = reversed(getattr(step, "__click_params__", []))
        return made

    return define


async def command(connection: Connection, key: Key, transition: str, inputs: dict[str, Any]) -> Outcome:
    """Propose a command, which changes what all projects share."""
    async with connection.client(key) as client:
        return await submit(client, transition, inputs=inputs, project=CLUSTER, on_stale="resubmit")


def report(
    connection: Connection,
    outcome: Outcome,
    *,
    again: str = "Before you repeat it, check whether it was applied; its key is",
) -> None:
    """Print an outcome, and exit with its code."""
    if connection.as_json:
        print_json(_document(outcome))
    elif isinstance(outcome, Accepted):
        rows = [
            (
                outcome.transition,
                "yes (before)" if outcome.duplicate else "yes",
                outcome.index,
                short(outcome.state_post_hash),
                outcome.idem_key,
            )
        ]
        print_table(("TRANSITION", "ACCEPTED", "INDEX", "STATE-HASH", "IDEM-KEY"), rows)
    elif isinstance(outcome, Refused):
        _print_refusal(outcome)
    else:
        say(f"unknown: {outcome.reason}")
        say(f"It may still be applied, once at most. {again} {outcome.idem_key}")
    code = 0 if isinstance(outcome, Accepted) else UNKNOWN_EXIT if _is_open(outcome) else 1
    if code:
        raise click.exceptions.Exit(code)


def _is_open(outcome: Outcome) -> bool:
    """Whether the outcome is open. Even if no node accepted it this time, an earlier attempt with the same key may
    succeed.
    """
    return isinstance(outcome, Unknown) or (isinstance(outcome, Refused) and outcome.code in CONDITIONS)


async def _check_named(client: Client, project: str, inputs: dict[str, Any]) -> None:
    """Check that a command names an existing project. Guards cannot: they see only their own."""
    if project == CLUSTER and "project" in inputs:
        with suppress(Rejected):  # a proposal needs no read token
            await state_of(client, str(inputs["project"]), "HLCLast")


async def _within_reach(client: Client, project: str) -> list[str]:
    """The transitions that are possible in the project's current phases."""
    chart, found = (await chart_in_force(client)).of(project), await client.state(project)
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


def _document(outcome: Outcome) -> dict[str, Any]:
    from msgspec import to_builtins

    found: dict[str, Any] = {"outcome": type(outcome).__name__.lower(), **to_builtins(outcome)}
    return found


def _summary(name: str, outcome: Outcome) -> tuple[str, str, str]:
    match outcome:
        case Accepted():
            return name, "accepted", ""
        case Refused():
            if outcome.code == Code.INPUTS_INVALID:
                return name, "needs inputs", outcome.reasons[0]
            lacking = [guard.name for guard in outcome.guard_outcomes if not guard.ok]
            near = " (one guard away)" if len(lacking) == 1 else ""
            by = f"{outcome.code} {', '.join(lacking)}".strip()
            return name, f"refused{near}", f"{by}: {outcome.reasons[0] if outcome.reasons else ''}"
        case Unknown():
            return name, "unknown", outcome.reason


def _print_verdict(name: str, outcome: Outcome) -> None:
    match outcome:
        case Accepted():
            say(f"{name} would be accepted; HEAD would become {outcome.state_post_hash}")
            _print_guards(outcome.guard_outcomes)
            rows = [(change.path, cell(change.before), cell(change.after)) for change in outcome.changes]
            print_table(("FIELD", "BEFORE", "AFTER"), rows)
            click.echo(f"propose against: {_against(outcome)}")
        case Refused():
            _print_guards(outcome.guard_outcomes)
            _print_refusal(outcome)
        case Unknown():
            say(f"unknown: {outcome.reason}")


def _against(outcome: Outcome) -> str | None:
    """The state hash that a proposal must name now."""
    match outcome:
        case Accepted():
            return outcome.state_pre_hash
        case Refused():
            return outcome.state_hash or None
        case Unknown():
            return None


def _print_guards(outcomes: Iterable[GuardOutcome]) -> None:
    rows = [(each.name, "ok" if each.ok else "REFUSED", "; ".join(each.reasons)) for each in outcomes]
    if rows:
        print_table(("GUARD", "VERDICT", "WHAT IT SAW"), rows)


def _print_refusal(refused: Refused) -> None:
    """Print the refusal, its reasons, and what to do next."""
    say(f"refused {refused.code}" + (f" by guard {refused.failing_guard}" if refused.failing_guard else ""))
    for reason in refused.reasons:
        say(f"  {reason}")
    if refused.help:
        say(f"Next: {refused.help}")
    if refused.state_hash:
        say(f"HEAD is {refused.state_hash}")
