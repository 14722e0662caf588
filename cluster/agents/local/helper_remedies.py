"""Says what a person does about a problem of `swoosh helper`, with a command that works as printed.

A deployed helper has only copies of its token and credentials, so the command depends on what has started it.
"""

import os
import re
import shlex
import socket
from collections.abc import Sequence
from pathlib import Path

from swoosh.status.problems import Remedy
from swoosh.status.wait_reasons import format_propose_command

STARTED_BY_VARIABLE = "SWOOSH_HELPER_STARTED_BY"
_PRIVATE_WORD_PATTERN = re.compile(r"^--(?:env|teardown)\b|://[^/]*@")
"""Matches what may bring a password into a command line."""


PLAIN_REMEDY = Remedy("Correct that where the helper runs, and start it again unless it runs.")


def choose_restart_remedy(arguments: Sequence[str]) -> Remedy:
    """Say how corrected files and options reach this process, a helper with these ``arguments``."""
    variables = os.environ
    on_machine = f"Correct that on {socket.gethostname()}"
    match variables.get(STARTED_BY_VARIABLE):
        case "apply":
            return Remedy(
                "If you correct helper/ or the settings in the cluster's directory, apply them there.", "./apply"
            )
        case "systemd":
            return Remedy(f"{on_machine}, and restart the helper there.", "sudo systemctl restart swoosh-helper")
        case _:
            kept = [
                f"{name}={variables[name]}" for name in ("SWOOSH_ENDPOINTS", "SWOOSH_CLUSTER_ID") if variables.get(name)
            ]
            words = [*(["env", *kept] if kept else []), "swoosh", *arguments]
            if any(map(_PRIVATE_WORD_PATTERN.search, words)):
                return PLAIN_REMEDY
            advice = f"{on_machine}. A running helper tries again by itself; otherwise start it there."
            return Remedy(advice, f"cd {shlex.quote(str(Path.cwd()))} && {shlex.join(words)}")


def build_base_branch_remedy(project: str, default_branch: str) -> Remedy:
    """Say how a project leaves a base branch that is gone."""
    return Remedy(
        f"Push that branch, or use an operator's key to make {default_branch} the base.",
        format_propose_command("TASKS_CONFIGURED", project, {"base": default_branch}),
    )
