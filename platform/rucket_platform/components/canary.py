"""Builds the configuration of a deployment's canary, in the format of `watch/config.py`."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.topology import pod_tls
from rucket_platform.topology.canary import BUCKET, PREFIX, directions, user_name

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology import Pods, Region, Topology


def canary_config(
    topology: Topology, outputs: Mapping[str, Mapping[str, Any]], beside: Pods | None = None
) -> pulumi.Output[str]:
    """Return the configuration as a secret.

    Args:
        outputs: The outputs of each region, by name.
        beside: The release in whose namespace the canary runs, if it runs in Kubernetes.
    """
    regions = []
    for region in topology.regions:
        found = outputs[region.name]
        key = found["users"][user_name(region.name)]["access_keys"][0]
        service = _service_url(region, beside, topology)
        regions.append(
            {
                "name": region.name,
                "endpoints": [service] if service else found["endpoints"],
                "s3_region": region.s3_region,
                "access_key": key["access_key_id"],
                "secret_key": key["secret_access_key"],
                "authority": found.get("authority"),
            }
        )
    pairs = [list(pair) for pair in directions(topology)]
    config = {"bucket": BUCKET, "prefix": PREFIX, "regions": regions, "directions": pairs}
    text = pulumi.Output.from_input(config).apply(lambda one: json.dumps(one, sort_keys=True))
    return pulumi.Output.secret(text)


def _service_url(region: Region, beside: Pods | None, topology: Topology) -> str | None:
    """Return the URL of a region's Service, if the canary's pod can use that URL.

    The declared endpoint may be a forwarded port on the operator's machine. If clients do not use
    the stack's CA, only the declared endpoint is known to have a trusted certificate.
    """
    pods = region.kubernetes
    if pods is None or beside is None or pods.context != beside.context:
        return None
    if pod_tls.serves_tls(pods, topology) and not pod_tls.clients_need_stack_ca(pods, topology):
        return None
    return pod_tls.service_url(region.name, pods, topology)
