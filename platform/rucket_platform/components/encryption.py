"""Turns a deployment's generated master keys into settings and chart values."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.guards.sites import master_keys_secret
from rucket_platform.substrates.site_files import master_key_settings

if TYPE_CHECKING:
    from rucket_platform.provider.resources import MasterKeys
    from rucket_platform.topology import Encryption


@dataclass(frozen=True, slots=True)
class DeliveredKeys:
    """The master keys that all regions of a deployment share."""

    declared: Encryption
    resource: MasterKeys

    def settings(self) -> pulumi.Output[dict[str, Any]]:
        """Return the `[storage.encryption]` section of a node."""
        return self.resource.keys.apply(lambda keys: master_key_settings(keys) | self._enabled)

    def chart_values(self, region: str) -> dict[str, Any]:
        """Return the chart values. Pods read the keys from the Secret that holds their copy."""
        # Keys are only ever added, so their number changes whenever the pods must restart.
        count = pulumi.Output.unsecret(self.resource.keys.apply(lambda keys: str(len(keys))))
        return {
            "encryption": {"existingSecret": master_keys_secret(region), **self._enabled},
            "podAnnotations": {"rucket/master-keys": count},
        }

    @property
    def _enabled(self) -> dict[str, bool]:
        return {"enabled": True} if self.declared.all_objects else {}
