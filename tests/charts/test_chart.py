"""The Helm chart: what it makes of its values, by Helm itself."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from tests.support.server import free_ports

ROOT: Final = Path(__file__).parents[2]
CHART: Final = ROOT / "infra" / "charts" / "rucket"
MANIFEST: Final = ROOT / "docs" / "examples" / "kubernetes" / "rucket.yaml"
SECRET: Final = "a-secret-of-32-characters-for-tests"

SINGLE: Final = {"replicaCount": 1}
CLUSTER: Final = {"replicaCount": 3}
ALL: Final = {
    "replicaCount": 5,
    "auth": {"existingSecret": "mine"},
    "tls": {"existingSecret": "certificate"},
    "region": "eu",
    "geo": {"regions": ["eu=10.96.0.50:9004", "us=10.96.0.51:9004"]},
    "ingress": {"enabled": True, "className": "nginx", "tls": [{"hosts": ["s3.example.com"]}]},
    "metrics": {
        "serviceMonitor": {"enabled": True},
        "prometheusRule": {"enabled": True},
        "dashboards": {"enabled": True},
    },
    "networkPolicy": {"enabled": True, "metricsFrom": [{"namespaceSelector": {}}]},
    "backup": {
        "target": "s3://backups/rucket",
        "url": "https://s3.example.com",
        "existingSecret": "backups",
    },
    "tracing": {"url": "http://collector:4318", "existingSecret": "collector"},
    "encryption": {"existingSecret": "keys", "enabled": True},
    "extraVolumes": [{"name": "trust", "configMap": {"name": "trust"}}],
    "extraVolumeMounts": [{"name": "trust", "mountPath": "/trust"}],
    "settings": {
        "cluster": {"placement": "zone-aware", "levels": {"STANDARD": "durable"}},
        "storage": {"wal": {"stream_backlog_bytes_max": 8 << 30}},
        "server": {"max_connections": 2000},
        "backup": {"max_bytes_per_s": "32MiB"},
        "auth": {
            "issuers": [{"url": "https://a.example.com", "audiences": ["a"], "max_session_s": 900}]
        },
        "notifications": {
            "backlog_bytes_max": 8 << 30,
            "kafka": [{"name": "a", "brokers": ["kafka:9092"], "topic": "t", "timeout_s": 5}],
        },
        "audit": {"requests": "writes", "file_size_bytes_max": 1 << 30},
    },
}
TO_A_DIRECTORY: Final = {"backup": {"target": "/backup", "existingClaim": "shared"}}
# `helm upgrade --reuse-values` of a release before some values: null takes the default away.
REUSED: Final = {
    "backup": {**TO_A_DIRECTORY["backup"], "interval": None, "keep": None},
    "tracing": {"url": "http://collector:4318", "sampleRatio": None},
}
NEWER_SECTIONS: Final = (
    *("backup", "tracing", "encryption", "networkPolicy", "guard", "nodeSettings"),
    *("commonLabels", "sidecars", "extraInitContainers", "extraObjects", "podAntiAffinity"),
)
SECRETS: Final = {
    "RUCKET__STORAGE__ENCRYPTION__MASTER_KEY": "ab" * 32,
    "RUCKET__STORAGE__ENCRYPTION__PREVIOUS_KEYS": json.dumps(["cd" * 32]),
    "RUCKET__TRACING__HEADERS": '["authorization: Bearer 5f2b"]',
}


@pytest.mark.parametrize("values", [SINGLE, CLUSTER, ALL, TO_A_DIRECTORY, REUSED])
def test_the_server_accepts_the_settings(values, render, tmp_path) -> None:
    """`rucket serve --check` reads the file of the ConfigMap, with the container's environment."""
    documents = render(values)
    text = documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"]
    text = re.sub(r"tls_(cert|key) = .*\n", "", text)  # the files are in a Secret
    (tmp_path / "rucket.toml").write_text(text)
    (container,) = _pod(documents["StatefulSet", "store-rucket"])["containers"]
    said = {
        each["name"]: each.get("value", SECRETS.get(each["name"], SECRET))
        for each in container["env"]
    }
    port, metrics_port, geo_port = free_ports(3)
    here = {"RUCKET__METRICS__PORT": str(metrics_port)}
    if "geo" in values:
        here["RUCKET__GEO__BIND"] = f"127.0.0.1:{geo_port}"
    command = [sys.executable, "-m", "rucket", "serve", "--check", "-d", str(tmp_path / "data")]

    done = subprocess.run(
        [*command, "-c", str(tmp_path / "rucket.toml"), "-b", f"127.0.0.1:{port}"],
        env={"PATH": os.environ["PATH"], **said, **here},
        capture_output=True,
        text=True,
        check=False,
    )

    assert "the settings are valid" in done.stdout, done.stderr


@pytest.mark.parametrize("values", [SINGLE, CLUSTER, ALL])
def test_no_probe_takes_away_the_pods_of_a_region_that_needs_a_repair(values, render) -> None:
    """Deletions and `rucket admin device replace` reach the pods through their Service."""
    (container,) = _pod(render(values)["StatefulSet", "store-rucket"])["containers"]

    paths = {one["httpGet"]["path"] for name, one in container.items() if name.endswith("Probe")}

    assert paths == {"/minio/health/live", "/minio/health/ready?scope=node"}


@pytest.mark.parametrize("values", [SINGLE, CLUSTER, ALL])
def test_pods_obey_the_restricted_security_standard(values, render) -> None:
    """All of them, tests included: a namespace that enforces it takes the chart as it is."""
    pods = [_pod(each) for each in render(values).values() if _pod(each)]

    # Besides the servers, four hooks and the test, there can be a guard and a Secret job.
    assert len(pods) == (8 if values is CLUSTER else 7)
    for pod in pods:
        context = pod["securityContext"]
        assert context["runAsNonRoot"]
        assert context["runAsUser"] > 0
        assert context["seccompProfile"] == {"type": "RuntimeDefault"}
        assert not {"hostNetwork", "hostPID", "hostIPC"} & pod.keys()
        kinds = {kind for volume in pod["volumes"] for kind in volume.keys() - {"name"}}
        assert kinds <= {"configMap", "emptyDir", "projected", "secret"}
        for container in (*pod["containers"], *pod.get("initContainers", ())):
            assert container["securityContext"]["allowPrivilegeEscalation"] is False
            assert container["securityContext"]["capabilities"] == {"drop": ["ALL"]}
            assert all("hostPort" not in port for port in container.get("ports", ()))


def test_names_within_the_chart_lead_somewhere(render) -> None:
    """Volumes, ports, accounts and selectors: Kubernetes takes a wrong one, and nothing works."""
    documents = render(ALL)
    stateful_set = documents["StatefulSet", "store-rucket"]
    pod, labels = _pod(stateful_set), stateful_set["spec"]["template"]["metadata"]["labels"]
    (container,) = pod["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    claims = [each["metadata"]["name"] for each in stateful_set["spec"]["volumeClaimTemplates"]]
    volumes = {volume["name"] for volume in pod["volumes"]} | set(claims)

    mounts = [each for one in (container, *pod["initContainers"]) for each in one["volumeMounts"]]
    assert {mount["name"] for mount in mounts} == volumes
    services = {name: each["spec"] for (kind, name), each in documents.items() if kind == "Service"}
    assert services.keys() == {"store-rucket", "store-rucket-headless", "store-rucket-region"}
    for service in services.values():
        assert service["selector"].items() <= labels.items()
        for port in service["ports"]:
            target = port.get("targetPort", port["port"])
            assert target in ports or target in ports.values()
    assert stateful_set["spec"]["serviceName"] in services
    assert ("ServiceAccount", pod["serviceAccountName"]) in documents
    monitor = documents["ServiceMonitor", "store-rucket"]["spec"]["selector"]["matchLabels"]
    found = [
        name
        for (kind, name), each in documents.items()
        if kind == "Service" and monitor.items() <= each["metadata"]["labels"].items()
    ]
    assert found == ["store-rucket-headless"]  # each node once


def test_another_number_of_nodes_restarts_none(render) -> None:
    """The template of the pods stays as it is."""
    secrets = {"auth": {"existingSecret": "mine"}}
    three, five = (
        render({"replicaCount": count, **secrets})["StatefulSet", "store-rucket"]
        for count in (3, 5)
    )

    assert three["spec"]["template"] == five["spec"]["template"]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicaCount": 2}, "replicaCount"),
        ({"replicas": 3}, "replicas"),
        ({"persistence": {"size": "a lot"}}, "size"),
        ({"auth": {"clusterSecret": "short"}}, "clusterSecret"),
        ({"geo": {"regions": ["eu=10.0.0.1:9004"]}}, "geo.secret is missing"),
        ({"backup": {"target": "s3://backups"}}, "backup.url is missing"),
        (
            {"backup": {"target": "s3://backups", "url": "https://s3.example.com"}},
            "backup.existingSecret is missing",
        ),
        ({"backup": {"target": "backups"}}, "backup/target"),
        ({"backup": {"existingClaim": "shared"}}, "Set backup.target to the mount path"),
        ({"backup": {"secretKey": "not-here"}}, "secretKey"),
        ({"tracing": {"url": "collector:4318"}}, "tracing/url"),
        ({"persistence": {"existingClaim": "mine"}}, "create the claims data-store-rucket-0"),
        ({"persistence": {"devices": [{"name": "tmp", "size": "1Gi"}]}}, "volume named tmp"),
        ({"persistence": {"devices": [{"name": "a"}]}}, "size"),
        ({"nodeSettings": {"store-0": {}}}, "store-0"),
    ],
)
def test_a_wrong_value_is_refused_by_its_name(values, message, render) -> None:
    """Before anything reaches Kubernetes."""
    with pytest.raises(ValueError, match=message):
        render(values)


def test_the_alerts_are_rules_of_the_operator(render) -> None:
    """The file is that of Prometheus as it is."""
    rules = (CHART / "files" / "alerts.yaml").read_text()

    assert render(ALL)["PrometheusRule", "store-rucket"]["spec"] == yaml.safe_load(rules)


def test_the_dashboards_are_those_of_every_other_grafana(render) -> None:
    """`make chart-files` renews the chart's copies."""
    shared = ROOT / "platform" / "monitoring" / "dashboards"

    made = render(ALL)["ConfigMap", "store-rucket-dashboards"]

    assert made["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert {name: json.loads(text) for name, text in made["data"].items()} == {
        f"rucket-{path.name}": json.loads(path.read_text()) for path in shared.glob("*.json")
    }


def test_credentials_of_backups_stay_in_their_secret(render) -> None:
    """A ConfigMap is read by many; the server takes them from its environment."""
    documents = render(ALL)
    (container,) = _pod(documents["StatefulSet", "store-rucket"])["containers"]
    taken = {
        each["name"]: each["valueFrom"]["secretKeyRef"]["name"]
        for each in container["env"]
        if "valueFrom" in each
    }

    assert taken["RUCKET__BACKUP__ACCESS_KEY"] == taken["RUCKET__BACKUP__SECRET_KEY"] == "backups"
    assert taken["RUCKET__TRACING__HEADERS"] == "collector"
    assert taken["RUCKET__STORAGE__ENCRYPTION__MASTER_KEY"] == "keys"


def test_every_pod_mounts_the_directory_of_backups(render) -> None:
    """Any of them may lead, and make the next one."""
    pod = _pod(render(TO_A_DIRECTORY)["StatefulSet", "store-rucket"])

    claims = {"name": "backup", "persistentVolumeClaim": {"claimName": "shared"}}
    assert claims in pod["volumes"]
    assert {"name": "backup", "mountPath": "/backup"} in pod["containers"][0]["volumeMounts"]


def test_an_image_by_its_digest_has_no_tag(render) -> None:
    """All pods run it, jobs and tests included."""
    digest = f"sha256:{'ab' * 32}"

    pods = [_pod(each) for each in render({"image": {"tag": "1", "digest": digest}}).values()]

    images = {one["image"] for pod in pods if pod for one in pod["containers"]}
    assert images == {f"rucket@{digest}"}


def test_a_region_that_leaves_refuses_clients_and_goes_on_to_replicate(render) -> None:
    """Its Service selects no pod; pods restart, and other regions and nodes still reach them."""
    documents = render({**ALL, "geo": {**ALL["geo"], "leaving": True}})
    before = render(ALL)
    labels = documents["StatefulSet", "store-rucket"]["spec"]["template"]["metadata"]["labels"]
    reached = {
        name
        for (kind, name), each in documents.items()
        if kind == "Service" and each["spec"]["selector"].items() <= labels.items()
    }

    assert reached == {"store-rucket-headless", "store-rucket-region"}
    templates = [one["StatefulSet", "store-rucket"]["spec"] for one in (documents, before)]
    assert templates[0]["template"] != templates[1]["template"]


def test_the_load_balancer_of_a_region_can_be_restricted(render) -> None:
    service = {
        "type": "LoadBalancer",
        "loadBalancerClass": "eks.amazonaws.com/nlb",
        "loadBalancerSourceRanges": ["10.2.0.0/16"],
    }

    documents = render({**ALL, "geo": {**ALL["geo"], "service": service}})

    assert service.items() <= documents["Service", "store-rucket-region"]["spec"].items()


def test_values_of_a_release_before_a_section_still_serve(render) -> None:
    """`helm upgrade --reuse-values` takes them without the defaults of what is new."""
    secrets = {"auth": {"existingSecret": "mine"}}
    earlier = {**secrets, **dict.fromkeys(NEWER_SECTIONS), "metrics": {"dashboards": None}}
    earlier["persistence"] = dict.fromkeys(("devices", "weight", "existingClaim"))

    assert render(earlier) == render(secrets)


def test_the_manifest_without_helm_is_what_the_chart_makes(helm) -> None:
    """`make chart-files` renews it."""
    command = [helm, "template", "rucket", str(CHART), "--set", "auth.existingSecret=rucket"]
    done = subprocess.run([*command, "--no-hooks"], capture_output=True, text=True, check=True)
    made = {json.dumps(each, sort_keys=True) for each in yaml.safe_load_all(done.stdout) if each}

    found = yaml.safe_load_all(MANIFEST.read_text())

    assert {json.dumps(each, sort_keys=True) for each in found if each} == made


def test_the_chart_has_the_version_of_the_server() -> None:
    """Its image is that of the same release."""
    version = re.search(r'^version = "(.*)"', (ROOT / "pyproject.toml").read_text(), re.MULTILINE)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())

    assert version is not None
    assert (chart["version"], chart["appVersion"]) == (version[1], version[1])


def _pod(document: dict[str, Any]) -> dict[str, Any]:
    """The description of a document's pods; empty for one that has none."""
    if document["kind"] == "Pod":
        return dict(document["spec"])
    return dict(document.get("spec", {}).get("template", {}).get("spec", {}))
