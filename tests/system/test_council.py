"""The commands of docs/councils.md elect a council on real nodes."""

import json
import subprocess
from pathlib import Path

import pytest

from chaos.live import LiveCluster
from tests.docs.sections import read_section_blocks
from tests.helpers.needs import needs
from tests.helpers.system.loopback import swoosh_in

CLAIM, CERTIFY = read_section_blocks("councils.md", "Elect a council")
EJECT = CERTIFY.replace("--project", "--motion eject:lead --project").rstrip() + " --reason 'gone for good'"
POST_VOTES = """
swoosh council vote --project sky --key demo/keys/elector-1.pem --yes --out vote-1.json
swoosh council vote --project sky --key demo/keys/elector-3.pem --yes --out vote-2.json
post() { curl -s --fail-with-body -H 'Content-Type: application/json' --data-binary "$@"; }
post @vote-1.json http://127.0.0.1:8101/hmmm/messages
post @vote-2.json http://127.0.0.1:8102/hmmm/messages
curl -s --fail-with-body 'http://127.0.0.1:8103/council/votes?project=sky'
until swoosh state --project sky -o json | grep -q '"TOOLING_SYNC"'
do cat vote-1.json vote-2.json | swoosh hmmm replay -; sleep 1
done
"""


@pytest.mark.extended
@needs("curl")
@pytest.mark.parametrize(("project", "vote"), [("sky", CERTIFY), ("night-sky", POST_VOTES)], ids=["certify", "post"])
def test_the_commands_of_the_page_elect_a_council(shared: LiveCluster, tmp_path: Path, project: str, vote: str) -> None:
    script = (CLAIM + vote + EJECT).replace("sky", project)
    for number, endpoint in enumerate(shared.endpoints, start=1):
        script = script.replace(f"http://127.0.0.1:810{number}", endpoint)
    (tmp_path / "demo").symlink_to(shared.directory)
    variables = swoosh_in(tmp_path / "bin", "--timeout 60")
    command = ["sh", "-eu", "-c", script]
    done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    state = shared.swoosh("state", "--project", project, "--endpoint", shared.endpoints[0], "-o", "json")
    council = json.loads(state.stdout)["projection"]["Council"]
    assert (council["Phase"], council["Election"], council["Claims"]) == ("ELECT", 2, {})
