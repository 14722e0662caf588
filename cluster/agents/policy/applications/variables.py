"""Reads the variables of ``--env``, and fills in a workspace's name and ports. No message here shows a value."""

import re
from collections.abc import Iterable, Mapping

from cluster.agents.policy.scrubbing import list_secret_values

WORKSPACE_NAME_VARIABLE = "SWOOSH_WORKSPACE"
PORTS_PER_WORKSPACE = 19
_NAME_PATTERN = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_PLACEHOLDER_PATTERN = re.compile(r"\{(\{[\w +-]*\})\}|\{([\w +-]+)\}")
"""Matches a placeholder in doubled or in single braces. Other braces, such as those of JSON, are ordinary text."""
_PLACEHOLDERS = f"{{workspace}}, {{port}}, or {{port+1}} to {{port+{PORTS_PER_WORKSPACE - 1}}}"


def parse_variable_templates(assignments: Iterable[str]) -> dict[str, str]:
    """Parse values of ``--env``. Raise ``ValueError`` for one that is malformed or has an unknown placeholder."""
    templates = {}
    for assignment in filter(None, assignments):
        name, has_value, value = assignment.partition("=")
        if not (has_value and _NAME_PATTERN.fullmatch(name)):
            raise ValueError("expected NAME=VALUE, such as 'DB_NAME={workspace}'")
        if name.startswith("SWOOSH_"):
            raise ValueError(f"{name}: SWOOSH sets the variables that begin with SWOOSH_; choose another name")
        if re.search(r"\$\{?SWOOSH_|\$\{(?:workspace|port)\b", value):
            raise ValueError(f"{name}: no shell expands this value, so write {_PLACEHOLDERS}, without a $")
        for found in _PLACEHOLDER_PATTERN.finditer(value):
            if found[2] and found[2] not in _build_placeholder_values("", 0):
                is_secret = any(found[0] in each for each in list_secret_values({name: value}))
                raise ValueError(
                    f"{name} has an unknown placeholder{'' if is_secret else f', {found[0]}'}; use {_PLACEHOLDERS}, "
                    "or double the braces to keep them"
                )
        templates[name] = value
    return templates


def fill_placeholders(templates: Mapping[str, str], workspace: str, port: int) -> dict[str, str]:
    """Return the variables for the workspace with this name and first port."""
    values = _build_placeholder_values(workspace, port)
    return {
        name: _PLACEHOLDER_PATTERN.sub(lambda found: found[1] or values.get(found[2], found[0]), template)
        for name, template in templates.items()
    }


def list_variables_with_workspace_name(templates: Mapping[str, str]) -> list[str]:
    """List the variables whose value contains the workspace's name, as that of its own database does."""
    return [name for name, value in templates.items() if ("", "workspace") in _PLACEHOLDER_PATTERN.findall(value)]


def _build_placeholder_values(workspace: str, port: int) -> dict[str, str]:
    ports = {f"port+{offset}": str(port + offset) for offset in range(PORTS_PER_WORKSPACE)}
    return {"workspace": workspace, "port": str(port), **ports}
