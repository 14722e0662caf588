"""Sends requests that are generated from the published API description to three real nodes.

Schemathesis reads the description as a node serves it and generates valid and invalid requests; each node gets its
share. Every response must match the description: its status, media type and body, and no 5xx except the described 501s
and 503s. Afterwards the nodes must still agree on one state. `/watch` is left out: an event stream does not end, and
the fuzzer waits for the end.
"""

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import msgspec

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import RunVerdict

CHECKS = (
    *("not_a_server_error", "status_code_conformance", "content_type_conformance"),
    *("response_schema_conformance", "response_headers_conformance"),
)
ENDLESS = "/watch"
LONGEST_SECONDS = 60
"""A node answers a read of an entry that never comes at its own deadline."""
CONFIGURATION = """
[checks.not_a_server_error]
expected-statuses = ["2xx", "3xx", "4xx", 501, 503]
"""
NO_RATE_LIMITS = {"SWOOSH_WHOOSH_RATE_PER_MINUTE": "0", "SWOOSH_HTTP_RATE_PER_IP": "0"}
"""With limits, most requests would get a 429 and reach nothing behind it."""
_COUNTED = re.compile(r"Test cases:\s+([\d,]+) generated")


class Result(msgspec.Struct, frozen=True):
    """Holds the requests by node, the nodes with undescribed responses, and whether all have one state afterwards."""

    seed: int
    requests: dict[str, int]
    undescribed: tuple[str, ...]
    agreed: bool

    @property
    def ending(self) -> RunVerdict:
        """Return HELD if every response is described and the nodes agree, or else VIOLATED."""
        return RunVerdict.HELD if self.agreed and not self.undescribed else RunVerdict.VIOLATED


async def fuzz_api(each: int, seed: int, directory: Path) -> Result:
    """Send every operation ``each`` generated requests on every node, and those at the boundaries of its schema."""
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", "--insecure-signers")
    configuration = directory / "schemathesis.toml"
    configuration.write_text(CONFIGURATION)
    cluster.start(environment=NO_RATE_LIMITS)
    requests = dict[str, int]()
    undescribed = list[str]()
    try:
        await cluster.wait_until_ready()
        for number, (node, url) in enumerate(cluster.nodes.items()):
            code, text = await asyncio.to_thread(_run_schemathesis, url, configuration, each, seed + number)
            requests[node] = _parse_request_count(text)
            if code:
                undescribed.append(node)
                print(text)
        return Result(seed, requests, tuple(undescribed), await _do_nodes_agree(cluster))
    finally:
        cluster.close()


def _run_schemathesis(url: str, configuration: Path, each: int, seed: int) -> tuple[int, str]:
    command = [
        *(str(Path(sys.executable).with_name("schemathesis")), "--config-file", str(configuration)),
        *("run", f"{url}/openapi.json", "--checks", ",".join(CHECKS), "--phases", "examples,coverage,fuzzing"),
        *("--max-examples", str(each), "--seed", str(seed), "--exclude-path", ENDLESS),
        *("--request-timeout", str(LONGEST_SECONDS)),
        *("--suppress-health-check", "all", "--continue-on-failure", "--no-color", "--warnings", "off"),
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=configuration.parent)
    return done.returncode, done.stdout + done.stderr


def _parse_request_count(text: str) -> int:
    counted = _COUNTED.search(text)
    if counted is None:
        raise ExpectationFailed(f"the fuzzer did not say how many requests it made:\n{text[-2_000:]}")
    return int(counted[1].replace(",", ""))


async def _do_nodes_agree(cluster: LiveCluster) -> bool:
    """Return whether all nodes reach the same state once they have applied everything."""
    try:
        await cluster.wait_for_equal_states()
    except ExpectationFailed:
        return False
    return True
