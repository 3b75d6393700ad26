"""The resource classes for the settings and keys that connect buckets and regions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.provider.contents.copy_key import CopyKeyKind, CopySecretKind

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.topology.copies import CopyLink


class BucketRouting(pulumi.CustomResource):
    """A bucket's `ROUTING_SETTINGS`. See `bucket_routing.py`."""

    def __init__(
        self,
        name: str,
        bucket: str,
        settings: Mapping[str, Any],
        peers: Sequence[Mapping[str, Any]],
        opts: pulumi.ResourceOptions,
    ) -> None:
        properties = {"bucket": bucket, "peers": list(peers) or None, **settings}
        super().__init__(BucketRoutingKind.token, name, properties, opts)


class CopySecret(pulumi.CustomResource):
    """The secret of a `CopyKey`. See `copy_key.py`."""

    secret_access_key: pulumi.Output[str]

    def __init__(self, link: CopyLink, opts: pulumi.ResourceOptions) -> None:
        properties = {"key_version": link.key_version, "secret_access_key": None}
        super().__init__(CopySecretKind.token, str(link), properties, opts)


class CopyKey(pulumi.CustomResource):
    """The key with which the source of a link writes to the destination."""

    def __init__(self, link: CopyLink, secret: CopySecret, opts: pulumi.ResourceOptions) -> None:
        properties = {
            "bucket": link.bucket,
            "source": link.source,
            "destination": link.destination,
            "policy": link.policy,
            "secret_access_key": secret.secret_access_key,
        }
        super().__init__(CopyKeyKind.token, str(link), properties, opts)
