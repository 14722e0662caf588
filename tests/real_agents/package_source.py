"""A source of packages for uv and npm on loopback. Like a real one, it is out of reach in Codex's sandbox.

It has the package `pad` for both, and for Python also pytest and Ruff, packed again from this environment. For
npm it has `base` too.
"""

import base64
import hashlib
import io
import json
import tarfile
import zipfile
from functools import partial
from importlib.metadata import distribution

from aiohttp import web

_TOOLS = ("pytest", "pluggy", "iniconfig", "packaging", "pygments", "ruff")


def package_source(folder):
    """The server's application. Wheels are below /wheels/."""
    folder.mkdir()
    metadata = "Metadata-Version: 2.1\nName: pad\nVersion: 1.0.0\n"
    _wheel(folder, "pad-1.0.0", {"pad.py": "WIDTH = 4\n", "pad-1.0.0.dist-info/METADATA": metadata})
    for name in _TOOLS:
        installed = distribution(name)
        stem = f"{name}-{installed.version}"
        wanted = (each for each in installed.files if each.name not in ("RECORD", "WHEEL") and each.suffix != ".pyc")
        files = {str(each): each.read_binary() for each in wanted if ".." not in each.parts}
        files |= {f"{stem}.data/scripts/ruff": each.read_binary() for each in installed.files if each.name == "ruff"}
        _wheel(folder, stem, files)
    for name in ("pad", "base"):
        _tarball(folder, name)
    application = web.Application()
    application.router.add_get("/{name:pad|base}", partial(_about, folder))
    application.router.add_static("/wheels", folder, show_index=True)
    return application


async def _about(folder, request):
    """Describe a package as npm's registry does. npm looks a tarball up in its cache by the field `integrity`."""
    name = request.match_info["name"]
    digest = base64.b64encode(hashlib.sha512((folder / f"{name}.tgz").read_bytes()).digest()).decode()
    dist = {"tarball": str(request.url.with_path(f"/wheels/{name}.tgz")), "integrity": f"sha512-{digest}"}
    version = {"name": name, "version": "1.0.0", "dist": dist}
    return web.json_response({"name": name, "dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}})


def _tarball(folder, name):
    files = {"package.json": json.dumps({"name": name, "version": "1.0.0"}), "index.js": "exports.WIDTH = 4;\n"}
    with tarfile.open(folder / f"{name}.tgz", "w:gz") as archive:
        for file, text in files.items():
            entry = tarfile.TarInfo(f"package/{file}")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))


def _wheel(folder, stem, files):
    files[f"{stem}.dist-info/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    files[f"{stem}.dist-info/RECORD"] = "".join(f"{name},,\n" for name in files)
    with zipfile.ZipFile(folder / f"{stem}-py3-none-any.whl", "w") as wheel:
        for name, content in files.items():
            wheel.writestr(name, content)
