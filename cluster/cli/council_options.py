"""The options with which `swoosh up` gets a council, and how their files are read."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.cli.options import EXISTING_FILE, CommandFunction, read_user_file

if TYPE_CHECKING:
    from cluster.agents.councils.roles import Roles
    from cluster.agents.policy.plans.goals import NewGoal

DEFAULT_BRIEF = "BRIEF.md"


def _parse_role_agents(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> dict[str, str]:
    pairs = [value.partition("=") for value in values]
    if wrong := [role for role, equals, _ in pairs if not (role and equals)]:
        raise click.BadParameter(f"expected ROLE=AGENT, such as tester=codex, and not {wrong[0] or '='}")
    return {role: agent for role, _, agent in pairs}


def council_options(command: CommandFunction) -> CommandFunction:
    """Add --council, --brief, --roles and --role."""
    council = click.option(
        "--council/--no-council",
        default=None,
        help=f"Let a council of agents with roles do the work, in cycles. Its brief is {DEFAULT_BRIEF} unless you name "
        "other work. It is remembered. See docs/councils.md.",
    )
    brief = click.option(
        "--brief",
        type=EXISTING_FILE,
        help="The design brief for the council, in plain words or as a checklist. Implies --council.",
    )
    roles = click.option(
        "--roles",
        "role_file",
        type=EXISTING_FILE,
        help="A YAML file with the council's roles. Implies --council. Default: architect, developer and tester.",
    )
    role_agents = click.option(
        "--role",
        "role_agents",
        multiple=True,
        metavar="ROLE=AGENT",
        callback=_parse_role_agents,
        help="Another agent than that of --agent for one role, such as tester=codex. With nothing after the =, the "
        "role is left to `swoosh agent`. May be repeated.",
    )
    return council(brief(roles(role_agents(command))))


def read_brief_file(path: Path, *, auto_accept: bool) -> NewGoal | Path:
    """Return the goal that a brief states, or its path if it has a checklist, which is then followed as a plan.

    Raises:
        ValueError: the brief is empty or invalid, or contains a secret.
    """
    from cluster.agents.councils.briefs import read_brief
    from cluster.agents.policy.plans.goals import NewGoal
    from cluster.cli import acting

    text = read_user_file(path)
    if isinstance(read_brief(text, str(path)), NewGoal):
        return acting.build_redacted_goal(text, auto_accept=auto_accept)
    return path


def read_role_file(path: Path) -> Roles:
    """Read a role file. If it marks no role as ``core``, all are required.

    Raises:
        ValueError: the file has mistakes. The message names each.
    """
    from cluster.agents.councils.roles import Roles
    from cluster.agents.policy.plans.goals import has_secret, normalize_board_text
    from cluster.providers.role_profiles import owner_first, parse_profiles
    from swoosh.errors import Malformed
    from swoosh.state import CouncilRoleDescription

    text = read_user_file(path)
    try:
        profiles = owner_first(parse_profiles(text.encode()).values())
    except Malformed as error:
        raise ValueError(f"{path}: {error.reason}. See docs/councils.md#describe-the-roles") from None
    if has_secret(text):
        raise ValueError(f"{path} seems to contain a secret, and the log would keep it for good; remove it")
    has_core = any(each.core for each in profiles)
    required, optional = list[CouncilRoleDescription](), list[CouncilRoleDescription]()
    for each in profiles:
        name, description = normalize_board_text(each.display_name), normalize_board_text(each.description)
        role = CouncilRoleDescription(each.role_name, name, description, each.capabilities)
        (required if each.core or each.default_brief_owner or not has_core else optional).append(role)
    return Roles(tuple(required), tuple(optional))
