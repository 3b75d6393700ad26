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
from rucket_platform.provider.plan.items import Item
from rucket_platform.provider.resources import ContentsArgs, CopySecret, CopySecretArgs, Routing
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
    from rucket_platform.components.contents import Items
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
        self._secrets = {
            link: CopySecret(str(link), CopySecretArgs(link.key_version), opts)
            for link in copy_links(declared)
        }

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

    def keys_in(self, region: str) -> Items:
        """Return the items for the keys with which other regions copy buckets to a region."""
        return {
            Item.COPY_KEY.named(str(link)): {
                "bucket": link.bucket,
                "source": link.source,
                "destination": link.destination,
                "policy": link.policy,
                "secret_access_key": secret.secret_access_key,
            }
            for link, secret in self._secrets.items()
            if link.destination == region
        }

    def create_routing(self, regions: Mapping[str, Region]) -> list[Routing]:
        """Declare the settings, once all regions have been declared."""
        declared, resources = self._topology, []
        for region in declared.regions:
            own = regions[region.name]
            links = [link for link in self._secrets if link.source == region.name]
            peers = [other for other in regions.values() if declared.replicate and other is not own]
            items = {
                Item.ROUTING.named(bucket.name): {
                    "bucket": bucket.name,
                    "peers": [peer.connection for peer in peers] or None,
                    **routing_of(declared, region, bucket),
                }
                for bucket in region.buckets
                if bucket.routing or any(link.bucket == bucket.name for link in links)
            }
            if items:
                needed = [own, *(regions[link.destination] for link in links)]
                opts = pulumi.ResourceOptions(parent=own, depends_on=[it.contents for it in needed])
                args = ContentsArgs(region.name, own.connection, items)
                resources.append(Routing(region.name, args, opts))
        return resources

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
