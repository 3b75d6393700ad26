"""Reads and writes a deployment's claims and saved keys on the host."""

from __future__ import annotations

from typing import Any

from rucket_platform.hosts.agent.messages import (
    ClaimRequest,
    Empty,
    KeysRequest,
    MasterKeysRequest,
    Refused,
    SiteRequest,
)
from rucket_platform.hosts.agent.ownership import current_owner, require_owner
from rucket_platform.substrates import site_files


def inspect_site(request: SiteRequest) -> site_files.Finding:
    """Describe the directories. A node with another name is left to the preflight check."""
    if request["owner"] is not None and current_owner() not in (None, request["owner"]):
        return site_files.empty_finding()
    return site_files.inspect(request["directory"], request["data_dir"])


def write_claim(request: ClaimRequest) -> Empty:
    """Replace the claims, unless they have changed since the caller read them."""
    _require_own_node(request)
    if inspect_site(request)["claims"] != request["expected"]:
        raise Refused("another deployment has just claimed the host. Run `up` again for details")
    site_files.write_claim(request["directory"], request["data_dir"], request["claim"])
    return {}


def read_keys(request: SiteRequest) -> dict[str, Any]:
    """Return the saved access keys."""
    return site_files.read_keys(request["directory"])


def write_keys(request: KeysRequest) -> Empty:
    """Save access keys."""
    site_files.write_keys(request["directory"], request["document"])
    return {}


def read_ledger(request: SiteRequest) -> dict[str, Any]:
    """Return the stack's ledger. The ledger of another node's stack is not returned."""
    if current_owner() not in (None, request["owner"]):
        return {}
    return site_files.read_ledger(request["directory"])


def write_ledger(request: KeysRequest) -> Empty:
    """Save the stack's ledger."""
    _require_own_node(request)
    site_files.write_ledger(request["directory"], request["document"])
    return {}


def read_master_keys(request: SiteRequest) -> site_files.FoundMasterKeys:
    """Return the node's master keys."""
    _require_own_node(request)
    return site_files.read_master_keys(request["directory"])


def write_master_keys(request: MasterKeysRequest) -> Empty:
    """Save master keys."""
    _require_own_node(request)
    site_files.write_master_keys(request["directory"], request["keys"])
    return {}


def _require_own_node(request: SiteRequest) -> None:
    if request["owner"] is not None:
        require_owner(request["owner"])
