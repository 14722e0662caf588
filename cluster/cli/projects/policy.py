"""Implements ``swoosh policy``, which shows the rules of a secret policy, and ``swoosh scan``, which scans files for
secrets with such a policy.

Neither command needs a cluster.
"""

from pathlib import Path
from typing import Any

import click

from cluster import config
from cluster.cli.common.connection import CommandConnection, add_connection_options, is_option_or_cluster_given
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE, exit_on_storage_error, run_async_command
from cluster.cli.common.known_clusters import get_selected_cluster
from cluster.cli.common.messages import exit_if_nothing_to_check, exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE
from cluster.cli.common.output import output_option, print_result
from cluster.cli.common.project_options import create_key_option
from cluster.common.text import format_count_with_noun
from cluster.shhh import report, tree
from cluster.shhh.policy import BUILT_IN, SecretPolicy
from cluster.shhh.process_scanner import PROCESS_SCANNER
from cluster.shhh.scanner import Scanner, SecretFinding
from swoosh.client import ClientError, Key
from swoosh.client.answers import FactAccepted, Unknown
from swoosh.hashing import normalise

NO_INPUT_EXIT_CODE = 66  # EX_NOINPUT of sysexits(3)
FINDING_VALIDITY_MS = 24 * 3_600_000


@click.group()
def policy() -> None:
    """Show the policy: which values, such as secrets, requests may not contain."""


@policy.command("show", epilog="Example: swoosh policy show policy.toml")
@click.argument("path", type=EXISTING_FILE, required=False)
@output_option
def show_policy(path: Path | None, output: str) -> None:
    """Show the rules of a policy, and the verdict for each.

    Without PATH, it shows the built-in policy. A file is checked as a node would check it.

    For each rule, the first entry of [[verdicts]] that matches its name, tag or severity applies. A pattern matches
    only at the start of a token, and each repetition in it, such as {20,40}, takes as many characters as it can.
    """
    found = load_policy_or_exit(path)
    rows = [(rule.name, rule.severity, ", ".join(rule.tags), found.verdicts[rule.name]) for rule in found.rules]
    rules = [
        {"rule": rule.name, "severity": rule.severity, "tags": rule.tags, "verdict": found.verdicts[rule.name]}
        for rule in found.rules
    ]
    document = {"version": found.version, "hash": found.hash, "rules": rules}
    print_result(
        output, document, ("RULE", "SEVERITY", "TAGS", "VERDICT"), rows, f"version {found.version}, {found.hash}"
    )


@click.command(epilog="Example: swoosh scan README.md")
@click.argument("path", type=click.Path(exists=True, path_type=Path))
@click.option(
    "--policy",
    "policy_path",
    type=EXISTING_FILE,
    help="A policy file. Default: your cluster's policy, or the built-in policy if you have no cluster.",
)
@click.option(
    "--report",
    "content",
    help="Report the most severe finding to the cluster, as a fact about the content with this hash.",
)
@create_key_option("With --report: a key of role provider:finding", required=False)
@add_connection_options
def scan(
    connection: CommandConnection, path: Path, policy_path: Path | None, content: str | None, key: Key | None
) -> None:
    """Search a file, or all files in a directory, for content that policy forbids.

    Exit 0 if nothing was found that would quarantine a project, 1 if something was, and 66 if no file was found or a
    file could not be read.
    """
    if content is not None and key is None:
        raise click.UsageError("--report needs --key")
    with exit_on_storage_error():
        content = None if content is None else normalise(content, "--report")
    has_cluster = is_option_or_cluster_given("endpoints") or get_selected_cluster(click.get_current_context()).endpoints
    if policy_path is None and (content or has_cluster):
        found = fetch_policy_or_use_built_in(connection, may_start=True)
    else:
        found = load_policy_or_exit(policy_path)
    try:
        files = tuple(tree.iter_files_to_scan(path))
        exit_if_nothing_to_check(files, f"{path} holds no file", NO_INPUT_EXIT_CODE)
        findings = tuple(tree.scan(Scanner(found), path))
    except tree.FileNotScannedError as error:
        exit_with_error(str(error), NO_INPUT_EXIT_CODE)
    grave = report.select_quarantining_findings(findings)
    if content is not None and key is not None:
        _send_finding_to_cluster(connection, key, content, report.fact(findings, found))
    rows = [(each.location, each.rule, each.severity, each.verdict, each.value_hash) for each in findings]
    connection.show(
        _build_scan_json_output(found, findings), ("LOCATION", "RULE", "SEVERITY", "VERDICT", "VALUE-HASH"), rows
    )
    print_message(f"{format_count_with_noun(len(findings), 'finding')} in {format_count_with_noun(len(files), 'file')}")
    if grave:
        raise click.exceptions.Exit(1)


def _build_scan_json_output(policy: SecretPolicy, findings: tuple[SecretFinding, ...]) -> dict[str, Any]:
    """Build the JSON output of ``swoosh scan``.

    It lists the ``findings``, and has the inputs for the transition INGESTION_REJECTED if any finding would quarantine
    a project.
    """
    grave = report.select_quarantining_findings(findings)
    return {
        "policy_version": policy.version,
        "policy_hash": policy.hash,
        "findings": [each._asdict() for each in findings],
        "rejection": report.breach(grave, policy, "the content") if grave else None,
    }


def _send_finding_to_cluster(
    connection: CommandConnection, key: Key, content: str, body: dict[str, Any] | None
) -> None:
    if body is None:
        print_message("nothing was found, so there is no fact to report")
        return

    answer = connection.run_with_client(
        lambda client: client.fact("finding", content, body, valid_ms=FINDING_VALIDITY_MS), key
    )
    if isinstance(answer, Unknown):
        exit_with_error(
            f"the finding may or may not be recorded; report it again: {answer.reason}", UNKNOWN_OUTCOME_EXIT_CODE
        )
    if not isinstance(answer, FactAccepted):
        exit_with_error(f"the finding was not recorded: {answer}")
    print_message(f"recorded as {answer.digest}")


def fetch_policy_or_use_built_in(connection: CommandConnection, *, may_start: bool = False) -> SecretPolicy:
    """Fetch the cluster's policy. If that fails, tell the user, and return the built-in policy.

    With ``may_start``, start the repository's own nodes if they are stopped.
    """

    async def fetch() -> SecretPolicy:
        async with connection.create_client(may_start=may_start) as client:
            try:
                await PROCESS_SCANNER.adopt_cluster_policy(client)
            except ClientError as error:
                print_message(f"Only the built-in policy applies; name the cluster's with --policy. Cause: {error}")
        return PROCESS_SCANNER.scanner.policy

    return run_async_command(fetch())


def load_policy_or_exit(path: Path | None) -> SecretPolicy:
    """Load a policy file, or the built-in policy if there is no path. End the command if the file is not valid."""
    try:
        return BUILT_IN if path is None else config.policy(path)
    except config.Misconfigured as error:
        exit_with_error(str(error))
