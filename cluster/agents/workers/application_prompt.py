"""Tells an agent how the project's application can run in its workspace. No prompt has a variable's value."""

import shlex
from collections.abc import Iterator

from cluster.agents.interfaces import ApplicationEnvironment, ShellAccess
from cluster.common.text import format_as_quotation, format_name_list


def format_port_paragraph(application: ApplicationEnvironment, shell: ShellAccess) -> Iterator[str]:
    """Yield the paragraph that tells an agent how to start a server and call it, if it may do so."""
    if not (ports := application.ports) or shell in (ShellAccess.NONE, ShellAccess.CHECK):
        return
    paragraph = (
        f"If you start a server, use port {ports[0]}, and for further ones those up to {ports[-1]}. Servers on other "
        f"ports are not yours. Pass the number as an option or as `PORT={ports[0]} COMMAND`, run the server in the "
        f"background, and call it as in `curl -si http://127.0.0.1:{ports[0]}/`. Whatever still runs when you finish "
        "is stopped, so first wait for any result that you need."
    )
    if shell is ShellAccess.TOOLS:
        paragraph += (
            " Use your tool's option for the background, and write values out: `&`, `$NAME` and `$(…)` may be refused."
            " So may `PORT=` with another number. If the tests open the port too, run them before you start a server."
        )
    yield paragraph


def format_variables_script(application: ApplicationEnvironment) -> str:
    """Return a shell script that sets the workspace's variables, for an agent that SWOOSH has not started."""
    return "".join(f"export {name}={shlex.quote(value)}\n" for name, value in application.variables.items())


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
