"""The manual's update on Kubernetes lets a pod restart only while the cluster is healthy."""

import re
import shutil
import subprocess

import pytest

from tests.project.deploy.files import DEPLOY, images_in
from tests.project.pages import blocks

pytestmark = pytest.mark.tools

KUBECTL = """
kubectl() {
    echo "$*"
    case $* in *health*) passes=$((passes - 1)); test $passes -ge 0 ;; esac
}
"""
STEPS = ["3", "apply", "health", "2", "health", "1", "health", "0", "health"]


@pytest.mark.parametrize(("passes", "steps"), [(4, STEPS), (1, STEPS[:5]), (0, STEPS[:3])])
def test_update_stops_at_the_first_failed_check(passes, steps, tmp_path):
    [script] = blocks(DEPLOY / "kubernetes/README.md", "bash")
    (tmp_path / "admin.token").touch()
    ran = subprocess.run(
        ["sh", "-c", f"passes={passes}{KUBECTL}{script}"], cwd=tmp_path, capture_output=True, text=True
    )
    assert re.findall(r'(?<="partition": )\d|apply|health', ran.stdout) == steps
    assert (ran.returncode == 0) == (passes == 4)


@pytest.mark.parametrize("name", ["registry.example.com/bank-cluster", "acme/ledger"])
def test_each_update_writes_the_pushed_tag_into_all_files(tmp_path, name):
    [steps] = [block for block in blocks(DEPLOY / "kubernetes/README.md", "console") if "docker push" in block]
    steps = steps.replace("registry.example.com/bank-cluster", name)
    folder = shutil.copytree(DEPLOY / "kubernetes", tmp_path / "bank-cluster/deploy/kubernetes")
    for release in "8.0.0", "9.0.0":
        script = 'docker() { echo "$*"; }\n' + steps.replace("$ ", "").replace("X.Y.Z", release)
        pushed = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, text=True).split()[-1]
        assert (images_in(folder), pushed.endswith(f":{release}")) == ([pushed] * 3, True)
