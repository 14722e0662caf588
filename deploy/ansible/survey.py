"""Compares a machine with what the cluster's directory describes, and prints the differences as JSON.

    survey.py ETC_FOLDER UNIT_FOLDER RELEASE DESCRIPTION

DESCRIPTION is JSON in base64, with the `services` of this machine. This script changes nothing.
"""

from __future__ import annotations

import base64
import hashlib
import json
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any


def read_lines(path: Path) -> list[str]:
    """Return the lines of a file that may be missing."""
    return path.read_text().splitlines() if path.exists() else []


def has_content(paths: Iterable[Path], digest: str) -> bool:
    """Return whether the files together have this SHA-256."""
    try:
        return hashlib.sha256(b"\0".join(path.read_bytes() for path in paths)).hexdigest() == digest
    except OSError:
        return False


def is_bundle_intact(bundle: dict[str, Any]) -> bool:
    """Return whether a folder of configuration or keys is as it was copied."""
    folder = Path(bundle["path"])
    has_decrypted = all((folder / name).exists() for name in bundle["decrypted"])
    return has_decrypted and has_content((folder / name for name in bundle["files"]), bundle["digest"])


def is_unit(state: str, unit: str) -> bool:
    """Return whether a unit is `active`, or `enabled`."""
    return subprocess.run(["systemctl", f"is-{state}", "--quiet", unit], check=False).returncode == 0


def main() -> None:
    """Print the differences."""
    etc, units, release = map(Path, sys.argv[1:4])
    wanted = json.loads(base64.b64decode(sys.argv[4]))
    found: dict[str, list[str]] = {key: [] for key in ("outdated", "down", "altered", "bundles", "packages")}
    for service in wanted["services"]:
        bundles = [each["path"] for each in service["bundles"] if not is_bundle_intact(each)]
        has_units = all(has_content([units / name], digest) for name, digest in service["unit_digests"].items())
        is_intact = has_units and not bundles and is_unit("enabled", service["unit"])
        started_with = [service["digest"], release.resolve().name] if service["release_user"] else [service["digest"]]
        is_applied = read_lines(etc / "applied" / service["unit"]) == started_with
        is_active = is_unit("active", service["unit"])
        if not (is_intact and is_applied and is_active):
            found["outdated"].append(service["unit"])
        if not is_active:
            found["down"].append(service["unit"])
        if is_applied and not is_intact:
            found["altered"].append(service["unit"])
        found["bundles"] += bundles
        found["packages"] += [package for program, package in service["programs"].items() if not shutil.which(program)]
    found["machines"] = [line.removeprefix("machine ") for line in read_lines(etc / "machines")]
    found["revision"] = read_lines(etc / "revision")
    json.dump(found, sys.stdout)


if __name__ == "__main__":
    main()
