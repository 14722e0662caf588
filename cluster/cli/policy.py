"""``swoosh policy`` and ``swoosh scan``: show a policy's rules, and scan files with it. Neither needs a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from cluster import config
from cluster.cli.connection import Connection, connected
from cluster.cli.errors import UNKNOWN_EXIT, in_one_line
from cluster.cli.messages import fail, need, say
from cluster.cli.options import FILE
from cluster.cli.output import output_option, show
from cluster.cli.project_options import key_option
from cluster.shhh import report, tree
from cluster.shhh.policy import BUILT_IN, Policy
from cluster.shhh.scanner import Finding, Scanner
from swoosh.client import Key
from swoosh.client.answers import FactAccepted, Unknown
from swoosh.hashing import normalise

UNREAD_EXIT = 66  # EX_NOINPUT of sysexits(3)
VALID_MS = 24 * 3_600_000


@click.group()
def policy() -> None:
    """Show the policy: which values, such as secrets, requests may not contain."""


@policy.command("show", epilog="Example: swoosh policy show policy.toml")
@click.argument("path", type=FILE, required=False)
@output_option
def show_policy(path: Path | None, output: str) -> None:
    """Show the rules of a policy, and the verdict for each.

    Without PATH, it shows the built-in policy. A file is checked as a node would check it.
    """
    found = load(path)
    rows = [(rule.name, rule.severity, ", ".join(rule.tags), found.verdicts[rule.name]) for rule in found.rules]
    rules = [
        {"rule": rule.name, "severity": rule.severity, "tags": rule.tags, "verdict": found.verdicts[rule.name]}
        for rule in found.rules
    ]
    document = {"version": found.version, "hash": found.hash, "rules": rules}
    show(output, document, ("RULE", "SEVERITY", "TAGS", "VERDICT"), rows, f"version {found.version}, {found.hash}")


@click.command(epilog="Example: swoosh scan README.md")
@click.argument("path", type=click.Path(exists=True, path_type=Path))
@click.option("--policy", "policy_path", type=FILE, help="A policy file. Default: the built-in policy.")
@click.option(
    "--report",
    "content",
    help="Report the most severe finding to the cluster, as a fact about the content with this hash.",
)
@key_option("With --report: a key of role provider:finding", required=False)
@connected
def scan(connection: Connection, path: Path, policy_path: Path | None, content: str | None, key: Key | None) -> None:
    """Search a file, or all files in a directory, for content that policy forbids.

    Exit 0 if nothing was found that would quarantine a project, 1 if something was, and 66 if there is no file or one
    could not be read.
    """
    if content is not None and key is None:
        raise click.UsageError("--report needs --key")
    with in_one_line():
        content = None if content is None else normalise(content, "--report")
    found = load(policy_path)
    try:
        files = tuple(tree.files(path))
        need(files, f"{path} holds no file", UNREAD_EXIT)
        findings = tuple(tree.scan(Scanner(found), path))
    except tree.Unread as error:
        fail(str(error), UNREAD_EXIT)
    grave = report.quarantining(findings)
    if content is not None and key is not None:
        _report(connection, key, content, report.fact(findings, found))
    rows = [(each.location, each.rule, each.severity, each.verdict, each.value_hash) for each in findings]
    connection.show(_document(found, findings), ("LOCATION", "RULE", "SEVERITY", "VERDICT", "VALUE-HASH"), rows)
    say(f"{len(findings)} findings in {len(files)} files")
    if grave:
        raise click.exceptions.Exit(1)


def _document(policy: Policy, findings: tuple[Finding, ...]) -> dict[str, Any]:
    """The findings, and the inputs for INGESTION_REJECTED that follow from them."""
    grave = report.quarantining(findings)
    return {
        "policy_version": policy.version,
        "policy_hash": policy.hash,
        "findings": [each._asdict() for each in findings],
        "rejection": report.breach(grave, policy, "the content") if grave else None,
    }


def _report(connection: Connection, key: Key, content: str, body: dict[str, Any] | None) -> None:
    if body is None:
        say("nothing was found, so there is no fact to report")
        return

    answer = connection.ask(lambda client: client.fact("finding", content, body, valid_ms=VALID_MS), key)
    if isinstance(answer, Unknown):
        fail(f"the finding may or may not be recorded; report it again: {answer.reason}", UNKNOWN_EXIT)
    if not isinstance(answer, FactAccepted):
        fail(f"the finding was not recorded: {answer}")
    say(f"recorded as {answer.digest}")


def load(path: Path | None) -> Policy:
    """Load a policy file, or the built-in policy without one. Ends the command if the file is not valid."""
    try:
        return BUILT_IN if path is None else config.policy(path)
    except config.Misconfigured as error:
        fail(str(error))
