"""Reads the buckets that a stack declares from the stack's resources."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket_platform.provider.contents.copy_key import CopySecretKind
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.plan.conversion import convert
from rucket_platform.provider.plan.items import CONTENTS, ROUTING, Item, split_title
from rucket_platform.topology.copies import CopyLink
from rucket_platform.topology.model import BUCKET_SETTINGS, ROUTING_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


@dataclass(frozen=True, slots=True)
class DeclaredBucket:
    """A bucket as the last `up` declared it.

    Attributes:
        links: The copies for which this bucket is the source.
    """

    region: str
    name: str
    settings: dict[str, Any] = field(default_factory=dict)
    links: list[CopyLink] = field(default_factory=list)

    @property
    def rules(self) -> list[dict[str, Any]]:
        """The enabled replication rules."""
        rules = self.settings.get("replication", {}).get("Rules", ())
        return [rule for rule in rules if rule["Status"] == "Enabled"]


def declared_buckets(resources: Sequence[Mapping[str, Any]]) -> tuple[DeclaredBucket, ...]:
    """Use the resources' inputs, because a refresh overwrites their outputs with any drift."""
    buckets: dict[tuple[str, str], DeclaredBucket] = {}

    def bucket(region: str, name: str) -> DeclaredBucket:
        return buckets.setdefault((region, name), DeclaredBucket(region, name))

    items = convert([dict(one) for one in resources]).inputs
    for resource in (one for one in resources if not one.get("delete")):
        # A refresh forgets a deleted key, but never its secret, which is named after the link.
        if resource["type"] == CopySecretKind.token:
            link = CopyLink(*resource["urn"].rpartition("::")[2].split("/"))
            bucket(link.source, link.bucket).links.append(link)
        elif resource["type"] in (CONTENTS, ROUTING):
            inputs = plaintext(resource["inputs"])
            items.setdefault(inputs["region"], {}).update(inputs["items"])
    for region, titles in items.items():
        for title, fields in titles.items():
            if split_title(title)[0] in (Item.BUCKET, Item.ROUTING):
                keys = fields.keys() & {*BUCKET_SETTINGS, *ROUTING_SETTINGS}
                bucket(region, fields["bucket"]).settings.update({key: fields[key] for key in keys})
    return tuple(buckets[key] for key in sorted(buckets))
