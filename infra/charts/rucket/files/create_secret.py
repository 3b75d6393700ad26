"""Generates the release's secrets once. The arguments name the keys to generate.

This job runs only if the chart was rendered without access to Kubernetes. It never replaces a
generated key or the CA. `TLS_NAMES` lists the names of the certificate, if the release needs one.
"""

from __future__ import annotations

import base64
import datetime as dt
import os
import secrets
import sys
from typing import Any

from certificate import LIFETIME, issue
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
    files = {key: value.encode() for key, value in values.items()}
    _store(api, release, found, {"metadata": {"name": name}}, files)
    log(f"Secret {name} is complete. Generated keys: {', '.join(missing) or 'none'}.")


def create_certificate(api: KubernetesApi, title: str, release: str, names: str) -> None:
    """Issues the certificate of the pods, unless a current certificate has the same names.

    Raises:
        KubernetesError: a request failed.
    """
    name, today = f"{title}-generated-tls", dt.datetime.now(dt.UTC).date()
    found = api.request("GET", f"secrets/{name}") or {}
    issued = found.get("metadata", {}).get("annotations", {})
    if issued.get("rucket/names") == names and issued.get("rucket/renew-after", "") >= str(today):
        return
    kept = {key: base64.b64decode(value) for key, value in found.get("data", {}).items()}
    annotations = {"rucket/names": names, "rucket/renew-after": str(today + LIFETIME / 2)}
    secret = {"metadata": {"name": name, "annotations": annotations}, "type": "kubernetes.io/tls"}
    _store(api, release, found, secret, issue(title, names.split(), kept))
    log(f"Secret {name} has a new certificate for {names}.")


def _store(
    api: KubernetesApi,
    release: str,
    found: dict[str, Any],
    secret: dict[str, Any],
    files: dict[str, bytes],
) -> None:
    """Creates `secret`, or patches the Secret that was `found`."""
    metadata = secret["metadata"]
    annotations = metadata.setdefault("annotations", {})
    annotations["argocd.argoproj.io/sync-options"] = "Prune=false,Delete=false"
    data = {key: base64.b64encode(value).decode() for key, value in files.items()}
    if found:
        metadata["resourceVersion"] = found["metadata"]["resourceVersion"]
        api.request("PATCH", f"secrets/{metadata['name']}", secret | {"data": data})
    else:
        # These fields let a later `helm install` adopt the Secret.
        annotations["meta.helm.sh/release-name"] = release
        annotations["meta.helm.sh/release-namespace"] = api.namespace
        metadata["labels"] = {"app.kubernetes.io/managed-by": "Helm"}
        api.request("POST", "secrets", secret | {"data": data})


def main(keys: list[str]) -> None:
    """Exits with an error message if a Secret is not complete."""
    api, name = KubernetesApi(os.environ["NAMESPACE"]), os.environ["NAME"]
    try:
        if keys:
            create_secret(api, name, os.environ["RELEASE"], keys, os.environ["ACCESS_KEY"])
        if names := os.environ["TLS_NAMES"]:
            create_certificate(api, name, os.environ["RELEASE"], names)
    except KubernetesError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(sys.argv[1:])
