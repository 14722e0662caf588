"""Other people's tools accept the API description, and the manual's two programs take a project through two cycles."""

import asyncio
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import aiohttp
import pytest

from chaos.live import LiveCluster
from chaos.scratch_user import TEST_TOOLS
from swoosh.client import Accepted
from tests.docs.pages import DOCS, read_programs

MODULES = TEST_TOOLS / "openapi" / "node_modules"
pytestmark = [
    pytest.mark.skipif(not MODULES.exists(), reason="`make test-tools` installs the tools"),
    pytest.mark.timeout(600),
]

WRONG_INPUTS = """
import type { components } from "./swoosh.js";
type Proposal = components["schemas"]["Proposal"];
const rest = { current_state_hash: "", inputs_hash: "", signer: "", idem_key: "", hlc: "" };
export const proposals: Proposal[] = [
  { ...rest, transition: "PROJECT_CREATED", inputs: { brief: "x" } },
  // @ts-expect-error
  { ...rest, transition: "PROJECT_CREATED", inputs: { brief: 1 } },
  // @ts-expect-error
  { ...rest, transition: "PROJECT_CREATED", inputs: { brief: "x", repo: "y" } },
  // @ts-expect-error
  { ...rest, transition: "INGESTION_FETCHED", inputs: { brief: "x" } },
  // @ts-expect-error
  { ...rest, transition: "INGESTION_FETCHED" },
  // @ts-expect-error
  { ...rest, transition: "NO_SUCH_STEP" },
];
"""


def run(folder, *command):
    offline = os.environ | {"REDOCLY_TELEMETRY": "off", "REDOCLY_SUPPRESS_UPDATE_NOTICE": "true"}
    done = subprocess.run(command, cwd=folder, env=offline, capture_output=True, text=True, check=False, timeout=400)
    assert done.returncode == 0, (done.stdout + done.stderr)[-6000:]
    return done.stdout


async def report_presence_ahead(cluster, agent):
    """Both programs use this agent's key, so either may find a newer report. Make that happen to both."""
    async with cluster.open_client("admin") as admin:
        setting = {"name": "max_skew_ms", "value": 60_000}
        outcome = await admin.propose("SETTING_SET", project="@cluster", inputs=setting, on_stale="resubmit")
        assert isinstance(outcome, Accepted), outcome
        health = await admin.health()
    key = cluster.load_key(agent)
    ahead_ms = round(time.time() * 1000) + 50_000
    fact = {"kind": "agent", "subject": key.principal, "body": {"name": agent}, "provider": key.principal}
    fact |= {"observed_at": ahead_ms, "seq": 0, "expires_at": ahead_ms + 600_000}
    [url] = cluster.nodes.values()
    async with aiohttp.ClientSession(raise_for_status=True) as session:
        await session.post(f"{url}/admin/facts", json=key.sign_fact(fact, health["cluster_id"]))


def test_redocly_finds_no_error(tmp_path):
    run(tmp_path, MODULES / ".bin/redocly", "lint", "--format=summary", DOCS / "openapi.yaml")


@pytest.mark.parametrize(
    "tide", [["--windows", "tidal:6"], pytest.param([], marks=pytest.mark.extended)], ids=["short", "default"]
)
def test_both_programs_deliver_two_cycles_and_wrong_inputs_do_not_compile(tide, tmp_path):
    [(python, shown)] = read_programs(DOCS / "reference/life-cycle.md")
    with closing(LiveCluster.create_on_free_ports(tmp_path / "my-cluster", *tide, nodes=1)) as cluster:
        cluster.set_readers("keys")
        cluster.start()
        url = cluster.nodes[asyncio.run(cluster.wait_until_ready())]
        typescript = (DOCS / "reference/life-cycle.ts").read_text()
        for name, text in {"life.py": python, "life.ts": typescript, "wrong.ts": WRONG_INPUTS}.items():
            (tmp_path / name).write_text(text.replace("http://127.0.0.1:8101", url))
        (tmp_path / "node_modules").symlink_to(MODULES)
        run(tmp_path, MODULES / ".bin/openapi-typescript", f"{url}/docs/openapi.yaml", "-o", "swoosh.d.ts")
        run(
            tmp_path, MODULES / ".bin/tsc", "--strict", "--module", "nodenext", "--types", "node", "life.ts", "wrong.ts"
        )
        asyncio.run(report_presence_ahead(cluster, "agent-1"))
        with ThreadPoolExecutor() as pool:
            assert list(pool.map(run, [tmp_path] * 2, [sys.executable, "node"], ["life.py", "life.js"])) == [shown] * 2
