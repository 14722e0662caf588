"""Implements ``swoosh quarantine``, which shows why a project is quarantined, and ends the quarantine.

By releasing a project, a person states that they have checked every policy finding. So the command shows the findings,
asks for confirmation, and names in its proposal exactly those findings and the state that they came from. If a finding
was added in the meantime, the release is refused.
"""

from pathlib import Path
from typing import Any

import click

from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.formatting import shorten_hash
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, yes_option
from cluster.cli.common.output import print_json, print_table
from cluster.cli.common.project_options import project_option
from cluster.cli.common.queries import fetch_state_or_exit, iter_project_rows
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.projects.propose import ProposalToSign, register_proposal_command
from swoosh.client import Client
from swoosh.guards import is_blocking_severity

FINDING_COLUMNS = ("RULE", "LOCATION", "VALUE-HASH", "SENT-BY")


@click.group()
def quarantine() -> None:
    """Show or release projects that were halted for violating the policy."""


@quarantine.command(epilog="Example: swoosh quarantine show --project atlas")
@click.option("--project", help="Show only this project. Default: every quarantined project.")
@add_connection_options
def show(connection: CommandConnection, project: str | None) -> None:
    """Show why projects are quarantined."""

    async def ask(client: Client) -> tuple[int, dict[str, Any]]:
        rows = [] if project else [row async for row in iter_project_rows(client)]
        names = [project] if project else [row["project"] for row in rows if row["quarantined"]]
        return len(rows), {
            name: (await fetch_state_or_exit(client, name, "Policy")).projection["Policy"] for name in names
        }

    count, found = connection.run_with_client(ask)
    if connection.is_json_output:
        print_json(found)
        return
    for name, region in found.items():
        _print_findings(name, region)
    if not found:
        click.echo(f"none of {count} projects is quarantined")


@register_proposal_command(
    quarantine,
    "A person's policy key",
    epilog="Example: swoosh quarantine release --project atlas --reason 'a test key' --key policy.pem",
)
@project_option
@click.option("--reason", required=True, help="Why the project may continue; this is recorded.")
@yes_option
def release(connection: CommandConnection, project: str, reason: str, yes: bool) -> ProposalToSign:
    """Lift a project's quarantine, so that it continues.

    This confirms that you have checked every finding that it shows. Exit codes as for `swoosh propose`.
    """
    held = connection.run_with_client(lambda client: fetch_state_or_exit(client, project, "Policy"))
    region = held.projection["Policy"]
    if region["Phase"] != "QUARANTINED":
        exit_with_error(f"{project} is not quarantined")
    _print_findings(project, region)
    if not yes:
        print_message("If a secret was exposed, replace it first: releasing the project does not make it safe again.")
        confirm_or_abort("Have you checked all of these, and may the project continue?")
    named = [{"rule": each["Rule"], "location": each["Location"]} for each in region["Findings"]]
    inputs: dict[str, Any] = {"reason": reason, "findings": named}
    if further := region.get("FurtherFindings"):
        inputs["further"] = len(further)
    return ProposalToSign("POLICY_QUARANTINE_RELEASED", inputs, project, held.state_hash)


@register_proposal_command(
    quarantine,
    "A person's policy key",
    epilog="Example: swoosh quarantine reassess --project atlas --policy policy.toml --key policy.pem",
)
@project_option
@click.option(
    "--policy",
    "path",
    required=True,
    type=EXISTING_FILE,
    help="The policy file by which recorded findings are judged again.",
)
@click.option("--address", help="An address to record, at which others can read the policy. Default: its hash.")
def reassess(connection: CommandConnection, project: str, path: Path, address: str | None) -> ProposalToSign:
    """Judge the recorded findings by another policy.

    Findings that the new policy permits no longer keep the project in quarantine. If the new policy lacks the rule
    behind a finding, such as a rule of another scanner, that finding stays until you release it.
    """
    from cluster.cli.projects.policy import load_policy_or_exit

    policy = load_policy_or_exit(path)
    held = connection.run_with_client(lambda client: fetch_state_or_exit(client, project, "Policy"))
    recorded = _list_findings(held.projection["Policy"])
    unknown = {each["Rule"] for each in recorded if is_blocking_severity(each["Severity"])} - policy.verdicts.keys()
    forbidden = [*policy.quarantining_rules, *sorted(unknown)]
    if remaining := sorted({each["Rule"] for each in recorded}.intersection(forbidden)):
        print_message(
            f"{project} stays quarantined: this policy does not permit {', '.join(remaining)}. "
            "Check those findings, and then run `swoosh quarantine release`."
        )
    inputs = {"policy_version": policy.version, "policy": address or policy.hash, "quarantines": forbidden}
    return ProposalToSign("POLICY_UPDATED", inputs, project, held.state_hash)


def _list_findings(region: dict[str, Any]) -> list[dict[str, str]]:
    return [*region["Findings"], *region.get("FurtherFindings", ())]


def _print_findings(project: str, region: dict[str, Any]) -> None:
    rows = [
        (each["Rule"], each["Location"], shorten_hash(each["ValueHash"]), each["Principal"])
        for each in _list_findings(region)
    ]
    title = f"{project} {region['Phase']}: {region['Rationale'] or '-'} (policy {region['PolicyVersion'] or '-'})"
    print_table(FINDING_COLUMNS, rows, title=title)
