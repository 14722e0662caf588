"""`swoosh prepare` refuses what the platform, the helper or the backup would refuse later."""

import json
import re
import shutil
from pathlib import Path

import pytest

from cluster.directory.platforms.compose_keys import KEYS_BY_PATH
from tests.deploy.directories import add_tls, edit, make_directory
from tests.helpers.node.terminal import swoosh

FILES = {"compose": "docker.yaml", "swarm": "docker.yaml", "systemd": "inventory.yaml", "kubernetes": "values.yaml"}


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    folder = tmp_path_factory.mktemp("originals")
    for platform in FILES:
        make_directory(folder / platform, platform, ("a", "b", "c") if platform in ("swarm", "systemd") else ())
    return folder


@pytest.fixture
def prepare_with(originals, tmp_path):
    def prepare(platform, lines, *, replaces=True):
        directory = shutil.copytree(originals / platform, tmp_path / "cluster")
        indent = "      " if platform == "systemd" else ""
        path = directory / FILES[platform]
        text = path.read_text(encoding="utf-8")
        for key in re.findall(r"(?m)^(\w+):", lines) if replaces else ():
            text = re.sub(rf"(?m)^{indent}{key}:.*\n({indent} .*\n)*", "", text)
        path.write_text(f"{text}{indent}{lines}\n", encoding="utf-8")
        return swoosh("prepare", directory, catch_exceptions=False)

    return prepare


@pytest.mark.slow
@pytest.mark.parametrize(
    ("platform", "lines", "message"),
    [
        ("compose", "helper_options: [--sandbx, strict]", "--sandbox"),
        ("compose", "helper_options: [--forge-token-file, /token]", "needs --forge"),
        ("compose", "helper_options: [--env, nothing]", "--env"),
        ("compose", "helper_options: [--help]", "No such option"),
        ("compose", "helper_options: [forge]", "'forge' is not an option"),
        ("compose", "overrides: {node: {enviroment: {A: b}}}", "did you mean environment?"),
        ("compose", "overrides: {node: {volumes: 'a:/a'}}", "overrides.node.volumes: expected a list"),
        ("compose", "port:\u00a08801", "no-break space in column 6"),
        ("swarm", "overrides: {node: {deploy: {resources: {limits: {memory: 2Gi}}}}}", "such as 512m or 2g"),
        ("swarm", "node_ports: {node-1: 8800}", "node-1 and the load balancer both need"),
        ("swarm", "node_ports: {node-1: 81, node-2: 81}\nmachines: {node-2: a}", "node-1 and node-2 both need"),
        ("systemd", "helper_options: [--sandbox, strcit]", "'strcit' is not one of"),
        ("systemd", "port: 8180", "node-1 and the load balancer both need 8180 on a"),
        ("kubernetes", "helper: {args: [--check-timeout, 0]}", "helper.args: `swoosh helper` would refuse"),
        ("kubernetes", "backup: {keep: 0}", "backup.keep: `swoosh snapshot` would refuse"),
        ("kubernetes", "backup: {schedule: nightly}", "five fields of cron"),
        ("kubernetes", "backup: {timeZone: Melbourne}", "Australia/Melbourne"),
        ("kubernetes", "persistence: {size: 20GB}", "20Gi or 20G, not '20GB'"),
        ("kubernetes", "resources: {limts: {memory: 4Gi}}", "did you mean limits?"),
        ("kubernetes", "helper: {resources: {limits: {memroy: 4Gi}}}", "did you mean memory?"),
        ("kubernetes", "resources: {requests: {memory: 2200M}}", "above its limit of 2Gi"),
        ("kubernetes", "podAntiAffinity: no", "must be hard or soft"),
    ],
)
def test_a_mistake_is_refused_with_its_remedy(prepare_with, platform, lines, message):
    done = prepare_with(platform, lines)
    assert done.exit_code != 0 and message in done.output and FILES[platform] in done.output, done.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("platform", "lines"),
    [
        ("compose", "helper_options: [--forge, --token-file, /run/secrets/token, --env, A=b] # a\u00a0note"),
        ("swarm", "node_ports: {node-1: 81, node-2: 81}\noverrides: {node: {x-note: 1, shm_size: 1GB}}"),
        ("systemd", "helper_options: [--forge, --forge-token-file, '%d/token']"),
        ("kubernetes", "resources: {requests: {cpu: 0.5, memory: 4Gi}, limits: {memory: null, example.org/gpu: 1}}"),
        ("kubernetes", "helper: {args: [--check-timeout, $(SECONDS)]}\nbackup: {schedule: '@daily'}"),
    ],
)
def test_what_works_at_the_platform_is_accepted(prepare_with, platform, lines):
    done = prepare_with(platform, lines)
    assert done.exit_code == 0, done.output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        ("inventory.yaml", "    swoosh:", "    swosh:", "is all.vars.swosh a misspelling"),
        ("config/swoosh.toml", "\n[http]\n", '\n[http]\nhosts = ["a", "b"]\n', "in one pair of quotes, not a list"),
        ("config/swoosh.toml", "\n[http]\n", '\n[http]\nhosts\u00a0= "a"\n', "no-break space"),
    ],
)
def test_a_mistake_that_is_hard_to_see_is_named(originals, tmp_path, file, old, new, message):
    directory = shutil.copytree(originals / "systemd", tmp_path / "cluster")
    edit(directory / file, old, new)
    assert message in swoosh("prepare", directory).output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("platform", "key", "value"),
    [("swarm", "port", 81), ("systemd", "disks", "{node-1: /mnt}"), ("kubernetes", "image", "a")],
)
def test_a_setting_that_the_file_already_has_is_refused(prepare_with, platform, key, value):
    done = prepare_with(platform, f"{key}: {value}", replaces=False)
    assert done.exit_code != 0 and f"the key {key} is there twice" in done.output, done.output


@pytest.mark.slow
def test_percent_and_dollar_reach_the_helper_under_systemd(prepare_with, tmp_path):
    done = prepare_with("systemd", "helper_options: [--env, 'URL=p%40ss', --teardown, 'sh %d/drop ${NAME}']")
    assert done.exit_code == 0, done.output
    unit = (tmp_path / "cluster/generated/drop-ins/swoosh-helper.conf").read_text()
    assert ' "--env" "URL=p%%40ss" "--teardown" "sh %d/drop $${NAME}"\n' in unit


@pytest.mark.slow
def test_a_host_that_the_certificate_does_not_cover_is_named(originals, tmp_path):
    directory = shutil.copytree(originals / "swarm", tmp_path / "cluster")
    add_tls(directory)
    assert "does not cover a, so" in swoosh("prepare", directory).output
    edit(directory / "docker.yaml", 'host: "a"', "host: Swoosh.example")
    assert "does not cover" not in swoosh("prepare", directory).output


def test_the_known_keys_are_those_of_the_compose_specification():
    schema = json.loads(Path(__file__).with_name("compose-spec.json").read_text())

    def find_properties(part):
        if "$ref" in part:
            _, section, name = part["$ref"].split("/")
            return find_properties(schema[section][name])
        inherited = {key: value for each in part.get("allOf", ()) for key, value in find_properties(each).items()}
        return inherited | part.get("properties", {})

    for path, keys in KEYS_BY_PATH.items():
        [part] = schema["properties"]["services"]["patternProperties"].values()
        for key in path:
            part = find_properties(part)[key]
        assert sorted(find_properties(part)) == keys.split()
