"""The chart's defaults: TLS, private metrics, and a separate machine for each pod."""

import base64
import re
import shutil
import ssl
import tomllib
from typing import Any

import pytest
from create_secret import create_certificate
from cryptography import x509

from tests.charts.conftest import CHART

SET = ("StatefulSet", "store-rucket")
SECRET = "store-rucket-generated-tls"
SCRAPED = {"metrics": {"serviceMonitor": {"enabled": True}}}
CLIENT_NAMES = (
    "store-rucket.eu.svc",
    "store-rucket-4.store-rucket-headless.eu.svc.cluster.local",
    "127.0.0.1",
)


def _settings(documents):
    return tomllib.loads(documents["ConfigMap", "store-rucket"]["data"]["rucket.toml"])


def _pod(document):
    return document["spec"]["template"]["spec"]


@pytest.mark.parametrize(
    ("values", "scheme", "port"),
    [
        ({}, "HTTPS", 443),
        ({"replicaCount": 1}, "HTTPS", 443),
        ({"tls": {"existingSecret": "mine"}, "service": {"port": 80}}, "HTTPS", 80),
        ({"tls": {"enabled": False}}, "HTTP", 80),
    ],
)
def test_pods_serve_tls_unless_it_is_turned_off(values, scheme, port, render):
    documents = render(values)

    (server,) = _pod(documents[SET])["containers"]
    assert ("tls_cert" in _settings(documents)["server"]) == (scheme == "HTTPS")
    probes = [server[f"{kind}Probe"] for kind in ("startup", "liveness", "readiness")]
    assert {probe["httpGet"]["scheme"] for probe in probes} == {scheme}
    assert documents["Service", "store-rucket"]["spec"]["ports"][0]["port"] == port


def test_no_pod_mounts_the_key_of_the_ca(render):
    pods = [
        each["spec"] if kind == "Pod" else _pod(each)
        for (kind, _), each in render({}).items()
        if kind in {"Pod", "Job", "Deployment", "StatefulSet"}
    ]

    for pod in pods:
        (volume,) = (each["secret"] for each in pod["volumes"] if each["name"] == "tls")
        assert volume["secretName"] == SECRET
        assert "ca.key" not in [item["key"] for item in volume["items"]]


def test_the_manifest_without_helm_contains_no_secret():
    text = (CHART.parents[2] / "docs/examples/kubernetes/rucket.yaml").read_text()

    assert not re.search(r"(?m)^kind: Secret|PRIVATE KEY", text)


@pytest.mark.parametrize(
    "values",
    [
        {"ingress": {"enabled": True}},
        {"console": {"enabled": True, "publicUrl": "https://a.test", "ingress": {"enabled": True}}},
    ],
)
def test_an_ingress_without_tls_needs_an_explicit_choice(values, render):
    with pytest.raises(ValueError, match=r"ingress\.tls is missing"):
        render(values)

    render(values | {"tls": {"enabled": False}})


def _metrics_peers(policy):
    rules = policy["spec"].get("ingress", ())
    return [peer for rule in rules if {"port": "metrics"} in rule["ports"] for peer in rule["from"]]


def test_metrics_stay_on_loopback_until_something_scrapes_them(render):
    canary = {"canary": {"enabled": True, "config": "{}"}}
    private, scraped = render(canary), render(canary | SCRAPED)

    assert _settings(private)["metrics"]["bind"] == "127.0.0.1"
    assert _metrics_peers(private["NetworkPolicy", "store-rucket-canary"]) == []
    assert _settings(scraped)["metrics"]["bind"] == "0.0.0.0"
    prometheus, own_pods = _metrics_peers(scraped["NetworkPolicy", "store-rucket"])
    assert "prometheus" in prometheus["podSelector"]["matchExpressions"][0]["values"]
    assert own_pods == {"podSelector": scraped[SET]["spec"]["selector"]}
    assert _metrics_peers(scraped["NetworkPolicy", "store-rucket-canary"]) == [prometheus]


def test_a_list_of_clients_still_admits_the_guard(render):
    clients = [{"namespaceSelector": {"matchLabels": {"team": "a"}}}]
    documents = render({"networkPolicy": {"clientsFrom": clients}})

    *listed, own = documents["NetworkPolicy", "store-rucket"]["spec"]["ingress"][0]["from"]

    guard = documents["Deployment", "store-rucket-guard"]["spec"]["template"]["metadata"]["labels"]
    (condition,) = own["podSelector"]["matchExpressions"]
    assert listed == clients
    assert guard[condition["key"]] in condition["values"]


def test_each_pod_requires_its_own_machine(render):
    rules = _pod(render({})[SET])["affinity"]["podAntiAffinity"]

    assert list(rules) == ["requiredDuringSchedulingIgnoredDuringExecution"]
    assert "affinity" not in _pod(render({"replicaCount": 1})[SET])


class SecretStore:
    """A Kubernetes API that holds one Secret."""

    namespace = "eu"

    def __init__(self, secret: Any = None) -> None:
        self.secret = secret

    def request(self, method: str, _resource: str, body: Any = None) -> Any:
        if method != "GET":
            assert (method == "POST") == (self.secret is None)
            self.secret = body
        if self.secret:
            self.secret["metadata"]["resourceVersion"] = "1"
        return self.secret


@pytest.fixture
def issue(render, tmp_path):
    """Returns the Secret that Helm or the job leaves behind, given the existing Secret."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    # `lookup` needs Kubernetes, so this copy of the chart reads the existing Secret from a value.
    (chart / "values.schema.json").unlink()
    for file in ("_secrets.tpl", "certificate.yaml"):
        text = (chart / "templates" / file).read_text()
        text = text.replace('(lookup "v1" "Secret" .Release.Namespace "")', "true")
        text = text.replace('lookup "v1" "Secret" .Release.Namespace $name', ".Values.kept")
        (chart / "templates" / file).write_text(text)

    def run(issuer, kept, *names):
        values = {"tls": {"names": names}}
        if issuer == "helm":
            return render(values | {"kept": kept or {}}, chart=chart)["Secret", SECRET]
        (job,) = (each for (kind, _), each in render(values, "--no-hooks").items() if kind == "Job")
        environment = {
            each["name"]: each.get("value") for each in _pod(job)["containers"][0]["env"]
        }
        api = SecretStore(kept)
        create_certificate(api, environment["NAME"], "store", environment["TLS_NAMES"])
        assert api.secret["metadata"]["name"] == SECRET
        return api.secret

    return run


def _shake_hands(secret, ca, name, directory):
    for file in ("tls.crt", "tls.key"):
        (directory / file).write_bytes(base64.b64decode(secret["data"][file]))
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    client = ssl.create_default_context(cadata=base64.b64decode(ca).decode())
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    connecting = client.wrap_bio(to_client, to_server, server_hostname=name)
    for side in (connecting, server.wrap_bio(to_server, to_client, server_side=True)):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    connecting.do_handshake()


@pytest.mark.parametrize(("first", "second"), [("helm", "job"), ("job", "helm")])
def test_a_certificate_is_kept_and_its_successors_have_the_same_ca(first, second, issue, tmp_path):
    installed = issue(first, None)
    ca = installed["data"]["ca.crt"]
    for name in CLIENT_NAMES:
        _shake_hands(installed, ca, name, tmp_path)

    for issuer in (first, second):
        assert issue(issuer, installed)["data"] == installed["data"]

    renamed = issue(second, installed, "s3.example.com", "192.0.2.7")
    for name in (*CLIENT_NAMES, "s3.example.com", "192.0.2.7"):
        _shake_hands(renamed, ca, name, tmp_path)

    installed["metadata"]["annotations"]["rucket/renew-after"] = "2020-01-01"
    renewed = issue(first, installed)
    _shake_hands(renewed, ca, CLIENT_NAMES[0], tmp_path)
    assert renewed["data"]["tls.crt"] != installed["data"]["tls.crt"]
    certificate = x509.load_pem_x509_certificate(base64.b64decode(renewed["data"]["tls.crt"]))
    due = renewed["metadata"]["annotations"]["rucket/renew-after"]
    assert str(certificate.not_valid_before_utc) < due < str(certificate.not_valid_after_utc)
