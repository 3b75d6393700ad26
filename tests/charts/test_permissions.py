"""What the service accounts of the chart may change."""

from typing import Any

import pytest

PODS = [f"store-rucket-{ordinal}" for ordinal in range(100)]
SINGLE = {"replicaCount": 1}


def _names(role: dict[str, Any], verb: str, resource: str) -> list[str]:
    """The objects to which the role grants `verb`. A rule without names applies to all: `*`."""
    return [
        name
        for rule in role["rules"]
        if verb in rule["verbs"] and resource in rule["resources"]
        for name in rule.get("resourceNames") or ["*"]
    ]


@pytest.mark.parametrize(
    ("values", "volumes"),
    [
        ({"persistence": {"devices": [{"name": "disk1", "size": "1Ti"}]}}, ["data", "disk1"]),
        ({**SINGLE, "persistence": {"existingClaim": "mine"}}, []),
    ],
)
def test_the_jobs_can_change_only_the_claims_of_the_release(values, volumes, render) -> None:
    role = render(values)["Role", "store-rucket-hooks"]

    claims = [f"{volume}-{pod}" for volume in volumes for pod in PODS]
    assert _names(role, "patch", "persistentvolumeclaims") == claims


@pytest.mark.parametrize(("values", "pods"), [({}, []), (SINGLE, PODS[:1])])
def test_the_jobs_can_delete_only_the_pod_of_a_single_server(values, pods, render) -> None:
    assert _names(render(values)["Role", "store-rucket-hooks"], "delete", "pods") == pods


@pytest.mark.parametrize(("name", "accounts"), [("", []), ("mine", ["mine"])])
def test_the_shared_default_account_cannot_change_the_pods(name, accounts, render) -> None:
    documents = render({"serviceAccount": {"create": False, "name": name}})

    binding = documents.get(("RoleBinding", "store-rucket-prepare"), {"subjects": []})
    assert [subject["name"] for subject in binding["subjects"]] == accounts
