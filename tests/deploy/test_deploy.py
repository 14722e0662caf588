"""Checks the files of deploy/ with a program for each format, and checks that they fit together.

`make deploy-check` runs this and lists the tests that were skipped because a tool is missing. No image is built and
nothing is started, so errors that only show at run time are not found.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from chaos.live.outside import CLUSTERS, DEPLOY, HAPROXY
from cluster.http import responses
from cluster.runtime.exits import ExitCode
from swoosh.outcome import Code, Refused, Unavailable, build_unknown_outcome_response
from tests.helpers.needs import needs

ROOT = Path(__file__).resolve().parents[2]
ANSWERS = DEPLOY / "haproxy" / "answers"
UNIT = DEPLOY / "systemd" / "swoosh@.service"
CONTAINERFILE = DEPLOY / "container" / "Containerfile"
SCHEMA = Path(__file__).parent / "compose-spec.json"
EXPOSURE_MAX = 20
"""The highest exposure, out of 100, that systemd-analyze may report for a unit."""
HELPER_EXPOSURE_MAX = 30
"""The same for the helper, whose sandbox needs namespaces and mounts."""

HADOLINT = Path(sys.executable).parent / "hadolint"
needs_hadolint = pytest.mark.skipif(not HADOLINT.exists(), reason="hadolint is not installed (it is in the test group)")


def run(*command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=60, cwd="/", env=os.environ | variables
    )


# --- HAProxy ----------------------------------------------------------------------------------------------------------


MIRROR = DEPLOY / "haproxy" / "mirror.cfg"
TOO_MANY = "this address sent more requests a second than SWOOSH_LB_RATE_PER_IP of the load balancer allows"


@needs("haproxy")
@pytest.mark.usefixtures("each_haproxy")
@pytest.mark.parametrize(
    ("path", "variables"),
    [(HAPROXY, {}), (HAPROXY, {"SWOOSH_LB_LEADER_BIND": ":8081"}), (CLUSTERS, {}), (MIRROR, {})],
    ids=["one way in", "two", "several clusters", "copies of requests"],
)
def test_haproxy_accepts_its_configuration(path: Path, variables: dict[str, str], tmp_path: Path) -> None:
    checked = run("haproxy", "-c", "-f", path, **variables)
    assert (checked.returncode, checked.stderr) == (0, ""), checked.stderr
    broken = shutil.copytree(path.parent, tmp_path / "haproxy") / path.name
    broken.write_text(path.read_text() + "    option redispach\n")
    assert run("haproxy", "-c", "-f", broken, **variables).returncode == 1, "it would have been told"


@pytest.mark.parametrize(
    ("name", "answer"),
    [
        (
            "outcome-unknown",
            build_unknown_outcome_response(
                "the load balancer has no node's answer; a node may have been sent the request"
            ),
        ),
        ("malformed", Refused(Code.MALFORMED, ("the load balancer cannot read this as HTTP",))),
        ("too-slow", Refused(Code.TOO_SLOW, ("head and body did not arrive within 15 s",))),
        ("rate-limited", Unavailable(Code.RATE_LIMITED, admitted=False, reason=TOO_MANY)),
    ],
)
def test_the_load_balancer_has_the_same_error_answers_as_a_node(name: str, answer: Any) -> None:
    head, _, body = (ANSWERS / f"{name}.http").read_bytes().partition(b"\r\n\r\n")
    status, document = responses.build_status_and_body(answer)
    assert json.loads(body) == json.loads(json.dumps(document))
    first, *lines = head.decode().split("\r\n")
    headers = dict(line.split(": ") for line in lines)
    assert first.startswith(f"HTTP/1.1 {int(status)} ")
    assert headers["Content-Length"] == str(len(body)) and headers["Content-Type"] == responses.JSON_MEDIA_TYPE
    assert headers["Connection"] == "close", "HAProxy hangs up after most of these; a client must know before"
    assert headers.get("Retry-After") == ("1" if status in (429, 503) else None)


@needs("nginx")
def test_nginx_accepts_the_configuration_that_copies_requests(tmp_path: Path) -> None:
    """`tests/system/test_shadow.py` also runs it."""
    main = tmp_path / "nginx.conf"
    text = (DEPLOY / "nginx" / "mirror.conf").read_text()
    folders = "".join(f"{kind}_temp_path .;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    main.write_text(f"pid pid; events {{}} http {{ access_log off; {folders} include mirror.conf; }}")
    for written, code in ((text, 0), (text.replace("mirror /copy", "miror /copy"), 1)):
        (tmp_path / "mirror.conf").write_text(written)
        checked = run("nginx", "-t", "-p", tmp_path, "-c", main, "-g", "error_log stderr;")
        assert checked.returncode == code, checked.stderr


# --- systemd ----------------------------------------------------------------------------------------------------------


@needs("systemd-analyze", "haproxy")
@pytest.mark.parametrize("path", sorted((DEPLOY / "systemd").glob("*.*")), ids=lambda path: path.name)
def test_systemd_accepts_each_unit_and_rates_services_as_secure(path: Path, tmp_path: Path) -> None:
    """With a program that exists on this machine; everything else is as shipped."""
    for each in path.parent.glob(f"{path.stem}.*"):
        text = each.read_text().replace("/opt/swoosh/bin/swoosh", "/bin/true")
        (tmp_path / each.name.replace("@", "@node-1")).write_text(text)
    unit = tmp_path / path.name.replace("@", "@node-1")
    checked = run("systemd-analyze", "verify", unit)
    assert (checked.returncode, checked.stderr) == (0, "")
    if path.suffix == ".service":
        highest = HELPER_EXPOSURE_MAX if "helper" in path.name else EXPOSURE_MAX
        measured = run("systemd-analyze", "security", "--offline=true", f"--threshold={highest}", unit)
        assert measured.returncode == 0, measured.stdout
    unit.write_text(unit.read_text().replace("Description=", "Descripton="))
    assert "Descripton" in run("systemd-analyze", "verify", unit).stderr, "it would have been told"


@pytest.mark.parametrize(
    ("unit", "setting"),
    [
        ("swoosh@", "ProtectSystem=strict"),  # the archive, and a store on another disk
        ("swoosh-helper", "DynamicUser="),  # scripts in workspaces, and ~/.ssh
        *(
            ("swoosh-helper", setting)  # the sandbox
            for setting in (
                *("RestrictNamespaces=yes", "RestrictSUIDSGID=", "SystemCallFilter=~@privileged", "ProcSubset="),
                *("ProtectHostname=", "ProtectKernelLogs=", "ProtectKernelTunables="),
            )
        ),
    ],
)
def test_no_unit_has_a_setting_that_forbids_what_the_manual_advises(unit: str, setting: str) -> None:
    assert not any(line.startswith(setting) for line in UNIT.with_stem(unit).read_text().splitlines())


def test_the_unit_does_not_restart_after_permanent_errors() -> None:
    [codes] = re.findall(r"^RestartPreventExitStatus=(.*)$", UNIT.read_text(), re.MULTILINE)
    hopeless = {ExitCode.DAMAGED, ExitCode.ROLLED_BACK, ExitCode.DIVERGED, ExitCode.MISCONFIGURED}
    assert {int(code) for code in codes.split()} == hopeless


def test_systemd_keeps_starting_a_node_whose_disk_is_full() -> None:
    assert "StartLimitIntervalSec=0" in UNIT.read_text().splitlines()


# --- containers -------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@needs_hadolint
def test_hadolint_reports_no_problems(tmp_path: Path) -> None:
    checked = run(HADOLINT, CONTAINERFILE)
    assert (checked.returncode, checked.stdout) == (0, "")
    worse = tmp_path / "Containerfile"
    worse.write_text(CONTAINERFILE.read_text() + "USER root\n")
    assert run(HADOLINT, worse).returncode != 0, "it would have been told"


def test_the_image_keeps_the_contract_of_v1() -> None:
    text = CONTAINERFILE.read_text()
    assert 'CMD ["curl", "-f", "--noproxy", "*", "http://localhost:8080/health"]' in text
    assert "HEALTHCHECK --interval=30s --timeout=10s --retries=3 --start-period=40s " in text
    build = f"podman build --format docker -f {CONTAINERFILE.relative_to(ROOT)} "
    assert build in text, "podman would drop the health check"
    assert re.search(r"install -y --no-install-recommends curl\b", text)
    assert re.search(r"^USER [1-9]\d*:[1-9]\d*$", text, re.MULTILINE), "not root"


def test_the_image_has_bytecode_and_one_base_for_both_stages() -> None:
    _, build, final = re.split(r"^FROM ", CONTAINERFILE.read_text(), flags=re.MULTILINE)
    assert build.split()[0] == final.split()[0], "the virtual environment refers to the base image's Python"
    assert "UV_COMPILE_BYTECODE=1" in build
    assert re.search(r'^RUN python3 -m compileall .*"stdlib"', final, re.MULTILINE)


def test_each_curl_in_a_container_passes_by_its_proxy() -> None:
    calls = [
        line
        for path in (CONTAINERFILE, *DEPLOY.rglob("*.sh"), *DEPLOY.rglob("*.yaml"))
        for line in path.read_text().splitlines()
        if re.search(r"^[^#]*\bcurl\b.*://", line)
    ]
    assert calls
    assert [call for call in calls if not re.search(r"--noproxy\W+\*", call)] == []


def test_the_image_has_git_for_the_helper() -> None:
    assert re.search(r"apt-get install .* git\b", CONTAINERFILE.read_text())


def test_the_schema_of_compose_files_is_unchanged() -> None:
    assert sha256(SCHEMA.read_bytes()).hexdigest() in SCHEMA.with_suffix(".md").read_text()
