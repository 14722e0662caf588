"""Implements ``swoosh audit``, which verifies the receipts of merges and changes in any clone.

It needs no cluster and no network.
"""

import json
import re
from pathlib import Path

import click
import msgspec

from cluster.agents.receipts import audit as audits
from cluster.agents.receipts.comparing import read_repository_facts
from cluster.agents.receipts.history import list_default_revisions, read_audited_history
from cluster.agents.receipts.text import format_audit_report
from cluster.agents.receipts.trust import Trust, parse_trusted_keys
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.output import output_option
from cluster.common.text import format_name_list, to_one_line
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import find_repository_home, read_trusted_keys

CANNOT_AUDIT_EXIT_CODE = 2


@click.command(epilog="Example: swoosh audit origin/main..HEAD --strict")
@click.argument("revision", required=False)
@click.option(
    "--trust",
    "keys",
    metavar="KEY",
    multiple=True,
    envvar="SWOOSH_TRUST",
    help="Trust this public key as an admin's. Write KEY=ROLE for a key with another role; repeatable. SWOOSH_TRUST "
    "may list them too. Default: the keys in the git setting swoosh.trust, and your own key if `swoosh up` has run in "
    "this repository.",
)
@click.option("--agent", metavar="NAME", help="List only what this agent, or key, wrote or approved.")
@click.option(
    "--strict",
    is_flag=True,
    help="Also fail on commits without a receipt, except clean merges, and on an incomplete history.",
)
@click.option(
    "--approvals",
    type=click.IntRange(min=0),
    default=0,
    help="Also fail on a merge with fewer signed approvals than this. Approvals by its authors do not count.",
)
@output_option
def audit(
    revision: str | None, keys: tuple[str, ...], agent: str | None, strict: bool, approvals: int, output: str
) -> None:
    """Verify who wrote, approved and checked the work in a history.

    It works offline, in any clone. REVISION is a branch, a commit or a range A..B; the default is HEAD and
    swoosh/merged. The exit code is 1 if anything fails, and 2 if nothing could be audited. See
    docs/review.md#audit-the-history.
    """

    async def read() -> tuple[Trust, list[str], audits.AuditResult]:
        home = await find_repository_home(Path.cwd())
        trust = parse_trusted_keys(keys or await read_trusted_keys(home))
        revisions = [revision] if revision else await list_default_revisions(home.top)
        history = await read_audited_history(home.top, revisions)
        comparison = await read_repository_facts(home.top, history, all_merges=strict)
        return (
            trust,
            revisions,
            audits.audit_history(history, trust, audits.AuditRequirements(strict, approvals), comparison),
        )

    try:
        trust, revisions, found = run_async_command(read())
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(str(error), CANNOT_AUDIT_EXIT_CODE)
    if agent:
        found = audits.filter_audit_by_agent(found, agent)
    if output == "json":
        trusted = {key: roles and sorted(roles) for key, roles in trust.items()}
        _print_ascii_json({"revisions": revisions, "trusted": trusted, **msgspec.structs.asdict(found)})
    else:
        whose = f"the work of {agent} in " if agent else ""
        click.echo(
            to_one_line(
                f"Audit of {whose}{', '.join(revisions)}, trusting {format_name_list(list(trust), 3) or 'no key'}"
            )
        )
        click.echo("\n".join(["", *format_audit_report(found, all_others=bool(agent))]))
    if not found.ok:
        raise click.exceptions.Exit(1)


def _print_ascii_json(document: object) -> None:
    """Print JSON in ASCII, because commits may contain control characters that JSON allows and a terminal would
    interpret.
    """
    text = msgspec.json.format(msgspec.json.encode(document), indent=2).decode()
    click.echo(re.sub(r"[^\n -~]+", lambda found: json.dumps(found[0])[1:-1], text))
