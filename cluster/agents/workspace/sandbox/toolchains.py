"""Lists the user's programs and the settings of package managers, which a sandbox shows although it hides the home.

A folder on the PATH is shown, but its parent only if that is an installation, since it may as well be a project.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.agents.workspace.python_path import PYTHON_STARTUP_FOLDER
from cluster.runtime.children import PACKAGE_ROOT

_TOOL_GLOBS_IN_HOME = (
    *(".pyenv", ".rbenv", ".rvm", ".nvm", ".volta", ".asdf", ".sdkman", ".ghcup", ".opam", ".nix-profile", ".jdks"),
    *(".local/lib", ".local/pipx", ".local/share/pipx", ".local/share/mise", ".local/share/fnm", ".local/share/gem"),
    *(".tool-versions", ".config/mise", ".rustup/settings.toml", ".cargo/env", ".stack/programs", ".gradle/init.d"),
    # A tool can add further versions beside these, in the workspace's own home.
    *(".local/share/uv/python/[!.]*", ".rustup/toolchains/*", ".cache/ms-playwright/[!.]*", ".cache/Cypress/*"),
    ".cache/puppeteer/*/*",
)
_TOOL_VARIABLES = (
    *("VIRTUAL_ENV", "CONDA_PREFIX", "PYENV_ROOT", "RBENV_ROOT", "NVM_DIR", "VOLTA_HOME", "ASDF_DIR", "ASDF_DATA_DIR"),
    *("MISE_DATA_DIR", "RUSTUP_HOME", "GOROOT", "JAVA_HOME", "ANDROID_HOME", "DOTNET_ROOT", "GEM_HOME", "GEM_PATH"),
    *("UV_PYTHON_INSTALL_DIR", "PLAYWRIGHT_BROWSERS_PATH", "GIT_EXEC_PATH", "PYTHONPATH", "NODE_PATH"),
    *("LD_LIBRARY_PATH", "PKG_CONFIG_PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "NODE_EXTRA_CA_CERTS", "PIP_CERT"),
    *("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "AWS_CA_BUNDLE", "CARGO_HTTP_CAINFO"),
)
_SYSTEM_PATHS = (
    *("/etc/resolv.conf", "/run/systemd/resolve", "/run/nscd"),  # for looking up names
    *("/run/current-system", "/run/opengl-driver"),  # NixOS
)
_INSTALLATION_MARKERS = ("lib", "lib64", "libexec", "pyvenv.cfg")
_PACKAGE_SETTINGS_IN_HOME = (
    *(".npmrc", ".yarnrc", ".yarnrc.yml", ".bunfig.toml", ".pip/pip.conf", ".condarc", ".gemrc", ".m2/settings.xml"),
    *(".cargo/config.toml", ".cargo/config", ".gradle/gradle.properties", ".gradle/init.gradle", ".stack/config.yaml"),
    *(".nuget/NuGet/NuGet.Config", ".cache/ccache/ccache.conf"),
)
_PACKAGE_SETTINGS_IN_CONFIG = ("pip/pip.conf", "uv/uv.toml", "pypoetry/config.toml", "pnpm/rc", "go/env")
_PACKAGE_SETTINGS_VARIABLES = ("PIP_CONFIG_FILE", "UV_CONFIG_FILE", "NPM_CONFIG_USERCONFIG", "npm_config_userconfig")


def list_paths_in_variables(names: Iterable[str]) -> list[Path]:
    """Return the absolute paths that these variables name. Each may be a list, or the address of a socket."""
    values = (os.environ.get(name, "").removeprefix("unix://") for name in names)
    parts = (part for value in values if "://" not in value for part in value.split(os.pathsep))
    return [Path(part) for part in parts if os.path.isabs(part)]


def list_package_settings(homes: Sequence[Path], config: Path) -> Iterator[Path]:
    """Yield the files with the settings of package managers. They may contain tokens."""
    yield from (home / name for home in homes for name in _PACKAGE_SETTINGS_IN_HOME)
    yield from (config / name for name in _PACKAGE_SETTINGS_IN_CONFIG)
    yield from list_paths_in_variables(_PACKAGE_SETTINGS_VARIABLES)


def list_toolchain_paths(homes: Sequence[Path], checkout: Path, emptied: Sequence[Path]) -> Iterator[Path]:
    """Yield what the programs on the PATH and SWOOSH itself need from the ``emptied`` folders."""
    yield from map(Path, (*_SYSTEM_PATHS, f"{sys.prefix}/bin/python3", sys.prefix, sys.base_prefix))
    yield PYTHON_STARTUP_FOLDER
    yield from (PACKAGE_ROOT / name for name in ("cluster", "swoosh", "statechart.yaml"))
    yield from (path for home in homes for pattern in _TOOL_GLOBS_IN_HOME for path in home.glob(pattern))
    yield from (each for each in list_paths_in_variables(_TOOL_VARIABLES) if not each.is_relative_to(checkout))
    for name in (".venv", "venv"):  # hooks name their Python by its full path
        yield from _list_installation(checkout / name / "bin", homes)
    linked = list[Path]()
    for folder in list_paths_in_variables(["PATH"]):
        yield folder
        if any(map(folder.is_relative_to, emptied)):
            yield from _list_installation(folder, homes)
            with suppress(OSError), os.scandir(folder) as entries:
                linked += [Path(each) for each in entries if os.path.islink(each)]
    yield from list_program_paths(linked, homes)


def list_program_paths(programs: Sequence[Path], homes: Sequence[Path]) -> Iterator[Path]:
    """Yield the programs, and the installations to which they belong."""
    files = [each for each in programs if os.path.isfile(each)]
    yield from files
    for folder in {Path(os.path.realpath(each)).parent for each in files}:
        yield from _list_installation(folder, homes)


def _list_installation(folder: Path, homes: Sequence[Path]) -> Iterator[Path]:
    """Yield the installation to which a folder with programs belongs, if it belongs to one."""
    if "node_modules" in folder.parts:
        yield Path(*folder.parts[: folder.parts.index("node_modules") + 1])
    top = folder.parent
    if any(top in (home, home / ".local") for home in homes):
        return
    if folder.name == "bin" and any(os.path.exists(top / name) for name in _INSTALLATION_MARKERS):
        if not os.path.exists(top / ".git"):
            yield top
        python = Path(os.path.realpath(folder / "python"))
        if python.parent != Path(os.path.realpath(folder)) and os.path.exists(top / "pyvenv.cfg"):
            yield folder / "python"
            yield from _list_installation(python.parent, homes)
    elif any(_is_in_application_folder(folder, home) for home in homes):
        yield folder


def _is_in_application_folder(folder: Path, home: Path) -> bool:
    """Return whether the folder is like ``~/.local/share/TOOL/VERSION``, where installers unpack a program."""
    parts = folder.relative_to(home).parts if folder.is_relative_to(home) else ()
    return len(parts) >= 4 and parts[0].startswith(".")
