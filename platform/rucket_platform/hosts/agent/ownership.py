"""Tracks which stack owns a host's node. A stack never changes another stack's node."""

from __future__ import annotations

import json

from rucket_platform.hosts.agent import layout, system
from rucket_platform.hosts.agent.messages import Owner, Refused


def current_owner() -> Owner | None:
    """Return the owner of the host's node, or None if the host has no node."""
    text = system.read(layout.SETTINGS / "node.json")
    if text is not None:
        return dict(json.loads(text))
    return {"region": "(installed by hand)"} if (layout.SETTINGS / "rucket.toml").exists() else None


def require_owner(owner: Owner) -> None:
    """Raise an error if the host's node does not belong to the given owner."""
    found = current_owner()
    if found is not None and found != owner:
        raise Refused(
            f"the host already runs {describe_owner(found)}. Choose another host, because "
            "deploying here would destroy that server's data. If you no longer need that server, "
            f"uninstall it by deleting rucket.service, {layout.SETTINGS} and the data directory"
        )


def describe_owner(owner: Owner) -> str:
    """Describe a host's node for use in an error message."""
    if "node" not in owner:
        return "a server that was installed by hand"
    return f"node {owner['region']}/{owner['node']} of stack {owner['stack']}"
