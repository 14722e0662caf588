"""Packs the installed SWOOSH into a wheel again, so that servers get the workstation's release without a clone."""

import io
import re
import zipfile
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path

from cluster.directory.platforms.platform import Release
from cluster.directory.platforms.yaml_files import parse_yaml

_INSTALLERS_FILES = ("INSTALLER", "REQUESTED", "RECORD", "direct_url.json", "uv_cache.json", "uv_build.json")


def pack_wheel(installed: Distribution) -> tuple[str, bytes] | None:
    """Return the wheel's name and content, or None for an editable installation, which does not list its files."""
    files = sorted(
        file
        for file in installed.files or ()
        if file.hash and file.parts[0] != ".." and file.suffix != ".pyc" and file.name not in _INSTALLERS_FILES
    )
    if not any(file.parts[0] == "cluster" and file.suffix == ".py" for file in files):
        return None
    release = f"{installed.name}-{installed.version}"
    content = io.BytesIO()
    record = f"{release}.dist-info/RECORD"
    lines = [f"{file},{file.hash.mode}={file.hash.value},{file.size}\n" for file in files if file.hash]
    with zipfile.ZipFile(content, "w") as wheel:  # without dates, so that one release always has the same hash
        for file in files:
            wheel.writestr(zipfile.ZipInfo(str(file)), file.read_binary())
        wheel.writestr(zipfile.ZipInfo(record), "".join([*lines, f"{record},,\n"]))
    return f"{release}-py3-none-any.whl", content.getvalue()


def read_wheel_release(path: Path) -> Release:
    """Read which release a wheel has. Raise OSError, or ValueError if the file is not a wheel of SWOOSH."""
    try:
        with zipfile.ZipFile(path) as wheel:
            statechart = parse_yaml(wheel.read("swoosh/statechart.yaml").decode())
        return Release(path.name.split("-")[1], int(statechart["version"]))
    except zipfile.BadZipFile, LookupError:
        raise ValueError("this is not a wheel of SWOOSH, with the name that it was built with") from None


def render_constraints(installed: Distribution) -> bytes:
    """Return pip's constraints for the versions of the libraries that are installed here."""
    versions: dict[str, str] = {}
    pending = list(installed.requires or ())
    while pending:
        try:
            library = distribution(re.split(r"[^\w.-]", pending.pop())[0])
        except PackageNotFoundError:  # it is optional, or for another system
            continue
        if library.name not in versions:
            versions[library.name] = library.version
            pending += [each for each in library.requires or () if "extra ==" not in each]
    return "".join(f"{name}=={version}\n" for name, version in sorted(versions.items())).encode()
