"""Which pods the chart's `apply` deletes by itself. Shell functions stand in for kubectl and Helm."""

import shutil
import subprocess

import pytest

from tests.helpers.source_tree import ROOT

# A pod is ready unless a file has its name. It recovers when it is deleted, or, if it is in $RECOVERING, during a wait.
CLUSTER = """
context='' namespace='' cluster_id=c revision=r scheme=http pods='swoosh-1 swoosh-2 swoosh-3' unused_secrets=''
create_secrets() { :; }
helm() { echo --take-ownership; }
readiness() { if [ -e "$1" ]; then echo False; else echo True; fi; }
kubectl() {
  case $* in
    *updateRevision*) echo new ;;
    "get pods "*) for each in $pods; do printf ' %s' "$each=$(readiness $each)"; done ;;
    "get pod "*revision-hash*) echo "new $(readiness $3) " ;;
    "get pod "*) readiness $3 ;;
    "wait pod"*) rm -f $RECOVERING ;;
    "delete pods "*) mv "${6#*=}" deleted/ ;;
  esac
}
"""


@pytest.mark.parametrize(
    ("recovering", "broken"),
    [(["swoosh-2", "swoosh-3"], []), (["swoosh-1"], ["swoosh-2"]), ([], ["swoosh-1", "swoosh-2", "swoosh-3"])],
)
def test_only_pods_that_stay_unready_are_restarted_out_of_turn(tmp_path, recovering, broken):
    for name in ("apply.sh", "common.sh"):
        shutil.copy(ROOT / "deploy/helm" / name, tmp_path)
    (tmp_path / "cluster.sh").write_text(f"RECOVERING='{' '.join(recovering)}'{CLUSTER}")
    (tmp_path / "deleted").mkdir()
    for pod in recovering + broken:
        (tmp_path / pod).touch()
    output = subprocess.check_output(["sh", "./apply.sh"], cwd=tmp_path, text=True, timeout=60)
    assert sorted(each.name for each in (tmp_path / "deleted").iterdir()) == broken
    assert output.count("is up to date") == 3
