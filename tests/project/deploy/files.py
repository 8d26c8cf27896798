"""The files in deploy/."""

import json
import re

from tests import ROOT

DEPLOY = ROOT / "deploy"
DASHBOARD = json.loads((DEPLOY / "grafana" / "bank-cluster.json").read_text())


def expressions():
    """The queries of the dashboard, as Grafana sends them for the cluster `bank`."""
    written = [target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", ())]
    return [text.replace("$cluster", "bank").replace("$__rate_interval", "1m") for text in written]


def images_in(folder):
    return [image for file in folder.glob("*.yaml") for image in re.findall(r"image: (\S+)", file.read_text())]
