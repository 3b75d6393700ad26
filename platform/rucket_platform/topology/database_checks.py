"""Validates the metadata databases of the regions."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from rucket_platform.topology.model import Topology

_USER_PASSWORD = re.compile(r"\w+://[^/?@:]*:[^?]*@")
_PASSWORD_PARAMETER = re.compile(r"password\s*=")


def check_databases(topology: Topology) -> None:
    """Reject a `database.url` that contains a password, or with which a region cannot start."""
    owners: dict[str, str] = {}
    for position, region in enumerate(topology.regions):
        path, pods = f"regions[{position}].settings.database.url", region.kubernetes
        url = str(region.settings.get("database", {}).get("url", ""))
        if not url:
            continue
        if _USER_PASSWORD.match(url) or _PASSWORD_PARAMETER.search(unquote(url)):
            raise TopologyError(
                path, "the URL must not contain a password. Set password_file instead."
            )
        if (len(region.nodes) if pods is None else pods.replicas) == 1:
            raise TopologyError(
                path,
                "a metadata database needs a region with at least three nodes. Add nodes, or "
                "remove this setting.",
            )
        # On hosts and in Kubernetes, one URL can resolve to a different server in each region.
        is_local = pods is None and not topology.hosts
        if is_local and owners.setdefault(url, region.name) != region.name:
            raise TopologyError(
                path,
                f"region {owners[url]} uses the same database. Give each region its own database "
                "or schema.",
            )
