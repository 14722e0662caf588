"""Refuses to create a project that belongs to another cluster.

A proxy in front of several clusters assigns the projects to them.

The proxy (deploy/haproxy/clusters.cfg) routes by path, but only a node can tell which project a request's body creates.
So the proxy sends its map of projects in a header, such as `X-Swoosh-Projects: +/ -/acme-`. The longest rule that is a
prefix of `/PROJECT/` decides: `+` means this cluster, and `-` or no match means a different cluster. The header can
only forbid a creation, so its sender need not be trusted.
"""

from collections.abc import Mapping
from typing import Any

from swoosh.machine import Machine
from swoosh.outcome import Code, Refused
from swoosh.proposal import DEFAULT_PROJECT

PROJECT_MAP_HEADER = "X-Swoosh-Projects"


def find_wrong_cluster_refusal(machine: Machine, headers: Mapping[str, str], document: Any) -> Refused | None:
    """Return a refusal if an admitted proposal or batch would create a project in the wrong cluster."""
    rules = headers.get(PROJECT_MAP_HEADER)
    if rules is None:
        return None
    for proposal in document.get("proposals", [document]):
        row = machine.chart.project.find_transition(proposal.get("transition", ""))
        project = proposal.get("project", DEFAULT_PROJECT)
        if (
            row is not None
            and row.creates
            and not machine.has_project(project)
            and not _belongs_to_this_cluster(project, rules)
        ):
            reason = (
                f"the project {project} cannot be created at this endpoint, which may lead to another cluster than its "
                f"own; send the request to the endpoint that ends in /{project}"
            )
            return Refused(Code.MALFORMED, (reason,), project, row.name)
    return None


def _belongs_to_this_cluster(project: str, rules: str) -> bool:
    matching = (rule for rule in rules.split() if f"/{project}/".startswith(rule[1:]))
    return max(matching, key=len, default="-").startswith("+")
