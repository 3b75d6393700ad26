"""Generated secrets, if the chart is rendered without access to Kubernetes."""

import base64
from typing import Any

import pytest
from create_secret import create_secret

from tests.charts.fakes import FakeKubernetes

GIVEN = "a-secret-of-32-characters-for-tests"
GEO = {"regions": ["eu=eu.test:9004", "us=us.test:9004"], "secret": GIVEN}
BOTH = ["secret_key", "cluster_secret"]


@pytest.mark.parametrize(
    ("values", "generated"),
    [
        ({}, BOTH),
        ({"geo": GEO}, BOTH),
        ({"replicaCount": 1}, ["secret_key"]),
        ({"auth": {"clusterSecret": GIVEN}}, ["secret_key"]),
        ({"auth": {"secretKey": GIVEN}, "geo": GEO}, ["cluster_secret"]),
        ({"auth": {"secretKey": GIVEN}, "replicaCount": 1}, []),
        ({"auth": {"secretKey": GIVEN, "clusterSecret": GIVEN}, "geo": GEO}, []),
    ],
)
def test_a_job_generates_the_missing_keys_and_renderings_are_equal(values, generated, render):
    documents = render(values, "--no-hooks")

    assert render(values, "--no-hooks") == documents
    jobs = [_container(each)["command"] for (kind, _), each in documents.items() if kind == "Job"]
    assert jobs == [["python3", "/scripts/create_secret.py", *generated]]
    available = {
        (name, key)
        for (kind, name), each in documents.items()
        if kind == "Secret"
        for key in each["data"]
    }
    if generated:
        assert ("Secret", "store-rucket") not in documents
        assert "create_secret.py" in documents["ConfigMap", "store-rucket"]["data"]
        keys = generated + ["access_key"] * ("secret_key" in generated)
        available |= {("store-rucket", key) for key in keys}
    environment = _container(documents["StatefulSet", "store-rucket"])["env"]
    references = [each["valueFrom"]["secretKeyRef"] for each in environment]
    assert {(each["name"], each["key"]) for each in references} == available


def _container(document: dict[str, Any]) -> dict[str, Any]:
    return document["spec"]["template"]["spec"]["containers"][0]


class KubernetesWithSecret(FakeKubernetes):
    def __init__(self) -> None:
        super().__init__()
        self.data: dict[str, str] | None = None

    def request(self, method: str, resource: str, body: Any = None) -> Any:
        if not resource.startswith("secrets"):
            return super().request(method, resource, body)
        if method != "GET":
            assert (method == "POST") == (self.data is None)
            self.data = (self.data or {}) | body["data"]
        return self.data and {"metadata": {"resourceVersion": "1"}, "data": self.data}


def test_the_job_generates_each_key_only_once():
    api = KubernetesWithSecret()
    api.pods.clear()
    create_secret(api, "store", "store", BOTH, "admin")
    first = api.data

    create_secret(api, "store", "store", BOTH, "root")

    assert len(base64.b64decode(first["cluster_secret"])) >= 32
    assert api.data == {**first, "access_key": base64.b64encode(b"root").decode()}


def test_the_job_does_not_generate_a_cluster_secret_for_running_pods():
    api = KubernetesWithSecret()

    with pytest.raises(SystemExit, match="Restore the Secret"):
        create_secret(api, "store", "store", BOTH, "admin")

    assert api.data is None
