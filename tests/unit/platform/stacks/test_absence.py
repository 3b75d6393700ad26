"""`rucketctl away` works through a surviving region, on real servers and in pods."""

import json
import os
import sys
from contextlib import ExitStack
from dataclasses import replace

import pytest

from rucket_platform.errors import StackError
from rucket_platform.stacks.absence import AbsenceRequest, change_absence
from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
from rucket_platform.substrates.pods import SETTINGS, Pods
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT

_KUBECTL = """#!{python}
import os, sys
words = [{config} if word == {mounted} else word for word in sys.argv[sys.argv.index("--") + 2 :]]
os.execv(sys.executable, [sys.executable, "-m", "rucket", *words])
"""


@pytest.mark.parametrize("is_in_pod", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_stopped_region_is_declared_away_through_the_survivor(tmp_path, monkeypatch, is_in_pod):
    regions = Regions(tmp_path)
    lost, survivor = regions.servers.values()
    with ExitStack() as stack:
        regions.start(stack)[0].create_bucket(Bucket="logs")
        eu, us = (
            RegionOutputs(name[:2], (server.endpoint,), (), name, ROOT.access_key, ROOT.secret_key)
            for name, server in regions.servers.items()
        )
        if is_in_pod:
            paths = {"config": str(survivor.config_path), "mounted": SETTINGS[-1]}
            quoted = {name: json.dumps(path) for name, path in paths.items()}
            (tmp_path / "kubectl").write_text(_KUBECTL.format(python=sys.executable, **quoted))
            (tmp_path / "kubectl").chmod(0o755)
            monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
            us = replace(us, pods=Pods("us", "rucket"))

        def away(**options):
            deployment = DeploymentOutputs((eu, us), replicates=True)
            return list(change_absence(deployment, AbsenceRequest(["eu"], **options)))

        def is_away():
            return bool(regions.geo_command(NAMES[1], "status")["regions"][0]["away_since_ms"])

        with pytest.raises(StackError, match="eu still serves clients"):
            away(is_confirmed=True)
        lost.kill()
        with pytest.raises(StackError, match="Pass --yes"):
            away()
        assert not is_away()
        assert away(is_confirmed=True) == ["away: eu (in us)", "homes moved to us: 1"]
        assert is_away()
        assert away(cancels=True) == ["no longer away: eu (in us)"]
        assert not is_away()
