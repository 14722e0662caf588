"""Defines the options that give `swoosh up` a council, and reads the design brief and the role file that these
options name.
"""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.cli.common.options import EXISTING_FILE, CommandFunction, read_user_file

if TYPE_CHECKING:
    from cluster.agents.councils.roles import CouncilRoleSet

DEFAULT_BRIEF_FILE_NAME = "BRIEF.md"


def _parse_role_agents(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> dict[str, str]:
    pairs = [value.partition("=") for value in values]
    if wrong := [role for role, equals, _ in pairs if not (role and equals)]:
        raise click.BadParameter(f"expected ROLE=AGENT, such as tester=codex, and not {wrong[0] or '='}")
    return {role: agent for role, _, agent in pairs}


def _take_only_brief(_context: click.Context, _option: click.Parameter, paths: tuple[Path, ...]) -> Path | None:
    if len(set(paths)) > 1:
        raise click.BadParameter("a council follows one file; join them, or add one with `swoosh plan --from FILE`")
    return paths[0] if paths else None


def add_council_options(command: CommandFunction) -> CommandFunction:
    """Add the options --council, --brief, --roles and --role to ``command``."""
    council = click.option(
        "--council/--no-council",
        default=None,
        help=f"Let a council of agents with roles do the work, in cycles. Its brief is {DEFAULT_BRIEF_FILE_NAME} "
        "unless you name "
        "other work. It is remembered. See docs/councils.md.",
    )
    brief = click.option(
        "--brief",
        type=EXISTING_FILE,
        multiple=True,
        callback=_take_only_brief,
        help="The design brief for the council, in plain words or as a checklist. The council follows later edits to "
        "the file. Implies --council.",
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
        help="Use a different coding agent for one role, such as tester=codex. With nothing after the =, the role "
        "stays free for a separate `swoosh agent`. May be repeated.",
    )
    return council(brief(roles(role_agents(command))))


def does_brief_list_tasks(path: Path) -> bool:
    """Return whether the design brief at ``path`` is a list of tasks. Raise ValueError if it is empty or invalid."""
    from cluster.agents.councils.briefs import parse_design_brief
    from cluster.agents.policy.plans.model import Plan

    return isinstance(parse_design_brief(read_user_file(path), str(path)), Plan)


def describe_brief_reading(path: Path) -> str:
    """Say how the design brief at ``path`` is read."""
    from cluster.agents.councils.briefs import describe_reading

    return describe_reading(read_user_file(path), path.name)


def read_role_file(path: Path) -> CouncilRoleSet:
    """Read a council's roles from the YAML file ``path``.

    If the file marks no role as ``core``, all roles are required.

    Raises:
        ValueError: The file has mistakes, which the message lists.
    """
    from cluster.agents.councils.roles import CouncilRoleSet
    from cluster.agents.policy.plans.goals import contains_secret, normalize_board_text
    from cluster.providers.role_profiles import parse_role_profiles, sort_brief_owner_first
    from swoosh.errors import Malformed
    from swoosh.state import CouncilRoleDescription

    text = read_user_file(path)
    try:
        profiles = sort_brief_owner_first(parse_role_profiles(text.encode()).values())
    except Malformed as error:
        raise ValueError(f"{path}: {error.reason}. See docs/councils.md#describe-the-roles") from None
    if contains_secret(text):
        raise ValueError(f"{path} seems to contain a secret, and the log would keep it for good; remove it")
    has_core = any(each.core for each in profiles)
    required = list[CouncilRoleDescription]()
    optional = list[CouncilRoleDescription]()
    for each in profiles:
        name = normalize_board_text(each.display_name)
        description = normalize_board_text(each.description)
        role = CouncilRoleDescription(each.role_name, name, description, each.capabilities)
        (required if each.core or each.default_brief_owner or not has_core else optional).append(role)
    return CouncilRoleSet(tuple(required), tuple(optional))
