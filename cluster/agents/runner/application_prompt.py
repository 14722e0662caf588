"""Tells an agent how the project's application can run in its workspace. It never names a variable's value."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.agents.interfaces import ApplicationEnvironment
from cluster.agents.policy.text import format_as_quotation, format_name_list


def format_database_paragraphs(application: ApplicationEnvironment) -> Iterator[str]:
    """Yield the paragraphs about the workspace's own variables, and about the databases that it shares."""
    if application.variables:
        yield (
            f"The user has set these variables for this folder: {format_name_list([*application.variables])}. "
            "Do not override them, and write none of their values into the project's files."
        )
    if application.shared_databases:
        yield (
            "The user and other agents use the following databases too. Do not migrate, reset or fill them yourself. A "
            "test may fail only because somebody else uses one, so repeat it before you trust a failure.\n"
            + format_as_quotation("\n".join(map(str, application.shared_databases)))
        )
