"""The objects that the chart renders for volumes, scheduling, hooks and the usual values."""

import itertools
import json
import shutil
import subprocess
import sys
import tomllib

import pytest
import yaml

from rucket.config.settings import Settings
from tests.charts.conftest import CHART

SET = ("StatefulSet", "store-rucket")
MINE = {"existingSecret": "mine"}
DEVICES = [
    {"name": "slow", "size": "2Ti", "storageClass": "hdd", "storageClasses": ["GLACIER"]},
    {"name": "fast", "size": "1Ti", "weight": 0, "draining": True},
]


def _selects(selector, labels) -> bool:
    tests = {
        "Exists": lambda each: each["key"] in labels,
        "DoesNotExist": lambda each: each["key"] not in labels,
        "In": lambda each: labels.get(each["key"]) in each["values"],
        "NotIn": lambda each: labels.get(each["key"]) not in each["values"],
    }
    return selector["matchLabels"].items() <= labels.items() and all(
        tests[each["operator"]](each) for each in selector.get("matchExpressions", ())
    )


@pytest.mark.parametrize("count", [3, 5])
def test_budgets_allow_an_eviction_only_if_all_pods_are_in_sync(count, render) -> None:
    """Kubernetes subtracts maxUnavailable from the StatefulSet's size, not from the selection."""
    documents = render({"replicaCount": count})
    budgets = [each["spec"] for each in documents.values() if each["kind"].endswith("Budget")]
    assert all(budget["maxUnavailable"] > 0 for budget in budgets)

    for states in itertools.product([None, "in-sync", "down"], repeat=count):
        pods = [
            documents[SET]["spec"]["template"]["metadata"]["labels"]
            | {"statefulset.kubernetes.io/pod-name": f"store-rucket-{number}"}
            | ({"rucket/state": state} if state else {})
            for number, state in enumerate(states)
        ]
        for pod, state in zip(pods, states, strict=True):
            allowed = [
                sum(_selects(budget["selector"], each) for each in pods)
                > count - budget["maxUnavailable"]
                for budget in budgets
                if _selects(budget["selector"], pod)
            ]
            assert allowed == ([] if state == "down" else [set(states) == {"in-sync"}]), states


@pytest.mark.parametrize("values", [{"guard": {"enabled": False}}, {"replicaCount": 1}])
def test_nothing_waits_for_a_guard_that_does_not_run(values, render) -> None:
    documents = render(values)

    assert ("Deployment", "store-rucket-guard") not in documents
    assert "readinessGates" not in documents[SET]["spec"]["template"]["spec"]
    assert "rucket/state" not in str([v for k, v in documents.items() if k[0].endswith("Budget")])


def test_services_select_neither_the_guard_nor_hooks(render) -> None:
    documents = render({"commonLabels": {"app.kubernetes.io/name": "rucket"}})
    selector = documents["Service", "store-rucket-headless"]["spec"]["selector"]

    selected = [
        key
        for key, each in documents.items()
        if "template" in each.get("spec", ())
        and selector.items() <= each["spec"]["template"]["metadata"]["labels"].items()
    ]

    assert selected == [SET]


def test_rollbacks_and_argo_cd_run_every_step(render) -> None:
    steps = {"pre-upgrade": [], "pre-rollback": []}

    for (kind, _), job in render({"auth": MINE, "tls": MINE}).items():
        if kind == "Job":
            (container,) = job["spec"]["template"]["spec"]["containers"]
            steps[job["metadata"]["annotations"]["helm.sh/hook"]] += container["command"][2:]

    everything = ["remove-nodes", "check-restart", "enlarge-volumes"]
    assert steps == {"pre-upgrade": everything, "pre-rollback": everything}


def test_each_config_map_has_the_modules_that_its_scripts_import(render, tmp_path) -> None:
    """Only the job that creates Secrets may use a package of the image."""
    for (kind, name), document in render({}).items():
        if kind == "ConfigMap":
            (tmp_path / name).mkdir()
            scripts = {key: text for key, text in document["data"].items() if key.endswith(".py")}
            for key, text in scripts.items():
                (tmp_path / name / key).write_text(text)
            modules = {key.removesuffix(".py") for key in scripts}
            for flag, names in (
                ("-S", modules - {"certificate", "create_secret"}),
                ("-s", modules),
            ):
                command = [sys.executable, flag, "-c", f"import {', '.join(names)}"]
                subprocess.run(command, cwd=tmp_path / name, check=True)


@pytest.mark.parametrize(("mode", "rule"), [("soft", "preferred"), ("hard", "required")])
def test_pods_avoid_each_other_without_zone_labels(mode, rule, render) -> None:
    mine = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"a": 1}}}

    pod = render({"podAntiAffinity": mode, "affinity": mine})[SET]["spec"]["template"]["spec"]

    (term,) = pod["affinity"].pop("podAntiAffinity")[
        f"{rule}DuringSchedulingIgnoredDuringExecution"
    ]
    assert term.get("podAffinityTerm", term)["topologyKey"] == "kubernetes.io/hostname"
    assert pod["affinity"] == mine


def test_devices_add_claims_and_leave_the_data_claim_unchanged(render) -> None:
    values = {"commonLabels": {"team": "a"}, "persistence": {"devices": DEVICES, "weight": 0}}
    documents = render(values)

    data, *others = documents[SET]["spec"]["volumeClaimTemplates"]
    settings = tomllib.loads(documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"])
    mounts = documents[SET]["spec"]["template"]["spec"]["containers"][0]["volumeMounts"]

    assert [data] == render({})[SET]["spec"]["volumeClaimTemplates"]
    classes = {each["metadata"]["name"]: each["spec"].get("storageClassName") for each in others}
    assert classes == {"fast": None, "slow": "hdd"}
    assert {"name": "slow", "mountPath": "/devices/slow"} in mounts
    assert settings["storage"]["devices"] == [
        {"path": "/data/blobs", "weight": 0},
        {"path": "/devices/slow/rucket", "storage_classes": ["GLACIER"]},
        {"path": "/devices/fast/rucket", "weight": 0, "draining": True},
    ]


def test_a_single_server_with_parity_lists_its_volumes_as_disks(render) -> None:
    devices = [{"name": name, "size": "1Ti"} for name in "ba"]
    values = {"replicaCount": 1, "persistence": {"parity": True, "devices": devices}}

    text = render(values)["ConfigMap", "store-rucket"]["data"]["rucket.toml"]

    disks = Settings(**tomllib.loads(text), auth={"secret_key": "a-secret-key"}).machine.disks
    assert list(map(str, disks)) == ["/data", "/devices/a/rucket", "/devices/b/rucket"]
    for changes, message in (
        ({"replicaCount": 3}, "needs replicaCount 1"),
        ({"persistence": {"parity": True, "devices": devices[:1]}}, "needs 2 to 15"),
        ({"persistence": {"parity": True, "devices": devices, "weight": 0}}, "Remove weight"),
        ({"persistence": {"parity": True, "devices": DEVICES}}, "Remove weight"),
    ):
        with pytest.raises(ValueError, match=message):
            render(values | changes)


def test_settings_of_one_pod_override_the_shared_settings(render) -> None:
    shared = {"settings": {"cluster": {"weight": 3, "local_reads": True, "copies": 2}}}
    own = {"weight": 2, "local_reads": False}
    documents = render({**shared, "nodeSettings": {"2": {"cluster": own}}})

    files = documents["ConfigMap", "store-rucket"]["data"]
    common, second = (tomllib.loads(files[name]) for name in ("rucket.toml", "rucket-2.toml"))

    assert common["cluster"]["weight"] == 3
    assert second == {**common, "cluster": common["cluster"] | own}
    assert documents[SET]["spec"]["template"] != render(shared)[SET]["spec"]["template"]


def test_a_single_server_uses_an_existing_claim(render) -> None:
    spec = render({"replicaCount": 1, "persistence": {"existingClaim": "mine"}})[SET]["spec"]

    assert "volumeClaimTemplates" not in spec
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "mine"}}
    assert volume in spec["template"]["spec"]["volumes"]


def test_common_labels_sidecars_and_extra_objects(render) -> None:
    extra = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "{{ .Release.Name }}-x"}}
    documents = render(
        {
            "commonLabels": {"team": "storage"},
            "sidecars": [{"name": "proxy", "image": "proxy:1"}],
            "extraInitContainers": [{"name": "wait", "image": "wait:1"}],
            "extraObjects": [extra, "apiVersion: v1\nkind: Secret\nmetadata: {name: text}"],
            "metrics": {"serviceMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}},
        }
    )

    unlabelled = [key for key, each in documents.items() if "labels" not in each["metadata"]]
    assert sorted(unlabelled) == [("Secret", "store-x"), ("Secret", "text")]
    for key, each in documents.items():
        for metadata in (each["metadata"], each.get("spec", {}).get("template", each)["metadata"]):
            assert key in unlabelled or metadata["labels"]["team"] == "storage"
    pod = documents[SET]["spec"]["template"]["spec"]
    names = [each["name"] for each in (*pod["initContainers"], *pod["containers"])]
    assert names == ["prepare", "wait", "rucket", "proxy"]


def test_the_chart_works_as_a_subchart(render, tmp_path) -> None:
    parent = tmp_path / "parent"
    shutil.copytree(CHART, parent / "charts" / "rucket")
    dependency = {"name": "rucket", "version": "*", "condition": "rucket.enabled"}
    chart = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": [dependency]}
    (parent / "Chart.yaml").write_text(json.dumps(chart))
    shared = {"global": {"imagePullSecrets": ["registry"], "unrelated": 1}}

    enabled = render({**shared, "rucket": {"enabled": True}}, chart=parent)

    assert enabled[SET]["spec"]["template"]["spec"]["imagePullSecrets"] == [{"name": "registry"}]
    assert render({"rucket": {"enabled": False}}, chart=parent) == {}


@pytest.mark.parametrize("name", ["no", "2026"])
def test_names_that_look_like_other_yaml_types_stay_strings(name, helm) -> None:
    keys = ("fullnameOverride", "nameOverride", "tls.existingSecret", "persistence.storageClass")
    options = [f"--set-string={key}={name}" for key in (*keys, "ingress.className")]
    switches = "ingress.enabled=true,networkPolicy.enabled=true,metrics.serviceMonitor.enabled=true"
    switches += ",ingress.tls[0].secretName=s3"
    command = [helm, "template", name, CHART, "-n", name, *options, "--set", switches]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout

    bare = [
        event.start_mark.get_snippet()
        for event in yaml.parse(text)
        if isinstance(event, yaml.ScalarEvent) and event.value == name and not event.style
    ]

    assert bare == []


def test_sizes_are_compared_as_numbers(render, tmp_path) -> None:
    sizes = ["1024Gi", "1Ti", "1.5Ti", "1536Gi", "2000G", "2T", "1.1Gi", "1181116006400m"]
    shutil.copytree(CHART, tmp_path / "chart")
    entries = "".join(f'  - {{{{ include "rucket.bytes" "{size}" }}}}\n' for size in sizes)
    probe = f"apiVersion: v1\nkind: Probe\nmetadata: {{name: sizes}}\nbytes:\n{entries}"
    (tmp_path / "chart" / "templates" / "probe.yaml").write_text(probe)

    found = render({}, chart=tmp_path / "chart")["Probe", "sizes"]["bytes"]

    assert found[::2] == found[1::2] == [1 << 40, 3 << 39, 2 * 10**12, 1181116007]


def test_openshift_can_choose_the_user(render) -> None:
    ids = dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))

    assert "10001" not in str(render({"podSecurityContext": ids, "auth": {"existingSecret": "a"}}))


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool isn't installed")
def test_an_alert_fires_for_a_release_that_never_had_a_pod(render, tmp_path) -> None:
    documents = render(
        {"metrics": {"serviceMonitor": {"enabled": True}}},
        "--api-versions=monitoring.coreos.com/v1/PrometheusRule",
    )
    rules = documents["PrometheusRule", "store-rucket-presence"]["spec"]
    (tmp_path / "rules.yaml").write_text(json.dumps(rules))
    target = 'up{job="rucket", namespace="eu", service="store-rucket-headless"}'
    firing = 'count by (region) (ALERTS{alertname="RucketPodsAbsent", alertstate="firing"})'
    expected = {"10m": [{"labels": '{region="us-east-1"}', "value": 1}], "30m": []}
    test = {
        "interval": "1m",
        "input_series": [{"series": target, "values": "_x20 1x20"}],
        "promql_expr_test": [
            {"expr": firing, "eval_time": at, "exp_samples": each} for at, each in expected.items()
        ],
    }
    (tmp_path / "test.yaml").write_text(json.dumps({"rule_files": ["rules.yaml"], "tests": [test]}))

    subprocess.run(["promtool", "test", "rules", tmp_path / "test.yaml"], check=True)


def test_runbooks_become_links(render) -> None:
    values = {"enabled": True, "runbookBaseUrl": "https://example.com/rucket/"}

    rules = render({"metrics": {"prometheusRule": values}})["PrometheusRule", "store-rucket"]

    links = [r["annotations"]["runbook_url"] for g in rules["spec"]["groups"] for r in g["rules"]]
    assert all(link.startswith("https://example.com/rucket/docs/reference/") for link in links)
