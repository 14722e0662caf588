"""A login that an agent renews in the sandbox reaches the user, and nothing else of the agent's state does."""

import json
import os
import re
from pathlib import Path

import pytest

from chaos.live import find_free_port
from tests.helpers.standins.model import Script
from tests.real_agents.login_service import EXPIRED_TOKEN, RENEWED_TOKEN, build_jwt, serve_logins
from tests.real_agents.programs import runs, sh

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

CLAUDE = {"accessToken": EXPIRED_TOKEN, "refreshToken": "first", "expiresAt": 1, "scopes": ["user:inference"]}
CODEX = {"id_token": build_jwt({}), "access_token": EXPIRED_TOKEN, "refresh_token": "first", "account_id": "a"}
GEMINI = {"access_token": EXPIRED_TOKEN, "refresh_token": "first", "expiry_date": 1, "token_type": "Bearer"}
OPENCODE = {"type": "oauth", "access": EXPIRED_TOKEN, "refresh": "first", "expires": 1}
LOGINS = {
    "claude": (".claude/.credentials.json", {"claudeAiOauth": CLAUDE}),
    "codex": (".codex/auth.json", {"auth_mode": "chatgpt", "tokens": CODEX, "last_refresh": "2020-01-01T00:00:00Z"}),
    "gemini": (".gemini/oauth_creds.json", GEMINI),
    "opencode": (".local/share/opencode/auth.json", {"openai": OPENCODE}),
}
SETTINGS_AND_HISTORY = {
    "claude": {".claude.json": "{}", ".claude/settings.json": "{}", ".claude/history.jsonl": "{}\n"},
    "codex": {".codex/history.jsonl": "{}\n"},
    "gemini": {".gemini/tmp/atlas/logs.json": "[]"},
    "opencode": {".local/state/opencode/prompt-history.jsonl": "{}\n"},
}


def log_in(name, home, monkeypatch):
    """Replace the agent's API key with a login that has expired."""
    for variable in ("ANTHROPIC_API_KEY", "ANTHROPIC_BASE_URL", "GEMINI_API_KEY", "GOOGLE_GEMINI_BASE_URL"):
        monkeypatch.delenv(variable)
    login_file, login = LOGINS[name]
    for file, text in {login_file: json.dumps(login), **SETTINGS_AND_HISTORY[name]}.items():
        (home / file).parent.mkdir(parents=True, exist_ok=True)
        (home / file).write_text(text)
    if name == "codex":
        settings = home / ".codex/config.toml"
        text = re.sub(r"http://[\d.:]+/v1", "https://chatgpt.com/backend-api/codex", settings.read_text())
        settings.write_text(f"{text}requires_openai_auth = true\n")
    if name == "gemini":
        settings = home / ".gemini/settings.json"
        settings.write_text(settings.read_text().replace("gemini-api-key", "oauth-personal"))
    if name == "opencode":
        monkeypatch.delenv("OPENCODE_DISABLE_DEFAULT_PLUGINS")  # one of them knows ChatGPT's login
        settings = {"autoupdate": False, "enabled_providers": ["openai"], "model": "openai/gpt-5.5"}
        (home / ".config/opencode/opencode.json").write_text(json.dumps(settings))


def read_user_files(home):
    """Return the content of each file in the home folder, except for links, locks and SWOOSH's own files."""
    files = {str(each.relative_to(home)): each for each in home.rglob("*") if each.is_file() and not each.is_symlink()}
    return {
        name: file.read_bytes() for name, file in files.items() if "swoosh" not in name and not name.endswith(".lock")
    }


async def test_tasks_are_merged_with_a_login_that_is_renewed_during_the_run(name, model, root, monkeypatch):
    """The second task can be done only with the login that the agent of the first has renewed."""
    home = Path(os.environ["HOME"])
    log_in(name, home, monkeypatch)
    monkeypatch.delenv("TMPDIR")
    model.decide = lambda _: Script([runs(name, "echo done >> notes.txt")])
    (top := root / "atlas").mkdir()
    (top / "PLAN.md").write_text("- [ ] Begin {#begin}\n- [ ] Finish {#finish after=begin}\n")
    await sh(top, "git init -q -b main && git add . && git commit -qm Begin")
    async with serve_logins(model, home / "certificates") as service:
        for variable, value in service.variables.items():
            monkeypatch.setenv(variable, value)
        # Before any task, SWOOSH tries Codex's own sandbox, and Codex must not renew its login there.
        service.is_open = lambda: any(top.glob(".git/swoosh/logs/begin.*"))
        before = read_user_files(home)
        options = f"--port {find_free_port()} --count 1 --approvals 0 --tries 1 --until-done --allow-commands"
        output = await sh(top, f"exec swoosh up --tasks PLAN.md --agent {name} {options}")
    assert "sandbox: strict" in output and await sh(top, "git show swoosh/merged:notes.txt") == "done\ndone\n"
    assert service.refresh_tokens == ["first"]
    after = read_user_files(home)
    login_file, _ = LOGINS[name]
    login = after[login_file].decode()
    assert RENEWED_TOKEN in login
    assert name == "gemini" or '"second"' in login  # Google's library keeps the first refresh token
    assert {file for file in before | after if before.get(file) != after.get(file)} == {login_file}
