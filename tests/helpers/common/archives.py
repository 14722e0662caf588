"""Unpacks the archives of released samples, which are our own."""

import tarfile
from pathlib import Path


def unpack(archive: tarfile.TarFile, folder: Path) -> None:
    """Extract everything, also what the default filter would refuse."""
    archive.extractall(folder, filter="fully_trusted")
