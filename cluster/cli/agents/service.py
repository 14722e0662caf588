"""Implements the option ``--service`` of `swoosh up`, and the removal of that service by `swoosh stop`."""

import shlex
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import click

from cluster.agents.local import service
from cluster.agents.local.service import ServiceSettings, SystemdUnit
from cluster.agents.policy.rules import NOTIFY_URLS_VARIABLE
from cluster.cli.common.messages import print_message
from cluster.local_cluster.background import raise_if_called_by_agent
from cluster.local_cluster.copies import find_original_repository
from cluster.local_cluster.files import get_service_settings_path, get_up_log_path
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import release_stop_signals

if TYPE_CHECKING:
    from cluster.agents.local.up_options import UpOptions


async def install_service(request: UpOptions, prepare: Callable[[], Awaitable[bool]]) -> None:
    """Let ``prepare`` ask its questions and make its trial run, and start the service if it returns True.

    An earlier service is stopped meanwhile, and goes on unchanged unless that succeeds.
    """
    home = await find_repository_home(request.repository)
    raise_if_called_by_agent(home, "up")
    unit = SystemdUnit(home, service.derive_unit_name(home), SystemClock())
    stored = service.load_service_settings(home)
    earlier = _find_own_unit(home, stored)
    if service.has_systemd():
        await unit.require_start_at_boot()
    elif stored and home.is_swoosh_up_running:
        raise OSError(
            f"`swoosh up` is running already for {home.top}, and this machine has no systemd to restart it. Stop it "
            "with your supervisor, type this command again, and then let your supervisor start it. Do not use "
            "`swoosh stop` for that, because it deletes the service's stored options and variables"
        )
    service.disconnect_ssh_agent()
    is_prepared = False
    try:
        if earlier:
            print_message("Stopping the service, to start it with these options. Its agents save their work first.")
            await earlier.stop()
        is_prepared = await prepare()
    finally:
        if earlier and not is_prepared:
            await earlier.start()
            print_message("The service goes on with its earlier options.")
    if not is_prepared:
        raise click.Abort
    if earlier and earlier.name != unit.name:  # the folder was moved
        await earlier.remove()
    notify = {NOTIFY_URLS_VARIABLE: " ".join(request.notify)} if request.notify else {}
    settings = service.save_service_settings(home, request.list_options_for_restart(), notify)
    if stored and (dropped := stored.list_dropped_options(settings.options, request.notify)):
        print_message(f"The service no longer has these options: {', '.join(dropped)}")
    if stored and (dropped := stored.list_dropped_variables(settings)):
        print_message(f"These are not set in this terminal, so the service no longer has them: {', '.join(dropped)}")
    if request.brief and request.auto_accept:
        print_message("The service does not keep --yes, so the plans for later edits of the brief wait for you.")
    if not service.has_systemd():
        print_message(
            "This machine has no systemd, so nothing runs yet. Let your supervisor keep this command running:"
        )
        click.echo(shlex.join(service.build_service_command(home)))
        return
    release_stop_signals()  # the trial run has caught them, and the unit may never start
    await unit.install_and_start()
    print_message(f"It runs as {unit.name} with this terminal's variables, also after a logout or a reboot.")
    print_message(f"Log:          {get_up_log_path(home)}")
    print_message(f"Remove it:    swoosh stop {shlex.quote(str(home.top))}")


async def remove_service(home: RepositoryHome) -> bool:
    """Stop and remove the repository's service. Return whether it had one."""
    if (settings := service.load_service_settings(home)) is None:
        return False
    if unit := _find_own_unit(home, settings):
        print_message("Stopping the service. Its agents save their work first.")
        await unit.remove()
    elif not service.has_systemd():
        print_message("Remove its command from your supervisor too.")
    get_service_settings_path(home).unlink()
    install_command = service.format_install_command(home, settings.options)
    print_message(f"The service is removed. To have it again: {install_command}")
    print_message("Its stored variables, such as API keys, are deleted too. A new service gets those of your terminal.")
    return True


def _find_own_unit(home: RepositoryHome, settings: ServiceSettings | None) -> SystemdUnit | None:
    """Return the unit that the settings name, unless it belongs to the repository of which this is a copy."""
    if settings and service.has_systemd() and not find_original_repository(home):
        return SystemdUnit(home, settings.unit, SystemClock())
    return None
