"""Passes secret settings to pods in a Secret, because the chart's ConfigMap is readable."""

from __future__ import annotations

import base64
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

    import pulumi

    from rucket_platform.topology import Region


def with_secret_setting(region: Region, section: str, key: str, text: pulumi.Output[str]) -> Region:
    """Return a Kubernetes region with chart values that set `section.key` to `text`."""
    assert region.kubernetes is not None
    values, name = region.kubernetes.values, _secret_name(region.name, section, key)
    # The provider encrypts every chart value whose key is `secret` in the state.
    data = {"secret": text.apply(lambda known: base64.b64encode(known.encode()).decode())}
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


def _secret_name(region: str, section: str, key: str) -> str:
    return f"{region}-{section}-{key}".replace("_", "-")
