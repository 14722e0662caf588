"""Writes the script ``apply`` of a cluster's directory, which is the same on all platforms."""

from cluster.common.versions import parse_version
from cluster.directory.files import replace_file_keeping_owner
from cluster.directory.platform_directory import APPLY_FILE, PlatformDirectory
from cluster.directory.platforms.platform import APPLY_SCRIPT, GENERATED_FOLDER, REVISION_SCRIPT
from cluster.directory.revisions import describe_older_workstation
from cluster.runtime.version import VERSION

_START = f"""\
#!/bin/sh
# Checks this directory, and brings the cluster up to date with it. It is safe to repeat.
# `swoosh prepare` writes this file and {GENERATED_FOLDER}/, so do not edit them.
set -eu
CDPATH='' cd -- "$(dirname -- "$0")"
"""
_VERSION_CHECK = f"""\
installed=$(swoosh --version)
installed=${{installed##* }}
if [ "$(printf '%s\\n' {VERSION} "$installed" | sort -V | head -n 1)" != {VERSION} ]; then
    echo "Error: {describe_older_workstation(VERSION, "$installed", "'$PWD'")}" >&2
    exit 1
fi
"""
"""An older release would refuse later too, but it would rewrite this script first, and could not name the cause."""
_STEPS = f"""\
swoosh prepare "$PWD"
applied=$(sh {GENERATED_FOLDER}/{REVISION_SCRIPT} "$@")
swoosh prepare "$PWD" --applied "$applied"
sh {GENERATED_FOLDER}/{APPLY_SCRIPT} "$@"
swoosh prepare "$PWD" --finished
"""


def write_apply_script(directory: PlatformDirectory, *, allows_older_release: bool = False) -> None:
    """Write the script. Normally it refuses to run with an older `swoosh` than this one."""
    check = "" if allows_older_release or not parse_version(VERSION) else _VERSION_CHECK
    replace_file_keeping_owner(directory.path / APPLY_FILE, (_START + check + _STEPS).encode(), mode=0o755)
