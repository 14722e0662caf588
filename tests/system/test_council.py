"""The commands of docs/councils.md elect a council on real nodes."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest

from chaos.live import LiveCluster
from tests.helpers.loopback import swoosh_in
from tests.helpers.needs import needs

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "councils.md"


@pytest.mark.extended
@needs("curl")
@pytest.mark.timeout(300)  # ten commands, each of which starts an interpreter
def test_the_commands_of_the_page_elect_a_council(shared: LiveCluster, tmp_path: Path) -> None:
    section = PAGE.read_text(encoding="utf-8").split("\n## Elect a council\n")[1].split("\n## ")[0]
    script = "\n".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))
    for number, endpoint in enumerate(shared.endpoints, start=1):
        script = script.replace(f"http://127.0.0.1:810{number}", endpoint)
    (tmp_path / "demo").symlink_to(shared.directory)
    variables = swoosh_in(tmp_path / "bin", "--timeout 60")
    command = ["sh", "-eu", "-c", script]
    done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    state = shared.swoosh("state", "--project", "sky", "--endpoint", shared.endpoints[0], "-o", "json")
    council = json.loads(state.stdout)["projection"]["Council"]
    assert (council["Phase"], council["Election"], council["Claims"]) == ("ELECT", 2, {})
