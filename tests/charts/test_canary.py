"""The canary in a release of the chart, and as a stack applies it."""

import base64

import pytest
import yaml

from rucket_platform.components.kubernetes_region import canary_values
from rucket_platform.provider.services.canary_pod import CanaryPodKind
from rucket_platform.substrates.pods import Pods
from rucket_platform.topology import model


def test_a_release_needs_a_configuration_for_its_canary(render):
    with pytest.raises(ValueError, match=r"canary\.config is missing"):
        render({"canary": {"enabled": True}})

    found = render({"canary": {"enabled": True, "existingSecret": "mine"}})

    pod = found["Deployment", "store-rucket-canary"]["spec"]["template"]["spec"]
    assert pod["volumes"][0]["secret"] == {"secretName": "mine"}
    assert ("Secret", "store-rucket-canary") not in found


def test_a_stack_applies_only_the_objects_of_the_canary(monkeypatch):
    calls = []
    monkeypatch.setattr(Pods, "kubectl", lambda _, *words, **more: calls.append((words, more)))
    pods = model.Pods("space", values={"persistence": {"storageClass": "ssd"}})
    inputs = {"region": "eu", "namespace": "space", "config": '{"a": 1}', "start_timeout_s": 60}

    CanaryPodKind().create({**inputs, "chart_values": canary_values("eu", pods, "rucket:1")})

    (_, applied), (wait, _) = calls
    found = {one["kind"]: one for one in yaml.safe_load_all(applied["text"])}
    assert {*found} == {
        "Secret",
        "PersistentVolumeClaim",
        "Deployment",
        "Service",
        "NetworkPolicy",
        "ServiceMonitor",
    }
    assert f"deployment/{found['Deployment']['metadata']['name']}" in wait
    assert base64.b64decode(found["Secret"]["data"]["config.json"]) == b'{"a": 1}'
    claim = found["PersistentVolumeClaim"]
    assert claim["spec"]["storageClassName"] == "ssd"
    # The data guards would count a claim of the region's release as the region's data.
    assert claim["metadata"]["labels"]["app.kubernetes.io/instance"] != "eu"
