"""Unpacks the archives of released samples, which are our own."""

from __future__ import annotations

import tarfile
from pathlib import Path


def unpack(archive: tarfile.TarFile, folder: Path) -> None:
    """Extract everything. Python before 3.11.4 knows no filters, and 3.14 refuses what has none."""
    if hasattr(tarfile, "fully_trusted_filter"):
        archive.extractall(folder, filter="fully_trusted")
    else:
        archive.extractall(folder)
