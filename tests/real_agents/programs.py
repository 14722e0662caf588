"""The four real coding agents, each with a scratch home, a dummy key and the stand-in as its model.

``make test-agents`` installs them, and runs their tests in a network that has only loopback.
"""

import asyncio
import json
import shutil
import socket
import sys
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT

from chaos.scratch_user import TEST_TOOLS
from tests.helpers.standins.model import Call, Model
from tests.helpers.standins.scripted_claude import script

TOOLS = TEST_TOOLS
PROGRAMS = {
    "claude": "claude/node_modules/@anthropic-ai/claude-code-*/claude",
    "codex": "node_modules/.bin/codex",
    "gemini": "gemini/node_modules/.bin/gemini",
    "opencode": "opencode/node_modules/opencode-*-*/bin/opencode",
}
"""Two packages leave it to an install script to link their native program. No such script is run."""
ACP = {"gemini": "acp gemini --acp --skip-trust", "opencode": "acp opencode acp"}
"""The values of --agent for those that speak the Agent Client Protocol."""
NO_OTHER_HOSTS = {
    **dict.fromkeys(("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "DISABLE_AUTOUPDATER"), "1"),
    **dict.fromkeys(("DISABLE_TELEMETRY", "DISABLE_ERROR_REPORTING"), "1"),
    **{f"OPENCODE_DISABLE_{what}": "1" for what in ("AUTOUPDATE", "MODELS_FETCH", "DEFAULT_PLUGINS")},
    **{f"OPENCODE_DISABLE_{what}": "1" for what in ("LSP_DOWNLOAD", "SHARE")},
    "AWS_EC2_METADATA_DISABLED": "true",
    "METADATA_SERVER_DETECTION": "none",
}


def has_only_loopback() -> bool:
    """Whether nothing that is started here can reach another machine."""
    return [name for _, name in socket.if_nameindex()] == ["lo"]


def furnish(home: Path, name: str, model: Model) -> dict[str, str]:
    """Set up an agent in an empty home, to ask this model. Returns its whole environment."""
    assert has_only_loopback(), "real agents run only in a network without a way out; use `make test-agents`"
    node = shutil.which("node")
    assert node, "real agents need node and npm"
    (home / "bin").mkdir(parents=True)
    link_program(home, name)
    (home / "bin" / "node").symlink_to(node)
    script(home / "bin" / "systemd-inhibit", "exec cat")  # no test changes when this machine sleeps
    (home / ".gitconfig").write_text("[user]\nname = Ada\nemail = ada@example.invalid\n")
    for file, text in _settings(name, model.origin).items():
        (home / file).parent.mkdir(parents=True, exist_ok=True)
        (home / file).write_text(text)
    return {
        **NO_OTHER_HOSTS,
        **dict.fromkeys(("ANTHROPIC_API_KEY", "GEMINI_API_KEY"), "dummy"),
        **dict.fromkeys(("ANTHROPIC_BASE_URL", "GOOGLE_GEMINI_BASE_URL"), model.origin),
        **dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), model.proxy),
        "NO_PROXY": "127.0.0.1,localhost",
        "npm_config_offline": "true",
        "npm_config_update_notifier": "false",
        "HOME": str(home),
        "LANG": "C.UTF-8",
        "TZ": "UTC",
        "PATH": f"{home / 'bin'}:{Path(sys.executable).parent}:/usr/bin:/bin",
    }


def link_program(home: Path, name: str) -> None:
    """Put an agent on the PATH of a furnished home."""
    found = sorted(TOOLS.glob(PROGRAMS[name]))
    assert found, f"{name} is not installed; `make test-agents` does that, and needs npm"
    (home / "bin" / name).symlink_to(found[0])


async def sh(top, script):
    process = await asyncio.create_subprocess_shell(script, cwd=top, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT)
    output = (await process.communicate())[0].decode()
    assert process.returncode == 0, output
    return output


def subscribe(name, monkeypatch):
    """Log in as a user with a subscription. Only then does Claude Code read the headers about its limits."""
    if name == "claude":
        monkeypatch.delenv("ANTHROPIC_API_KEY")
        monkeypatch.setenv("CLAUDE_CODE_OAUTH_TOKEN", "dummy")


def _settings(name: str, model: str) -> dict[str, str]:
    codex = f"""\
model = "fixed"
model_provider = "stand-in"
check_for_update_on_startup = false
web_search = "disabled"
analytics.enabled = false
feedback.enabled = false
features.apps = false
features.plugins = false
features.statsig_gates = false

[model_providers.stand-in]
name = "stand-in"
base_url = "{model}/v1"
wire_api = "responses"
"""
    gemini = {
        "general": {"enableAutoUpdate": False, "enableAutoUpdateNotification": False},
        "model": {"name": "gemini-2.5-flash"},
        "privacy": {"usageStatisticsEnabled": False},
        "security": {"auth": {"selectedType": "gemini-api-key"}},
        "telemetry": {"enabled": False},
    }
    opencode = {
        "autoupdate": False,
        "enabled_providers": ["anthropic"],
        "model": "anthropic/claude-sonnet-4-6",
        "provider": {"anthropic": {"options": {"baseURL": f"{model}/v1"}}},
        "share": "disabled",
    }
    return {
        "claude": {},
        "codex": {".codex/config.toml": codex},
        "gemini": {".gemini/settings.json": json.dumps(gemini)},
        "opencode": {".config/opencode/opencode.json": json.dumps(opencode)},
    }[name]


def writes(name: str, file: str, text: str) -> Call:
    """The tool call with which this agent writes a file in its folder."""
    return {
        "claude": Call("Write", {"file_path": file, "content": text}),
        "codex": Call("exec_command", {"cmd": f"printf %s '{text}' > {file}"}),
        "gemini": Call("write_file", {"file_path": file, "content": text}),
        "opencode": Call("write", {"filePath": file, "content": text}),
    }[name]


def runs(name: str, command: str) -> Call:
    """The tool call with which this agent runs a command."""
    return {
        "claude": Call("Bash", {"command": command}),
        "codex": Call("exec_command", {"cmd": command}),
        "gemini": Call("run_shell_command", {"command": command}),
        "opencode": Call("bash", {"command": command, "description": "Run it"}),
    }[name]
