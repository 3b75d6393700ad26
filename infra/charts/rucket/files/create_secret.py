"""Generates the release's secrets once. The arguments name the keys to generate.

This job runs only if the chart was rendered without access to Kubernetes. It never replaces a
generated key.
"""

from __future__ import annotations

import base64
import os
import secrets
import sys

from kubernetes_api import KubernetesApi, KubernetesError
from reporting import log
from workload import read_workload

SECRET_BYTES = 24


def create_secret(
    api: KubernetesApi, name: str, release: str, keys: list[str], access_key: str
) -> None:
    """Creates the Secret `name`, or adds the missing keys to it.

    Raises:
        KubernetesError: a request failed, for example because another job has changed the Secret.
    """
    found = api.request("GET", f"secrets/{name}") or {}
    missing = [key for key in keys if key not in found.get("data", {})]
    workload = read_workload(api, name) if "cluster_secret" in missing else None
    if workload and any(pod.is_serving for pod in workload.pods):
        sys.exit(
            f"Secret {name} has no cluster_secret, and the running pods cannot open their data "
            "with a new one. Restore the Secret. The pods have the value in the environment "
            "variable RUCKET__CLUSTER__SECRET."
        )
    values = {key: secrets.token_hex(SECRET_BYTES) for key in missing}
    if "secret_key" in keys:
        values["access_key"] = access_key
    data = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
    annotations = {"argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
    metadata = {"name": name, "annotations": annotations}
    if found:
        version = {"resourceVersion": found["metadata"]["resourceVersion"]}
        api.request("PATCH", f"secrets/{name}", {"metadata": metadata | version, "data": data})
    else:
        # These fields let a later `helm install` adopt the Secret.
        annotations["meta.helm.sh/release-name"] = release
        annotations["meta.helm.sh/release-namespace"] = api.namespace
        labels = {"labels": {"app.kubernetes.io/managed-by": "Helm"}}
        api.request("POST", "secrets", {"metadata": metadata | labels, "data": data})
    log(f"Secret {name} is complete. Generated keys: {', '.join(missing) or 'none'}.")


def main(keys: list[str]) -> None:
    """Exits with an error message if the Secret is not complete."""
    api, name = KubernetesApi(os.environ["NAMESPACE"]), os.environ["NAME"]
    try:
        create_secret(api, name, os.environ["RELEASE"], keys, os.environ["ACCESS_KEY"])
    except KubernetesError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(sys.argv[1:])
