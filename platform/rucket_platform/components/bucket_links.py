"""Declares what connects a deployment's buckets to other buckets and regions.

The resources depend on each other in this order: the secrets of the copies, the nodes with their
replication targets, the buckets, the keys in the destinations, and the rules in the sources.
"""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.host_address import merged_tables, with_addresses
from rucket_platform.components.pod_secrets import with_secret_setting
from rucket_platform.provider.contents.routing_resources import BucketRouting, CopyKey, CopySecret
from rucket_platform.settings_file.replication_section import (
    REPLICATION,
    address_settings,
    target_settings,
)
from rucket_platform.topology import pod_tls
from rucket_platform.topology.copies import copy_links, routing_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform import topology
    from rucket_platform.components.host_address import HostAddress
    from rucket_platform.components.region import Region
    from rucket_platform.provider.resources import Certificates
    from rucket_platform.topology.copies import CopyLink


class BucketLinks:
    """The copies and the `ROUTING_SETTINGS` of all buckets in an expanded topology."""

    def __init__(
        self,
        declared: topology.Topology,
        addresses: Mapping[str, HostAddress],
        certificates: Certificates | None,
        opts: pulumi.ResourceOptions,
    ) -> None:
        self._topology, self._addresses, self._certificates = declared, addresses, certificates
        self._secrets = {link: CopySecret(link, opts) for link in copy_links(declared)}

    def with_targets(self, region: topology.Region) -> topology.Region:
        """Return the region with its replication targets, which contain Pulumi outputs."""
        generated = [self._target(link) for link in self._secrets if link.source == region.name]
        targets: list[Any] = [*region.replication_targets, *generated]
        if not targets:
            return region
        section = {**region.settings.get(REPLICATION, {}), "targets": targets}
        if region.kubernetes is not None:
            known = pulumi.Output.from_input(section.pop("targets"))
            text = known.apply(partial(json.dumps, sort_keys=True))
            region = with_secret_setting(region, REPLICATION, "targets", text)
        return replace(region, settings={**region.settings, REPLICATION: section})

    def create(self, regions: Mapping[str, Region]) -> list[pulumi.Resource]:
        """Declare the keys and the settings, once all regions have been declared."""
        keys = {
            link: CopyKey(link, secret, regions[link.destination].after_buckets(link.bucket))
            for link, secret in self._secrets.items()
        }
        resources: list[pulumi.Resource] = [*keys.values()]
        for region in self._topology.regions:
            for bucket in region.buckets:
                needed = [
                    key
                    for link, key in keys.items()
                    if (link.bucket, link.source) == (bucket.name, region.name)
                ]
                if needed or bucket.routing:
                    resources.append(self._create_routing(regions, region, bucket, needed))
        return resources

    def _create_routing(
        self,
        regions: Mapping[str, Region],
        region: topology.Region,
        bucket: topology.Bucket,
        keys: list[CopyKey],
    ) -> BucketRouting:
        declared, own = self._topology, regions[region.name]
        peers = [other for other in regions.values() if declared.replicate and other is not own]
        options = pulumi.ResourceOptions(depends_on=keys)
        return BucketRouting(
            f"{region.name}/{bucket.name}",
            bucket.name,
            routing_of(declared, region, bucket),
            [peer.connection for peer in peers],
            pulumi.ResourceOptions.merge(own.after_buckets(*own.buckets), options),
        )

    def _target(self, link: CopyLink) -> pulumi.Input[dict[str, Any]]:
        return merged_tables(
            target_settings(link),
            self.address(link.source, link.destination),
            {"secret_key": self._secrets[link].secret_access_key},
        )

    def address(self, source: str, destination: str) -> dict[str, Any]:
        """Return the settings with which the nodes of one region connect to another region."""
        region = self._topology.region_named(destination)
        hosts = [node.host for node in region.nodes]
        build = partial(address_settings, source, destination)
        settings = with_addresses(self._topology, self._addresses, hosts, build)
        if isinstance(settings, pulumi.Output):
            # Only the values depend on the addresses of new hosts.
            settings = {key: settings[key] for key in build(self._topology)}
        pods = region.kubernetes
        needs_ca = pods is None or pod_tls.clients_need_stack_ca(pods, self._topology)
        if needs_ca and self._certificates is not None:
            settings["ca_pem"] = self._certificates.authority.apply(lambda pem: pem or "")
        return settings
