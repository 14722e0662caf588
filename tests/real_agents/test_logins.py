"""A login that is renewed in the sandbox reaches the user, and nothing else of the agent's state does."""

import base64
import json
import os
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from cluster.agents.adapters.registry import create_adapter
from cluster.agents.interfaces import SandboxMode
from cluster.agents.workers.launcher import AgentProcessLauncher
from cluster.runtime.clock import SystemClock
from tests.helpers.agents.launching import job
from tests.helpers.agents.workspaces import User
from tests.helpers.standins.model import Script
from tests.real_agents.programs import runs

pytestmark = [pytest.mark.system, pytest.mark.timeout(400)]
FAR_MS = 4_000_000_000_000


def jwt(claims):
    parts = (json.dumps(each).encode() for each in ({"alg": "none"}, claims, "signature"))
    return ".".join(base64.urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


CLAUDE = {"accessToken": "dummy", "refreshToken": "first", "expiresAt": FAR_MS, "scopes": ["user:inference"]}
CODEX = {"id_token": jwt({}), "access_token": jwt({"exp": 1}), "refresh_token": "first", "account_id": "a"}
LOGINS = {
    "claude": (".claude/.credentials.json", {"claudeAiOauth": CLAUDE}),
    "codex": (".codex/auth.json", {"auth_mode": "chatgpt", "tokens": CODEX, "last_refresh": "2020-01-01T00:00:00Z"}),
    "gemini": (".gemini/oauth_creds.json", {"refresh_token": "first"}),
    "opencode": (".local/share/opencode/auth.json", {"anthropic": {"type": "api", "key": "first"}}),
}


async def test_a_renewed_login_is_written_back(name, model, root, monkeypatch):
    """Codex renews its login at a stand-in. The others ask a fixed address, so a command renews theirs."""

    async def renew(_request):
        return web.json_response({"access_token": jwt({"exp": FAR_MS // 1000}), "refresh_token": "second"})

    home = Path(os.environ["HOME"])
    (root / "user").mkdir()
    user = User(root / "user", monkeypatch)
    monkeypatch.setenv("HOME", str(home))
    file, login = LOGINS[name]
    (home / file).parent.mkdir(parents=True, exist_ok=True)
    (home / file).write_text(json.dumps(login))
    (home / ".claude.json").write_text("{}")
    if name != "gemini":
        monkeypatch.delenv("ANTHROPIC_API_KEY")
    model.decide = lambda _: Script([] if name == "codex" else [runs(name, f"sed -i s/first/second/ {home / file}")])
    application = web.Application()
    application.router.add_post("/token", renew)
    async with TestServer(application) as server:
        monkeypatch.setenv("CODEX_REFRESH_TOKEN_URL_OVERRIDE", str(server.make_url("/token")))
        if name == "codex":
            settings = home / ".codex/config.toml"
            account = f'chatgpt_base_url = "{server.make_url("/")}"'
            settings.write_text(f"{account}\n{settings.read_text()}requires_openai_auth = true\n")
        before = set(home.rglob("*"))
        workspace = await user.open(SandboxMode.STRICT)
        flags = " --dangerously-skip-permissions" if name == "claude" else ""
        launcher = AgentProcessLauncher(
            create_adapter(name + flags), root / "logs", SystemClock(), allows_commands=True
        )
        run = await launcher.prepare_agent_run(job(), workspace).run()
    await workspace.remove()
    assert run.succeeded, run
    assert "second" in (home / file).read_text(), model.answers
    assert (home / ".claude.json").read_text() == "{}"
    new = {each for each in set(home.rglob("*")) - before if each.is_file()}
    assert not {each for each in new if "swoosh" not in str(each.relative_to(home))}
