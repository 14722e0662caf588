"""Defines the paths of the files of `swoosh up`, inside the folder that ``cluster.agents.home`` describes."""

from __future__ import annotations

from pathlib import Path

from cluster.agents.home import Home


def commands_lock_path(home: Home) -> Path:
    """Return the path of the lock file that commands share while they need temporary nodes."""
    return home.folder / "commands.lock"


def former_nodes_folder(home: Home) -> Path:
    """Return the folder to which `swoosh move` renames the folder of the repository's former nodes."""
    return home.folder / "cluster-before-move"


def up_log_path(home: Home) -> Path:
    """Return the path of the log that has all messages of `swoosh up`, with timestamps."""
    return home.folder / "up.log"


def run_record_path(home: Home) -> Path:
    """Return the path of the file that stores the latest ``RunRecord``."""
    return home.folder / "up.json"


def no_check_marker_path(home: Home) -> Path:
    """Return the path of the marker file that ``--check ''`` creates.

    The marker is needed because the board cannot tell a check that the user has disabled from a check that was never
    set.
    """
    return home.folder / "no-check"


def passed_trial_path(home: Home) -> Path:
    """Return the path of the file that records the last trial run that passed."""
    return home.folder / "trial.json"


def listen_address_path(home: Home) -> Path:
    """Return the path of the file that stores the ``--listen`` address while the repository's nodes serve other
    machines.
    """
    return home.folder / "listen"


def synced_plans_path(home: Home) -> Path:
    """Return the path of the file that stores the plans as of their last sync with the board."""
    return home.folder / "plans.json"


def forge_settings_path(home: Home) -> Path:
    """Return the path of the file that names this clone's forge and token file.

    It exists once the clone has used a forge, and contains no token.
    """
    return home.folder / "forge.json"
