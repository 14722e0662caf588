"""Offers uv a small stand-in for Python to download, and names it in a list that uv reads."""

import json
import platform
import shlex
import sys
import tarfile

# It is the tests' own Python, but reports its own path.
PROGRAM = f"""#!/bin/sh
case "$*" in *sys.executable*) exec realpath "$0" ;; esac
exec {shlex.quote(sys.executable)} "$@"
"""
SETTINGS = "# system configuration generated and used by the sysconfig module\nbuild_time_vars = {}\n"


def offer_python(folder, processor=None):
    """Return the variables with which uv finds it."""
    processor = processor or platform.machine()
    files = {
        "bin/python3.14": PROGRAM,
        "lib/python3.14/_sysconfigdata__linux_.py": SETTINGS,
        "lib/python3.14/library.py": f"PROCESSOR = {processor!r}\n",
    }
    for name, text in files.items():
        path = folder / "python" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o700)
    with tarfile.open(folder / "python.tar.gz", "w:gz") as archive:
        archive.add(folder / "python", "python")
    download = {
        "name": "cpython",
        "arch": {"family": processor, "variant": None},
        "os": "linux",
        "libc": "gnu",
        "major": 3,
        "minor": 14,
        "patch": 0,
        "url": (folder / "python.tar.gz").as_uri(),
    }
    (folder / "downloads.json").write_text(json.dumps({f"cpython-3.14.0-linux-{processor}-gnu": download}))
    return {"UV_PYTHON_DOWNLOADS_JSON_URL": str(folder / "downloads.json"), "UV_PYTHON_DOWNLOADS": "manual"}
