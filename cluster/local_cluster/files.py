"""Defines the paths of the files of `swoosh up`, inside the folder that ``cluster.local_cluster.home`` describes."""

from pathlib import Path

from cluster.local_cluster.home import RepositoryHome


def get_commands_lock_path(home: RepositoryHome) -> Path:
    """Return the path of the lock file that commands share while they need temporary nodes."""
    return home.folder / "commands.lock"


def get_former_nodes_folder(home: RepositoryHome) -> Path:
    """Return the folder to which `swoosh move` renames the folder of the repository's former nodes."""
    return home.folder / "cluster-before-move"


def get_up_log_path(home: RepositoryHome) -> Path:
    """Return the path of the log that has all messages of `swoosh up`, with timestamps."""
    return home.folder / "up.log"


def get_run_record_path(home: RepositoryHome) -> Path:
    """Return the path of the file that stores the latest ``RunRecord``."""
    return home.folder / "up.json"


def get_check_disabled_marker_path(home: RepositoryHome) -> Path:
    """Return the path of the marker file which records that the user has disabled the check, with ``--check ''``.

    The board alone cannot tell a disabled check from one that was never set.
    """
    return home.folder / "no-check"


def get_untested_work_marker_path(home: RepositoryHome) -> Path:
    """Return the path of the marker file which records that the user has agreed to merge work while the tests fail.

    The answer holds until the next start that looks for a check, and so also for a service.
    """
    return home.folder / "untested-work"


def get_passed_trial_path(home: RepositoryHome) -> Path:
    """Return the path of the file that records the last trial run that passed."""
    return home.folder / "trial.json"


def get_listen_address_path(home: RepositoryHome) -> Path:
    """Return the path of the file that stores the ``--listen`` address while the repository's nodes serve other
    machines.
    """
    return home.folder / "listen"


def get_synced_plans_path(home: RepositoryHome) -> Path:
    """Return the path of the file that stores the plans as of their last sync with the board."""
    return home.folder / "plans.json"


def get_synced_brief_path(home: RepositoryHome) -> Path:
    """Return the path of the file that names the council's brief, and has its text as of the last sync."""
    return home.folder / "brief.json"


def get_forge_settings_path(home: RepositoryHome) -> Path:
    """Return the path of the file that names this clone's forge and token file.

    It exists once the clone has used a forge, and contains no token.
    """
    return home.folder / "forge.json"


def get_runner_marker_path(home: RepositoryHome) -> Path:
    """Return the path of the marker file which records that this clone has joined its project as a runner."""
    return home.folder / "runner"


def get_service_settings_path(home: RepositoryHome) -> Path:
    """Return the path of the private file with the options and variables of ``--service``."""
    return home.folder / "service.json"


def get_caches_cleared_path(home: RepositoryHome) -> Path:
    """Return the path of the marker file whose time says when a runner or service has last cleared its caches."""
    return home.folder / "caches-cleared"
