"""The Helm chart, rendered from what `swoosh init --for kubernetes` makes. No Kubernetes cluster is asked."""

import shlex
import shutil
import subprocess

import kubernetes_validate
import pytest
import yaml
from click.testing import CliRunner

from chaos.scratch_user import TEST_TOOLS
from cluster import config
from cluster.cli import main
from cluster.directory.platforms.kubernetes import PLATFORM
from tests.helpers.common.source_tree import ROOT

HELM = shutil.which("helm") or shutil.which(TEST_TOOLS / "helm/bin/helm")
pytestmark = [pytest.mark.system, pytest.mark.skipif(not HELM, reason="helm is not installed (`make test-tools`)")]

MANY_VALUES = """
imagePullSecrets: [{name: registry}]
resources: {limits: {cpu: 2}}
persistence: {storageClass: fast}
podAntiAffinity: soft
nodeSelector: {disk: ssd}
tolerations: [{operator: Exists}]
podLabels: {team: a}
podAnnotations: {owner: a}
extraEnv: [{name: A, value: b}]
extraVolumes: [{name: more, emptyDir: {}}]
extraVolumeMounts: [{name: more, mountPath: /more}]
service: {type: LoadBalancer}
networkPolicy: {from: [{podSelector: {}}], egress: [{ports: [{port: 443}]}]}
monitoring: {podMonitor: true, prometheusRule: true}
helper: {args: [--check-timeout, 60], extraEnv: [{name: A, value: b}], podLabels: {team: b}, podAnnotations: {owner: b}}
backup: {keep: 3, persistence: {storageClass: slow}, podLabels: {team: c}, podAnnotations: {owner: c}}
"""


def swoosh(*words):
    done = CliRunner().invoke(main, list(map(str, words)))
    assert done.exit_code == 0, done.output


@pytest.fixture
def directory(tmp_path):
    swoosh("init", tmp_path / "c", "--for", "kubernetes", "--image", "registry.example:5000/swoosh:1.10")
    return tmp_path / "c"


def render(directory, *options):
    swoosh("prepare", directory)
    command = [HELM, "template", "swoosh", "generated/swoosh", "-f", "values.yaml", "-f", "generated/cluster.json"]
    text = subprocess.check_output([*command, "--kube-version=1.29.0", *options], cwd=directory, timeout=60)
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(text) if each}


def read_secrets(directory):
    """The content of the Secrets that the script would create, by name and key."""
    script = 'create() { echo "$@"; }; . generated/cluster.sh; create_secrets'
    secrets = {}
    for line in subprocess.check_output(["sh", "-euc", script], cwd=directory, text=True).splitlines():
        _, _, name, *options = shlex.split(line)
        secrets[name] = {
            key: (directory / value).read_bytes() if option == "--from-file" else value.encode()
            for option, key, value in (each.split("=") for each in options)
        }
    return secrets


def mount_secrets(pod, name, secrets):
    """The files that a pod's container sees, by path."""
    volumes = {each["name"]: secrets[each["secret"]["secretName"]] for each in pod["volumes"] if "secret" in each}
    files = {}
    for mount in pod["containers"][0]["volumeMounts"]:
        content = volumes.get(mount["name"], {})
        if "subPathExpr" in mount:
            files[mount["mountPath"]] = content[mount["subPathExpr"].replace("$(POD)", name)]
        else:
            files |= {f"{mount['mountPath']}/{key}": data for key, data in content.items()}
    return files


def get_pods(objects, part="spec"):
    job = objects["CronJob", "swoosh-backup"]["spec"]["jobTemplate"]
    owners = (objects["StatefulSet", "swoosh"], objects["Deployment", "swoosh-helper"], job)
    return [each["spec"]["template"][part] for each in owners]


@pytest.mark.parametrize(
    ("version", "values"),
    [("1.29", "{}"), (kubernetes_validate.latest_version(), MANY_VALUES)],
    ids=["oldest", "newest"],
)
def test_kubernetes_would_accept_every_object(directory, version, values):
    (directory / "values.yaml").write_text(values)
    objects = render(directory, "--set", "fetch.claim=")
    if values == MANY_VALUES:
        alerts = yaml.safe_load((ROOT / "deploy/prometheus/alerts.yml").read_text())
        assert objects.pop(("PrometheusRule", "swoosh"))["spec"] == alerts
        label = objects.pop(("PodMonitor", "swoosh"))["spec"]["jobLabel"]
        pods = [*get_pods(objects, "metadata"), objects["Pod", "swoosh-fetch"]["metadata"]]
        assert [(pod["labels"][label], pod["labels"]["team"], pod["annotations"]["owner"]) for pod in pods] == [
            ("swoosh", "a", "a"),
            ("swoosh-helper", "b", "b"),
            ("swoosh-backup", "c", "c"),
            ("swoosh-fetch", "c", "c"),
        ]
    assert len(objects) == 9
    for each in objects.values():
        kubernetes_validate.validate(each, version, strict=True)


def test_each_pod_gets_what_it_needs_and_no_other_key(directory, tmp_path):
    objects = render(directory)
    secrets = read_secrets(directory)
    node, helper, backup = get_pods(objects)
    private = {path: path.read_bytes() for pattern in ("*.key", "*.pem", "*.age") for path in directory.rglob(pattern)}
    del private[directory / "generated/prometheus/callers.pem"]  # a certificate
    sealed_tls_key = private.pop(directory / "config/tls.key.age")
    for pod, folder in ((helper, "helper"), (backup, "backup"), (node, "node-2")):
        files = mount_secrets(pod, "swoosh-2", secrets)
        assert {path.parent.name for path, data in private.items() if data in files.values()} == {folder}
        assert (sealed_tls_key in files.values()) == (pod is node)
        assert pod["automountServiceAccountToken"] is False
    assert not {"Secret", "ConfigMap"} & {kind for kind, _ in objects}
    helm_input = b"".join(path.read_bytes() for path in (directory / "generated").rglob("*") if path.is_file())
    assert not any(max(data.splitlines(), key=len) in helm_input for data in private.values())

    for path, data in files.items():
        (file := tmp_path / path[1:]).parent.mkdir(exist_ok=True)
        file.write_bytes(data)
        file.chmod(0o400)
    variables = {each["name"]: f"{tmp_path}{each['value']}" for each in node["containers"][0]["env"] if "value" in each}
    found = config.load_config(
        tmp_path / "config/swoosh.toml", variables | {"SWOOSH_NODE": files["/keys/name"].decode()}
    )
    assert found.load_genesis() and found.load_node_key()
    assert found.members[found.node_id] == ("swoosh-2.swoosh-members", 8180)


def test_a_change_restarts_only_the_pods_that_it_concerns(directory):
    def list_changed_pods(path):
        before = get_pods(render(directory))
        with (directory / path).open("a") as file:
            file.write("# changed\n")
        return [old != new for old, new in zip(before, get_pods(render(directory)), strict=True)]

    assert list_changed_pods("values.yaml") == [False, False, False]
    assert list_changed_pods("config/swoosh.toml") == [True, False, False]
    assert list_changed_pods("helper/.gitconfig") == [False, True, False]


def test_probes_helper_and_backups_follow_tls(directory, tmp_path):
    request = "openssl req -x509 -newkey ed25519 -nodes -keyout tls.key -out c/config/tls.crt -subj /CN=a"
    request += " -addext subjectAltName=DNS:a"
    subprocess.run(request.split(), cwd=tmp_path, check=True, capture_output=True)
    swoosh("keys", "seal", tmp_path / "tls.key", "--into", directory)
    node, *callers = (pod["containers"][0] for pod in get_pods(render(directory)))
    assert {node[f"{kind}Probe"]["httpGet"]["scheme"] for kind in ("startup", "liveness", "readiness")} == {"HTTPS"}
    assert all(each["env"][0]["value"].startswith("https://sha256-") for each in callers)


def test_the_defaults_keep_nodes_apart_and_volumes_as_released(directory):
    objects = render(directory)
    nodes = objects["StatefulSet", "swoosh"]["spec"]
    pod = nodes.pop("template")["spec"]
    assert nodes == {
        "serviceName": "swoosh-members",
        "replicas": 3,
        "ordinals": {"start": 1},
        "podManagementPolicy": "Parallel",
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}},
        "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
        "selector": {"matchLabels": {"app.kubernetes.io/name": "swoosh"}},
        "volumeClaimTemplates": [
            {
                "metadata": {"name": "data"},
                "spec": {"accessModes": ["ReadWriteOncePod"], "resources": {"requests": {"storage": "20Gi"}}},
            }
        ],
    }
    assert pod["containers"][0]["volumeMounts"][0] == {"name": "data", "mountPath": "/app/data", "subPath": "node"}
    assert pod["containers"][0]["image"] == "registry.example:5000/swoosh:1.10"
    assert pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"] == ["sleep", "5"]
    assert pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] == [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": nodes["selector"]}
    ]
    backups = objects["PersistentVolumeClaim", "swoosh-backups"]
    assert backups["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}


def test_a_mistake_in_the_values_is_named(directory):
    for text, error in (
        ("backup: {kep: 3}", "backup.kep is unknown"),
        ("image: {tag: 1}", "image.tag must be text"),
        ("image: [", "line 1"),
    ):
        (directory / "values.yaml").write_text(text)
        done = CliRunner().invoke(main, ["prepare", str(directory)])
        assert done.exit_code and error in done.stderr


def test_members_need_consecutive_pods():
    first = [PLATFORM.locate_node(f"node-{number}", None) for number in (2, 3)]
    PLATFORM.check_members([*first, PLATFORM.locate_node("node-6", "swoosh-4")])
    for pod in (None, "swoosh-3"):
        with pytest.raises(config.Misconfigured, match="needs consecutive"):
            PLATFORM.check_members([*first, PLATFORM.locate_node("node-6", pod)])
    with pytest.raises(config.Misconfigured, match="chooses the machines"):
        PLATFORM.locate_node("node-6", "a.example")
