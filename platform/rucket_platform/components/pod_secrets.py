"""Passes keys and secret settings to pods in Secrets, because the chart's ConfigMap is readable."""

from __future__ import annotations

import base64
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pulumi

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology import Region


def with_secret_setting(region: Region, section: str, key: str, text: pulumi.Output[str]) -> Region:
    """Return a Kubernetes region with chart values that set `section.key` to `text`."""
    assert region.kubernetes is not None
    values, name = region.kubernetes.values, _secret_name(region.name, section, key)
    # The provider encrypts every chart value whose key is `secret` in the state.
    data = {"secret": text.apply(_encoded)}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
    variable = {
        "name": f"RUCKET__{section}__{key}".upper(),
        "valueFrom": {"secretKeyRef": {"name": name, "key": "secret"}},
    }
    # A new digest restarts the pods, which read the variable only when they start.
    digest = text.apply(lambda known: hashlib.sha256(known.encode()).hexdigest())
    values = {
        **values,
        "extraObjects": [*(values.get("extraObjects") or ()), secret],
        "extraEnv": [*(values.get("extraEnv") or ()), variable],
        "podAnnotations": {**(values.get("podAnnotations") or {}), f"checksum/{key}": digest},
    }
    return replace(region, kubernetes=replace(region.kubernetes, values=values))


def with_certificate(
    values: Mapping[str, Any], region: str, issued: Mapping[str, pulumi.Input[Any]]
) -> dict[str, Any]:
    """Return chart values whose pods serve a certificate from `Certificates.of`."""
    name = f"{region}-stack-tls"
    files = {"tls.crt": "certificate", "tls.key": "certificate_key", "ca.crt": "authority"}
    texts: dict[str, pulumi.Output[str]] = {
        file: pulumi.Output.from_input(issued[key]) for file, key in files.items()
    }
    data = {file: text.apply(_encoded) for file, text in texts.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
    return {
        **values,
        "tls": {**(values.get("tls") or {}), "existingSecret": name},
        "extraObjects": [*(values.get("extraObjects") or ()), secret],
    }


def secret_setting(values: Mapping[str, Any], region: str, section: str, key: str) -> str | None:
    """Return the text that `with_secret_setting` has put into a release's recorded values."""
    for manifest in values.get("extraObjects") or ():
        match manifest:
            case {"metadata": {"name": name}, "data": {"secret": encoded}}:
                if name == _secret_name(region, section, key):
                    return base64.b64decode(encoded).decode()
            case _:
                pass  # The operator's own objects can have any shape.
    return None


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _secret_name(region: str, section: str, key: str) -> str:
    return f"{region}-{section}-{key}".replace("_", "-")
